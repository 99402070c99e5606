"""The history on several servers: the leader records it, the others copy it."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from itertools import pairwise
from pathlib import Path

import pytest

from controlplane.metrics.copying import MOMENTS_PER_CALL, lacking, sent
from controlplane.metrics.database import COARSE_S, FINE_S, Moment, Table
from controlplane.metrics.latest import Latest, Reported
from controlplane.metrics.packing import unpack, unpack_names
from controlplane.metrics.recorder import SLICES, Known, Recorder, sample
from controlplane.metrics.store import FILE, Store
from controlplane.raft.log import LogStatus, Member, Role
from controlplane.routing.traffic import Slice, Window
from controlplane.state.view import View
from orb.errors import Unavailable
from orb.ids import Millis, NodeName, ServerName, TaskId
from orb.metrics import MetricsReport, NodeMetrics, TaskMetrics
from orb.routes import LATENCY_BOUNDS_MS, Traffic
from orb.v1 import server_pb2 as pb
from tests.factories import a_node, a_service, a_service_key, a_state_with, a_task
from tests.virtual_time import EPOCH_MS, LoopClock, run

MIB = 2**20
NAMES = ("s1", "s2", "s3")


class AtOnce:
    """Does what a thread would do, without one."""

    def submit[T](self, work: Callable[[], T], done: Callable[[T | Exception], None]) -> None:
        try:
            done(work())
        except Exception as error:  # noqa: BLE001 - as the thread does
            done(error)


class Cluster:
    """Three servers with a history, and one node that reports to the leader."""

    def __init__(self, folder: Path) -> None:
        self.state, self.clock, self.folder = a_state_with(a_node("n1")), LoopClock(), folder
        self.leader, self.term, self.since = "s1", 1, self.clock.now()
        self.patience = 1
        self.silent: set[str] = set()
        self.unreachable: set[str] = set()
        """They work, but no other server can ask them."""
        self.servers = {name: Peer(self, name) for name in NAMES}

    def kill(self, name: str) -> None:
        self.silent.add(name)

    async def moments(self, name: str, step: int = FINE_S) -> list[int]:
        return [one.at for one in await self.servers[name].store.moments() if one.step == step]

    def elect(self, name: str) -> None:
        self.leader, self.term, self.since = name, self.term + 1, self.clock.now()

    async def ask(
        self, address: str, request: pb.CopyMetricsRequest
    ) -> AsyncGenerator[pb.MetricsMoment]:
        if address in {*self.silent, *self.unreachable}:
            raise Unavailable(f"{address} does not answer")
        store = self.servers[address].store
        for moment in lacking(request, await store.moments()):
            yield sent(moment, await store.tables(moment))

    async def run_for(self, seconds: float) -> None:
        """Let those that are not silent do their work."""
        async with asyncio.TaskGroup() as group:
            running = [
                group.create_task(one.recorder.run())
                for name, one in self.servers.items()
                if name not in self.silent
            ]
            for _ in range(int(seconds)):
                report = MetricsReport(node=NodeMetrics(cpu_millis=1_500))
                self.servers[self.leader].metrics.put(NodeName("n1"), report, self.clock.now())
                await asyncio.sleep(1)
            for task in running:
                task.cancel()


class Peer:
    """One server: its store, and what the recorder must know."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.name, self._cluster = name, cluster
        self.metrics, self.window = Latest(), Window()
        (cluster.folder / name).mkdir(exist_ok=True)
        self.store = Store(cluster.folder / name, 64 * MIB, AtOnce())
        others = (lambda _: {ServerName(one): one for one in NAMES}, cluster.ask)
        self.recorder = Recorder(self.store, self, self, others, cluster.clock)  # type: ignore[arg-type]

    @property
    def leads(self) -> bool:
        return self._cluster.leader == self.name

    @property
    def view(self) -> View:
        cluster = self._cluster
        return View(state=cluster.state, leading_since=cluster.since, patience=cluster.patience)

    def counted(self, slices: int) -> list[Slice]:
        return self.window.slices_before(self._cluster.clock.now(), slices)

    def status(self) -> LogStatus:
        role = Role.LEADER if self.leads else Role.FOLLOWER
        members = [
            Member(
                ServerName(name),
                name,
                Role.LEADER if name == self._cluster.leader else Role.FOLLOWER,
                healthy=name not in self._cluster.silent,
            )
            for name in NAMES
        ]
        leader = ServerName(self._cluster.leader)
        return LogStatus(role, leader, self._cluster.term, 1, 1, quorum=True, members=members)


def test_every_server_has_what_the_leader_records(tmp_path: Path) -> None:
    async def story() -> list[list[int]]:
        cluster = Cluster(tmp_path)
        await cluster.run_for(65)
        return [await cluster.moments(name) for name in NAMES]

    first, *others = run(story())
    assert first == [EPOCH_MS // 1000 + ten for ten in (50, 40, 30, 20, 10, 0)]
    assert others == [first, first]


def test_a_lost_leader_costs_at_most_30_seconds(tmp_path: Path) -> None:
    async def story() -> list[int]:
        cluster = Cluster(tmp_path)
        await cluster.run_for(59.5)  # it dies before anybody has copied its last moment
        cluster.kill("s1")
        cluster.elect("s2")
        await cluster.run_for(60)
        return await cluster.moments("s3")

    found = run(story())
    assert len(found) > 8
    assert max(newer - older for newer, older in pairwise(found)) <= 30


def test_a_server_that_was_away_gets_everything_in_pieces(tmp_path: Path) -> None:
    async def story() -> tuple[list[int], ...]:
        cluster = Cluster(tmp_path)
        cluster.kill("s3")
        await cluster.run_for(3_000)
        cluster.silent.clear()
        await cluster.run_for(15)
        some = [*await cluster.moments("s3"), *await cluster.moments("s3", COARSE_S)]
        await cluster.run_for(60)
        everything = [await cluster.moments(name) for name in ("s1", "s3")]
        return some, *everything, await cluster.moments("s3", COARSE_S)

    some, of_leader, mine, averages = run(story())
    assert len(some) == MOMENTS_PER_CALL
    assert mine == of_leader
    assert len(averages) == 5


def test_a_new_leader_gets_from_others_what_it_lacks(tmp_path: Path) -> None:
    async def story() -> tuple[list[int], list[int]]:
        cluster = Cluster(tmp_path)
        cluster.kill("s3")
        await cluster.run_for(300)
        cluster.silent.clear()
        cluster.elect("s3")
        await cluster.run_for(35)
        return await cluster.moments("s3"), await cluster.moments("s2")

    mine, of_others = run(story())
    assert mine == of_others
    assert len(mine) > 30


def test_a_server_that_cannot_copy_says_so_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def story() -> None:
        cluster = Cluster(tmp_path)
        cluster.unreachable.add("s1")
        await cluster.run_for(200)
        cluster.unreachable.clear()
        await cluster.run_for(20)

    caplog.set_level("INFO")
    run(story())
    assert [record.message for record in caplog.records] == [
        *["the history of metrics cannot be copied from another server"] * 2,  # s2 and s3
        *["the history of metrics is copied again"] * 2,
    ]


def test_a_moment_has_the_sums_of_each_service() -> None:
    web = a_service_key("web")
    now = Millis(EPOCH_MS + 10_000)
    used = {
        TaskId(number): TaskMetrics(task=TaskId(number), at=now, cpu_millis=250, memory_bytes=MIB)
        for number in (1, 2)
    }
    tasks = [a_task(1, "web/1", node="n1"), a_task(2, "web/2", node="n1", ready=False)]
    state = a_state_with(a_node(), a_service("web"), a_service("db"), *tasks)
    window = Window()
    latency = tuple(100 if bound == 50 else 0 for bound in (*LATENCY_BOUNDS_MS, 0))
    window.add([Traffic(service=web, revision=1, requests=100, errors=5, latency_ms=latency)], now)
    old = Reported(at=Millis(now - 60_000), metrics=NodeMetrics())

    nodes, services = sample(
        Known(
            now=now,
            nodes={
                NodeName("n1"): Reported(at=now, metrics=NodeMetrics(cpu_millis=1_500, load=2.0)),
                NodeName("n2"): old,
            },
            used=used,
            tasks=state.tasks,
            services=list(state.services),
            traffic=window.slices_before(Millis(now + 10_000), SLICES),
        )
    )

    assert unpack_names(nodes.names) == ["n1"]
    assert [*unpack(nodes.columns["cpu"]), *unpack(nodes.columns["load"])] == [1.5, 2.0]
    assert unpack_names(services.names) == ["default/shop/db", "default/shop/web"]
    found = {metric: unpack(column)[1] for metric, column in services.columns.items()}
    assert found == {
        "replicas": 1.0,
        "cpu": 0.5,
        "memory": 2.0 * MIB,
        "received": 0.0,
        "sent": 0.0,
        "read": 0.0,
        "written": 0.0,
        "requests": 10.0,
        "errors": 0.5,
        "p50": 50.0,
        "p99": 50.0,
    }


def test_a_leader_replaces_its_damaged_file_with_the_data_of_the_others(tmp_path: Path) -> None:
    async def story() -> tuple[list[int], list[int]]:
        cluster = Cluster(tmp_path)
        await cluster.run_for(305)
        (tmp_path / "s1" / FILE).write_bytes(b"this is no database" * 1_000)
        await cluster.run_for(60)
        return await cluster.moments("s1"), await cluster.moments("s2")

    mine, of_others = run(story())
    assert mine == of_others
    assert len(mine) > 30


def test_a_leader_does_not_average_a_step_that_it_has_copied_in_part(tmp_path: Path) -> None:
    async def story() -> list[list[Table]]:
        cluster = Cluster(tmp_path)
        start = cluster.clock.now() // 1000 // COARSE_S * COARSE_S - 6 * COARSE_S
        for number in range(6 * COARSE_S // FINE_S):
            tables = [Table.of("node", ["cpu"], {"n1": [number]})]
            await cluster.servers["s2"].store.record(start + number * FINE_S, tables.copy)
        await cluster.run_for(95)
        steps = [Moment(COARSE_S, start + number * COARSE_S) for number in range(6)]
        stores = (cluster.servers[name].store for name in ("s1", "s2"))
        return [[(await store.tables(one))[0] for one in steps] for store in stores]

    mine, of_others = run(story())
    assert mine == of_others


def test_a_slowed_leader_waits_longer_for_all_nodes_before_it_records(tmp_path: Path) -> None:
    async def story() -> list[bool]:
        cluster, found = Cluster(tmp_path), []
        cluster.patience = 4
        for seconds in (39, 21):
            await cluster.run_for(seconds)
            found.append(bool(await cluster.moments("s1")))
        return found

    assert run(story()) == [False, True]
