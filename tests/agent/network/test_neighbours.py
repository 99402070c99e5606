"""Ports that another program of the machine leaves for a moment."""

from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.addresses import Holder
from agent.network.layout import Place
from agent.network.proxy.neighbours import LEAVE_SECONDS, Neighbours
from agent.network.proxy.process import GOOD_FILE
from agent.network.route_table import Table
from agent.reporter import Reporter
from orb.ids import NodeName, ServiceKey, TaskId
from orb.lifecycle import TaskState
from orb.routes import Route, Rule, Target
from orb.work import Report
from tests.test_leader import ManualClock

WEB = Place("192.0.2.1", 80)
TAKEN = {WEB: "it is taken"}
NGINX = {WEB: Holder("nginx", 812)}
CONTAINER = "0a" * 32
EDGE = Route(
    service=ServiceKey("default", "edge", "nginx"),
    place=2,
    on_node=True,
    targets=(Target(task=TaskId(7), number=1, revision=1, node=NodeName("n1"), ports=()),),
)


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


def test_an_engine_does_not_whatever_its_control_group(process: Path) -> None:
    neighbours = Neighbours(ManualClock(), process.parent)
    neighbours.with_absent(TAKEN, [WEB], {WEB: NGINX[WEB]._replace(name="dockerd")})
    assert neighbours.with_absent({}, [WEB], {}) == {}


def an_agent(process: Path, clock: ManualClock, routes: list[Route]) -> Neighbours:
    """One that has a task of EDGE in CONTAINER, and the same folder as earlier ones."""
    reporter = Reporter()
    reporter.put(Report(task=TaskId(7), state=TaskState.RUNNING, container_id=CONTAINER))
    return Neighbours(
        clock,
        process.parent,
        file=process.parent / "taken.json",
        table=lambda: Table(routes={route.service: route for route in routes}),
        task_of=reporter.task_of,
    )


@pytest.mark.parametrize("group", ["nginx.service", f"docker-{CONTAINER}.scope"])
def test_a_program_or_a_task_in_the_nodes_network_gets_its_port_back_after_a_reboot(
    process: Path, group: str
) -> None:
    (process / "cgroup").write_text(f"0::/system.slice/{group}\n")
    clock = ManualClock()
    an_agent(process, clock, [EDGE]).with_absent(TAKEN, [WEB], NGINX)
    clock.seconds += 10 * LEAVE_SECONDS
    routes = [replace(EDGE, targets=())]
    rebooted = an_agent(process, clock, routes)
    assert rebooted.with_absent({}, [WEB], {}) == TAKEN
    clock.seconds += LEAVE_SECONDS
    assert rebooted.with_absent({}, [WEB], {}) == {}
    assert an_agent(process, clock, routes).with_absent({}, [WEB], {}) == {}


@pytest.mark.parametrize("later", [[], [replace(EDGE, on_node=False)]])
def test_a_service_that_leaves_the_nodes_network_gives_way_at_once(
    process: Path, later: list[Route]
) -> None:
    (process / "cgroup").write_text(f"0::/docker/{CONTAINER}\n")
    routes = [EDGE]
    neighbours = an_agent(process, ManualClock(), routes)
    neighbours.with_absent(TAKEN, [WEB], NGINX)
    assert neighbours.with_absent({}, [WEB], {}) == TAKEN
    routes[:] = later
    assert neighbours.with_absent(TAKEN, [WEB], NGINX) == TAKEN
    assert neighbours.with_absent({}, [WEB], {}) == {}


@pytest.mark.parametrize(("port", "is_left"), [(80, False), (443, False), (9090, True)])
def test_a_service_in_the_nodes_network_gives_way_to_its_own_ingress(
    process: Path, port: int, *, is_left: bool
) -> None:
    (process / "cgroup").write_text(f"0::/docker/{CONTAINER}\n")
    place = replace(WEB, port=port)
    taken = {place: "it is taken"}
    routes = [replace(EDGE, rules=(Rule(host="shop.example", target=8080),))]
    neighbours = an_agent(process, ManualClock(), routes)
    neighbours.with_absent(taken, [place], {place: NGINX[WEB]})
    assert neighbours.with_absent({}, [place], {}) == (taken if is_left else {})


def test_a_container_of_compose_gives_way_at_once(process: Path) -> None:
    (process / "cgroup").write_text(f"0::/docker/{'0b' * 32}\n")
    neighbours = an_agent(process, ManualClock(), [EDGE])
    neighbours.with_absent(TAKEN, [WEB], NGINX)
    assert neighbours.with_absent({}, [WEB], {}) == {}


@pytest.mark.parametrize("content", [b"", b"\0\xff", b"7", b"[[1]]"])
def test_a_damaged_file_keeps_no_port(process: Path, content: bytes) -> None:
    (process.parent / "taken.json").write_bytes(content)
    assert an_agent(process, ManualClock(), []).with_absent({}, [WEB], {}) == {}
