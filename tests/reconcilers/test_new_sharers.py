"""Running services get a new volume that they share, so they must move to one node."""

from dataclasses import replace

import pytest

from controlplane.reconcilers import decide
from controlplane.state.view import View
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus
from orb.spec import Dependency, ServiceSpec, UpdateConfig
from tests.factories import a_volume
from tests.reconcilers.settling import failed, scaled
from tests.reconcilers.test_cost_of_renames import calls
from tests.reconcilers.test_joiners import Real, breaks, newest
from tests.reconcilers.test_move_to_named_volume import side
from tests.reconcilers.test_named_on_unfit_node import with_port
from tests.reconcilers.test_removed_data_user import on
from tests.reconcilers.test_return_to_own_volume import service

APART = ["job/1@n1 r1 RUNNING", "web/1@n2 r1 RUNNING"]


def running(*services: ServiceSpec) -> Real:
    toy = Real()
    toy.apply_app(*services)
    toy.run(60, step_ms=2_000)
    return toy


@pytest.mark.parametrize("limit", ["room", "port"])
def test_both_stay_if_no_node_takes_them_together(limit: str) -> None:
    def big(name: str, volume: str) -> ServiceSpec:
        small = service(name, volume, cpus=1)
        return service(name, volume) if limit == "room" else with_port(small)

    toy = running(big("job", "x"), big("web", "y"))
    toy.apply_app(big("job", "z"), big("web", "z"))
    toy.run(700, step_ms=20_000)
    release = toy.state.releases[AppKey("default", "shop")][2]
    why = "n3 has too little room left" if limit == "room" else "port 8080 of n3 is taken"
    assert (toy.living(), release.status) == (APART, ReleaseStatus.FAILED)
    assert release.message == (
        "job and web must be on one node for their new volume, and find no place together, so the "
        f"old job/1 stays: {why}; make a place for all of them on one node, or use a volume that "
        "all nodes reach, such as NFS, or a volume for each: no progress within the deadline"
    )


@pytest.mark.parametrize("stops_slowly", [False, True])
def test_they_use_the_room_of_their_old_tasks(*, stops_slowly: bool) -> None:
    toy = Real(nodes=2, stops_slowly=stops_slowly)
    toy.apply_app(service("job", "x"), service("web", "y"))
    toy.run(60, step_ms=2_000)
    toy.apply_app(service("job", "z", cpus=32), service("web", "z", cpus=32))
    toy.run(20)
    assert toy.living() == ["job/1@n1 r2 RUNNING", "web/1@n1 r2 RUNNING"]


def test_the_first_stays_if_it_has_no_room_beside_one_that_waits_for_it() -> None:
    toy = running(service("job", "x"), service("web", "y"))
    web = replace(service("web", "z"), depends_on=(Dependency(service="job"),))
    toy.apply_app(service("job", "z"), web)
    toy.run(20)
    assert toy.living() == APART


def test_one_stays_if_it_has_no_room_beside_the_service_of_a_sidecar() -> None:
    toy = running(service("job", "x"), service("web"), side())
    toy.apply_app(service("job", "z"), service("web"), side(a_volume("z")))
    toy.run(20)
    assert toy.living() == sorted([*APART, "side/1@n2 r1 RUNNING"])


def test_they_go_on_once_there_is_room() -> None:
    fillers = [on(f"n{number}", service(f"f{number}", cpus=24)) for number in (1, 2, 3)]
    toy = running(*fillers, service("job", "x", cpus=24), service("web", "y", cpus=24))
    new = service("job", "z", cpus=24), service("web", "z", cpus=24)
    toy.apply_app(*fillers, *new)
    toy.run(20)
    assert (toy.where("job/1"), toy.where("web/1")) == (["n1"], ["n2"])

    toy.apply_app(*fillers[:2], service("f3", cpus=0), *new)
    toy.run(60)
    assert (toy.where("job/1"), toy.where("web/1")) == (["n3"], ["n3"])


def test_a_crash_of_one_does_not_stop_the_other() -> None:
    toy = running(service("job", "x"), service("web", "y"))
    toy.apply_app(service("job", "z"), service("web", "z"))
    toy.behaviour = breaks(newest(toy, "job/1").id)
    toy.run(30)
    assert toy.living() == APART


def after(name: str, spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, depends_on=(Dependency(service=name),))


@pytest.mark.parametrize(("cpus", "revision"), [(30, 1), (20, 3)])
def test_it_leaves_the_room_beside_its_sharer_to_one_with_data_there(
    cpus: int, revision: int
) -> None:
    db = service("db", "own", cpus=30)
    toy = running(
        on("n1", service("job", cpus=cpus)), on("n2", service("web", cpus=10)), on("n2", db)
    )
    toy.deaf = ["n2"]
    toy.apply_app(on("n1", service("job", cpus=cpus)), on("n2", service("web", cpus=10)), db)
    toy.run(1)
    toy.apply_app(service("job", "z", cpus=cpus), after("job", service("web", "z", cpus=10)), db)
    toy.run(1)
    assert (toy.where("db/1"), newest(toy, "job/1").revision) == ([], revision)


@pytest.mark.parametrize(("cpus", "revision"), [(30, 1), (20, 3)])
def test_it_leaves_that_room_to_one_that_waits_beside_another_sharer(
    cpus: int, revision: int
) -> None:
    old = on("n1", service("job", cpus=cpus)), on("n2", service("web", cpus=5))
    filler = on("n2", service("filler", cpus=40))
    toy = running(*old, filler, on("n3", service("db", cpus=30)), on("n2", service("log", cpus=5)))
    toy.deaf = ["n2"]
    pair = service("db", "y", cpus=30), after("db", service("log", "y", cpus=5))
    others = *pair, replace(filler, replicas=0)
    toy.apply_app(*old, *others)
    toy.run(1)
    toy.apply_app(
        service("job", "z", cpus=cpus), after("job", service("web", "z", cpus=5)), *others
    )
    toy.run(1)
    assert (toy.where("db/1"), newest(toy, "job/1").revision) == (["-"], revision)


def beside_data(web: ServiceSpec) -> Real:
    db = service("db", "own", cpus=15)
    toy = running(on("n1", service("job", cpus=40)), on("n2", web), on("n2", db))
    toy.stops_slowly = True
    return toy


@pytest.mark.parametrize("awaits", ["job", "web", "port"])
@pytest.mark.parametrize(
    ("cpus", "expected"),
    [(9, ["db/1@n2 r2 RUNNING", "job/1@n2 r2 RUNNING", "web/1@n2 r2 RUNNING"]), (10, APART)],
)
def test_it_takes_the_room_of_a_crashing_one_whose_repair_waits_for_it_and_fits(
    awaits: str, cpus: int, expected: list[str]
) -> None:
    toy = beside_data(with_port(service("web", cpus=15)))
    toy.behaviour = lambda t: failed(t) if (t.replica.service, t.revision) == ("db", 1) else None
    toy.run(10)
    db = service("db", "own", cpus=15)
    db = with_port(db) if awaits == "port" else after(awaits, db)
    toy.apply_app(service("job", "z"), after("job", service("web", "z", cpus=cpus)), db)
    toy.run(30, step_ms=1_000)
    assert [one for one in toy.living() if "@None" not in one] == expected


def test_it_leaves_the_room_to_one_that_waits_for_it_and_has_crashed_once() -> None:
    toy = beside_data(service("web", cpus=15))
    old = newest(toy, "job/1").id
    toy.behaviour = breaks(newest(toy, "db/1").id)
    toy.run(0.1, step_ms=100)
    db = after("job", service("db", "own", cpus=15))
    toy.apply_app(service("job", "z"), after("job", service("web", "z", cpus=9)), db)
    toy.run(10)
    assert (toy.living(), newest(toy, "job/1").id) == (["db/1@n2 r1 RUNNING", *APART], old)


def cost_of_moving(count: int) -> int:
    def many(name: str, *volumes: str) -> ServiceSpec:
        return scaled(service(name, *volumes, cpus=0), count)

    toy = Real(nodes=2)
    others = on("n2", many("worker", "y")), on("n2", service("cron", "y", cpus=0))
    toy.apply_app(on("n1", many("job")), on("n2", many("web")), *others)
    toy.run(60, step_ms=20_000)
    job = replace(many("job", "z"), update=UpdateConfig(parallelism=0))
    toy.apply_app(job, after("job", many("web", "z")), *others)
    toy.apply_all(decide(View(state=toy.state, heard=toy.heard), toy.now))
    return calls(lambda: decide(View(state=toy.state, heard=toy.heard), toy.now))


def test_twice_as_many_replicas_cost_twice_as_much() -> None:
    assert cost_of_moving(40) < 2.2 * cost_of_moving(20)
