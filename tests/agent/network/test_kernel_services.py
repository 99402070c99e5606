"""Which connections to services the kernel leads to tasks, and which go by the proxy."""

from collections.abc import Sequence
from dataclasses import replace
from ipaddress import IPv4Address
from unittest.mock import Mock

import pytest

from agent.mesh.commands import MeshFailure
from agent.mesh.plan import Backend, Service
from agent.network.base import ProxyFailure
from agent.network.kernel_services import HOLD_SECONDS, Leading, Reached, services_of
from agent.network.kernel_ways import KernelWays
from agent.network.route_ports import Ports
from agent.runtime.zones import OnZone
from orb.ids import ReplicaKey, TaskId
from orb.routes import Listen, Route, Rule, Target
from tests.agent.network.builders import a_route, a_table, a_target
from tests.virtual_time import LoopClock, run

OWN, OTHER = "default/shop/default", "default/blog/default"
REACHED = Reached(Leading(is_on=True), frozenset({"10.9.0.0/26", "10.9.1.0/26"}))
DB = a_route("db").service


class Programs:
    """A machine with `conntrack`, which lists these connections."""

    def __init__(self, listed: str = "", why: str = "") -> None:
        self.listed, self.why = listed, why

    def has(self, _: str) -> bool:
        return True

    async def run(self, *_: str, text: str = "") -> str:
        if self.why:
            raise MeshFailure(self.why)
        return self.listed + text


def routed(task: int, address: str, weight: int = 100, port: int = 5432) -> Target:
    """A task whose container is reached directly."""
    target = a_target(task, container=port, weight=weight)
    return replace(target, ports=(replace(target.ports[0], direct=address),))


def a_db(*targets: Target, ports: tuple[int, ...] = (5432,), **more: bool) -> Route:
    listens = [Listen(target=port) for port in ports]
    return a_route("db", *targets, listens=listens, networks=["default"], **more)


def led(route: Route, reached: Reached = REACHED) -> Service:
    (service,) = services_of(a_table(route), (OTHER, OWN), reached)
    return service


def by_proxy() -> Service:
    return Service(address=IPv4Address("10.210.0.2"), zones=(OTHER, OWN))


def test_a_port_needs_the_proxy_where_requests_count() -> None:
    def ports(route: Route, *listens: Listen) -> Sequence[int]:
        return sorted(Ports(replace(route, listens=listens)).of_requests)

    unlabelled = [Listen(target=port) for port in (22, 80, 3000, 5432, 8080, 9000)]
    labelled = [
        Listen(target=80, application="tcp"),
        Listen(target=9000, application="http"),
        Listen(target=9001, application="http2"),
    ]
    web = a_route()
    ruled = a_route(rules=[Rule(host="example.com", target=9000)])
    has = a_target(1, container=9000)
    renamed = replace(has, ports=(*has.ports, replace(has.ports[0], container=5432)))

    assert ports(web, *unlabelled) == [80, 3000, 8080]
    assert ports(ruled, *unlabelled) == [80, 3000, 8080, 9000]
    assert ports(replace(web, counts_requests=True), *unlabelled) == [80, 3000, 5432, 8080, 9000]
    assert ports(a_route("web", has), Listen(target=9000), Listen(target=9001)) == [9001]
    assert ports(a_route("web", renamed), Listen(target=5432), Listen(target=9000)) == [5432]
    told = replace(has, proxy_protocol=(9000,))
    assert ports(a_route("web", told), Listen(target=9000)) == [9000]
    assert ports(replace(web, counts_requests=True), *labelled) == [9000, 9001]


def test_the_kernel_leads_to_ready_tasks_by_their_weight() -> None:
    tasks = (routed(1, "10.9.0.34", 192), routed(2, "10.9.1.34", 64))
    assert led(a_db(*tasks, ports=(5432, 8080))) == Service(
        address=IPv4Address("10.210.0.2"),
        zones=(OTHER, OWN),
        by_kernel=True,
        proxied=(8080, 8080 + 32_768),
        backends=(
            Backend(address=IPv4Address("10.9.0.34"), weight=192),
            Backend(address=IPv4Address("10.9.1.34"), weight=64),
        ),
    )


def test_the_kernel_lets_connections_pass_to_the_spare_port_of_a_high_one() -> None:
    db = a_db(routed(1, "10.9.0.34", 1), ports=(8080, 40_848))
    assert led(db).proxied == (8080, 40_848, 65_535)


def test_a_service_stays_with_the_proxy_unless_all_its_tasks_are_reached_directly() -> None:
    near = routed(1, "10.9.0.34")

    assert led(a_db(near, routed(2, "10.9.2.34"))) == by_proxy()
    assert led(a_db(near, a_target(2))) == by_proxy()
    assert led(a_db(near), Reached(Leading())) == by_proxy()
    assert led(a_db(near, on_demand=True)) == by_proxy()


def test_while_no_port_of_a_ready_task_is_known_callers_reach_it_by_its_container() -> None:
    reached = replace(REACHED, leading=Leading(is_on=True, running={DB: ("10.9.1.34",)}))
    silent = led(a_db(replace(a_target(1), ports=()), ports=()), reached)
    backends = (Backend(address=IPv4Address("10.9.1.34")),)
    assert (silent.by_kernel, silent.zones, silent.backends) == (True, (OTHER, OWN), backends)


def test_without_a_ready_task_only_the_own_app_reaches_those_that_run() -> None:
    running = Leading(is_on=True, running={DB: ("10.9.1.34", "10.9.7.34")})
    service = led(a_db(), replace(REACHED, leading=running))
    assert (service.zones, service.backends) == (
        (OWN,),
        (Backend(address=IPv4Address("10.9.1.34")),),
    )

    held = led(a_db(), replace(REACHED, leading=replace(running, held={DB})))
    assert (held.zones, held.backends, held.is_held) == ((OTHER, OWN), (), True)


def test_callers_wait_for_the_next_task_for_a_while() -> None:
    """Not for one that was ready before: it is about to stop."""

    async def story() -> None:
        clock = LoopClock()
        kernel = KernelWays(clock, Programs())
        old, new = (OnZone(ReplicaKey(*DB, 1), "10.9.0.34", TaskId(task)) for task in (1, 2))
        running = {DB: (old,)}

        def leading(*targets: Target) -> Leading:
            return kernel.leading(a_table(a_db(*targets)), frozenset(), running)

        assert leading().held == frozenset()
        assert leading(routed(1, "10.9.0.34")).held == frozenset()
        after = leading()
        assert (after.held, after.running) == ({DB}, {DB: []})
        await clock.sleep(HOLD_SECONDS)
        assert leading().held == frozenset()
        running = {DB: (new,)}  # it has the address of the old one, as after a power failure
        assert leading().running == {DB: ["10.9.0.34"]}

    run(story())


LISTED = """\
tcp 6 431999 ESTABLISHED src=10.9.0.40 dst=10.210.0.2 sport=40000 dport=5432 \
src=10.9.0.34 dst=10.9.0.40 sport=5432 dport=40000 [ASSURED] mark=0 use=1
tcp 6 60 TIME_WAIT src=10.9.0.40 dst=10.210.0.2 sport=40001 dport=5432 \
src=10.9.0.35 dst=10.9.0.40 sport=5432 dport=40001 [ASSURED] mark=0 use=1
"""


def test_tasks_with_open_connections_are_busy() -> None:
    async def story() -> None:
        programs = Programs(LISTED)
        kernel = KernelWays(LoopClock(), programs)
        tasks = (routed(1, "10.9.0.34"), routed(2, "10.9.0.35"), routed(3, "10.9.0.36"))
        kernel.leading(a_table(a_db(*tasks)), frozenset(), {})
        assert await kernel.busy([TaskId(1), TaskId(2), TaskId(4)]) == {TaskId(1)}
        assert await kernel.busy([TaskId(4)]) == frozenset()

        programs.why = "`conntrack` failed"
        with pytest.raises(ProxyFailure, match="failed"):  # it must not pass for an idle task
            await kernel.busy([TaskId(1)])

    run(story())


def test_routes_count_as_in_force_once_the_firewall_has_them() -> None:
    async def story() -> None:
        kernel = KernelWays(LoopClock(), Programs())

        async def late() -> str:
            return "the firewall takes too long"

        kernel.in_force = late
        await kernel.follow()  # it leads nothing yet
        kernel.leading(a_table(a_db()), frozenset(), {})
        with pytest.raises(ProxyFailure, match="takes too long"):
            await kernel.follow()

    run(story())


def test_only_blocks_of_peers_that_answer_are_reached() -> None:
    assert REACHED.has("10.9.1.63")
    assert not REACHED.has("10.9.1.64")
    assert not REACHED.has("")
    assert not REACHED.has("fd00::1")


def test_a_missing_conntrack_is_known_until_it_is_installed():
    kernel = KernelWays(LoopClock(), Mock(has=Mock(side_effect=[False, True])))
    seen = []
    for _ in range(2):
        kernel.leading(None, frozenset(), {})
        seen.append(kernel.lacks_conntrack)
    assert seen == [True, False]
