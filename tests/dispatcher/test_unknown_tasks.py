"""After a restore, shared data gets a new writer only when no node has an unknown one."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from controlplane.api.look import Filter
from controlplane.api.servers import Servers
from controlplane.api.status import status
from controlplane.dispatcher.dispatcher import Dispatcher
from controlplane.dispatcher.messages import Encoder
from controlplane.dispatcher.sessions import Session
from controlplane.dispatcher.unknown_tasks import CONNECT_S, KNOWN_CONNECT_S, WAIT_S_MAX
from controlplane.raft.founding import RECOVERED
from controlplane.scheduler import Scheduler
from controlplane.state import indexes
from controlplane.state.tables import State
from orb.errors import Conflict
from orb.lifecycle import Availability, NodeStatus, TaskState
from orb.spec import Mount, MountKind, VolumeSpec
from orb.v1 import control_pb2 as pb
from orb.work import Report, Usage
from tests.api.looks import a_look
from tests.api.test_servers import FakeMembers
from tests.dispatcher.fake_log import FakeLog
from tests.dispatcher.test_dispatcher import Scene
from tests.dispatcher.traffic_scene import fall_silent
from tests.factories import (
    NOW,
    a_node,
    a_report,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_volume,
    some_facts,
)
from tests.virtual_time import run

CONNECTS = "waits for all nodes to connect: one may still use its data"
STOPS = "waits until n2 has stopped unknown tasks, which may have its data"
LATE = (
    "waits up to ten minutes for n2 to connect, which may still use its data; if that machine is "
    "off, `orbctl cordon n2` ends the wait for it"
)
STOPPED = replace(a_report(1), state=TaskState.STOPPED, unseen=True)
NFS = replace(a_volume(), volume=VolumeSpec(name="data", driver_opts={"type": "nfs"}))
BIND = Mount(kind=MountKind.BIND, source="/mnt/db", target="/db")


def two_nodes() -> State:
    return a_state_with(a_node("n1"), a_node("n2"), a_service(), a_task(1, node="n1"))


def with_database(mount: Mount = NFS, task: TaskState = TaskState.RUNNING) -> State:
    service = a_service(spec=a_service_spec(replicas=1, mounts=(mount,)))
    return a_state_with(a_node("n1"), a_node("n2"), service, a_task(1, node="n1", state=task))


@asynccontextmanager
async def started(
    folder: Path, state: State | None = None, *, is_recovered: bool = True
) -> AsyncIterator[Dispatcher]:
    """The dispatcher of a server with this data folder."""
    if is_recovered:
        (folder / RECOVERED).touch()
    dispatcher = Scene(state or two_nodes()).dispatcher
    async with asyncio.TaskGroup() as group:
        running = group.create_task(dispatcher.unknown.run(folder))
        await asyncio.sleep(0)
        yield dispatcher
        running.cancel()


@pytest.mark.parametrize(
    "reports",
    [[STOPPED], [], [a_report(1), a_report(9)]],
    ids=["a reboot", "a lost store", "a return with a reaped task"],
)
def test_without_a_restore_nothing_waits_after(reports: list[Report], tmp_path: Path) -> None:
    async def story() -> str:
        async with started(tmp_path, is_recovered=False) as dispatcher:
            await dispatcher.enter(some_facts("n1"), reports)
            return dispatcher.unknown.why_data_waits()

    assert run(story()) == ""


@pytest.mark.parametrize(
    "reports",
    [
        [a_report(1)],
        [replace(STOPPED, state=TaskState.FAILED, unseen=False)],
        [a_report(1), replace(a_report(9), state=TaskState.STOPPED)],
        [STOPPED],
        [],
    ],
    ids=["runs", "has crashed", "an unknown one has ended", "was stopped", "is gone"],
)
@pytest.mark.parametrize(
    ("others", "seconds", "then"),
    [(["n2"], CONNECT_S, ""), ([], KNOWN_CONNECT_S, LATE)],
    ids=["all", "one is late"],
)
def test_a_recovered_server_gives_agents_time_from_the_first_call_on(
    reports: list[Report], others: list[str], seconds: float, then: str, tmp_path: Path
) -> None:
    async def story() -> list[str]:
        async with started(tmp_path) as dispatcher:
            await asyncio.sleep(2 * WAIT_S_MAX)
            found = [dispatcher.unknown.why_data_waits()]
            await dispatcher.enter(some_facts("n1"), reports)
            for name in others:
                await dispatcher.enter(some_facts(name), [])
            for pause in (seconds - 1, 2):
                await asyncio.sleep(pause)
                found.append(dispatcher.unknown.why_data_waits())
            return found

    assert run(story()) == [CONNECTS, CONNECTS, then]


@pytest.mark.parametrize("status", [NodeStatus.READY, NodeStatus.DOWN], ids=["ready", "down"])
@pytest.mark.parametrize("end", ["connects", "is cordoned", "is forgotten", "never comes"])
def test_a_late_node_is_waited_for_until_it(end: str, status: NodeStatus, tmp_path: Path) -> None:
    async def story() -> list[str]:
        late = replace(a_node("n2"), status=status)
        async with started(tmp_path, a_state_with(a_node("n1"), late)) as dispatcher:
            await dispatcher.enter(some_facts("n1"), [])
            await asyncio.sleep(WAIT_S_MAX - 1)
            before = dispatcher.unknown.why_data_waits()
            if end == "connects":
                await dispatcher.enter(some_facts("n2"), [])
            elif end == "is cordoned":
                cordoned = replace(late, availability=Availability.CORDONED)
                indexes.put_node(dispatcher.state, cordoned)
            elif end == "is forgotten":
                del dispatcher.state.nodes[late.name]
            else:
                await asyncio.sleep(2)
            return [before, dispatcher.unknown.why_data_waits()]

    assert run(story()) == [LATE, ""]


@pytest.mark.parametrize("end", ["stops", "goes down", "hangs"])
def test_an_unknown_task_is_waited_for_until_it(end: str, tmp_path: Path) -> None:
    async def story() -> None:
        async with started(tmp_path) as dispatcher:
            unknown = dispatcher.unknown
            await dispatcher.enter(some_facts("n1"), [STOPPED])
            session = await dispatcher.enter(some_facts("n2"), [a_report(9)])
            list(session.messages(dispatcher.state, Encoder()))
            await asyncio.sleep(KNOWN_CONNECT_S)
            unknown.heard(session, 0, Usage(tasks=0))
            unknown.heard(session, 1, Usage(tasks=1))
            assert unknown.why_data_waits() == STOPS

            if end == "stops":
                unknown.heard(session, 1, Usage(tasks=0))
            elif end == "goes down":
                fall_silent(dispatcher.state, "n2", NodeStatus.DOWN)
            else:
                await asyncio.sleep(WAIT_S_MAX)
            assert unknown.why_data_waits() == ""

    run(story())


@pytest.mark.parametrize(("of_engine", "why"), [("", ""), ("no answer", STOPS)])
def test_only_a_problem_of_the_engine_puts_the_count_of_tasks_in_doubt(
    of_engine: str, why: str, tmp_path: Path
) -> None:
    async def story() -> str:
        async with started(tmp_path) as dispatcher:
            await dispatcher.enter(some_facts("n1"), [])
            facts = replace(some_facts("n2"), trouble=of_engine)
            session = await dispatcher.enter(facts, [a_report(9)])
            list(session.messages(dispatcher.state, Encoder()))
            await asyncio.sleep(KNOWN_CONNECT_S)
            usage = Usage(tasks=0, trouble=of_engine or "do not delete /var/lib/docker")
            dispatcher.unknown.heard(session, 1, usage)
            return dispatcher.unknown.why_data_waits()

    assert run(story()) == why


@pytest.mark.parametrize(("seconds", "why"), [(WAIT_S_MAX - 1, STOPS), (WAIT_S_MAX + 1, "")])
def test_only_a_restart_soon_after_the_restore_waits_again(
    seconds: float, why: str, tmp_path: Path
) -> None:
    async def story() -> str:
        async with started(tmp_path) as dispatcher:
            await dispatcher.enter(some_facts("n2"), [a_report(9)])
            await asyncio.sleep(seconds)
        async with started(tmp_path, is_recovered=False) as dispatcher:
            await dispatcher.enter(some_facts("n2"), [a_report(9)])
            return dispatcher.unknown.why_data_waits()

    assert run(story()) == why


@pytest.mark.parametrize(
    ("mounts", "waits"),
    [
        ((NFS,), True),
        ((replace(NFS, volume=VolumeSpec(name="data", driver="cloud")),), True),
        ((a_volume(), BIND), True),
        ((replace(NFS, read_only=True),), False),
        ((a_volume(),), False),
        ((BIND,), False),
        ((), False),
    ],
)
def test_only_writers_of_shared_data_wait(mounts: tuple[Mount, ...], *, waits: bool) -> None:
    service = a_service(spec=a_service_spec(replicas=1, mounts=mounts))
    state = a_state_with(a_node("n1"), service, a_task(1, "web/1"))

    decision = Scheduler(None, lambda: STOPS).schedule(state, NOW)

    assert list(decision.pending.values()) == [STOPS] * waits
    assert len(decision.commands) == (not waits)


@pytest.mark.parametrize(
    ("mount", "task", "cluster", "reports", "at_first"),
    [
        (NFS, TaskState.RUNNING, None, [], []),
        (NFS, TaskState.PREPARING, "", [], []),
        (NFS, TaskState.RUNNING, "", [], [1]),
        (NFS, TaskState.RUNNING, None, [a_report(1)], [1]),
        (a_volume(), TaskState.RUNNING, None, [], [1]),
    ],
    ids=["an old agent", "was starting", "is reported as gone", "still runs", "local data"],
)
def test_a_node_gets_a_writer_that_it_would_start_only_after_the_wait(
    mount: Mount,
    task: TaskState,
    cluster: str | None,
    reports: list[Report],
    at_first: list[int],
    tmp_path: Path,
) -> None:
    def told(dispatcher: Dispatcher, session: Session) -> list[int]:
        messages = session.messages(dispatcher.state, Encoder())
        return [one.task for message in messages for one in message.assignments.set]

    async def story() -> tuple[list[int], list[int]]:
        async with started(tmp_path, with_database(mount, task)) as dispatcher:
            running = asyncio.ensure_future(dispatcher.run())
            await dispatcher.enter(some_facts("n2"), [])
            session = await dispatcher.enter(some_facts("n1"), reports, cluster)
            first = told(dispatcher, session)
            for _ in range(round(CONNECT_S) + 2):
                await asyncio.sleep(1)
                dispatcher.heard(session, None)
            later = told(dispatcher, session)
            running.cancel()
            return first, later

    assert run(story()) == (at_first, [] if at_first else [1])


@pytest.mark.parametrize(
    ("mount", "nodes", "seconds"),
    [(NFS, ["n1", "n2"], CONNECT_S), (NFS, [], WAIT_S_MAX), (a_volume(), ["n1", "n2"], 0)],
    ids=["shared data", "no agent calls", "local data"],
)
def test_no_other_server_can_lead_while_data_waits(
    mount: Mount, nodes: list[str], seconds: float, tmp_path: Path
) -> None:
    async def story() -> float:
        async with started(tmp_path, with_database(mount)) as dispatcher:
            for name in nodes:
                await dispatcher.enter(some_facts(name), [])
            servers = Servers(FakeMembers(), {}, dispatcher.unknown.why_votes_wait)
            for waited in range(1_000):
                with suppress(Conflict):
                    await servers.promote(pb.PromoteServerRequest(name="s3"), "user:ann")
                    return waited
                await asyncio.sleep(1)
            return -1

    assert run(story()) == seconds


def test_without_any_agent_the_wait_for_a_vote_says_how_long_it_is(tmp_path: Path) -> None:
    async def story() -> str:
        async with started(tmp_path, with_database(NFS)) as dispatcher:
            await asyncio.sleep(90)
            return dispatcher.unknown.why_votes_wait()

    assert run(story()) == (
        "after the recovery, a service waits for the first agent to connect; "
        "without one, the vote takes ten minutes"
    )


@pytest.mark.parametrize(("nodes", "why"), [(NodeStatus.READY, ""), (NodeStatus.SUSPECT, CONNECTS)])
def test_nothing_waits_at_a_later_failover_if_the_agents_have_called_another_leader(
    nodes: NodeStatus, why: str, tmp_path: Path
) -> None:
    async def story() -> str:
        (tmp_path / RECOVERED).touch()
        state = a_state_with(replace(a_node("n1"), status=nodes))
        dispatcher = Scene(state, FakeLog(leads=False)).dispatcher
        async with asyncio.TaskGroup() as group:
            works = [dispatcher.unknown.run(tmp_path), dispatcher.run()]
            running = [group.create_task(work) for work in works]
            await asyncio.sleep(WAIT_S_MAX + 1)
            for one in running:
                one.cancel()
        return dispatcher.unknown.why_data_waits()

    assert (run(story()), (tmp_path / RECOVERED).exists()) == (why, bool(why))


def test_status_says_why_a_node_does_not_get_its_writer(tmp_path: Path) -> None:
    async def story() -> tuple[str, ...]:
        async with started(tmp_path, with_database()) as dispatcher:
            session = await dispatcher.enter(some_facts("n1"), [])
            await asyncio.sleep(KNOWN_CONNECT_S + 1)
            list(session.messages(dispatcher.state, Encoder()))
            look = replace(a_look(dispatcher.state), withheld=dispatcher.withheld())
            return status(look, Filter()).problems

    assert run(story()) == (f"after the recovery, a task on n1 does not run: it {LATE}",)
