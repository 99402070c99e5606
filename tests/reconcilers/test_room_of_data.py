"""A replica finds its place again, whatever else starts between its tasks."""

from dataclasses import replace

import pytest

from controlplane.state.tables import Task
from orb.container import Networking
from orb.lifecycle import ReleaseStatus, TaskState
from orb.resources import Resources
from orb.spec import (
    Condition,
    Dependency,
    Mode,
    Mount,
    Placement,
    Port,
    PublishMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.work import Report
from tests.factories import a_service_spec, a_volume, joining, some_resources
from tests.reconcilers.test_joiners import Real, breaks, newest

ONE_PER_NODE = Placement(max_replicas_per_node=1)
LARGE = some_resources(memory_mib=40_000)
PORT = Port(target=80, published=80, mode=PublishMode.HOST)


def a_database(
    replicas: int, image: str = "db:1", needs: Resources | None = None, **changes: object
) -> ServiceSpec:
    spec = a_service_spec(
        "db", replicas=replicas, image=image, mounts=(a_volume("data"),), needs=needs
    )
    return replace(spec, task=replace(spec.task, **changes))  # type: ignore[arg-type]


@pytest.mark.parametrize("stops_slowly", [False, True])
@pytest.mark.parametrize(
    "after",
    [
        a_database(2, "db:2", placement=ONE_PER_NODE),
        a_database(2, ports=(PORT,)),
        a_database(2, needs=LARGE),
    ],
    ids=["limit", "port", "memory"],
)
def test_a_new_replica_leaves_the_node_to_the_one_with_its_data_there(
    after: ServiceSpec, *, stops_slowly: bool
) -> None:
    cluster = Real(nodes=3, stops_slowly=stops_slowly)
    cluster.apply_app(a_database(1))
    cluster.run(10)
    home = cluster.where("db/1")

    cluster.apply_app(after)
    cluster.run(20)

    assert cluster.where("db/1") == home
    assert cluster.where("db/2") not in (home, ["-"])


def a_full_cluster() -> tuple[Real, ServiceSpec]:
    """Two nodes with room for one task each, a database, and a service whose second replica waits
    for room."""
    web = a_service_spec("web", replicas=2, needs=LARGE)
    cluster = Real(nodes=2)
    cluster.apply_app(a_database(1, needs=LARGE))
    cluster.run(10)
    cluster.apply_app(a_database(1, needs=LARGE), web)
    cluster.run(10)
    assert cluster.where("web/2") == ["-"]
    return cluster, web


def test_a_service_that_waits_for_room_does_not_take_that_of_an_updated_database() -> None:
    cluster, web = a_full_cluster()

    cluster.apply_app(a_database(1, "db:2", needs=LARGE), web)
    cluster.run(20)

    assert (cluster.where("db/1"), cluster.where("web/2")) == (["n1"], ["-"])


def test_a_service_that_waits_for_room_does_not_take_that_of_a_database_that_crashed() -> None:
    cluster, _ = a_full_cluster()
    crashed = newest(cluster, "db/1")

    cluster.behaviour = breaks(crashed.id)
    cluster.run(20)

    assert cluster.state.tasks[crashed.id].ended
    assert (cluster.where("db/1"), cluster.where("web/2")) == (["n1"], ["-"])


def test_a_service_that_waits_for_room_does_not_take_that_of_one_that_stops_first() -> None:
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    proxy = a_service_spec("proxy", replicas=2, needs=LARGE, update=update)
    web = a_service_spec("web", replicas=1, needs=LARGE)
    cluster = Real(nodes=2)
    cluster.apply_app(proxy)
    cluster.run(10)
    cluster.apply_app(proxy, web)
    cluster.run(10)
    assert cluster.where("web/1") == ["-"]

    cluster.apply_app(
        a_service_spec("proxy", replicas=2, image="app:v2", needs=LARGE, update=update), web
    )
    cluster.run(100)

    assert [cluster.where(each) for each in ("proxy/1", "proxy/2", "web/1")] == [
        ["n1"],
        ["n2"],
        ["-"],
    ]


@pytest.mark.parametrize("mode", [Mode.REPLICATED, Mode.GLOBAL])
def test_a_service_that_waits_for_room_does_not_take_that_of_one_that_crashed(mode: Mode) -> None:
    api = a_service_spec("api", replicas=1, needs=LARGE, mode=mode)
    web = a_service_spec("web", replicas=1, needs=LARGE)
    cluster = Real(nodes=1)
    cluster.apply_app(api)
    cluster.run(10)
    cluster.apply_app(api, web)
    cluster.run(10)
    assert cluster.where("web/1") == ["-"]
    crashed = newest(cluster, "api/1")

    cluster.behaviour = breaks(crashed.id)
    cluster.run(20)

    assert cluster.state.tasks[crashed.id].ended
    assert (cluster.where("api/1"), cluster.where("web/1")) == (["n1"], ["-"])


def test_a_global_service_keeps_no_room_on_a_node_that_its_new_version_excludes() -> None:
    api = a_service_spec("api", needs=LARGE, mode=Mode.GLOBAL, mounts=(a_volume(),))
    cluster = Real(nodes=2)
    cluster.apply_app(api)
    cluster.run(10)
    crashed = next(task for task in cluster.state.tasks.values() if task.node == "n1")
    cluster.behaviour = breaks(crashed.id)
    while not cluster.state.tasks[crashed.id].ended:
        cluster.run(0.5)

    elsewhere = Placement(constraints=("node.name != n1",))
    moved = replace(api, task=replace(api.task, placement=elsewhere))
    cluster.apply_app(moved)
    cluster.run(60)
    cluster.apply_app(moved, a_service_spec("web", replicas=1, needs=LARGE))
    cluster.run(20)

    assert cluster.where("web/1") == ["n1"]


@pytest.mark.parametrize("mounts", [(), (a_volume("data"),)], ids=["stateless", "volume"])
def test_a_completed_job_leaves_its_room_to_the_service_for_which_its_next_run_waits(
    mounts: tuple[Mount, ...],
) -> None:
    """The node has room for two tasks of `api`, or for one and the job."""

    def completes(task: Task) -> Report | None:
        is_over = task.replica.service == "seed" and task.ready and cluster.now > task.since
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0) if is_over else None

    cluster = Real(nodes=1, behaviour=completes)
    for image in ("v1", "v2"):
        api = a_service_spec("api", replicas=1, image=image, needs=some_resources(cpus=30))
        seed = a_service_spec(
            "seed",
            replicas=1,
            mode=Mode.REPLICATED_JOB,
            image=image,
            needs=some_resources(cpus=10),
            mounts=mounts,
            depends_on=(Dependency(service="api", condition=Condition.HEALTHY),),
        )
        cluster.apply_app(api, seed)
        cluster.run(60)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")


@pytest.mark.parametrize("kind", ["shares a volume", "joins", "becomes a service"])
def test_so_does_one_that_is_tied_to_another_service_or_is_no_job_any_more(kind: str) -> None:
    def completes(task: Task) -> Report | None:
        is_job = task.revision == 1 or kind != "becomes a service"
        is_over = task.replica.service == "seed" and task.ready and cluster.now > task.since
        done = Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return done if is_job and is_over else None

    cluster = Real(nodes=1, behaviour=completes)
    for image in ("v1", "v2"):
        api = a_service_spec("api", replicas=1, image=image, needs=some_resources(cpus=30))
        seed = joining("seed", "db", replicas=1, needs=some_resources(cpus=10))
        container = replace(seed.task.container, image=image)
        if kind != "joins":
            mounts = (a_volume("data"),) if kind == "shares a volume" else ()
            container = replace(container, networking=Networking(), mounts=mounts)
        is_service = kind == "becomes a service" and image == "v2"
        seed = replace(
            seed,
            task=replace(seed.task, container=container),
            mode=Mode.REPLICATED if is_service else Mode.REPLICATED_JOB,
            depends_on=(Dependency(service="api", condition=Condition.HEALTHY),),
        )
        cluster.apply_app(api, a_database(1), seed)
        cluster.run(60)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def with_own_data(name: str, cpus: int) -> ServiceSpec:
    needs = some_resources(cpus=cpus)
    return a_service_spec(name, replicas=1, mounts=(a_volume(name),), needs=needs)


@pytest.mark.parametrize("stops_slowly", [False, True])
@pytest.mark.parametrize(("cpus", "second"), [(30, "r2"), (40, "r1")])
def test_two_databases_that_grow_do_not_count_on_the_same_free_room(
    cpus: int, second: str, *, stops_slowly: bool
) -> None:
    cluster = Real(nodes=1, stops_slowly=stops_slowly)
    for each in (20, cpus):
        cluster.apply_app(with_own_data("a", each), with_own_data("b", each))
        cluster.run(20)

    assert cluster.living() == ["a/1@n1 r2 RUNNING", f"b/1@n1 {second} RUNNING"]


def test_a_database_does_not_grow_into_the_room_of_one_that_crashed() -> None:
    cluster = Real(nodes=1)
    for cpus in (20, 60):
        cluster.apply_app(with_own_data("a", cpus), with_own_data("b", 20))
        cluster.run(10)
    crashed = newest(cluster, "b/1")

    cluster.behaviour = breaks(crashed.id)
    cluster.run(20)

    assert cluster.state.tasks[crashed.id].ended
    assert cluster.living() == ["a/1@n1 r1 RUNNING", "b/1@n1 r1 RUNNING"]


def test_a_new_service_does_not_take_the_room_into_which_one_that_stops_first_grows() -> None:
    def proxy(cpus: int) -> ServiceSpec:
        update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
        return a_service_spec("proxy", replicas=1, needs=some_resources(cpus=cpus), update=update)

    cluster = Real(nodes=1, stops_slowly=True)
    cluster.apply_app(proxy(10))
    cluster.run(10)

    cluster.apply_app(proxy(40), a_service_spec("web", replicas=1, needs=some_resources(cpus=30)))
    cluster.run(20)

    assert cluster.living() == ["proxy/1@n1 r2 RUNNING", "web/1@None r2 NEW"]
