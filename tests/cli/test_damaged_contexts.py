"""Damaged context files are named."""

from pathlib import Path

import pytest

from cli.contexts import Context, all_contexts, home, resolve, save
from orb.errors import InvalidInput
from tests.cli.conftest import Orbctl


@pytest.mark.parametrize("value", ["[" * 3_000, "9" * 5_000], ids=["deep", "long"])
def test_such_a_file_is_named_and_left_out(
    value: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    environ = {"XDG_CONFIG_HOME": str(tmp_path)}
    good = Context(name="good", servers=("127.0.0.1:7400",), certificates=tmp_path)
    save(good, environ)
    (tmp_path / "orb/contexts/bad.toml").write_text(f"servers = {value}")
    assert all_contexts(environ) == [good]
    assert "bad.toml cannot be read" in capsys.readouterr().err


def test_a_garbled_name_of_the_current_context_names_its_file(tmp_path: Path) -> None:
    current = tmp_path / "orb/current"
    current.parent.mkdir()
    current.write_bytes(b"\0\0\0\0\0")
    with pytest.raises(InvalidInput) as raised:
        resolve(None, {"XDG_CONFIG_HOME": str(tmp_path)}, tmp_path)
    assert raised.value.message == (
        f"the context file {current} cannot be read: it has no valid name of a context"
    )


def test_each_command_warns_once(orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch) -> None:
    for variable in ("ORB_SERVERS", "ORB_CERTS"):
        monkeypatch.delenv(variable, raising=False)
    bad = home() / "contexts/bad.toml"
    bad.parent.mkdir(parents=True, exist_ok=True)
    bad.symlink_to("missing")
    warning = f"the context file {bad} leads nowhere; it is left out\n"
    assert [orbctl("context", "list").stderr for _ in range(2)] == [warning, warning]
