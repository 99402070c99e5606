"""Undo and rollback of some services of an app: the others stay as they are."""

from dataclasses import replace

from controlplane.state.commands import (
    Applied,
    ApplyApp,
    Refused,
    RollBack,
    ScaleService,
    UndoRelease,
)
from controlplane.state.tables import State
from orb.container import Networking, NetworkSpec
from orb.contents import digest_of
from orb.lifecycle import ReleaseStatus
from orb.resources import Resources
from orb.spec import AppSpec, Dependency, VolumeSpec
from orb.validate import findings
from tests.factories import (
    a_grant,
    a_service_spec,
    a_volume,
    an_app_spec,
    an_app_with_files,
    joining,
    with_files,
)
from tests.state.test_rollouts import SHOP, WEB, S, current, declare, do


def shop(web: str, api: str = "v1", *, replicas: int = 3) -> AppSpec:
    return an_app_spec(
        a_service_spec("api", image=f"api:{api}"),
        a_service_spec(image=f"web:{web}", replicas=replicas),
    )


def images(state: State) -> dict[str, str]:
    return {one.name: one.task.container.image for one in current(state).spec.services}


def declared(*specs: AppSpec, last: ReleaseStatus = S.ROLLING) -> State:
    """The first release is done, the others came while the one before was under way."""
    state = State()
    declare(state, specs[0])
    for spec in specs[1:-1]:
        declare(state, spec, status=S.ROLLING)
    declare(state, specs[-1], status=last)
    return state


def fail(state: State, service: str) -> None:
    number = current(state).number
    do(state, RollBack(app=SHOP, number=number, cause="it failed", service=service))


def test_a_failed_service_returns_and_not_what_was_released_during_its_rollout() -> None:
    state = declared(shop("v1"), shop("v2"), shop("v2", "v2"))
    fail(state, "web")
    assert images(state) == {"api": "api:v2", "web": "web:v1"}
    assert current(state).reason == "web rolled back to 1: release 3 had failed"
    fail(state, "api")  # it is judged like any release, though this one was made by a rollback
    assert images(state) == {"api": "api:v1", "web": "web:v1"}
    assert (current(state).status, current(state).automatic) == (S.ROLLING, True)


def test_a_service_that_fails_after_its_return_is_paused() -> None:
    state = declared(shop("v1"), shop("v2"), shop("v2", "v2"))
    fail(state, "web")
    fail(state, "web")
    assert (current(state).number, current(state).status) == (4, S.PAUSED)


def test_what_one_release_changed_together_returns_together() -> None:
    state = declared(shop("v1"), shop("v2", "v2"), shop("v2", "v2", replicas=5))
    fail(state, "web")
    assert images(state) == {"api": "api:v1", "web": "web:v1"}
    assert state.services[WEB].spec.replicas == 5


def test_what_joins_the_container_of_a_failed_service_returns_with_it() -> None:
    def pod(web: str, cpus: int) -> AppSpec:
        side = joining(needs=Resources(milli_cpus=cpus))
        return an_app_spec(side, a_service_spec(image=f"web:{web}"))

    first = pod("v1", 100)
    state = declared(first, pod("v2", 100), pod("v2", 200))
    fail(state, "web")
    assert current(state).spec == first


def test_a_new_service_that_others_need_by_now_stays() -> None:
    cache = a_service_spec("cache")
    needs = (Dependency(service="cache"),)
    state = declared(
        shop("v1"),
        an_app_spec(a_service_spec("api", image="api:v1"), cache, a_service_spec(image="web:v2")),
        an_app_spec(
            a_service_spec("api", image="api:v2", depends_on=needs),
            cache,
            a_service_spec(image="web:v2"),
        ),
    )
    fail(state, "web")
    assert images(state) == {"api": "api:v2", "cache": "app:v1", "web": "web:v1"}


def test_a_service_gets_its_config_back_with_its_version() -> None:
    def site(web: str, api: str, content: bytes) -> AppSpec:
        spec = with_files(a_service_spec(image=web), a_grant("site", content))
        return an_app_with_files(a_service_spec("api", image=api), spec)

    state = State()
    declare(state, site("web:v1", "api:v1", b"one"), b"one")
    declare(state, site("web:v2", "api:v1", b"two"), b"two")
    declare(state, site("web:v2", "api:v2", b"two"))
    do(state, UndoRelease(app=SHOP, services=("web",)))
    assert images(state) == {"api": "api:v2", "web": "web:v1"}
    assert [one.digest for one in current(state).spec.configs] == [digest_of(b"one")]


def test_an_undo_of_a_service_changes_no_other_with_the_same_config_volume_or_network() -> None:
    def site(content: bytes, volume: str, driver: str) -> AppSpec:
        declared = VolumeSpec(name="data", outside_name=volume)
        network = NetworkSpec(name="default", driver=driver)
        users = []
        for name in ("api", "web"):
            mount = replace(a_volume(), volume=declared)
            spec = with_files(a_service_spec(name, mounts=(mount,)), a_grant("site", content))
            networking = Networking(networks=(network,))
            container = replace(spec.task.container, networking=networking)
            users.append(replace(spec, task=replace(spec.task, container=container)))
        return replace(an_app_with_files(*users), volumes=(declared,))

    state = State()
    declare(state, site(b"one", "first", "bridge"), b"one")
    declare(state, site(b"two", "second", "overlay"), b"two")
    before = current(state).spec
    do(state, UndoRelease(app=SHOP, services=("web",)))
    api, web = current(state).spec.services
    assert api == before.services[0]
    assert [each.digest for each in web.task.container.files] == [digest_of(b"one")]
    assert [each.target for each in web.task.container.files] == ["/site"]
    assert not list(findings(current(state).spec))
    assert current(state).spec.volumes == before.volumes
    do(state, UndoRelease(app=SHOP, services=("web",)))
    assert current(state).spec == before


def test_an_undo_of_a_service_leads_to_its_own_version_before_and_back() -> None:
    state = State()
    for spec in (shop("v1"), shop("v2"), shop("v2", "v2"), shop("v2", "v3")):
        declare(state, spec)
    do(state, ScaleService(service=WEB, replicas=7))
    answer = do(state, UndoRelease(app=SHOP, services=("web",)))
    assert answer == Applied(number=6, details=("web: image web:v2 -> web:v1",))
    assert (current(state).reason, current(state).restores) == (
        "undone: web back to the version before",
        1,
    )
    assert state.services[WEB].spec.replicas == 7, "a count is no version"
    do(state, UndoRelease(app=SHOP, services=("web",)))
    assert images(state) == {"api": "api:v3", "web": "web:v2"}


def test_an_undo_of_several_services_leads_each_to_its_own_version_or_all_to_a_release() -> None:
    state = State()
    for spec in (shop("v1"), shop("v2"), shop("v2", "v2"), shop("v2", "v3")):
        declare(state, spec)
    do(state, UndoRelease(app=SHOP, services=("web", "api")))
    assert images(state) == {"api": "api:v2", "web": "web:v1"}
    do(state, UndoRelease(app=SHOP, services=("api",), to=1))
    assert images(state) == {"api": "api:v1", "web": "web:v1"}


def test_a_service_without_an_earlier_version_is_not_undone() -> None:
    state = declared(shop("v1"), shop("v2"), last=S.DONE)
    assert do(state, UndoRelease(app=SHOP, services=("api",))) == Refused(
        "api of shop: there is no earlier version that had not failed"
    )
    assert do(state, UndoRelease(app=SHOP, services=("api", "db"), to=1)) == Refused(
        "release 1 of shop does not have all of api, db"
    )
    assert do(state, ApplyApp(environment="default", spec=shop("v2"))) == Applied(
        number=2, changed=False
    )


def test_a_refused_undo_names_the_kept_releases_if_older_ones_were_dropped() -> None:
    state = declared(shop("v1"), shop("v2"), last=S.DONE)
    for number in range(60):
        do(state, ScaleService(service=WEB, replicas=7 + number))
    assert do(state, UndoRelease(app=SHOP, services=("api",))) == Refused(
        "api of shop: there is no earlier version that had not failed in the releases that are "
        "kept: 2, 14 to 62"
    )
