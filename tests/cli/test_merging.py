"""Two pipelines change one app at the same time: the changes of both count, or one is refused."""

from dataclasses import replace

from cli.merging import clashes, merged, touched
from orb.container import NetworkSpec
from orb.contents import FileKind
from orb.spec import IDLE_RESERVATION, AppSpec, Dependency, ServiceSpec
from tests.factories import (
    a_grant,
    a_service_spec,
    a_volume,
    an_app_spec,
    an_app_with_files,
    with_files,
)


def shop(*services: ServiceSpec) -> AppSpec:
    return an_app_spec(*services)


def web(image: str = "web:1") -> ServiceSpec:
    return a_service_spec("web", image=image)


def api(image: str = "api:1") -> ServiceSpec:
    return a_service_spec("api", image=image)


def test_changes_of_different_services_go_together() -> None:
    base, mine, theirs = shop(api(), web()), shop(api(), web("web:2")), shop(api("api:2"), web())
    assert merged(base, mine, theirs) == shop(api("api:2"), web("web:2"))
    assert clashes(base, mine, theirs) == []


def test_services_that_one_adds_and_the_other_removes_are_so_in_the_end() -> None:
    db = a_service_spec("db", image="db:1")
    base, mine, theirs = shop(api(), web()), shop(web()), shop(api(), db, web())
    assert merged(base, mine, theirs) == shop(db, web())
    assert clashes(base, mine, theirs) == []


def test_who_changes_the_same_service_in_another_way_is_told_which() -> None:
    base, mine, theirs = shop(api(), web()), shop(api(), web("web:2")), shop(web("web:3"))
    assert clashes(base, mine, theirs) == ["web"]
    assert clashes(base, mine, mine) == []


def test_two_renames_of_a_database_do_not_go_together() -> None:
    db, pg, sql = (a_service_spec(name, mounts=(a_volume(),)) for name in ("db", "pg", "sql"))
    assert clashes(shop(db), shop(pg), shop(sql)) == ["who writes to data"]
    assert clashes(shop(db), shop(pg), shop(pg)) == []
    assert clashes(shop(db), shop(pg), shop(db, web())) == []
    assert clashes(shop(db), shop(db, web()), shop(pg)) == []
    assert clashes(shop(db), shop(db, pg), shop(db, web())) == []


def test_a_successor_does_not_go_together_with_a_database_that_was_scaled_up() -> None:
    db, pg = (a_service_spec(name, mounts=(a_volume(),)) for name in ("db", "pg"))
    off = replace(db, replicas=0)
    assert clashes(shop(off), shop(off, pg), shop(db)) == ["who writes to data"]
    assert clashes(shop(off), shop(off, pg), shop(off, web())) == []


def test_two_programs_may_be_added_to_one_volume_at_the_same_time() -> None:
    app, cron, mail = (
        a_service_spec(name, image=f"{name}:1", mounts=(a_volume(),))
        for name in ("app", "cron", "mail")
    )
    assert clashes(shop(app), shop(app, cron), shop(app, mail)) == []
    assert clashes(shop(app), shop(cron), shop(mail)) == ["who writes to data"]


def test_what_somebody_has_taken_back_meanwhile_does_not_return() -> None:
    """Release 2 brought web:2, release 3 took it back; the job that brings it is run again."""
    base, mine = shop(api(), web()), shop(api(), web("web:2"))
    assert clashes(base, mine, base, since={"web"}) == ["web"]
    assert clashes(base, mine, base, since={"api"}) == []


def test_a_service_sees_the_config_that_the_other_one_has_changed() -> None:
    def configured(content: bytes, *services: ServiceSpec) -> AppSpec:
        return an_app_with_files(*(with_files(one, a_grant("site", content)) for one in services))

    base, mine = configured(b"old", web()), configured(b"old", api(), web())
    assert merged(base, mine, configured(b"new", web())) == configured(b"new", api(), web())


def test_a_new_user_of_a_file_does_not_go_together_with_a_new_content() -> None:
    """`api/.env` began as a copy of `web/.env`, so the app has them under one name."""

    def configured(content: bytes, *services: ServiceSpec) -> AppSpec:
        file = replace(a_grant("env", content, kind=FileKind.SECRET), target="/app/.env")
        return an_app_with_files(*(with_files(one, file) for one in services))

    base, changed = configured(b"old", web()), configured(b"only for web", web())
    added = configured(b"old", api(), web())
    assert clashes(base, changed, added) == ["/app/.env of api"]
    assert clashes(base, added, changed) == ["/app/.env of api"]
    assert clashes(base, changed, configured(b"only for web", api(), web())) == []


def test_a_service_is_not_removed_while_the_other_one_begins_to_depend_on_it() -> None:
    def needing(*, required: bool) -> AppSpec:
        needs = (Dependency(service="api", required=required),)
        return shop(api(), replace(web(), depends_on=needs))

    base, removed = shop(api(), web()), shop(web())
    assert clashes(base, removed, needing(required=True)) == ["what web depends on"]
    assert clashes(base, needing(required=True), removed) == ["what web depends on"]
    assert clashes(base, removed, needing(required=False)) == []


def test_a_network_is_as_the_one_wants_it_who_has_changed_it() -> None:
    """The other one adds a service that is on it too, and says the old."""

    def on_internal(service: ServiceSpec) -> ServiceSpec:
        container = service.task.container
        networks = (NetworkSpec(name="default", internal=True),)
        networking = replace(container.networking, networks=networks)
        container = replace(container, networking=networking)
        return replace(service, task=replace(service.task, container=container))

    base, mine = shop(api(), web()), shop(on_internal(api()), on_internal(web()))
    for name in ("added", "zone"):
        new = a_service_spec(name)
        both = merged(base, mine, shop(*sorted((api(), new, web()), key=lambda one: one.name)))
        wanted = sorted(map(on_internal, (api(), new, web())), key=lambda one: one.name)
        assert both == shop(*wanted)


def test_what_the_servers_fill_in_of_a_stored_secret_is_no_change() -> None:
    def with_secret(content: bytes, *services: ServiceSpec) -> AppSpec:
        key = a_grant("key", content, kind=FileKind.SECRET)
        return an_app_with_files(*(with_files(one, key) for one in services), external=("key",))

    base, mine = with_secret(b"old", api(), web()), with_secret(b"", api(), web("web:2"))
    theirs = with_secret(b"new", api("api:2"), web())
    assert touched(base, mine) == {"web"}
    assert clashes(base, mine, theirs) == []
    assert merged(base, mine, theirs) == with_secret(b"", api("api:2"), web("web:2"))


def test_what_holds_more_since_an_earlier_orb_is_no_change() -> None:
    """Services that reserve nothing held 0.1 CPU, and do so until they change."""

    def idle(service: ServiceSpec) -> ServiceSpec:
        return replace(service, task=replace(service.task, reservations=IDLE_RESERVATION))

    base, mine = shop(api(), web()), shop(idle(api()), idle(web("web:2")))
    theirs = shop(idle(api("api:2")), web())
    assert touched(base, mine) == {"web"}
    assert clashes(base, mine, theirs) == []
    assert merged(base, mine, theirs) == shop(idle(api("api:2")), idle(web("web:2")))
