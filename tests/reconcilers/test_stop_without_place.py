"""A release that finds no place for a replica does not keep it down until the deadline."""

from dataclasses import replace

from controlplane.api.describe import describe
from controlplane.api.names import Asked
from controlplane.reconcilers.lost_room import WAITS_MS
from orb.ids import Millis
from orb.spec import Dependency, ServiceSpec, UpdateConfig, UpdateOrder
from tests.api.looks import a_look
from tests.factories import a_volume
from tests.reconcilers.test_cost_of_releases import calls_of_a_pass
from tests.reconcilers.test_joiners import Real, breaks, newest
from tests.reconcilers.test_move_to_named_volume import side
from tests.reconcilers.test_new_sharers import running
from tests.reconcilers.test_removed_data_user import on
from tests.reconcilers.test_return_to_own_volume import service


def after(toy: Real, *services: ServiceSpec) -> list[str]:
    toy.apply_app(*services)
    toy.run(60, step_ms=2_000)
    return toy.living()


def test_the_old_version_returns_to_its_volume_if_the_new_one_has_lost_its_room() -> None:
    toy = running(service("job", "x"), service("web", "y"), side(a_volume("y")))
    toy.stops_slowly = True
    new = service("job", "y"), service("web", "z"), side(a_volume("y"))
    assert after(toy, *new) == [
        "job/1@n1 r1 RUNNING",
        "side/1@n2 r1 RUNNING",
        "web/1@n2 r2 RUNNING",
    ]


def test_a_crashed_replica_without_data_returns_apart_from_its_future_sharer() -> None:
    toy = running(service("job"), service("web", "y"))
    toy.apply_app(service("job", "z"), service("web", "z"))
    toy.behaviour = breaks(newest(toy, "job/1").id)
    toy.run(30)
    assert toy.living() == ["job/1@n1 r1 RUNNING", "web/1@n2 r1 RUNNING"]


def test_one_does_not_follow_its_sidecar_into_the_room_of_a_replica_between_two_tasks() -> None:
    toy = running(service("api", "x"), service("web"), side())
    toy.stops_slowly = True
    web = replace(service("web", cpus=39), update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
    found = after(toy, service("api", "x", "y"), web, side(a_volume("x")))
    assert found == ["api/1@n1 r2 RUNNING", "side/1@n2 r1 RUNNING", "web/1@n2 r1 RUNNING"]
    assert [task.replica.name for task in toy.state.tasks.values() if task.ended] == ["api/1"]


def test_a_sidecar_stays_while_its_service_has_no_place_at_their_new_data() -> None:
    toy = running(on("n1", service("api", "x")), on("n2", service("web")), side())
    new = on("n1", service("api", "x")), service("web", "x"), side(a_volume("y"))
    assert after(toy, *new) == [
        "api/1@n1 r1 RUNNING",
        "side/1@n2 r1 RUNNING",
        "web/1@n2 r1 RUNNING",
    ]


def test_a_service_stays_if_its_sidecar_gets_data_on_another_node() -> None:
    api, web = on("n1", service("api", "x", cpus=1)), on("n2", service("web", "y"))
    toy = running(api, web, side(a_volume("z")))
    after(toy, api, web, side(), on("n9", service("job")))
    found = after(toy, api, service("web", "z"), side(a_volume("x")))
    assert found == ["api/1@n1 r1 RUNNING", "side/1@n2 r2 RUNNING", "web/1@n2 r1 RUNNING"]


def test_describe_tells_why_the_old_task_stays() -> None:
    toy = running(service("job", "x"), service("web", "y"))
    after(toy, service("job", "z"), service("web", "z"))
    (why,) = describe(a_look(toy.state), Asked("default", "job")).explanation
    assert why == (
        "job and web must be on one node for their new volume, and find no place together, so the "
        "old job/1 stays: n3 has too little room left; make a place for all of them on one node, "
        "or use a volume that all nodes reach, such as NFS, or a volume for each"
    )


def test_a_crashed_replica_returns_to_the_data_of_its_old_sidecar() -> None:
    api = service("api", cpus=1)
    toy = running(api, service("web", cpus=1), side(a_volume("y")))
    sharers = (service(name, "y", cpus=1) for name in ("web", "side"))
    waiting = (replace(one, depends_on=(Dependency(service="api"),)) for one in sharers)
    toy.apply_app(on("n9", api), *waiting)
    toy.behaviour = breaks(newest(toy, "web/1").id)
    toy.run(30)
    assert toy.living()[2:] == ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def test_replicas_that_return_to_their_data_do_not_each_search_all_nodes() -> None:
    def calls(nodes: int) -> int:
        def web(volume: str) -> ServiceSpec:
            at_once = UpdateConfig(parallelism=0)
            return replace(service("web", volume), replicas=20, update=at_once)

        toy = Real(nodes=nodes)
        toy.apply_app(web("x"))
        toy.run(10, step_ms=2_000)
        toy.deaf = [f"n{nodes}"]
        toy.apply_app(on(f"n{nodes}", web("y")))
        toy.run(2, step_ms=2_000)
        assert len(toy.state.unplaced) == 19
        toy.now = Millis(toy.now + WAITS_MS)
        toy.beat()
        return calls_of_a_pass(toy)

    assert calls(200) < 3 * calls(25)


def test_the_old_version_returns_to_a_volume_that_it_has_shared() -> None:
    keeper = service("log", "x", cpus=1)
    toy = running(service("job", "x"), keeper, service("web", "y"), side(a_volume("y")))
    toy.stops_slowly = True
    new = service("job", "y"), keeper, service("web", "z"), side(a_volume("y"))
    assert after(toy, *new) == [
        "job/1@n1 r1 RUNNING",
        "log/1@n1 r1 RUNNING",
        "side/1@n2 r1 RUNNING",
        "web/1@n2 r2 RUNNING",
    ]
