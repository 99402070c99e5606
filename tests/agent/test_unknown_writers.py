"""A task that the servers no longer know ends before another one gets its data."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.observed import running_as_listed
from agent.runtime.fake import FakeRuntime, FakeTimes
from orb.ids import TaskId
from orb.lifecycle import Desired, TaskState
from orb.spec import Mount, MountKind, VolumeSpec
from orb.volumes import nameless
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_worker import Bench, stopped
from tests.factories import a_replica_key, a_task_spec, a_volume
from tests.virtual_time import LoopClock, run

BIND = Mount(kind=MountKind.BIND, source="/srv/db", target="/data")


def a_task(number: int, mount: Mount, replica: str = "db/1") -> Assignment:
    """One that needs its whole grace period of 10 s to end."""
    spec = a_task_spec(image="fake/stubborn", mounts=(mount,))
    return replace(an_assignment(number, spec=spec), replica=a_replica_key(replica))


def running(
    first: Assignment,
    then: list[Assignment],
    *,
    is_kept: bool = True,
    kind: type[FakeRuntime] = FakeRuntime,
) -> list[list[int]]:
    """The tasks that run 5 s and 15 s after the assignments have changed. Unless the *first* task
    *is kept*, the agent has lost its record and finds only its container."""

    async def story() -> list[list[int]]:
        bench, found = Bench(kind(LoopClock(), FakeTimes(stop_ms=300))), []
        if not is_kept:
            await bench.runtime.start(first)
        async with bench.working() as worker:
            if is_kept:
                worker.take([first])
            await asyncio.sleep(1)
            worker.take(then)
            for seconds in (5, 10):
                await asyncio.sleep(seconds)
                found.append(sorted(task for task, runs in await bench.here() if runs))
        return found

    return run(story())


@pytest.mark.parametrize("is_kept", [True, False])
@pytest.mark.parametrize("replica", ["db/1", "postgres/1"])
@pytest.mark.parametrize("mount", [a_volume(), BIND])
def test_a_task_of_restored_servers_waits_for_its_successor(
    mount: Mount, replica: str, *, is_kept: bool
) -> None:
    assert running(a_task(9, mount, replica), [a_task(1, mount)], is_kept=is_kept) == [[9], [1]]


@pytest.mark.parametrize("is_kept", [True, False])
def test_the_replacement_of_a_lost_task_waits_for_its_bound_folder(*, is_kept: bool) -> None:
    assert running(a_task(1, BIND), [a_task(2, BIND)], is_kept=is_kept) == [[1], [2]]


@pytest.mark.parametrize(
    "other", [replace(BIND, read_only=True), replace(BIND, source="/srv/other")]
)
def test_a_task_that_does_not_write_to_that_folder_starts_at_once(other: Mount) -> None:
    assert running(a_task(1, BIND), [a_task(2, other)]) == [[1, 2], [2]]


@pytest.mark.parametrize(
    ("keeps", "owner", "at_first"),
    [
        (("/data",), "db/1", [1]),
        (("/data",), None, [1]),
        (("/data",), "db/2", [1, 2]),
        ((), "db/1", [1, 2]),
    ],
)
def test_a_task_waits_for_the_anonymous_volumes_of_a_container_without_a_record(
    keeps: tuple[str, ...], owner: str | None, at_first: list[int]
) -> None:
    """Else it ran on an empty volume, and what it wrote there was gone after its next restart."""
    first = replace(a_task(1, BIND), spec=a_task_spec(image="fake/stubborn"))

    class Keeping(FakeRuntime):
        async def list(self) -> Sequence[Running]:
            replica = a_replica_key(owner) if owner else None
            return [replace(each, keeps=keeps, replica=replica) for each in await super().list()]

    found = running(first, [replace(first, task=TaskId(2))], is_kept=False, kind=Keeping)

    assert found == [at_first, [2]]


@pytest.mark.parametrize(("volumes", "at_first"), [(1, [1]), (0, [1, 2])])
def test_a_task_waits_for_them_also_if_the_engine_only_lists_that_container(volumes, at_first):
    first = replace(a_task(1, BIND), spec=a_task_spec(image="fake/stubborn"))
    replica = first.replica
    mount = {"Type": "volume", "Name": nameless(replica, "/data"), "Destination": "/data"}
    listed = {
        "Id": "c",
        "State": "running",
        "ImageID": "i",
        "Labels": {LABEL_REPLICA: "/".join(map(str, replica))},
        "Mounts": [mount] * volumes,
    }

    class Slow(FakeRuntime):
        async def list(self) -> Sequence[Running]:
            old = running_as_listed(listed, first.task, None, "")
            found = await super().list()
            return [old if each.task == old.task and each.running else each for each in found]

    found = running(first, [replace(first, task=TaskId(2))], is_kept=False, kind=Slow)

    assert found == [at_first, [2]]


def test_a_task_waits_for_one_of_its_replica_that_is_still_being_started() -> None:
    """Nobody knows its anonymous volumes while `post_start` runs, and its stop may come later."""
    old = replace(a_task(1, BIND), spec=a_task_spec(image="fake/stubborn"))
    new = replace(old, task=TaskId(2))
    other = replace(old, task=TaskId(3), replica=a_replica_key("db/2"))

    class Hooked(FakeRuntime):
        async def start(self, assignment: Assignment) -> Running:
            seen = await super().start(assignment)
            while assignment.task == old.task and seen.running:
                await asyncio.sleep(1)
                seen = next(each for each in await self.list() if each.task == old.task)
            return seen

    assert running(old, [old, new, other], kind=Hooked) == [[1, 3], [1, 3]]
    assert running(old, [stopped(old), new, other], kind=Hooked) == [[1, 3], [2, 3]]


@pytest.mark.parametrize("has_container", [True, False])
def test_a_start_that_hangs_without_data_does_not_hold_up_its_repair(has_container) -> None:
    """The servers stop the old task only once the new one is ready."""
    old = replace(a_task(1, BIND), spec=a_task_spec())

    class Hanging(FakeRuntime):
        async def start(self, assignment: Assignment) -> Running:
            if assignment.task == old.task and not has_container:
                raise RuntimeFailure("its network is not there", temporary=True)
            seen = await super().start(assignment)
            if assignment.task == old.task:
                await asyncio.Event().wait()
            return seen

        async def list(self) -> Sequence[Running]:
            return [replace(each, keeps=()) for each in await super().list()]

    found = running(old, [old, replace(old, task=TaskId(2))], kind=Hanging)

    assert found == [[1, 2] if has_container else [2]] * 2


class HangingWithData(FakeRuntime):
    """The start of task 1 never ends. All containers have an anonymous volume at /data."""

    async def start(self, assignment: Assignment) -> Running:
        seen = await super().start(assignment)
        if assignment.task == 1:
            await asyncio.Event().wait()
        return seen

    async def list(self) -> Sequence[Running]:
        return [replace(each, keeps=("/data",)) for each in await super().list()]


@pytest.mark.parametrize(
    ("mount", "expected"),
    [
        (BIND, [1, 2]),
        (Mount(kind=MountKind.TMPFS, target="/data"), [1, 2]),
        (Mount(kind=MountKind.ANONYMOUS, target="/data"), [1]),
        (replace(BIND, target="/logs"), [1]),
    ],
)
def test_nor_does_it_if_the_repair_mounts_something_else_over_its_data(mount, expected) -> None:
    """For the servers such a version has no anonymous volumes, so it starts beside the old one."""
    old = replace(a_task(1, BIND), spec=a_task_spec())

    assert running(old, [old, a_task(2, mount)], kind=HangingWithData) == [expected] * 2


def test_the_good_version_restarts_beside_a_newer_one_whose_start_hangs() -> None:
    """The servers want both only if the good one has no anonymous volumes."""
    bad = replace(a_task(1, BIND), spec=a_task_spec(image="fake/stubborn"), release=2)
    good = replace(bad, task=TaskId(2), release=1)

    assert running(bad, [bad, good], kind=HangingWithData) == [[1, 2], [1, 2]]
    assert running(bad, [stopped(bad), good], kind=HangingWithData)[0] == [1]


def test_a_socket_of_the_system_is_no_data() -> None:
    socket = replace(BIND, source="/var/run/docker.sock")

    assert running(a_task(1, socket), [a_task(2, socket)]) == [[1, 2], [2]]


def test_the_servers_decide_the_order_of_known_tasks_with_a_bound_folder() -> None:
    old = a_task(1, BIND)
    new = replace(old, task=TaskId(2))

    assert running(old, [old, new]) == [[1, 2], [1, 2]]
    assert running(old, [stopped(old), new]) == [[1, 2], [2]]


def beside_a_slow_one(quick: Assignment, successor: Assignment) -> list[int]:
    """The tasks that run 5 s after the servers have given up the *quick* task and a slow one of
    db/1, which ran side by side."""
    spec = replace(quick.spec, container=replace(quick.spec.container, image="app:v1"))

    async def story() -> list[int]:
        bench = Bench()
        async with bench.working() as worker:
            worker.take([a_task(1, BIND), replace(quick, spec=spec)])
            await asyncio.sleep(1)
            worker.take([])
            await asyncio.sleep(1)
            worker.change([successor], [])
            await asyncio.sleep(4)
            return sorted(task for task, runs in await bench.here() if runs)

    return run(story())


def test_a_service_does_not_wait_for_a_lost_task_with_which_it_has_shared_the_folder() -> None:
    assert beside_a_slow_one(a_task(2, BIND, "web/1"), a_task(3, BIND, "web/1")) == [1, 3]
    assert beside_a_slow_one(a_task(2, BIND, "db/2"), a_task(3, BIND, "db/2")) == [1, 3]


def test_a_shared_folder_does_not_free_the_successor_or_a_new_writer_from_waiting() -> None:
    reader = a_task(2, replace(BIND, read_only=True), "web/1")
    assert beside_a_slow_one(reader, a_task(3, BIND, "web/1")) == [1]
    assert beside_a_slow_one(a_task(2, BIND, "web/1"), a_task(3, BIND, "postgres/1")) == [1]
    assert beside_a_slow_one(a_task(2, BIND, "db/2"), a_task(3, BIND, "db/1")) == [1]


def of_app(number: int, mount: Mount, replica: str, **changes: Any) -> Assignment:
    """A task that ends at once."""
    task = a_task(number, mount, replica)
    container = replace(task.spec.container, **{"image": f"app:v{number}", **changes})
    return replace(task, spec=replace(task.spec, container=container))


def while_a_worker_stops(mount: Mount, quick: Assignment, successor: Assignment) -> list[int]:
    """The tasks that run 5 s after a release has stopped the *quick* task and a slow one of
    worker/1 with that *mount*, which ran side by side."""
    old = [quick, a_task(1, mount, "worker/1")]

    async def story() -> list[int]:
        bench = Bench()
        async with bench.working() as worker:
            worker.take(old)
            await asyncio.sleep(1)
            worker.change([stopped(each) for each in old], [])
            await asyncio.sleep(1)
            worker.change([stopped(old[1]), successor], [])
            await asyncio.sleep(4)
            return sorted(task for task, runs in await bench.here() if runs)

    return run(story())


MEDIA = [a_volume(), replace(a_volume(), volume=VolumeSpec(name="data", outside_name="media"))]


@pytest.mark.parametrize("media", MEDIA)
@pytest.mark.parametrize("replica", ["web/1", "worker/2"])
@pytest.mark.parametrize("read_only", [False, True])
def test_a_service_does_not_wait_for_a_worker_with_which_it_has_shared_the_volume(
    media: Mount, replica: str, *, read_only: bool
) -> None:
    mount = replace(media, read_only=read_only)
    old, new = of_app(2, mount, replica), of_app(3, mount, replica)
    assert while_a_worker_stops(media, old, new) == [1, 3]


@pytest.mark.parametrize("media", MEDIA)
@pytest.mark.parametrize(
    ("former", "replica", "successor"),
    [
        ({"read_only": True}, "web/1", "web/1"),
        ({"source": "other"}, "web/1", "web/1"),
        ({}, "web/1", "renamed/1"),
        ({}, "worker/2", "worker/1"),
    ],
)
def test_a_shared_volume_does_not_free_the_successor_or_a_new_writer_from_waiting(
    media: Mount, former: dict[str, Any], replica: str, successor: str
) -> None:
    old, new = of_app(2, replace(media, **former), replica), of_app(3, media, successor)
    assert while_a_worker_stops(media, old, new) == [1]


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"command": ("store",)}, [1]),
        ({"entrypoint": ("restore",)}, [1]),
        ({"image": "gitea:1"}, [1]),
        ({"command": ("serve", "--workers", "4")}, [1, 3]),
        ({"environment": {"VERSION": "2"}}, [1, 3]),
    ],
)
def test_another_program_is_a_new_user(change: dict[str, Any], expected: list[int]) -> None:
    had = {"image": "mirror/stubborn", "command": ("serve",)}
    old = of_app(2, a_volume(), "spare/1", **had)
    new = of_app(3, a_volume(), "spare/1", **{**had, **change})
    assert while_a_worker_stops(a_volume(), old, new) == expected


@pytest.mark.parametrize(("has_met", "expected"), [(True, [2, 3]), (False, [2])])
def test_a_task_that_ended_earlier_counts_if_it_ran_beside_the_worker(
    expected: list[int], *, has_met: bool
) -> None:
    old, new = (of_app(number, a_volume(), "web/1") for number in (1, 3))
    slow = a_task(2, a_volume(), "worker/1")
    between = [slow, stopped(old)] if has_met else [stopped(old), slow]

    async def story() -> list[int]:
        bench = Bench()
        async with bench.working() as worker:
            worker.take([old])
            for each in (*between, stopped(slow), new):
                await asyncio.sleep(1)
                worker.change([each], [])
            await asyncio.sleep(4)
            return sorted(task for task, runs in await bench.here() if runs)

    assert run(story()) == expected


def test_a_rollback_does_not_wait_for_the_worker_beside_which_that_version_has_run() -> None:
    good, back = (of_app(number, a_volume(), "web/1") for number in (1, 4))
    slow, bad = a_task(2, a_volume(), "worker/1"), of_app(3, a_volume(), "web/1", image="new:1")

    async def story() -> list[int]:
        bench = Bench()
        async with bench.working() as worker:
            worker.take([good, slow])
            for each in (stopped(good), bad, stopped(slow), stopped(bad), back):
                await asyncio.sleep(1)
                worker.change([each], [])
            await asyncio.sleep(4)
            return sorted(task for task, runs in await bench.here() if runs)

    assert run(story()) == [2, 4]


def test_a_service_that_has_only_waited_for_a_volume_has_not_shared_it() -> None:
    first, second = (of_app(number, a_volume(), "renamed/1") for number in (2, 3))
    db = a_task(1, a_volume())

    async def story() -> list[int]:
        bench = Bench()
        async with bench.working() as worker:
            worker.take([db])
            await asyncio.sleep(1)
            worker.change([first, stopped(db)], [])
            await asyncio.sleep(1)
            worker.change([stopped(first), second], [])
            await asyncio.sleep(4)
            return sorted(task for task, runs in await bench.here() if runs)

    assert run(story()) == [1]


@pytest.mark.parametrize("has_container", [True, False])
def test_a_task_that_has_started_before_is_never_created_again(*, has_container: bool) -> None:
    task = replace(an_assignment(1), started=True)

    async def story() -> tuple[list[tuple[int, bool]], TaskState, bool]:
        bench = Bench()
        if has_container:
            await bench.runtime.start(task)
        async with bench.working() as worker:
            worker.take([task])
            await asyncio.sleep(5)
            return await bench.here(), bench.reporter.last(1).state, bench.reporter.last(1).gone

    kept, gone = ([(1, True)], TaskState.RUNNING, False), ([], TaskState.FAILED, True)
    assert run(story()) == (kept if has_container else gone)


@pytest.mark.parametrize(
    ("target", "replica", "at_first"),
    [
        ("/var/lib/postgresql/data", "db/2", [1]),
        ("/uploads", "db/2", [1, 2]),
        ("/var/lib/postgresql/data", "backup/1", [1, 2]),
    ],
)
def test_a_database_waits_for_a_stopping_replica_with_its_folder(
    target: str, replica: str, at_first: list[int]
) -> None:
    """As when its service becomes global, and the node gets another number."""
    mount = replace(BIND, target=target)
    old = a_task(1, mount)
    then = [replace(old, desired=Desired.STOP), a_task(2, mount, replica)]
    assert running(old, then) == [at_first, [2]]


def test_replicas_that_share_a_folder_on_purpose_do_not_wait_for_each_other() -> None:
    mount = replace(BIND, target="/var/lib/redis")
    first = a_task(1, mount)
    assert running(first, [first, a_task(2, mount, "db/2")]) == [[1, 2], [1, 2]]
