"""What an OpenTelemetry collector gets."""

import asyncio
from pathlib import Path
from typing import Any

import grpc
import pytest

from controlplane.exposition.source import send_metrics
from orb.clock import SystemClock
from orb.errors import InvalidInput, Unavailable
from orb.ids import Millis
from orb.metric_tables import Distribution, Family, Kind, Table
from orb.otlp import POINTS_MAX, Failed, PartlyRejected, Written, connect
from tests.receiver import Receiver, pairs, receiving
from tests.serving import Serving, serve, until
from tests.virtual_time import LoopClock, run


def test_metrics_keep_their_names_labels_and_kinds() -> None:
    families = [
        Family("orb_a_bytes", "A."),
        Family("orb_b_total", "B.", Kind.COUNTER),
        Family("orb_c_seconds", "C.", Kind.HISTOGRAM, [0.1, 1]),
    ]
    row = [5, 7, Distribution([1, 2, 3])]

    async def story() -> Receiver:
        async with receiving() as receiver:
            collector = connect(receiver.address)
            table = Table(["node"], families, [(["n1"], row), (["n2"], [None, 8, None])])
            await collector.metrics({"service.name": "x"}, [table], Millis(1), Millis(2))
            await collector.close()
            return receiver

    receiver = asyncio.run(story())
    found = receiver.points
    assert found["orb_a_bytes"] == [({"node": "n1"}, 5)]
    assert found["orb_b_total"] == [({"node": "n1"}, 7), ({"node": "n2"}, 8)]
    ((labels, histogram),) = found["orb_c_seconds"]
    assert (labels, list(histogram.bucket_counts), histogram.count) == (
        {"node": "n1"},
        [1, 2, 3],
        6,
    )
    assert (histogram.start_time_unix_nano, histogram.time_unix_nano) == (1_000_000, 2_000_000)
    assert not histogram.HasField("sum")
    (request,) = receiver.metrics
    assert pairs(request.resource_metrics[0].resource) == {"service.name": "x"}


def test_many_metrics_come_in_several_messages() -> None:
    async def story() -> Receiver:
        async with receiving() as receiver:
            rows = [([str(number)], [number, number]) for number in range(POINTS_MAX)]
            collector = connect(receiver.address)
            tables = [Table(["n"], [Family("a", "A."), Family("b", "B.")], rows)]
            await collector.metrics({}, tables, Millis(1), Millis(2))
            await collector.close()
            return receiver

    receiver = asyncio.run(story())
    assert len(receiver.metrics) == 2
    values = [float(number) for number in range(POINTS_MAX)]
    assert {name: [v for _, v in points] for name, points in receiver.points.items()} == {
        "a": values,
        "b": values,
    }


def test_a_server_sends_what_prometheus_reads(tmp_path: Path) -> None:
    async def story(served: Serving) -> Receiver:
        server = served.server
        await until(lambda: server._leader.leads)
        async with receiving() as receiver:
            sending = send_metrics(receiver.address, "s1", server._source, SystemClock())
            running = asyncio.ensure_future(sending)
            await until(lambda: bool(receiver.metrics))
            running.cancel()
            await asyncio.wait([running])
            return receiver

    receiver = serve(tmp_path, story)
    assert receiver.points["orb_raft_is_leader"] == [({}, 1)]
    assert ({"status": "ready"}, 0) in receiver.points["orb_nodes"]
    who = pairs(receiver.metrics[0].resource_metrics[0].resource)
    assert who == {"service.name": "orb-server", "service.instance.id": "s1"}


class Slow:
    """A source without metrics, and a collector whose messages take time to encode and to send."""

    since, waited_s = Millis(0), 0.0

    def __init__(self, work_s: float, wait_s: float) -> None:
        self._work_s, self._wait_s = work_s, wait_s
        self.times: list[float] = []

    async def tables(self, **_: object) -> list[Table]:
        return []

    async def metrics(self, *_: object) -> None:
        self.times.append(asyncio.get_running_loop().time())
        await asyncio.sleep(self._work_s + self._wait_s)
        self.waited_s += self._wait_s

    async def close(self) -> None:
        pass


@pytest.mark.parametrize(("work_s", "wait_s", "every_s"), [(0, 0, 30), (0, 8, 38), (2, 8, 50)])
def test_only_the_work_of_the_server_makes_it_send_less_often(
    work_s: float, wait_s: float, every_s: float
) -> None:
    slow: Any = Slow(work_s, wait_s)

    async def story() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(2.5 * every_s):
                await send_metrics("http://collector", "s1", slow, LoopClock(), lambda _: slow)

    run(story())
    assert [round(at - slow.times[0]) for at in slow.times] == [0, every_s, 2 * every_s]


def test_the_wait_for_a_collector_is_measured() -> None:
    async def story() -> float:
        async with receiving() as receiver:
            collector = connect(receiver.address)
            await collector.metrics({}, [], Millis(1), Millis(2))
            await collector.close()
            return collector.waited_s

    assert asyncio.run(story()) > 0


def test_lines_come_with_who_wrote_them() -> None:
    async def story() -> Receiver:
        async with receiving() as receiver:
            collector = connect(receiver.address)
            await collector.logs([({"service.name": "web"}, [Written(Millis(5), "stderr", "no")])])
            await collector.close()
            return receiver

    (request,) = asyncio.run(story()).logs
    (group,) = request.resource_logs
    (record,) = group.scope_logs[0].log_records
    assert pairs(group.resource) == {"service.name": "web"}
    assert (record.time_unix_nano, record.body.string_value) == (5_000_000, "no")
    assert pairs(record) == {"log.iostream": "stderr"}


@pytest.mark.parametrize(
    ("code", "connections"),
    [(grpc.StatusCode.DEADLINE_EXCEEDED, 2), (grpc.StatusCode.UNAVAILABLE, 1)],
)
def test_only_a_connection_without_an_answer_is_replaced(
    code: grpc.StatusCode, connections: int
) -> None:
    async def story() -> Receiver:
        async with receiving() as receiver:
            collector, other = connect(receiver.address), connect(receiver.address)
            await other.logs([])  # keeps a shared connection open, as a call that is not freed does
            receiver.fails = code
            with pytest.raises(Unavailable):
                await collector.logs([])
            receiver.fails = None
            await collector.logs([])
            await collector.close()
            await other.close()
            return receiver

    assert len(set(asyncio.run(story()).peers[1:])) == connections


async def test_lines_are_unimplemented_for_good_only_if_the_collector_never_took_any() -> None:
    async with receiving() as receiver:
        collector = connect(receiver.address)
        await collector.metrics({}, [], Millis(1), Millis(2))
        for wanted in (InvalidInput, Failed):
            receiver.fails = grpc.StatusCode.UNIMPLEMENTED
            with pytest.raises(wanted):
                await collector.logs([])
            receiver.fails = None
            await collector.logs([])
        await collector.close()


def test_a_partial_success_is_an_error_but_holds_back_no_other_message() -> None:
    async def story() -> Receiver:
        async with receiving() as receiver:
            receiver.rejects = "too old"
            collector = connect(receiver.address)
            rows = [([str(number)], [number]) for number in range(POINTS_MAX + 1)]
            tables = [Table(["n"], [Family("a", "A.")], rows)]
            with pytest.raises(InvalidInput, match="collector answers: too old"):
                await collector.metrics({}, tables, Millis(1), Millis(2))
            with pytest.raises(InvalidInput, match="collector answers: too old"):
                await collector.logs([({}, [Written(Millis(5), "stderr", "no")])])
            await collector.close()
            return receiver

    receiver = asyncio.run(story())
    assert (len(receiver.metrics), len(receiver.logs)) == (2, 1)


def test_rejected_metrics_and_a_later_outage_are_each_logged_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    errors = [PartlyRejected("too old")] * 2 + [Unavailable("it is gone")] * 2

    class Failing(Slow):
        async def metrics(self, *_: object) -> None:
            raise errors.pop(0)

    failing: Any = Failing(0, 0)

    async def story() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(100):
                await send_metrics("http://c", "s1", failing, LoopClock(), lambda _: failing)

    run(story())
    assert [record.message for record in caplog.records] == [
        "the collector rejects some metrics",
        "no metrics are sent",
    ]
