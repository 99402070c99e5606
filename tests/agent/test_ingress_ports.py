"""Ports that only an ingress names."""

from collections.abc import Collection
from dataclasses import dataclass, field, replace
from pathlib import Path

from agent.runtime.base import Running
from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.ingress_ports import IngressPorts
from agent.runtime.containers.own_sockets import AGAIN_SECONDS, OwnSockets
from orb.ids import ServiceKey, TaskId
from orb.routes import Route, Rule
from orb.work import BoundPort
from tests.agent.network.builders import a_route, a_target

RUNNING = Running(task=TaskId(1), container_id="c0ffee", started=True, running=True)


@dataclass
class Node:
    listens: set[int]
    route: Route = field(default_factory=a_route)
    of_others: set[int] = field(default_factory=set)

    def rule(self, *ports: int) -> None:
        self.route = replace(self.route, rules=tuple(Rule(target=port) for port in ports))

    def routes(self, service: ServiceKey) -> Route | None:
        return self.route if service == self.route.service else None

    def all_listening(self, pid: int, container: str) -> frozenset[int]:
        assert (pid, container) == (77, "c0ffee")
        return frozenset(self.listens | self.of_others)

    def own_listening(self, pid: int, container: str, ports: Collection[int]) -> frozenset[int]:
        return self.all_listening(pid, container).intersection(ports) - self.of_others

    def forget(self, container: str) -> None: ...


def inspected(mode: str = "shop") -> dict[str, object]:
    return {
        "State": {"Pid": 77},
        "Config": {"Labels": {LABEL_REPLICA: "default/shop/web/1"}},
        "HostConfig": {"NetworkMode": mode},
    }


def test_a_port_is_found_once_a_rule_names_it_and_somebody_listens() -> None:
    node = Node({40_000, 50_000})
    ports = IngressPorts(node.routes, node)
    assert ports.look(inspected(), RUNNING) == set()
    node.rule(40_000, 40_001)
    assert ports.have_changed
    assert ports.look(inspected(), RUNNING) == {40_000}
    assert not ports.have_changed
    assert ports.look(inspected(), replace(RUNNING, running=False)) == set()
    assert not ports.have_changed


def test_an_older_task_keeps_its_port_when_the_rule_changes_also_with_a_new_agent() -> None:
    node = Node({40_000})
    node.rule(40_000)
    ports = IngressPorts(node.routes, node)
    ports.look(inspected(), RUNNING)
    node.rule(40_001)
    assert ports.look(inspected(), RUNNING) == {40_000}

    told = BoundPort(container=40_000, host=61_000, address="192.0.2.1")
    node.route = replace(node.route, targets=(replace(a_target(1), ports=(told,)),))
    assert IngressPorts(node.routes, node).look(inspected(), RUNNING) == {40_000}


def test_the_proxys_own_ports_and_exposed_ones_are_left_out() -> None:
    node = Node({22, 80, 443, 8123, 9000})
    node.rule(80, 443, 8123, 9000)
    exposed = replace(RUNNING, ports=(BoundPort(container=9000, host=9000, address="192.0.2.1"),))
    assert IngressPorts(node.routes, node).look(inspected("host"), exposed) == {8123}


def test_a_rule_does_not_open_the_port_of_another_program_of_the_node() -> None:
    node = Node({8123}, of_others={9100})
    node.rule(8123, 9100)
    assert IngressPorts(node.routes, node).look(inspected("host"), RUNNING) == {8123}


def test_a_container_has_the_sockets_of_all_its_processes(tmp_path: Path) -> None:
    def start(pid: int, group: str, inode: int) -> None:
        (tmp_path / f"{pid}/fd").mkdir(parents=True)
        (tmp_path / f"{pid}/cgroup").write_text(f"0::/{group}\n")
        (tmp_path / f"{pid}/fd/3").symlink_to(f"socket:[{inode}]")

    now = 0.0
    own = OwnSockets(tmp_path, lambda: now)
    start(77, "docker/c0ffee", 1)
    start(78, "node-exporter", 2)
    sockets = {1: 8123, 2: 9100, 3: 9000}
    assert own.ports("c0ffee", sockets) == {8123}
    start(79, "docker/c0ffee/daemon", 3)
    now += AGAIN_SECONDS
    assert own.ports("c0ffee", sockets) == {8123, 9000}
    assert own.ports("c0ffee", {2: 8123}) == set()
