"""The engine's refusal to remove one network does not keep the rest."""

import pytest

from cli import engine
from orb.errors import Unavailable


def test_other_networks_and_volumes_are_removed_before_the_error(monkeypatch):
    removed = []
    lists = {
        "/networks": [{"Id": "stuck"}, {"Id": "free"}],
        "/volumes": {"Volumes": [{"Name": "v"}]},
    }

    def request(_at, method, path):
        if path == "/networks/stuck":
            raise Unavailable("active endpoints")
        if method == "DELETE":
            removed.append(path)
        return lists.get(path.partition("?")[0])

    monkeypatch.setattr(engine, "_request", request)
    with pytest.raises(Unavailable, match="active endpoints"):
        engine.remove_all("engine", "label", volumes=True)
    assert removed == ["/networks/free", "/volumes/v?force=1"]
