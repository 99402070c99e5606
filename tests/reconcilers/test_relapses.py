"""A version that starts to crash is rolled back even if releases of other services followed."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import under_way
from controlplane.state.commands import RestartServices, ScaleService, UndoRelease
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec
from tests.api.looks import a_look
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_failing import dies_again_and_again, plain
from tests.reconcilers.test_steps import SHOP, WEB

DONE, FAILED = ReleaseStatus.DONE, ReleaseStatus.FAILED


def shop(**versions: int) -> list[ServiceSpec]:
    return [replace(plain(f"{name}:v{number}"), name=name) for name, number in versions.items()]


def released(*releases: list[ServiceSpec], crashing: tuple[int, ...] = (2,)) -> Toy:
    """A cluster after these releases, whose *crashing* revisions die after a minute."""
    cluster = Toy()
    dies_again_and_again(cluster, *crashing, lives_s=60)
    for services in releases:
        cluster.apply_app(*services)
        cluster.run(25, 1_000)
        assert cluster.release()[1] is DONE
    return cluster


def images(cluster: Toy) -> list[str]:
    tasks = (task for task in cluster.state.tasks.values() if task.wanted)
    return sorted({cluster.state.spec_of(task).container.image for task in tasks})


def statuses(cluster: Toy) -> list[ReleaseStatus]:
    return [release.status for release in cluster.state.releases[SHOP].values()]


def rolled_back() -> Toy:
    cluster = released(shop(api=1, web=1), shop(api=1, web=2), shop(api=2, web=2))
    cluster.run(240, 1_000)
    return cluster


def test_only_the_crashing_service_returns_and_only_its_release_has_failed() -> None:
    cluster = rolled_back()
    assert (images(cluster), statuses(cluster)) == (
        ["api:v2", "web:v1"],
        [DONE, FAILED, DONE, DONE],
    )
    assert list(under_way(a_look(cluster.state), Filter())) == [
        "shop: release 4 returned web to release 1 because release 2 failed"
    ]


def test_an_undo_does_not_bring_the_crashing_version_back() -> None:
    cluster = rolled_back()
    cluster.do(UndoRelease(app=SHOP))
    cluster.run(30, 1_000)
    assert images(cluster) == ["api:v1", "web:v1"]


def test_nor_does_it_if_the_service_was_scaled_before_its_rollback() -> None:
    cluster = released(shop(web=1), shop(web=2))
    cluster.do(ScaleService(service=WEB, replicas=3))
    cluster.run(240, 1_000)
    cluster.do(UndoRelease(app=SHOP))
    cluster.run(30, 1_000)
    assert images(cluster) == ["web:v1"]


def test_restarts_and_scaling_of_others_stay() -> None:
    cluster = released(shop(api=1, web=1), shop(api=1, web=2))
    cluster.do(RestartServices(app=SHOP, services=("api",)))
    cluster.run(25, 1_000)
    cluster.do(ScaleService(service=ServiceKey(*SHOP, "api"), replicas=3))
    cluster.run(240, 1_000)
    assert [line.split("@")[0] + line.split()[1] for line in cluster.living()] == [
        *("api/1r3", "api/2r3", "api/3r3"),
        *("web/1r5", "web/2r5"),
    ]


def test_it_outlasts_the_rollback_of_another_service() -> None:
    cluster = released(shop(api=1, web=1), shop(api=1, web=2))
    dies = cluster.behaviour
    cluster.behaviour = lambda task: failed(task) if task.revision == 3 else dies(task)
    cluster.apply_app(*shop(api=2, web=2))
    cluster.run(300, 1_000)
    assert (images(cluster), statuses(cluster)) == (
        ["api:v1", "web:v1"],
        [DONE, FAILED, FAILED, DONE, DONE],
    )


def test_two_services_return_one_after_the_other() -> None:
    releases = shop(api=1, web=1), shop(api=1, web=2), shop(api=2, web=2)
    cluster = released(*releases, crashing=(2, 3))
    cluster.run(400, 1_000)
    assert (images(cluster), cluster.release()) == (["api:v1", "web:v1"], (5, DONE, ""))


@pytest.mark.parametrize("later", [shop(api=3, web=2), shop(web=2)], ids=["changed", "removed"])
def test_no_change_of_a_later_release_is_taken_back(later: list[ServiceSpec]) -> None:
    """The other service came with the crashing one, so it would return too."""
    cluster = released(shop(api=1, web=1), shop(api=2, web=2), later)
    cluster.run(240, 1_000)
    assert (statuses(cluster), "RollBack" in cluster.log) == ([DONE, DONE, DONE], False)


def test_no_service_is_removed_that_a_later_release_may_use() -> None:
    cluster = released(shop(api=1), shop(api=1, web=2), shop(api=2, web=2))
    cluster.run(240, 1_000)
    assert statuses(cluster) == [DONE, DONE, DONE]


def test_replicas_that_a_later_release_has_added_stay() -> None:
    api, web = shop(api=2, web=2)
    cluster = released(shop(api=1, web=1), shop(api=1, web=2), [api, replace(web, replicas=4)])
    cluster.run(240, 1_000)
    assert (images(cluster), cluster.state.services[WEB].spec.replicas) == (["api:v2", "web:v1"], 4)


def test_the_ten_minutes_do_not_start_again() -> None:
    cluster = released(shop(api=1, web=1), shop(api=1, web=2), crashing=())
    dies_again_and_again(cluster, 2, lives_s=240)
    cluster.run(400, 5_000)
    cluster.apply_app(*shop(api=2, web=2))
    cluster.run(550, 5_000)
    assert statuses(cluster) == [DONE, DONE, DONE]


def test_the_crashing_version_returns_if_the_former_one_no_longer_starts() -> None:
    cluster = released(shop(api=1, web=1), shop(api=1, web=2), shop(api=2, web=2))
    dies = cluster.behaviour
    cluster.behaviour = lambda task: failed(task) if task.revision == 4 else dies(task)
    cluster.run(500, 1_000)
    assert (images(cluster), cluster.release()) == (["api:v2", "web:v2"], (5, DONE, ""))
