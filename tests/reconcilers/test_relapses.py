"""A version that starts to crash is rolled back even if releases of other services followed."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import under_way
from controlplane.state.commands import Applied, RestartServices, ScaleService, UndoRelease
from controlplane.state.tables import Task
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Dependency, Mode, RestartCondition, RestartPolicy, ServiceSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_volume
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


def with_data(service: ServiceSpec) -> ServiceSpec:
    container = replace(service.task.container, mounts=(a_volume("data"),))
    return replace(service, replicas=1, task=replace(service.task, container=container))


def test_a_database_that_a_later_release_crashes_keeps_its_version() -> None:
    (api1, db1), (api2, db2) = shop(api=1, db=1), shop(api=2, db=2)
    cluster = released([api1, with_data(db1)], [api1, with_data(db2)], crashing=())
    cluster.apply_app(api2, with_data(db2))
    dies_again_and_again(cluster, 2, lives_s=60)
    cluster.run(240, 1_000)
    assert (images(cluster), statuses(cluster)) == (["api:v2", "db:v2"], [DONE, DONE, DONE])


def migrated(*releases: tuple[int, int, int], **how: object) -> Toy:
    """A cluster after releases with these versions of api, migrate and web. `web:v2` dies after a
    minute, `api:v9` at once."""

    def behave(task: Task) -> Report | None:
        image, since = cluster.state.spec_of(task).container.image, task.served_since
        if image.startswith("migrate"):
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        is_old = since is not None and cluster.now - since >= 60_000
        return failed(task) if image == "api:v9" or (image == "web:v2" and is_old) else None

    cluster = Toy(behaviour=behave)
    for versions in releases:
        api, migrate, web = shop(**dict(zip(("api", "migrate", "web"), versions, strict=True)))
        cluster.apply_app(api, replace(migrate, replicas=1, **how), web)  # type: ignore[arg-type]
        cluster.run(25, 1_000)
    cluster.run(240, 1_000)
    return cluster


@pytest.mark.parametrize(
    "how",
    [
        {"mode": Mode.REPLICATED_JOB, "restart": RestartPolicy(condition=RestartCondition.NONE)},
        {"restart": RestartPolicy(condition=RestartCondition.ON_FAILURE)},
    ],
    ids=["job", "one-time task"],
)
@pytest.mark.parametrize(
    ("releases", "web"),
    [
        pytest.param([(1, 1, 2), (1, 2, 2)], "web:v2", id="later"),
        pytest.param([(1, 1, 2), (9, 2, 2)], "web:v2", id="later and rolled back"),
        pytest.param([(1, 2, 2), (2, 2, 2)], "web:v2", id="with it"),
        pytest.param([(1, 1, 2), (2, 1, 2)], "web:v1", id="unchanged"),
    ],
)
def test_no_version_returns_past_a_migration(
    releases: list[tuple[int, int, int]], web: str, how: dict[str, object]
) -> None:
    cluster = migrated((1, 1, 1), *releases, **how)
    assert cluster.state.services[WEB].spec.task.container.image == web


@pytest.mark.parametrize(("user", "used"), [("api", "web"), ("web", "api")])
def test_no_version_returns_that_was_never_run_with_a_dependency(user: str, used: str) -> None:
    needs = (Dependency(service=used),)
    cluster = released(
        *(
            [replace(one, depends_on=needs) if one.name == user else one for one in services]
            for services in (shop(api=1, web=1), shop(api=1, web=2), shop(api=2, web=2))
        )
    )
    cluster.run(240, 1_000)
    assert statuses(cluster) == [DONE, DONE, DONE]


@pytest.mark.parametrize(
    "releases",
    [
        pytest.param([shop(old=1, web=2), shop(web=2)], id="the former version may need it"),
        pytest.param([shop(web=2), shop(new=1, web=2)], id="it would run beside its successor"),
    ],
)
def test_no_version_returns_past_the_removal_of_a_service(
    releases: list[list[ServiceSpec]],
) -> None:
    cluster = released(shop(old=1, web=1), *releases)
    cluster.run(240, 1_000)
    assert statuses(cluster) == [DONE, DONE, DONE]


def test_an_undo_takes_back_only_the_last_of_the_later_releases() -> None:
    later = shop(api=1, pay=1, web=2), shop(api=2, pay=1, web=2)
    cluster = released(shop(api=1, web=1), shop(api=1, web=2), *later)
    cluster.run(240, 1_000)
    answer = cluster.do(UndoRelease(app=SHOP))
    cluster.run(30, 1_000)
    assert images(cluster) == ["api:v1", "pay:v1", "web:v1"]
    assert answer == Applied(
        number=6,
        details=(
            "api: image api:v2 -> api:v1",
            "web: the version of release 3 was rolled back, and does not return",
        ),
    )


def test_an_undo_after_a_restart_does_not_bring_the_crashing_version_back() -> None:
    cluster = rolled_back()
    cluster.do(RestartServices(app=SHOP, services=("api",)))
    cluster.run(30, 1_000)
    cluster.do(UndoRelease(app=SHOP))
    cluster.run(30, 1_000)
    assert images(cluster) == ["api:v1", "web:v1"]


def test_an_undo_after_scaling_suggests_no_release_with_the_crashing_version() -> None:
    cluster = rolled_back()
    cluster.do(ScaleService(service=WEB, replicas=3))
    cluster.run(30, 1_000)
    answer = cluster.do(UndoRelease(app=SHOP))
    assert isinstance(answer, Applied)
    assert answer.details[-1].endswith("`orbctl undo shop 1` goes back from it")


def test_an_undo_with_the_number_of_a_release_restores_all_of_it() -> None:
    cluster = rolled_back()
    cluster.do(UndoRelease(app=SHOP, to=3))
    cluster.run(30, 1_000)
    assert images(cluster) == ["api:v2", "web:v2"]
