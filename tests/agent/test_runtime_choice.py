"""What the network of a node knows of the runtime that the agent chooses."""

from pathlib import Path

import pytest

from agent.config import read_config
from agent.network.proxy.process import HaproxyProcess
from agent.reporter import Reporter
from agent.runtime_choice import choose_runtime
from orb.clock import SystemClock
from orb.tls import Authority, Identity


@pytest.mark.parametrize(
    ("wish", "before", "expected"),
    [
        ("auto", "", ("process", False, 0)),
        ("process", "", ("process", False, 0)),
        ("auto", "docker", ("docker", True, 1)),
        ("docker", "", ("docker", True, 1)),
    ],
)
async def test_only_a_node_with_containers_prepares_a_network_for_them(
    tmp_path: Path, wish: str, before: str, expected: tuple[str, bool, int]
) -> None:
    Authority.create("test").issue(Identity("node", "n1"), tmp_path / "certs")
    (tmp_path / "runtime").write_text(before)
    options = [
        *("--name", "n1", "--servers", "127.0.0.1:9", "--runtime", wish),
        *("--certs", str(tmp_path / "certs"), "--data", str(tmp_path)),
        *("--docker-host", f"unix://{tmp_path}/no-engine.sock"),
    ]

    runtime, made = await choose_runtime(
        read_config(options, {}), SystemClock(), "127.0.0.1", Reporter()
    )
    await runtime.close()

    assert made.services is not None
    assert (runtime.name, made.services.has_containers, made.blocks.wanted) == expected


async def test_a_node_without_a_proxy_ends_that_of_an_earlier_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    Authority.create("test").issue(Identity("node", "n1"), tmp_path / "certs")
    (tmp_path / "proxy").mkdir()
    ended: list[Path] = []
    monkeypatch.setattr(HaproxyProcess, "kill", lambda proxy: ended.append(proxy.folder))
    options = [
        *("--name", "n1", "--servers", "127.0.0.1:9", "--runtime", "fake", "--proxy", "off"),
        *("--certs", str(tmp_path / "certs"), "--data", str(tmp_path)),
    ]

    await choose_runtime(read_config(options, {}), SystemClock(), "127.0.0.1", Reporter())

    assert ended == [tmp_path / "proxy"]
