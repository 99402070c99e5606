"""Ports that another program of the machine leaves for a moment."""

from pathlib import Path

import pytest

from agent.network.addresses import Holder
from agent.network.layout import Place
from agent.network.proxy.neighbours import LEAVE_SECONDS, Neighbours
from agent.network.proxy.process import GOOD_FILE
from tests.test_leader import ManualClock

WEB = Place("192.0.2.1", 80)
TAKEN = {WEB: "it is taken"}
NGINX = {WEB: Holder("nginx", 812)}


@pytest.fixture
def process(tmp_path: Path) -> Path:
    (tmp_path / "812" / "cwd").mkdir(parents=True)
    (tmp_path / "812" / "cgroup").write_text("0::/system.slice/nginx.service\n")
    return tmp_path / "812"


def test_a_web_server_that_renews_its_certificate_gets_its_port_back(process: Path) -> None:
    clock = ManualClock()
    neighbours = Neighbours(clock, process.parent)
    assert neighbours.with_absent(TAKEN, [WEB], NGINX) == TAKEN
    clock.seconds += LEAVE_SECONDS - 1
    assert neighbours.with_absent({}, [WEB], {}) == TAKEN
    assert neighbours.with_absent({}, [], {}) == {}
    clock.seconds += 1
    assert neighbours.with_absent({}, [WEB], {}) == {}


@pytest.mark.parametrize("group", [f"/docker/{'0a' * 32}", "/orb/feed-n1/7", "/session-1.scope"])
def test_the_port_of_a_task_or_proxy_is_used_at_once(process: Path, group: str) -> None:
    (process / "cgroup").write_text(f"0::{group}\n")
    if "session" in group:
        (process / "cwd" / GOOD_FILE).touch()
    neighbours = Neighbours(ManualClock(), process.parent)
    assert neighbours.with_absent(TAKEN, [WEB], NGINX) == TAKEN
    assert neighbours.with_absent({}, [WEB], {}) == {}


def test_a_server_of_the_cluster_gets_its_port_back(process: Path) -> None:
    (process / "cgroup").write_text("0::/system.slice/orb-server.service\n")
    neighbours = Neighbours(ManualClock(), process.parent)
    assert neighbours.with_absent(TAKEN, [WEB], NGINX) == TAKEN
    assert neighbours.with_absent({}, [WEB], {}) == TAKEN
