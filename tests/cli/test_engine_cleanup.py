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


def test_a_container_from_a_committed_image_stays(monkeypatch):
    def labels(task):
        return {"orb.owner": "c-n1", "orb.task": task}

    removed = []
    answers = {
        "/containers/json": [
            {"Id": "task", "ImageID": "plain", "Labels": labels("1")},
            {"Id": "copy", "ImageID": "snapshot", "Labels": labels("1")},
            {"Id": "later-task", "ImageID": "snapshot", "Labels": labels("2")},
            {"Id": "without-image", "ImageID": "gone", "Labels": labels("3")},
        ],
        "/images/plain/json": {"Config": {"Labels": None}},
        "/images/snapshot/json": {"Config": {"Labels": labels("1")}},
    }

    def request(_at, method, path, *_):
        if method == "DELETE":
            removed.append(path.partition("?")[0].rpartition("/")[2])
        return answers.get(path.partition("?")[0])

    monkeypatch.setattr(engine, "_request", request)
    assert engine.remove_all("engine", "label", volumes=False) == 3
    assert sorted(removed) == ["later-task", "task", "without-image"]
