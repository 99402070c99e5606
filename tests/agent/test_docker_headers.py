"""No `HttpHeaders` that Docker's program accepts keep the agent from its engine."""

import json

import pytest

from agent.runtime.containers.direct_client import DirectClient


@pytest.mark.parametrize(
    ("said", "sent"),
    [
        ({"X-Team": " 日本"}, "日本".encode()),
        ({"X-Team": "a", "content-type": "text/plain"}, b"a"),
        ({"X-Team": 1}, None),
        (["X-Team"], None),
    ],
)
def test_headers_are_sent_as_by_docker(said, sent, tmp_path, monkeypatch):
    (tmp_path / "config.json").write_text(json.dumps({"HttpHeaders": said}))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setattr(DirectClient, "send", lambda *given, **_: given[1].headers)
    monkeypatch.setattr(DirectClient, "_result", lambda *given: given[1])

    with DirectClient(base_url=f"unix://{tmp_path}/engine.sock", version="1.41") as api:
        headers = api.exec_create("web", ["true"])

    assert (headers.get("X-Team"), headers["Content-Type"]) == (sent, "application/json")
