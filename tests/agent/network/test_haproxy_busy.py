"""Servers that are at work and take no connection meanwhile are neither asked nor cut off."""

import asyncio
import errno
import os
import socket
from collections.abc import Collection, Sequence

import pytest

from agent.network.layout import Layout, Place
from agent.network.proxy.busy_servers import (
    CONNECTIONS,
    LOOKS,
    NO_LIMIT,
    BusyServers,
    acknowledged,
    answered_in,
)
from agent.network.proxy.changes import Known, Order, Worker
from agent.network.proxy.dead_connections import abort

PLACE = Place("10.0.0.1", 32_001)
KEY, TCP = ("default.shop.pdf.80", "t1"), ("default.shop.pdf.80.tcp", "t1")
WORKER = Worker(frozenset(), {KEY: Known(PLACE, 100), TCP: Known(PLACE, 100)})
HEADING = "sl local_address rem_address st tx_queue rx_queue tr tm->when retrnsmt uid timeout"


def connection(state: str = "01", retransmitted: int = 0, unanswered: int = 0) -> str:
    numbers = f"00000000:00000000 02:000001F4 {retransmitted:08X}     0        {unanswered}"
    return f"{HEADING}\n   0: 0100000A:9C40 0100000A:7D01 {state} {numbers} 4711 2\n"


class FakeMaster:
    """A worker whose server has so many sessions, and answers its checks so."""

    def __init__(self) -> None:
        self.sessions, self.check = 0, "L4OK"
        self.retries, self.limit = 0, 0
        self.chances, self.status = 3, "UP"
        self.told: list[str] = []

    async def ask(self, commands: Sequence[str]) -> list[str]:
        assert commands == ["@!7 show stat -1 4 -1"]
        rows = [
            f"{','.join(KEY)},0,{self.sessions},{self.retries},{self.check},{self.limit or ''}",
            f"{','.join(TCP)},0,0,0,{self.check},",
        ]
        heading = "# pxname,svname,qcur,scur,wretr,check_status,slim,check_health,status"
        return ["\n".join((heading, *(f"{row},{self.chances},{self.status}" for row in rows)))]

    async def order(self, worker: int, orders: Sequence[Order]) -> list[str]:
        assert worker == 7
        self.told += [order.text for order in orders]
        return [""] * len(orders)


def look(busy: BusyServers, master: FakeMaster, worker: Worker = WORKER) -> list[str]:
    """What the worker is told."""
    master.told = []
    asyncio.run(busy.look(master, 7, worker, Layout()))  # type: ignore[arg-type]  # what it uses of one
    return master.told


HTTP_NAME, TCP_NAME = "/".join(KEY), "/".join(TCP)
ANOTHER = Known(Place("10.0.0.2", 1), 100)
TWO = Worker(frozenset(), {**WORKER.servers, (KEY[0], "t2"): ANOTHER, (TCP[0], "t2"): ANOTHER})


def test_a_server_at_work_is_not_asked_and_gets_less_until_it_has_finished() -> None:
    master, busy = FakeMaster(), BusyServers(connection)
    master.sessions = 8
    assert look(busy, master, TWO) == []
    master.check = "* L4TOUT"
    assert look(busy, master, TWO) == [
        f"disable health {HTTP_NAME}",
        f"set maxconn server {HTTP_NAME} 4",
        f"disable health {TCP_NAME}",
    ]
    assert look(busy, master, TWO) == []
    master.sessions, master.check = 0, "L4OK"
    assert look(busy, master, TWO) == [
        f"enable health {HTTP_NAME}",
        f"set maxconn server {HTTP_NAME} {NO_LIMIT}",
        f"enable health {TCP_NAME}",
    ]


@pytest.mark.parametrize("worker", [WORKER, TWO], ids=["alone", "beside another"])
def test_a_server_that_is_down_keeps_its_checks_although_it_seems_at_work(worker: Worker) -> None:
    """Only a check can bring it back."""
    master = FakeMaster()
    master.sessions, master.check, master.status = 8, "L4TOUT", "DOWN"
    assert look(BusyServers(connection), master, worker) == []


def limits(busy: BusyServers, master: FakeMaster, looks: int = 1) -> list[int | None]:
    """The limit that each look sets."""
    start = f"set maxconn server {HTTP_NAME} "
    told = ([one for one in look(busy, master) if one.startswith(start)] for _ in range(looks))
    return [int(one[0].removeprefix(start)) if one else None for one in told]


@pytest.mark.parametrize(
    ("waiting", "limit"), [("", None), (connection("02"), 4)], ids=["no", "yes"]
)
def test_a_retry_limits_a_server_only_if_connections_wait_for_it(
    waiting: str, limit: int | None
) -> None:
    master, busy = FakeMaster(), BusyServers(lambda: connection() + waiting)
    master.sessions = 8
    assert limits(busy, master) == [None]
    master.retries = 5
    assert limits(busy, master) == [limit]


def test_lasting_connections_do_not_shut_out_others_after_a_full_backlog() -> None:
    answered = connection().replace("4711 2", "4711 2 0000 20 4 30 10 -1")
    master = FakeMaster()
    busy = BusyServers(lambda: answered * min(master.sessions, 101))
    master.sessions, master.check = 109, "L4TOUT"
    assert limits(busy, master) == [105]
    master.sessions, master.check = 105, ""
    assert limits(busy, master, 9) == [None] * 9, "others wait for room"
    master.sessions = 100
    assert limits(busy, master, 6) == [104, None, None, None, NO_LIMIT, None]


def test_the_kernel_shows_on_which_connections_a_server_has_answered() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        with socket.create_connection(address) as first, socket.create_connection(address) as later:
            first.sendall(b"hello")
            later.sendall(b"hello")
            with server.accept()[0] as accepted:
                accepted.sendall(b"hi")
                first.recv(2)
                assert answered_in(CONNECTIONS[0].read_text())[Place(*address)] == 1


def test_a_limit_of_an_earlier_agent_ends_too() -> None:
    master, busy = FakeMaster(), BusyServers(connection)
    master.limit = 4
    assert look(busy, master, TWO) == [
        f"enable health {HTTP_NAME}",
        f"set maxconn server {HTTP_NAME} {NO_LIMIT}",
    ]
    master.limit = NO_LIMIT
    assert look(busy, master, TWO) == []


def test_what_a_dead_machine_had_under_way_is_ended_where_another_one_can_answer() -> None:
    texts = [connection(), connection(unanswered=2)]
    master, busy = FakeMaster(), BusyServers(lambda: texts.pop(0), lambda *_: ())
    master.sessions, master.check = 2, "L4TOUT"
    assert f"disable health {HTTP_NAME}" in look(busy, master, TWO)
    assert f"shutdown sessions server {HTTP_NAME}" in look(busy, master, TWO)


class Aborted(list[Place]):
    """The places whose connections were aborted."""

    def __call__(self, worker: int, places: Collection[Place]) -> Collection[Place]:
        assert worker == 7
        self.extend(places)
        return places


def test_connections_to_a_dead_machine_are_aborted_so_that_haproxy_repeats_their_requests() -> None:
    texts, aborted = [connection(), connection(unanswered=2)], Aborted()
    master, busy = FakeMaster(), BusyServers(lambda: texts.pop(0), aborted)
    master.sessions, master.check = 2, "L4TOUT"
    look(busy, master, TWO)
    assert aborted == []
    told = look(busy, master, TWO)
    assert (aborted, [order for order in told if "shutdown" in order]) == ([PLACE], [])


@pytest.mark.parametrize(
    ("worker", "check", "chances", "retransmitted", "expected"),
    [
        pytest.param(TWO, "* L4TOUT", 1, 3, [PLACE], id="dead"),
        pytest.param(TWO, "* L4TOUT", 2, 3, [], id="silent for a moment"),
        pytest.param(TWO, "* L4TOUT", 1, 0, [], id="busy"),
        pytest.param(TWO, "L4CON", 1, 3, [], id="has closed its port"),
        pytest.param(WORKER, "* L4TOUT", 1, 3, [], id="the only one"),
    ],
)
def test_connections_are_aborted_before_the_last_health_check_fails(
    worker: Worker, check: str, chances: int, retransmitted: int, expected: list[Place]
) -> None:
    master, aborted = FakeMaster(), Aborted()
    master.sessions, master.check, master.chances = 2, check, chances
    look(BusyServers(lambda: connection(retransmitted=retransmitted), aborted), master, worker)
    assert aborted == expected


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0, reason="only root may abort connections")
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_only_connections_of_that_process_to_that_place_are_aborted(host: str) -> None:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with (
        socket.create_server((host, 0), family=family) as dead,
        socket.create_server((host, 0), family=family) as alive,
        socket.create_connection(dead.getsockname()[:2]) as first,
        socket.create_connection(alive.getsockname()[:2]) as second,
    ):
        place = Place(*dead.getsockname()[:2])
        assert abort(os.getppid(), {place}) == frozenset()
        assert abort(os.getpid(), {place}) == {place}
        errors = [one.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) for one in (first, second)]
        assert errors == [errno.ECONNABORTED, 0]


def test_the_only_server_is_spared_though_it_works_for_others_and_asked_again_soon() -> None:
    master, busy = FakeMaster(), BusyServers(lambda: "")
    master.check = "L4TOUT"
    spared = [f"disable health {HTTP_NAME}", f"disable health {TCP_NAME}"]
    assert look(busy, master) == spared
    asked = [order for _ in range(LOOKS) for order in look(busy, master)]
    assert [order for order in asked if order.startswith("enable")] == [
        f"enable health {HTTP_NAME}",
        f"enable health {TCP_NAME}",
    ]
    assert look(busy, master) == spared


def test_only_acknowledged_connections_show_that_the_other_end_lives() -> None:
    assert acknowledged(connection()) == {PLACE}
    assert acknowledged(connection(retransmitted=1)) == frozenset()
    assert acknowledged(connection(unanswered=1)) == frozenset()
    assert acknowledged(connection("02")) == frozenset()
