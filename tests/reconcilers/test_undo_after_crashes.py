"""An undo skips a version that was done and scaled, and then rolled back for its crashes."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Applied, RestartServices, ScaleService, UndoRelease
from tests.reconcilers.settling import Toy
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
