"""Releases of the databases in examples/clusters keep a majority of their three members."""

from dataclasses import replace

import pytest

from controlplane.state.commands import UndoRelease
from controlplane.state.tables import Task
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.manifest import load
from orb.spec import Condition, Dependency, ServiceSpec
from orb.work import Report
from tests.cluster.harness import ROOT
from tests.factories import a_service_spec, a_task_spec, a_volume
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

EXAMPLES = ["galera", "postgres", "rabbitmq", "redis"]
START_MS = 5_000


def members(example: str, *images: str) -> list[ServiceSpec]:
    """The members of an example with these images, and without their files and nodes."""
    app = load([ROOT / f"examples/clusters/{example}.yaml"], environment={}).app
    found = [service for service in app.services if service.task.healthcheck]
    return [
        replace(
            one,
            task=a_task_spec(
                image=image, mounts=one.task.container.mounts, healthcheck=one.task.healthcheck
            ),
        )
        for one, image in zip(found, images, strict=True)
    ]


def a_database(example: str) -> Real:
    """Its members start slowly, and not at all with the image `bad`; with `slow` they hang."""
    cluster = Real()

    def behaviour(task: Task) -> Report | None:
        image = cluster.state.spec_of(task).container.image
        if image == "bad":
            return failed(task)
        if task.ready:
            return None
        is_ready = image != "slow" and cluster.now - task.created_at >= START_MS
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready)

    cluster.behaviour = behaviour
    cluster.apply_app(*members(example, "v1", "v1", "v1"))
    cluster.run(30)
    return cluster


def fewest_ready(cluster: Real) -> int:
    """The lowest number of ready members during the next minute."""
    counts = []
    for _ in range(60):
        cluster.run(1)
        counts.append(sum(task.wanted and task.ready for task in cluster.state.tasks.values()))
    return min(counts)


@pytest.mark.parametrize("example", EXAMPLES)
def test_a_release_that_leaves_out_the_second_member_changes_the_others_in_turn(
    example: str,
) -> None:
    cluster = a_database(example)
    cluster.apply_app(*members(example, "v2", "v1", "v2"))
    assert (fewest_ready(cluster), cluster.release()[:2]) == (2, (2, ReleaseStatus.DONE))


@pytest.mark.parametrize("example", EXAMPLES)
def test_a_member_that_cannot_start_stops_no_other_and_its_release_can_be_undone(
    example: str,
) -> None:
    cluster = a_database(example)
    cluster.apply_app(*members(example, "v2", "bad", "v2"))
    assert (fewest_ready(cluster), cluster.release()[:2]) == (2, (2, ReleaseStatus.PAUSED))
    cluster.do(UndoRelease(app=AppKey("default", "shop")))
    assert (fewest_ready(cluster), cluster.release()[:2]) == (2, (3, ReleaseStatus.DONE))


@pytest.mark.parametrize("is_undo", [False, True])
@pytest.mark.parametrize("seconds", [7, 14])
def test_a_release_that_replaces_an_unfinished_one_waits_for_the_member_that_is_down(
    seconds: int, *, is_undo: bool
) -> None:
    cluster = a_database("galera")
    cluster.apply_app(*members("galera", "v2", "v2", "v2"))
    cluster.run(seconds)
    if is_undo:
        cluster.do(UndoRelease(app=AppKey("default", "shop")))
    else:
        cluster.apply_app(*members("galera", "v3", "v3", "v3"))
    assert fewest_ready(cluster) == 2
    cluster.run(10)
    assert cluster.release()[:2] == (3, ReleaseStatus.DONE)


@pytest.mark.parametrize(("image", "seconds"), [("bad", 60), ("slow", 360)])
def test_an_undo_does_not_wait_for_good_for_a_member(image: str, seconds: int) -> None:
    cluster = a_database("galera")
    cluster.apply_app(*members("galera", "v2", image, "v2"))
    cluster.run(10)
    cluster.do(UndoRelease(app=AppKey("default", "shop")))
    cluster.run(seconds, step_ms=3_000)
    assert cluster.release()[:2] == (3, ReleaseStatus.DONE)


@pytest.mark.parametrize(("image", "volume"), [("app", "uploads"), ("store", "data")])
def test_an_undo_does_not_wait_for_a_client_that_has_a_volume_at_the_same_path(
    image: str, volume: str
) -> None:
    def services(version: str) -> tuple[ServiceSpec, ServiceSpec]:
        store = a_service_spec("store", replicas=1, image=f"store:{version}", mounts=(a_volume(),))
        app = a_service_spec(
            "app", replicas=1, image=f"{image}:{version}", mounts=(a_volume(volume),)
        )
        needs = Dependency(service="store", condition=Condition.HEALTHY)
        return store, replace(app, depends_on=(needs,))

    cluster = Real()
    cluster.apply_app(*services("v1"))
    cluster.run(10)
    cluster.behaviour = lambda task: Report(
        task=task.id,
        state=TaskState.RUNNING,
        ready=(task.replica.service, task.revision) != ("app", 2),
    )
    cluster.apply_app(*services("v2"))
    cluster.run(20)
    cluster.do(UndoRelease(app=AppKey("default", "shop")))
    cluster.run(20)
    assert cluster.release()[:2] == (3, ReleaseStatus.DONE)


def test_members_whose_images_are_built_under_their_own_names_wait_for_each_other() -> None:
    """As with `build` without `image`."""

    def built(version: str) -> list[ServiceSpec]:
        return members("galera", *(f"shop-db{number}:{version}" for number in (1, 2, 3)))

    cluster = a_database("galera")
    cluster.apply_app(*built("v1"))
    cluster.run(120)
    cluster.apply_app(*built("v2"))
    cluster.run(7)
    cluster.do(UndoRelease(app=AppKey("default", "shop")))
    assert (fewest_ready(cluster), cluster.release()[:2]) == (2, (4, ReleaseStatus.DONE))
