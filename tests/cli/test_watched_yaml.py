"""`-w -o yaml` prints a stream of documents."""

import pytest
import yaml

from cli.client import Client
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import an_event_view


@pytest.mark.parametrize("words", [("events",), ("get", "events")])
def test_each_change_is_a_document(
    orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...]
) -> None:
    async def watch(*_):
        yield (an_event_view(1),)
        yield (an_event_view(2),)

    monkeypatch.setattr(Client, "watch", watch)
    documents = yaml.safe_load_all(orbctl(*words, "-w", "-o", "yaml").stdout)
    assert [one.get("items", [one])[0]["sequence"] for one in documents] == [1, 2]
