"""Which services count as members of a database cluster, and wait for each other."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from controlplane.state.commands import UndoRelease
from orb.ids import AppKey, Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import (
    FailureAction,
    Healthcheck,
    Mount,
    MountKind,
    Placement,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.work import Report
from tests.factories import a_task_spec, a_volume
from tests.reconcilers.settling import failed
from tests.reconcilers.test_database_examples import fewest_ready
from tests.reconcilers.test_indirect_dependencies import a_cluster, member
from tests.reconcilers.test_joiners import Real

UNDO = UndoRelease(app=AppKey("default", "shop"))
CHECK = Healthcheck(test=("CMD", "ping"))
Shape = Callable[[int], dict[str, object]]


def a_folder(source: str, target: str = "/data") -> Mount:
    return Mount(kind=MountKind.BIND, source=source, target=target, create_host_path=True)


def shaped(shape: Shape, version: int, count: int = 3) -> list[ServiceSpec]:
    """Services that each need the one before, with the tasks that *shape* gives their numbers."""
    update = UpdateConfig(failure_action=FailureAction.PAUSE, order=UpdateOrder.STOP_FIRST)
    found = []
    for number in range(1, count + 1):
        usual = {"image": "db", "mounts": (a_volume(f"data{number}"),), "healthcheck": CHECK}
        given = usual | shape(number)
        command = given.pop("command", None)
        task = a_task_spec(**given | {"image": f"{given['image']}:v{version}"})
        task = replace(task, container=replace(task.container, command=command))
        found.append(replace(member(number), task=task, update=update))
    return found


def on_its_node(number: int) -> Placement:
    return Placement(constraints=(f"node.hostname == n{number}",))


BACKUPS = replace(a_volume("backups"), target="/backups")
MEMBERS: dict[str, Shape] = {
    "folders": lambda n: {"mounts": (a_folder(f"/srv/db{n}"),)},
    "one folder on each node": lambda n: {
        "mounts": (a_folder("/srv/db"),),
        "placement": on_its_node(n),
    },
    "a folder and volumes": lambda n: {"mounts": (a_folder("/srv/db"),)} if n == 1 else {},
    "the first has more": lambda n: {"mounts": (a_volume("data1"), BACKUPS)} if n == 1 else {},
    "the second has more": lambda n: {"mounts": (a_volume("data2"), BACKUPS)} if n == 2 else {},
    "folders and own checks": lambda n: {
        "mounts": (a_folder(f"/srv/db{n}"),),
        "healthcheck": Healthcheck(test=("CMD", "ping", f"db{n}")),
        "command": ("serve", f"--id={n}"),
    },
    "images of any name": lambda n: {"image": ("north", "east", "west")[n - 1]},
}


@pytest.mark.parametrize(("seconds", "is_undo"), [(12, True), (24, False)])
@pytest.mark.parametrize("kind", MEMBERS)
def test_a_release_waits_for_the_member_that_is_down(
    kind: str, seconds: int, *, is_undo: bool
) -> None:
    toy = a_cluster(*shaped(MEMBERS[kind], 1))
    toy.apply_app(*shaped(MEMBERS[kind], 2))
    toy.run(seconds, step_ms=1_000)
    if is_undo:
        toy.do(UNDO)
    else:
        toy.apply_app(*shaped(MEMBERS[kind], 3))
    assert fewest_ready(toy) == 2
    toy.run(30, step_ms=5_000)
    assert toy.release() == (3, ReleaseStatus.DONE, "")


def undone_while_the_second_hangs(shape: Shape, count: int) -> Real:
    toy = a_cluster(*shaped(shape, 1, count))
    toy.behaviour = lambda task: Report(
        task=task.id,
        state=TaskState.RUNNING,
        ready=(task.replica.service, task.revision) != ("db2", 2),
    )
    toy.apply_app(*shaped(shape, 2, count))
    toy.run(20, step_ms=2_000)
    toy.do(UNDO)
    return toy


PAIRS: dict[str, tuple[Shape, bool]] = {
    "a client with the check of its store": (lambda n: {"image": ("store", "app")[n - 1]}, False),
    "a worker with its own logs": (
        lambda n: {
            "mounts": (a_volume(), a_folder(f"/srv/logs{n}", "/logs")),
            "command": ("sh", "-c", ("rails", "sidekiq")[n - 1]),
            "healthcheck": (CHECK, None)[n - 1],
        },
        False,
    ),
    "a worker with its own logs and the health check of the image": (
        lambda n: {
            "mounts": (a_folder(f"/srv/logs{n}", "/logs"),),
            "command": (("rails", "sidekiq")[n - 1],),
            "healthcheck": None,
        },
        False,
    ),
    "a worker with the folder of its app": (lambda _: {"mounts": (a_folder("/srv/f"),)}, False),
    "members that are built": (lambda n: {"image": f"shop-db{n}"}, True),
    "members with numbered images": (lambda n: {"image": f"acme/pg{n}"}, True),
}


@pytest.mark.parametrize("kind", PAIRS)
def test_of_two_services_only_members_wait(kind: str) -> None:
    shape, waits = PAIRS[kind]
    toy = undone_while_the_second_hangs(shape, 2)
    toy.run(20, step_ms=2_000)
    assert toy.release()[:2] == (3, ReleaseStatus.ROLLING if waits else ReleaseStatus.DONE)


def set_back(toy: Real, ms: int) -> None:
    starts = toy.behaviour
    toy.behaviour = lambda task: None if task.ready else starts(task)
    toy.now = toy.leading_since = Millis(toy.now - ms)


@pytest.mark.parametrize("ms", [3_000, 3_600_000])
def test_the_wait_goes_on_when_the_clock_is_set_back(ms: int) -> None:
    toy = a_cluster(*shaped(lambda _: {}, 1))
    toy.apply_app(*shaped(lambda _: {}, 2))
    toy.run(12)
    toy.do(UNDO)
    set_back(toy, ms)
    assert fewest_ready(toy) == 2
    toy.run(30, step_ms=5_000)
    assert toy.release() == (3, ReleaseStatus.DONE, "")


def test_the_wait_keeps_its_limit_when_the_clock_is_set_back() -> None:
    toy = undone_while_the_second_hangs(lambda _: {}, 3)
    set_back(toy, 3_600_000)
    toy.run(330, step_ms=5_000)
    assert toy.release() == (3, ReleaseStatus.DONE, "")


@pytest.mark.parametrize(
    "update",
    [
        UpdateConfig(failure_action=FailureAction.CONTINUE),
        UpdateConfig(failure_action=FailureAction.PAUSE, max_failure_ratio=1),
    ],
    ids=["continue", "ratio"],
)
def test_no_further_member_stops_after_one_that_may_fail(update: UpdateConfig) -> None:
    toy = a_cluster(replace(member(1), update=update), member(2), member(3))
    starts = toy.behaviour
    toy.behaviour = lambda task: (
        failed(task) if (task.replica.service, task.revision) == ("db1", 2) else starts(task)
    )
    toy.apply_app(replace(member(1, 2), update=update), member(2), member(3, 2))
    assert fewest_ready(toy) == 2
    toy.run(700, step_ms=10_000)
    assert (toy.living()[-1], toy.release()[1]) == ("db3/1@n1 r1 RUNNING", ReleaseStatus.PAUSED)


def test_members_with_folders_take_turns_if_a_release_leaves_out_the_one_between() -> None:
    old, new = (shaped(MEMBERS["folders"], version) for version in (1, 2))
    toy = a_cluster(*old)
    toy.apply_app(new[0], old[1], new[2])
    assert (fewest_ready(toy), toy.release()) == (2, (2, ReleaseStatus.DONE, ""))
