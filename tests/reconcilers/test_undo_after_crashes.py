"""Undo and rollback skip a version that was done and scaled, and then rolled back for crashes."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Applied, RestartServices, ScaleService, UndoRelease
from orb.lifecycle import ReleaseStatus
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_failing import dies_again_and_again, plain
from tests.reconcilers.test_steps import SHOP, WEB


def rolled_back(*versions: int) -> Toy:
    """A cluster after these versions, of which the last one was scaled and then crashed."""
    cluster = Toy()
    dies_again_and_again(cluster, len(versions), lives_s=60)
    for version in versions:
        cluster.apply_app(replace(plain(f"web:v{version}"), name="web"))
        cluster.run(25, 1_000)
    cluster.do(ScaleService(service=WEB, replicas=3))
    cluster.run(240, 1_000)
    assert image(cluster) == f"web:v{versions[-2]}"
    return cluster


def image(cluster: Toy) -> str:
    return cluster.state.services[WEB].spec.task.container.image


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("services", "then"), [((), ("web:v2", 2)), (("web",), ("web:v1", 3))])
def test_an_undo_does_not_bring_it_back(
    services: tuple[str, ...], then: tuple[str, int], *, restarts: bool
) -> None:
    """The rollback has kept the replicas, so the app differs from release 2 in these."""
    cluster = rolled_back(1, 2, 3)
    if restarts:
        cluster.do(RestartServices(app=SHOP))
        cluster.run(30, 1_000)
    cluster.do(UndoRelease(app=SHOP, services=services))
    assert (image(cluster), cluster.state.services[WEB].spec.replicas) == then


def test_an_undo_of_scaling_suggests_a_release_before_the_crashing_version() -> None:
    cluster = rolled_back(1, 2, 3)
    cluster.do(ScaleService(service=WEB, replicas=5))
    cluster.run(30, 1_000)
    answer = cluster.do(UndoRelease(app=SHOP))
    assert isinstance(answer, Applied)
    assert answer.details[-1] == (
        "only replicas were undone, the version stays: `orbctl undo shop 1` goes back from it"
    )


def test_an_undo_with_its_number_restores_it() -> None:
    cluster = rolled_back(1, 2)
    cluster.do(UndoRelease(app=SHOP, to=2))
    assert image(cluster) == "web:v2"


@pytest.mark.parametrize("was_done", [False, True])
def test_it_does_not_return_if_a_release_replaces_the_rollback_and_fails(*, was_done: bool) -> None:
    cluster = Toy()
    dies_again_and_again(cluster, 2, 5, lives_s=60)
    for version in (1, 2):
        cluster.apply_app(replace(plain(f"web:v{version}"), name="web"))
        cluster.run(25, 1_000)
    cluster.do(ScaleService(service=WEB, replicas=3))
    for _ in range(240):
        if cluster.release()[0] == 3:
            cluster.run(1, 1_000)
    assert cluster.release() == (4, ReleaseStatus.ROLLING, "")
    if not was_done:
        cluster.behaviour = lambda task: failed(task) if task.revision == 5 else None

    cluster.apply_app(replace(plain("web:v3"), name="web"))
    cluster.run(300, 1_000)

    assert (image(cluster), cluster.release()) == ("web:v1", (6, ReleaseStatus.DONE, ""))


def test_a_rollback_that_fails_is_paused_and_does_not_declare_it_good() -> None:
    cluster = Toy()
    dies_again_and_again(cluster, 2, lives_s=60)
    for version in (1, 2):
        cluster.apply_app(replace(plain(f"web:v{version}"), name="web"))
        cluster.run(25, 1_000)
    crashes = cluster.behaviour
    assert crashes is not None
    cluster.behaviour = lambda task: failed(task) if task.revision == 4 else crashes(task)

    cluster.do(ScaleService(service=WEB, replicas=3))
    cluster.run(300, 1_000)

    why = "going back has failed too: web/2 failed 4 times, last on n1: exit code 1"
    assert cluster.release() == (4, ReleaseStatus.PAUSED, why)
