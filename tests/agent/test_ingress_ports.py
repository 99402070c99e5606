"""Ports that only an ingress names."""

from dataclasses import dataclass, field, replace

from agent.runtime.base import Running
from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.ingress_ports import IngressPorts
from orb.ids import ServiceKey, TaskId
from orb.routes import Route, Rule
from orb.work import BoundPort
from tests.agent.network.builders import a_route, a_target

RUNNING = Running(task=TaskId(1), container_id="c0ffee", started=True, running=True)


@dataclass
class Node:
    listens: set[int]
    route: Route = field(default_factory=a_route)

    def rule(self, *ports: int) -> None:
        self.route = replace(self.route, rules=tuple(Rule(target=port) for port in ports))

    def routes(self, service: ServiceKey) -> Route | None:
        return self.route if service == self.route.service else None

    def all_listening(self, pid: int, container: str) -> frozenset[int]:
        assert (pid, container) == (77, "c0ffee")
        return frozenset(self.listens)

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
