import asyncio
import os
import socket
from dataclasses import replace
from itertools import count

import pytest

from agent.network import traffic_log
from agent.network.traffic_log import COUNTED_MAX, TrafficLog, abstract, listen
from orb.ids import ServiceKey
from orb.routes import LATENCY_BOUNDS_MS, NO_REVISION, Traffic

WEB = ServiceKey("default", "shop", "web")


def a_log(*, warm: bool = True) -> TrafficLog:
    """*warm*: its servers have answered for a while."""
    times = iter((0.0, 0.0)) if warm else iter((0.0, 4.9, 5.0))
    log = TrafficLog(lambda _, server: {"t1": 4, "t2": 5}.get(server), lambda: next(times, 60.0))
    if warm:
        log.add(b"default.shop.web.80 t1 200 1 ---- 0")
        log.add(b"default.shop.web.80 t2 200 1 ---- 0")
        log.take({})
    return log


def counts(*places: int) -> tuple[int, ...]:
    return tuple(places.count(place) for place in range(len(LATENCY_BOUNDS_MS) + 1))


def test_how_long_a_task_takes_counts_only_once_it_is_warm() -> None:
    log = a_log(warm=False)
    for took_us in (900_000, 800_000, 900):
        log.add(b"default.shop.web.80 t1 200 %d ---- 0" % took_us)
    [traffic] = log.take({})
    assert (traffic.requests, traffic.latency_ms) == (3, counts(0))


def test_a_short_connection_of_bytes_is_told_as_one_that_is_there() -> None:
    log = a_log()
    log.add(b"default.shop.web.25.tcp t1 - - ---- 0")
    assert not log.is_empty
    (traffic,) = log.take({})
    assert (traffic.revision, traffic.requests, traffic.sessions) == (4, 0, 1)
    assert log.is_empty


def test_no_more_is_told_at_once_than_servers_take() -> None:
    log = TrafficLog(lambda _, server: int(server[1:]))
    for number in range(COUNTED_MAX):
        log.add(b"default.shop.smtp.25.tcp t%d - - ---- 0" % number)
    log.add(b"default.shop.web.80 t1 200 900 ---- 0")
    assert len(log.take({})) == COUNTED_MAX


def test_requests_are_counted_by_revision_with_what_failed_and_how_long_it_took() -> None:
    log = a_log()
    for line in (
        b"default.shop.web.80 t1 200 900 ---- 0",
        b"default.shop.web.80 t1 404 1001 ---- 0",
        b"default.shop.web.80 t1 503 20000000 sC-- 0\n",
        b"default.shop.web.80 t2 - 3000 SH-- 0",
        b"default.shop.web.80 t2 - 3000 CD-- 0",
        b"default.shop.web.80 t2 200 2000000 ---- +2",
        b"default.shop.web.80 t9 200 3000 ---- 0",
        b"default.shop.web.80.tcp t1 - - ---- 0",
        b"idle <NOSRV> 200 1 ---- 0",
        b"nonsense",
    ):
        log.add(line)

    assert log.take({(WEB, 4): 7}) == (
        Traffic(
            service=WEB,
            revision=4,
            requests=3,
            errors=1,
            latency_ms=counts(0, 1, len(LATENCY_BOUNDS_MS)),
            sessions=7,
        ),
        Traffic(
            service=WEB,
            revision=5,
            requests=2,
            errors=1,
            latency_ms=counts(2),
            cancelled=1,
            retried_ms=counts(LATENCY_BOUNDS_MS.index(2_000)),
        ),
    )
    assert log.take({}) == ()


@pytest.mark.parametrize(
    "line",
    [
        b"default.shop.web.80 <NOSRV> 503 - LR-- 0",
        b"default.shop.web.80 nobody 503 5000000 SC-- 5",
    ],
)
def test_a_request_that_reaches_no_task_is_an_error_of_no_revision(line: bytes) -> None:
    log = TrafficLog(lambda _service, _server: None, count(step=60).__next__)
    log.add(line)
    log.add(line)
    assert log.take({}) == (
        Traffic(service=WEB, revision=NO_REVISION, requests=2, errors=2, latency_ms=counts()),
    )
    assert log.learned(frozenset()) == frozenset()


@pytest.mark.parametrize(
    "line",
    [
        b"default.shop.web.80 nobody 503 6067713 ---- +1",  # sent in again, and counted there
        b"default.shop.web.80 nobody - - CC-- 0",
        b"default.shop.web.80 <NOSRV> 400 - PR-- 0",
        b"default.shop.web.80.tcp <NOSRV> - - PR-- 0",
        b"default.shop.web.80.in <NOSRV> 503 - SC-- 0",
        b"nowhere <NOSRV> 404 - LR-- 0",
        b"ports-h1 nobody 503 - SC-- 5",
    ],
)
def test_other_lines_without_a_task_are_not_counted(line: bytes) -> None:
    log = a_log()
    log.add(line)
    assert log.take({}) == ()


def test_a_port_speaks_http_only_if_its_task_has_answered_so() -> None:
    """Scanners send a request to each port, also to that of an SSH server: HAProxy answers 502."""
    log, known = a_log(), frozenset({"default.shop.git.2222", "default.shop.old.80"})
    for line in (
        b"default.shop.git.2222 t1 502 3353 PH-- 0",
        b"default.shop.db.9000 t1 503 20000000 sC-- 0",
        b"default.shop.slow.9000 t1 504 20000000 sH-- 0",
        b"default.shop.cut.9000 t1 200 300 SD-- 0",
    ):
        log.add(line)
    speaks = {"default.shop.old.80", "default.shop.web.80", "default.shop.cut.9000"}
    assert log.learned(known) == speaks
    assert [(each.service.service, each.errors) for each in log.take({})] == [
        ("cut", 0),
        ("db", 1),
        ("slow", 1),
    ]
    log.add(b"default.shop.web.80 t1 502 3353 PH-- 0")  # it does speak HTTP, so this has failed
    assert log.learned(known) == speaks
    assert [each.errors for each in log.take({})] == [1]


@pytest.mark.parametrize("end", [b"400 900 CD--", b"400 900 PD--", b"502 900 SD--", b"- - D---"])
def test_a_request_that_breaks_off_without_an_answer_does_not_show_http(end: bytes) -> None:
    """The port would then wait for its clients to speak, although its server greets first."""
    log = TrafficLog(lambda _, __: 1)
    log.add(b"default.shop.git.2222 t1 %s 0 - 900" % end)
    assert log.learned(frozenset()) == frozenset()


def test_requests_are_counted_once_another_program_has_released_the_socket(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(traffic_log, "RETRY_SECONDS", 0.01)
    name = f"orb-test-{os.getpid()}"

    async def main() -> bytes:
        heard: asyncio.Queue[bytes] = asyncio.Queue()
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as other:
            other.bind(abstract(name))
            listening = asyncio.ensure_future(listen(name, heard.put_nowait))
            await asyncio.sleep(0)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as proxy:
            async with asyncio.timeout(20):
                while heard.empty():
                    await asyncio.sleep(0.01)
                    if proxy.connect_ex(abstract(name)) == 0:
                        proxy.send(b"a line")
        listening.cancel()
        return heard.get_nowait()

    assert asyncio.run(main()) == b"a line"


@pytest.mark.parametrize(
    ("end", "counted"),
    [
        (b"CD-- 0 1S 950000", [(1, 1, counts(16))]),
        (b"CH-- 0 500000u 500000", [(1, 1, counts(14))]),
        (b"CC-- 0 1S 950000", []),
    ],
    ids=["expired", "in us", "not sent"],
)
@pytest.mark.parametrize("answer", [b"- -", b"400 950000"], ids=["no status", "HAProxy's own"])
def test_a_call_without_an_answer_until_its_deadline_is_a_slow_error(
    answer: bytes, end: bytes, counted: list[tuple[int, int, tuple[int, ...]]]
) -> None:
    log = a_log()
    log.add(b"default.shop.web.80 t1 %s %s" % (answer, end))
    assert [(one.requests, one.errors, one.latency_ms) for one in log.take({})] == counted


@pytest.mark.parametrize(
    ("end", "counted"),
    [
        (b"CD-- 0 - 950000", [(1, 0, counts(16))]),
        (b"CD-- 0 - 30000000", [(1, 0, counts())]),
        (b"CC-- 0 - 950000", []),
    ],
    ids=["waited", "poll", "not sent"],
)
@pytest.mark.parametrize("answer", [b"- -", b"400 950000"], ids=["no status", "HAProxy's own"])
def test_a_request_that_its_client_cancels_counts_with_its_wait_and_is_no_error(
    answer: bytes, end: bytes, counted: list[tuple[int, int, tuple[int, ...]]]
) -> None:
    """Otherwise a task that is slower than the patience of clients of HTTP/2 seems to be idle."""
    log = a_log()
    log.add(b"default.shop.web.80 t1 %s %s" % (answer, end))
    assert [(one.requests, one.errors, one.latency_ms) for one in log.take({})] == counted


@pytest.mark.parametrize(
    "end",
    [
        b"CD-- 0 1S 800000",
        b"CD-- 0 none 950000",
        b"CD-- 0 1M 60000000",
        b"CH-- 0 1M 60000000",
        b"CD-- +1 1S 950000",
        b"CD-- +1 - 950000",
    ],
    ids=["cancelled", "no deadline", "poll", "on demand", "moved", "moved request"],
)
@pytest.mark.parametrize("answer", [b"- -", b"400 950000"], ids=["no status", "HAProxy's own"])
def test_a_cancelled_call_is_only_load(answer: bytes, end: bytes) -> None:
    log = a_log()
    log.add(b"default.shop.web.80 t1 %s %s" % (answer, end))
    assert not log.is_empty
    assert log.take({}) == (Traffic(service=WEB, revision=4, latency_ms=counts(), cancelled=1),)
    assert log.take({}) == ()


def test_a_client_that_leaves_a_cold_task_does_not_make_its_first_answers_count() -> None:
    now = 1.0
    log = TrafficLog(lambda _, __: 4, lambda: now)
    left = b"default.shop.web.80 t1 - - CD-- 0 - 950000"
    log.add(left)
    now = 20.0
    assert not log.has_warmed_up("t1")
    log.add(left)  # counts, or a task that answers nobody would stay cold
    log.add(b"default.shop.web.80 t1 200 20000000 ---- 0 - 20000000")
    assert log.take({}) == (Traffic(service=WEB, revision=4, requests=3, latency_ms=counts(16)),)


@pytest.mark.parametrize("timeout", [b"-", b"none"], ids=["request", "call without a deadline"])
def test_the_wait_of_a_client_that_gives_up_counts_for_a_service_on_demand(timeout: bytes) -> None:
    """The proxy ends its request, so nothing else would show that the task is slow."""
    log = a_log()
    log.add(b"default.shop.web.80 t1 400 950000 CH-- 0 %s 950000" % timeout)
    assert log.take({}) == (Traffic(service=WEB, revision=4, requests=1, latency_ms=counts(16)),)


def test_expired_calls_do_not_count_while_a_task_is_cold_but_begin_its_warm_up() -> None:
    log = a_log(warm=False)
    for _ in range(3):
        log.add(b"default.shop.web.80 t1 - - CD-- 0 1S 1000000")
    assert [(one.requests, one.errors) for one in log.take({})] == [(1, 1)]


@pytest.mark.parametrize(
    ("end", "errors", "place", "is_expired"),
    [
        (b"- - CD-- 0 1S 999000", 1, 16, True),
        (b"500 999000 ---- 0 1S 999000", 1, 16, True),
        (b"502 - SH-- 0 1S 999000", 1, 16, True),
        (b"500 60000000 ---- 0 1M 60000000", 1, len(LATENCY_BOUNDS_MS), True),
        (b"500 1000 ---- 0 1S 1000", 1, 0, False),
        (b"200 999000 ---- 0 1S 999000", 0, 16, False),
    ],
    ids=["by the client", "by a status", "by a reset", "long", "failed early", "answered late"],
)
def test_a_call_that_either_side_ends_at_its_deadline_is_marked_as_expired(
    end: bytes, errors: int, place: int, *, is_expired: bool
) -> None:
    log = a_log()
    log.add(b"default.shop.web.80 t1 " + end)
    plain = Traffic(service=WEB, revision=4, requests=1, errors=errors, latency_ms=counts(place))
    assert log.take({}) == (replace(plain, expired_ms=counts(place) if is_expired else ()),)


def test_the_protocol_of_a_removed_service_is_forgotten():
    log = a_log()
    for name in (b"web", b"gone"):
        log.add(b"default.shop.%b.80 t1 200 300 ---- 0" % name)
    log.keep_learned({WEB})
    assert log.learned(frozenset()) == {"default.shop.web.80"}
