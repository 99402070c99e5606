import asyncio
import os
import socket
from collections.abc import Awaitable, Callable
from unittest.mock import AsyncMock

from agent.network.base import Answering, IdleKernel, ProxyFailure, RejectedCertificate
from agent.network.datagrams import Datagrams
from agent.network.fake import FakeCertificates, FakeProxy, FakeServices
from agent.network.layout import Layout, Place
from agent.network.node import COUNT_SECONDS, NetworkParts, NodeNetwork
from agent.network.problems import NO_LUA
from agent.network.route_table import FEW_ENTRIES
from agent.network.server_ports import WHY, ServerPorts
from agent.network.skipped_rules import READ_SECONDS, SkippedRules, warning
from agent.network.store import MemoryRoutes
from orb.checksums import GROUPS
from orb.config_kinds import Address
from orb.ids import ServiceKey, TaskId
from orb.routes import Listen, Rule, Seen, Trouble
from tests.agent.network.builders import ANYWHERE, a_message, a_route, a_target
from tests.agent.test_firewall_rules import Saved
from tests.virtual_time import LoopClock, run

WEB = ServiceKey("default", "shop", "web")
PUBLISHED = (Listen(target=80, published=8080),)


class SlowKernel(IdleKernel):
    """Uses new routes only when the test says so."""

    def __init__(self) -> None:
        self.follows = asyncio.Event()
        self.follows.set()

    async def follow(self) -> None:
        await self.follows.wait()


class Bench:
    """The traffic of a node, and what it does it with."""

    log_socket = ""

    def __init__(self) -> None:
        self.proxy = FakeProxy()
        self.store = MemoryRoutes()
        self.certificates = FakeCertificates()
        self.services = FakeServices()
        self.kernel = SlowKernel()
        self.wakes = 0
        self.has_routes = True
        self.firewall = Saved("")
        self.addresses = (ANYWHERE, "127.0.0.1")
        self.network = self.again()

    def again(self) -> NodeNetwork:
        return NodeNetwork(
            NetworkParts(
                proxy=self.proxy,
                datagrams=Datagrams(LoopClock()),
                clock=LoopClock(),
                store=self.store,
                services=self.services,
                certificates=self.certificates,
                addresses=lambda: self.addresses,
                wake=self._wake,
                has_route=lambda _: self.has_routes,
                kernel=self.kernel,
                servers=ServerPorts([Address("192.0.2.77", 7400)], config=__file__),
                skipped=SkippedRules(self.firewall, lambda: [("eth0", ANYWHERE)]),
                log_socket=self.log_socket,
            )
        )

    def _wake(self) -> None:
        self.wakes += 1

    async def take(self, version: int, *tasks: int) -> None:
        targets = [a_target(task) for task in tasks]
        self.network.take(a_message(version, a_route("web", *targets, listens=PUBLISHED)))
        await asyncio.sleep(0.01)


def with_bench(story: Callable[[Bench], Awaitable[None]]) -> None:
    async def main() -> None:
        bench = Bench()
        await bench.network.find()
        async with asyncio.TaskGroup() as group:
            running = group.create_task(bench.network.run())
            await asyncio.sleep(0)
            await story(bench)
            running.cancel()

    run(main())


def test_routes_are_put_in_force_and_told_at_once() -> None:
    async def story(bench: Bench) -> None:
        assert bench.network.news() is None
        await bench.take(7, 1, 2)
        assert bench.proxy.layout is not None
        assert bench.proxy.layout.tasks == {TaskId(1), TaskId(2)}
        assert bench.network.news() == Seen(version=7, settled=7)
        assert bench.network.news() is None
        assert bench.wakes == 1

    with_bench(story)


def test_a_slow_kernel_delays_what_the_servers_are_told_but_not_the_proxy() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(7, 1)
        assert bench.network.news() == Seen(version=7, settled=7)
        bench.kernel.follows.clear()
        await bench.take(8, 1, 2)
        await bench.take(9, 2)
        assert bench.proxy.layout is not None
        assert bench.proxy.layout.tasks == {TaskId(2)}
        assert bench.network.news() is None
        bench.kernel.follows.set()
        await asyncio.sleep(0.5)
        assert bench.network.news() == Seen(version=9, settled=9)

    with_bench(story)


def test_an_address_that_the_proxy_is_just_getting_is_no_trouble() -> None:
    """Machines get some after a boot, and from VPNs."""

    async def story(bench: Bench) -> None:
        bench.kernel.follows.clear()
        await bench.take(7, 1)
        put = bench.proxy.put

        async def put_slowly(layout: Layout) -> None:
            await asyncio.sleep(1)
            await put(layout)

        bench.proxy.put = put_slowly  # type: ignore[method-assign]
        bench.addresses = (*bench.addresses, "192.0.2.7")
        bench.network.look_again()
        await asyncio.sleep(0.5)
        bench.kernel.follows.set()
        await asyncio.sleep(0.1)
        assert bench.network.news() == Seen(version=7, settled=7)

    with_bench(story)


def test_the_first_routes_of_a_new_cluster_are_told_too() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(0)
        assert bench.network.news() == Seen(version=0, settled=0)

    with_bench(story)


def test_who_was_taken_out_and_is_busy_is_told_until_it_has_settled() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(7, 1, 2)
        bench.proxy.under_way = {TaskId(1): 3}
        await bench.take(8, 2)
        assert bench.network.news() == Seen(version=8, settled=7, busy=(TaskId(1),))
        await asyncio.sleep(5)
        assert bench.network.news() is None
        bench.proxy.under_way = {}
        await asyncio.sleep(1.1)
        assert bench.network.news() == Seen(version=8, settled=8)

    with_bench(story)


def test_the_leader_hears_which_departing_tasks_have_only_websockets() -> None:
    async def story(bench: Bench) -> None:
        one, two, three = map(TaskId, (1, 2, 3))
        await bench.take(7, 1, 2, 3)
        bench.proxy.under_way = {one: 1, two: 1, three: 1}
        bench.proxy.answering = Answering(frozenset({one, two}), endless=frozenset({two}))
        await bench.take(8)
        assert bench.network.news() == Seen(
            version=8, settled=7, busy=(one, two, three), requests=(one, two), endless=(two,)
        )

    with_bench(story)


def test_who_is_idle_settles_within_a_moment() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(7, 1, 2)
        await bench.take(8, 2)
        assert bench.network.news() == Seen(version=8, settled=7, busy=(TaskId(1),))
        await asyncio.sleep(0.06)
        assert bench.network.news() == Seen(version=8, settled=8)

    with_bench(story)


def test_a_new_session_is_told_everything_again() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(7, 1)
        bench.network.news()
        bench.network.begin()
        assert bench.network.news() == Seen(version=7, settled=7)

    with_bench(story)


def test_a_new_session_gets_the_checksums_of_many_routes() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(7, *range(1, FEW_ENTRIES + 1))
        assert len(bench.network.begin()) == 8 * GROUPS

    with_bench(story)


def test_the_port_of_a_server_stays_free_while_it_does_not_run() -> None:
    async def story(bench: Bench) -> None:
        bench.addresses = ("192.0.2.77", "127.0.0.1")
        route = a_route("web", a_target(1), listens=[Listen(target=80, published=7400)])
        bench.network.take(a_message(7, route))
        await asyncio.sleep(0.01)
        why = f"its port 7400 does not answer on this node: {WHY}"
        trouble = Trouble(service=ServiceKey("default", "shop", "web"), message=why)
        assert bench.network.news() == Seen(version=7, settled=7, troubles=(trouble,))
        assert bench.proxy.layout is not None
        binds = [place for one in bench.proxy.layout.frontends for place in one.binds]
        assert [place for place in binds if place.port == 7400] == [Place("127.0.0.1", 7400)]

    with_bench(story)


def test_a_process_gets_addresses_that_the_proxy_has_yet_to_open() -> None:
    async def story(bench: Bench) -> None:
        bench.services.network = bench.services.reach = "127.210.0.0/16"
        bench.proxy.taken = {Place("127.210.0.2", 80): "it is taken on this machine"}
        bench.network.take(a_message(7, a_route("web")))
        assert bench.network.variables(WEB.owner) == {
            "ORB_SERVICE_WEB_HOST": "127.210.0.2",
            "ORB_SERVICE_WEB_PORT": "80",
            "ORB_SERVICE_WEB_PORT_80": "80",
        }
        await asyncio.sleep(0.01)
        assert bench.network.variables(WEB.owner) == {}

    with_bench(story)


def test_a_port_that_is_taken_is_told_and_tried_again() -> None:
    async def story(bench: Bench) -> None:
        bench.proxy.taken = {Place(ANYWHERE, 8080): "it is taken on this machine"}
        await bench.take(7, 1)
        web = ServiceKey("default", "shop", "web")
        why = "its port 8080 does not answer on this node: it is taken on this machine"
        trouble = Trouble(service=web, message=why)
        assert bench.network.news() == Seen(version=7, settled=7, troubles=(trouble,))
        bench.proxy.taken = {}
        await asyncio.sleep(2.1)
        assert bench.network.news() == Seen(version=7, settled=7)
        assert bench.proxy.layout is not None
        assert len(bench.proxy.layout.frontends) == 1

    with_bench(story)


def test_what_the_proxy_does_not_do_is_not_acknowledged() -> None:
    async def story(bench: Bench) -> None:
        bench.proxy.failure = "it does not answer"
        await bench.take(7, 1)
        assert bench.network.news() is None
        bench.proxy.failure = ""
        await asyncio.sleep(2.1)
        assert bench.network.news() == Seen(version=7, settled=7)

    with_bench(story)


def test_a_proxy_that_stays_down_is_reported_although_no_route_changes() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(7, 1)
        bench.proxy.why_down = "no memory"
        await asyncio.sleep(4)
        why = "its proxy is down, so published ports and host names do not answer: no memory"
        down = Trouble(service=ServiceKey("", "", ""), message=why)
        assert bench.network.news() == Seen(version=7, settled=7, troubles=(down,))
        bench.proxy.why_down = ""
        await asyncio.sleep(4)
        assert bench.network.news() == Seen(version=7, settled=7)

    with_bench(story)


def test_a_full_proxy_is_reported_although_no_route_changes() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(7, 1)
        full = bench.proxy.overloads = (Trouble(service=ServiceKey("", "", ""), message="full"),)
        await asyncio.sleep(4)
        assert bench.network.news() == Seen(version=7, settled=7, troubles=full)

    with_bench(story)


def test_a_proxy_that_has_never_started_is_reported_and_acknowledges_no_routes() -> None:
    """As after a reboot."""

    async def story(bench: Bench) -> None:
        bench.proxy.failure = bench.proxy.why_down = "no memory"
        await bench.take(7, 1)
        await asyncio.sleep(4)
        why = "its proxy is down, so published ports and host names do not answer: no memory"
        down = Trouble(service=ServiceKey("", "", ""), message=why)
        told = bench.network.news()
        assert told is not None
        assert (told.version, told.troubles) == (-1, (down,))
        bench.proxy.failure = bench.proxy.why_down = ""
        await asyncio.sleep(4)
        assert bench.network.news() == Seen(version=7, settled=7)

    with_bench(story)


def test_nothing_is_done_while_nothing_changes() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(7, 1)
        await asyncio.sleep(60)
        assert bench.proxy.puts == 1

    with_bench(story)


def test_after_a_restart_the_last_routes_are_in_force_before_any_server_answers() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(7, 1)
        again = bench.again()
        await again.find()
        async with asyncio.TaskGroup() as group:
            running = group.create_task(again.run())
            await asyncio.sleep(0.01)
            assert again.news() == Seen(version=7, settled=7)
            running.cancel()

    with_bench(story)


def test_a_machine_without_a_proxy_is_looked_at_again() -> None:
    async def main() -> None:
        bench = Bench()
        bench.proxy.found = ""
        await bench.network.find()
        assert bench.network.proxy == ""
        async with asyncio.TaskGroup() as group:
            running = group.create_task(bench.network.run())
            await asyncio.sleep(1)
            bench.proxy.found = "haproxy 2.6.12"
            await asyncio.sleep(10)
            assert bench.network.proxy == "haproxy 2.6.12"
            running.cancel()

    run(main())


OLD, NEW = "a" * 64, "b" * 64


def test_a_host_goes_on_with_what_it_shows_until_the_next_certificate_is_here() -> None:
    async def show(bench: Bench, version: int, digest: str) -> list[str]:
        rules = (Rule(host="a.example", target=80, certificate=digest),)
        bench.network.take(a_message(version, a_route("web", a_target(1), rules=rules)))
        await asyncio.sleep(0.01)
        return shown(bench)

    def shown(bench: Bench) -> list[str]:
        assert bench.proxy.layout is not None
        return [digest for one in bench.proxy.layout.entrances for _, digest in one.certificates]

    async def story(bench: Bench) -> None:
        assert await show(bench, 1, "") == []
        assert await show(bench, 2, OLD) == [], "it answers without TLS as before"
        assert bench.network.news() == Seen(version=2, settled=2)
        bench.certificates.come(OLD)
        await asyncio.sleep(0.01)
        assert shown(bench) == [OLD]
        assert await show(bench, 3, NEW) == [OLD]
        assert bench.certificates.wanted == {NEW}
        assert bench.certificates.shown == {OLD}
        bench.certificates.come(NEW)
        await asyncio.sleep(0.01)
        assert shown(bench) == [NEW]
        assert bench.certificates.shown == {NEW}

    with_bench(story)


def test_the_proxy_learns_which_hosts_have_no_elliptic_key() -> None:
    async def story(bench: Bench) -> None:
        bench.certificates.here = frozenset({OLD, NEW})
        bench.certificates.not_elliptic = frozenset({OLD})
        hosts = {"a.example": OLD, "b.example": NEW}
        rules = [Rule(host=host, target=80, certificate=one) for host, one in hosts.items()]
        bench.network.take(a_message(1, a_route("web", a_target(1), rules=rules)))
        await asyncio.sleep(0.01)
        assert bench.proxy.layout is not None
        assert [one.not_elliptic for one in bench.proxy.layout.entrances] == [(), ("a.example",)]

    with_bench(story)


def test_a_certificate_that_cannot_be_shown_is_a_trouble_of_its_service() -> None:
    async def story(bench: Bench) -> None:
        bench.certificates.bad[OLD] = "its key does not belong to its certificate"
        rules = (Rule(host="a.example", target=80, certificate=OLD),)
        bench.network.take(a_message(1, a_route("web", a_target(1), rules=rules)))
        await asyncio.sleep(0.01)
        seen = bench.network.news()
        assert seen is not None
        what = "a.example cannot show its certificate: its key does not belong to its certificate"
        assert seen.troubles == (Trouble(service=WEB, message=what),)

    with_bench(story)


def test_routes_come_into_force_without_a_certificate_that_the_proxy_rejects() -> None:
    async def story(bench: Bench) -> None:
        put = bench.proxy.put

        async def strictly(layout: Layout) -> None:
            if any(one.certificates for one in layout.entrances):
                raise RejectedCertificate("it is too weak", OLD)
            await put(layout)

        bench.proxy.put, bench.certificates.here = strictly, frozenset({OLD})
        rules = (Rule(host="a.example", target=80, certificate=OLD),)
        bench.network.take(a_message(1, a_route("web", a_target(1), rules=rules)))
        await asyncio.sleep(0.01)
        what = "a.example cannot show its certificate: it is too weak"
        troubles = (Trouble(service=WEB, message=what),)
        assert bench.network.news() == Seen(version=1, settled=1, troubles=troubles)

    with_bench(story)


def test_a_certificate_that_proves_unusable_after_its_routes_is_reported_at_once() -> None:
    async def story(bench: Bench) -> None:
        rules = (Rule(host="a.example", target=80, certificate=OLD),)
        bench.network.take(a_message(1, a_route("web", a_target(1), rules=rules)))
        await asyncio.sleep(0.01)
        bench.network.news()
        bench.certificates.bad[OLD] = "its key is too short"
        bench.certificates.changed()
        await asyncio.sleep(0.01)
        what = "a.example cannot show its certificate: its key is too short"
        troubles = (Trouble(service=WEB, message=what),)
        assert bench.network.news() == Seen(version=1, settled=1, troubles=troubles)

    with_bench(story)


def test_a_port_for_datagrams_that_is_taken_is_a_trouble_of_its_service() -> None:
    async def story(bench: Bench) -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
            other.bind(("127.0.0.1", 0))
            port = other.getsockname()[1]
            published = Listen(target=53, protocol="udp", published=port, host_ip="127.0.0.1")
            bench.network.take(a_message(1, a_route("web", listens=(published,))))
            await asyncio.sleep(0.01)
            why = "it is taken on this machine"
            what = f"its port {port}/udp does not answer on this node: {why}"
            trouble = Trouble(service=WEB, message=what)
            assert bench.network.news() == Seen(version=1, settled=1, troubles=(trouble,))
        await asyncio.sleep(2.1)
        assert bench.network.news() == Seen(version=1, settled=1)

    with_bench(story)


def test_tasks_wait_until_services_answer_but_not_for_ever() -> None:
    async def story(bench: Bench) -> None:
        now = asyncio.get_running_loop().time
        began = now()
        await bench.network.ready()
        assert now() == began, "no server has said anything"
        bench.network.take(a_message(1, a_route("web", a_target(1))))
        await bench.network.ready()
        assert bench.proxy.layout
        bench.proxy.failure = "it is ill"
        bench.network = bench.again()
        bench.network.take(a_message(1))
        began = now()
        await bench.network.ready()
        assert now() - began == 5

    with_bench(story)


def test_that_containers_do_not_find_services_is_a_trouble_of_the_node() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(1, 1)
        bench.services.trouble = "the network is in use"
        await asyncio.sleep(3)
        trouble = Trouble(service=ServiceKey("", "", ""), message="the network is in use")
        assert bench.network.news() == Seen(version=1, settled=1, troubles=(trouble,))
        bench.services.trouble = ""
        await asyncio.sleep(3)
        assert bench.network.news() == Seen(version=1, settled=1)

    with_bench(story)


def test_that_nobody_can_wake_a_service_here_is_a_trouble_of_it() -> None:
    async def story(bench: Bench) -> None:
        bench.proxy.can_hold = False
        routes = (a_route("web", on_demand=True), a_route("api", place=3))
        bench.network.take(a_message(1, *routes))
        await asyncio.sleep(0.01)
        trouble = Trouble(service=WEB, message=NO_LUA)
        assert bench.network.news() == Seen(version=1, settled=1, troubles=(trouble,))

    with_bench(story)


def test_a_missing_route_is_no_trouble_once_it_is_added() -> None:
    async def story(bench: Bench) -> None:
        bench.has_routes = False
        await bench.take(7, 1)
        seen = bench.network.news()
        assert seen is not None
        assert [one.message[:18] for one in seen.troubles] == ["it has no route to"]
        bench.has_routes = True
        await asyncio.sleep(3)
        assert bench.network.news() == Seen(version=7, settled=7)

    with_bench(story)


def test_an_address_that_is_not_here_is_a_trouble_only_if_it_is_nowhere() -> None:
    async def story(bench: Bench) -> None:
        published = Listen(target=80, published=8080, host_ip="192.0.2.77")
        bench.network.take(a_message(1, a_route("web", listens=(published,))))
        await asyncio.sleep(0.01)
        what = "no node has the address of 192.0.2.77:8080, where it is to answer"
        trouble = Trouble(service=WEB, message=what, elsewhere=True)
        assert bench.network.news() == Seen(version=1, settled=1, troubles=(trouble,))

    with_bench(story)


def test_a_host_whose_certificate_went_with_the_memory_of_the_machine_answers_without_tls() -> None:
    """HAProxy takes no file that names a certificate which is not there: no port would answer."""

    async def story(bench: Bench) -> None:
        bench.proxy.showed = {"a.org": "c" * 64}
        again = bench.again()
        await again.find()
        running = asyncio.ensure_future(again.run())
        rules = [Rule(host="a.org", target=80, certificate="c" * 64)]
        again.take(a_message(1, a_route("web", a_target(1), rules=rules)))
        await asyncio.sleep(0.01)
        assert bench.proxy.layout is not None
        assert [each.name for each in bench.proxy.layout.entrances] == ["entrance.http"]
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    with_bench(story)


class Surprised(FakeProxy):
    """It meets an error that nobody expects, once."""

    async def put(self, layout: Layout) -> None:
        self.puts += 1
        if self.puts == 1:
            raise OSError("no inodes are left")
        await super().put(layout)


def test_routes_are_in_force_after_an_error_that_nobody_expects() -> None:
    async def story(bench: Bench) -> None:
        bench.proxy = Surprised()
        bench.network = bench.again()
        await bench.network.find()
        async with asyncio.TaskGroup() as group:
            running = group.create_task(bench.network.run())
            await bench.take(7, 1)
            await asyncio.sleep(5)
            assert bench.network.news() == Seen(version=7, settled=7)
            running.cancel()

    with_bench(story)


def test_open_connections_stay_counted_while_the_proxy_does_not_answer(monkeypatch) -> None:
    async def story(bench: Bench) -> None:
        bench.network.take(
            a_message(7, a_route("web", a_target(1), listens=PUBLISHED, on_demand=True))
        )
        await asyncio.sleep(0.01)
        assert bench.proxy.layout is not None
        backend = next(iter(bench.proxy.layout.backends))
        answers = [{(backend, "t1"): 1000}, ProxyFailure("no answer"), {(backend, "t1"): 3}, {}]
        monkeypatch.setattr(bench.proxy, "sessions", AsyncMock(side_effect=answers))

        reported = []
        for _ in answers:
            await asyncio.sleep(COUNT_SECONDS)
            reported.append([(one.service, one.sessions) for one in bench.network.traffic()])

        assert reported == [[(WEB, 1000)], [(WEB, 1000)], [(WEB, 3)], []]

    monkeypatch.setattr(Bench, "log_socket", f"orb-test-{os.getpid()}")
    with_bench(story)


def test_rules_that_a_published_port_skips_are_told_until_they_are_moved() -> None:
    async def story(bench: Bench) -> None:
        await bench.take(1, 1)
        told = []
        for chain in ("FORWARD", "DOCKER-USER", "INPUT"):
            bench.firewall.text = f"*filter\n:INPUT ACCEPT [0:0]\n-A {chain} -j DROP\nCOMMIT\n"
            await asyncio.sleep(2 * READ_SECONDS)
            told.append(bench.network.news())

        well = Seen(version=1, settled=1)
        trouble = Trouble(service=WEB, message=warning("tcp", 8080))
        assert told == [well, Seen(version=1, settled=1, troubles=(trouble,)), well]

    with_bench(story)
