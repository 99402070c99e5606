"""A change of the servers applies to the context as it is stored at that moment."""

from dataclasses import replace
from pathlib import Path

import pytest

from cli import contexts
from cli.context_servers import adding, store_servers, update_context
from cli.contexts import Context


@pytest.fixture
def prod(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Context:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    context = Context(name="prod", servers=("127.0.0.2:1", "localhost:1"), certificates=tmp_path)
    contexts.save(context)
    return context


def test_changes_that_were_made_meanwhile_stay(prod: Context) -> None:
    contexts.save(replace(prod, environment="staging"))
    store_servers(prod, adding("127.0.0.3:1"))
    store_servers(prod, adding("127.0.0.4:1", gone="127.0.0.2:1"))
    servers = ("localhost:1", "127.0.0.3:1", "127.0.0.4:1")
    assert contexts.load("prod") == replace(prod, environment="staging", servers=servers)


def test_a_context_that_has_got_other_certificates_stays_as_it_is(prod: Context) -> None:
    other = replace(prod, certificates=prod.certificates / "other")
    contexts.save(other)
    assert (store_servers(prod, adding("127.0.0.3:1")), contexts.load("prod")) == ((), other)


def test_a_context_that_cannot_be_written_is_no_failure(
    prod: Context, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (stored,) = tmp_path.rglob("prod.toml")
    stored.with_name("prod.toml.partial").mkdir()
    update_context(prod, adding("127.0.0.3:1"))
    assert capsys.readouterr().err.splitlines() == [
        f"warning: the context prod keeps its former servers: {stored}.partial: Is a directory",
        "update `servers` in the files of all servers and agents, and in other users' contexts",
    ]
