"""The checks excuse a task that stays only while its obstacle exists."""

from dataclasses import replace

import pytest

from controlplane.reconcilers import decide
from controlplane.state.commands import AssignTasks, CreateTasks, DeleteApp, ReportTasks, StopTasks
from controlplane.state.rules import FIRST_RELEASE
from controlplane.state.tables import State, Task
from controlplane.state.view import View
from orb.ids import AppKey, Millis, NodeName, ServiceKey
from orb.lifecycle import Availability, TaskState
from orb.spec import (
    Dependency,
    Mount,
    MountKind,
    Placement,
    Port,
    PublishMode,
    ServiceSpec,
    VolumeSpec,
)
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_service_spec
from tests.reconcilers.test_joiners import SIDE, WEB, Real, newest
from tests.reconcilers.test_room_of_old_versions import resize, sized, with_nodes
from tests.reconcilers.test_waiting_for_named_volume import EXTERNAL, FILES, PGDATA, apply, service
from tests.reconcilers.test_waiting_givers import FOLDER, nfs
from tests.simulation.checks import possible_nodes, still_there
from tests.simulation.features import with_container
from tests.simulation.fitting import fits_nowhere
from tests.simulation.placements import may_go, waits_for_data
from tests.simulation.wishes import kept_from_data, with_lost_work


def oldest(cluster: Real, replica: str) -> Task:
    return next(t for t in cluster.state.tasks.values() if t.wanted and t.replica.name == replica)


def is_excused(cluster: Real, replica: str) -> bool:
    task = oldest(cluster, replica)
    return fits_nowhere(cluster.state, cluster.state.services[task.replica.owner], task)


def allowed(cluster: Real, replica: str) -> list[str]:
    task, state = oldest(cluster, replica), cluster.state
    return [node.name for node in state.nodes.values() if may_go(state, task, node)]


def with_port(spec: ServiceSpec, number: int) -> ServiceSpec:
    port = Port(target=80, published=number, mode=PublishMode.HOST)
    return replace(spec, task=replace(spec.task, ports=(port,)))


@pytest.mark.parametrize(("port", "expected"), [(81, True), (82, False)])
def test_a_taken_port_on_the_node_with_the_volume_of_another_app(
    port: int, *, expected: bool
) -> None:
    cluster = Real()
    apply(cluster, "blog", with_port(service("store", PGDATA, where="==n2"), 81))
    apply(cluster, "shop", service("db"))
    cluster.run(10)
    apply(cluster, "shop", with_port(service("db", PGDATA), port))
    assert is_excused(cluster, "db/1") is expected


@pytest.mark.parametrize(("where", "expected"), [("==n2", True), ("==n1", False)])
def test_data_of_a_sidecar_apart_from_the_volume_of_another_app(
    where: str, *, expected: bool
) -> None:
    mounts = service("side", FILES).task.container.mounts
    cluster, side = Real(), with_container(SIDE, mounts=mounts)
    apply(cluster, "shop", service("web"), replace(side, replicas=1))
    cluster.run(10)
    apply(cluster, "blog", service("store", PGDATA, where=where))
    cluster.run(10)
    apply(cluster, "shop", service("web", PGDATA), replace(side, replicas=1))
    assert is_excused(cluster, "web/1") is expected


@pytest.mark.parametrize(("most", "expected"), [(1, True), (2, False)])
def test_sharers_of_which_too_few_may_be_on_one_node(most: int, *, expected: bool) -> None:
    waits = service("a", FILES, cpus=100)
    task = replace(waits.task, placement=Placement(max_replicas_per_node=most))
    cluster, both = Real(), replace(waits, replicas=2, task=task)
    apply(cluster, "shop", both, service("db"))
    cluster.run(10)
    apply(cluster, "shop", both, service("db", FILES))
    assert is_excused(cluster, "db/1") is expected


@pytest.mark.parametrize(("most", "expected"), [(1, True), (2, False)])
def test_too_few_of_its_own_replicas_may_be_with_a_sharer(most: int, *, expected: bool) -> None:
    def db(*volumes: VolumeSpec) -> ServiceSpec:
        spec = service("db", *volumes)
        task = replace(spec.task, placement=Placement(max_replicas_per_node=most))
        return replace(spec, replicas=2, task=task)

    cluster, waits = Real(), service("a", FILES, cpus=100)
    apply(cluster, "shop", waits, db())
    cluster.run(10)
    apply(cluster, "shop", waits, db(FILES))
    assert is_excused(cluster, "db/1") is expected


@pytest.mark.parametrize(
    ("node", "copies", "expected"), [("n2", 2, True), ("n2", 1, False), ("n1", 2, False)]
)
def test_sharers_with_copies_on_two_nodes(node: str, copies: int, *, expected: bool) -> None:
    """Later rules give the replica a home with its release."""
    cluster, own = Real(nodes=2, state=State(rules=FIRST_RELEASE)), VolumeSpec(name="own")
    first = replace(service("a", FILES), replicas=copies)
    second = replace(service("b", own), replicas=copies)
    third = replace(service("c"), replicas=copies)
    apply(cluster, "shop", first, service("b", own, where=f"=={node}"), third)
    cluster.run(10)
    apply(cluster, "shop", first, second, third)
    cluster.run(30)
    new = (replace(one, replicas=copies) for one in (service("b", own, FILES), service("c", FILES)))
    apply(cluster, "shop", first, *new)
    cluster.apply_all(decide(View(state=cluster.state, heard=cluster.heard), cluster.now))
    assert is_excused(cluster, "c/1") is expected
    cluster.run(60)
    assert (oldest(cluster, "c/1").revision == 1) is expected


@pytest.mark.parametrize(("key", "expected"), [("files", ["n2"]), ("new", ["n1", "n2", "n3"])])
def test_the_data_that_a_deleted_sidecar_has_left(key: str, expected: list[str]) -> None:
    def sidecar(volume: VolumeSpec) -> ServiceSpec:
        mounts = service("side", volume).task.container.mounts
        task = replace(SIDE.task, container=replace(SIDE.task.container, mounts=mounts))
        return replace(SIDE, replicas=1, task=task)

    cluster = Real()
    apply(cluster, "shop", service(WEB.name, where="==n2"), sidecar(FILES))
    cluster.run(10)
    cluster.do(DeleteApp(app=AppKey("default", "shop")))
    cluster.run(10)
    cluster.deaf = ["n1", "n2", "n3"]
    waits = replace(sidecar(VolumeSpec(name=key)), depends_on=(Dependency(service=WEB.name),))
    apply(cluster, "shop", service(WEB.name), waits)
    cluster.run(1)
    assert allowed(cluster, f"{WEB.name}/1") == expected


@pytest.mark.parametrize(
    ("volume", "where", "expected"),
    [(PGDATA, "", ["n2"]), (PGDATA, "==n1", ["n1"]), (EXTERNAL, "", ["n1", "n2", "n3"])],
)
def test_the_volume_of_another_app_only_binds_a_waiting_task_whose_sharers_follow(
    volume: VolumeSpec, where: str, expected: list[str]
) -> None:
    cluster = Real()
    apply(cluster, "blog", service("store", volume, where="==n2"))
    apply(cluster, "shop", service("a", FILES, where=where), service("db", volume, FILES))
    for _ in range(3):
        cluster.apply_all(decide(View(state=cluster.state, heard=cluster.heard), cluster.now))
    store = oldest(cluster, "store/1").id
    cluster.do(AssignTasks(tasks=(store,), nodes=(NodeName("n2"),)))
    cluster.do(
        ReportTasks(node=NodeName("n2"), reports=(Report(task=store, state=TaskState.RUNNING),))
    )
    assert allowed(cluster, "db/1") == expected


@pytest.mark.parametrize(("cpus", "expected"), [(33, True), (32, False)])
def test_new_sharers_for_which_no_node_has_room_together(cpus: int, *, expected: bool) -> None:
    cluster = Real()
    apply(cluster, "shop", service("a", cpus=cpus), service("db", cpus=cpus))
    cluster.run(10)
    apply(cluster, "shop", service("a", FILES, cpus=cpus), service("db", FILES, cpus=cpus))
    cluster.apply_all(decide(View(state=cluster.state, heard=cluster.heard), cluster.now))
    assert oldest(cluster, "db/1").revision == 1
    assert is_excused(cluster, "db/1") is expected


@pytest.mark.parametrize(("where", "expected"), [("==n2", True), ("==n1", False)])
def test_sharers_of_a_new_volume_that_no_node_suits_together(where: str, *, expected: bool) -> None:
    cluster = Real()
    apply(cluster, "shop", service("a", where=where), service("db", where="==n1"))
    cluster.run(10)
    apply(cluster, "shop", service("a", FILES, where=where), service("db", FILES, where="==n1"))
    cluster.run(30)
    assert is_excused(cluster, "db/1") is expected


@pytest.mark.parametrize(("left_on", "expected"), [("n2", []), ("n1", ["n1"])])
def test_anonymous_data_apart_from_a_shared_volume(left_on: str, expected: list[str]) -> None:
    def db(*volumes: VolumeSpec, where: str = "") -> ServiceSpec:
        spec = service("db", *volumes, where=where)
        own = Mount(kind=MountKind.ANONYMOUS, target="/d")
        return with_container(spec, mounts=(*spec.task.container.mounts, own))

    def runs(task: Task) -> Report | None:
        if task.ready or task.replica.service != "db":
            return None
        return Report(task=task.id, state=TaskState.RUNNING, ready=True, keeps=("/d",))

    cluster, sharer = Real(behaviour=runs), service("a", FILES, where="==n1")
    apply(cluster, "shop", db(where=f"=={left_on}"))
    cluster.run(10)
    cluster.do(DeleteApp(app=AppKey("default", "shop")))
    cluster.run(10)
    apply(cluster, "shop", sharer)
    cluster.run(10)
    apply(cluster, "shop", sharer, db(FILES))
    for _ in range(3):
        cluster.apply_all(decide(View(state=cluster.state, heard=cluster.heard), cluster.now))
    assert allowed(cluster, "db/1") == expected
    cluster.run(10)
    assert cluster.where("db/1") == (expected or ["-"])


@pytest.mark.parametrize(("port", "expected"), [(81, True), (82, False)])
def test_a_taken_port_on_the_node_where_a_removed_app_has_left_the_volume(
    port: int, *, expected: bool
) -> None:
    cluster = Real()
    apply(cluster, "blog", service("store", PGDATA, where="==n2"))
    apply(cluster, "shop", service("db"), with_port(service("web", where="==n2"), 81))
    cluster.run(10)
    cluster.do(DeleteApp(app=AppKey("default", "blog")))
    cluster.run(10)
    web = with_port(service("web", where="==n2"), 81)
    apply(cluster, "shop", with_port(service("db", PGDATA), port), web)
    assert is_excused(cluster, "db/1") is expected


@pytest.mark.parametrize(("cpus", "expected"), [(9, True), (0.2, False)])
def test_an_exchange_in_which_the_other_service_fits_nowhere(
    cpus: float, *, expected: bool
) -> None:
    """No task of `db` has the volume yet, only its open revision."""
    cluster = with_nodes(1)
    for db in (sized("db", 0.2), sized("db", 9, nfs("a"))):
        cluster.apply_app(db, sized("web", 0.1, nfs("b")))
        cluster.run(40)
    cluster.apply_app(sized("db", cpus, nfs("b")), sized("web", 0.1, nfs("a")))
    web = cluster.state.services[ServiceKey("default", "shop", "web")]
    assert waits_for_data(cluster.state, web) is expected


@pytest.mark.parametrize(("takes_folder", "expected"), [(True, []), (False, ["n2"])])
def test_a_replica_on_a_drained_node_whose_old_data_is_taken(
    expected: list[str], *, takes_folder: bool
) -> None:
    cluster = with_nodes(0.1, 0.5)
    cluster.apply_app(sized("db", 0.2, nfs("a")), sized("web", 0.1, FOLDER))
    cluster.run(10)
    cluster.apply_app(sized("db", 9, *[FOLDER] * takes_folder), sized("web", 0.1, nfs("a")))
    cluster.run(10)
    cluster.set_availability("n1", Availability.DRAINING)
    assert [node for _, node in still_there(cluster.state, NodeName("n1"))] == expected


@pytest.mark.parametrize(("own", "expected"), [(("/srv/files",), []), ((), ["n2"])])
def test_a_successor_that_waits_for_the_node_with_its_own_folder(
    own: tuple[str, ...], expected: list[str]
) -> None:
    cluster = with_nodes(0.1)
    cluster.apply_app(sized("web", 0.1, FOLDER))
    cluster.run(10)
    cluster.apply_app(sized("web", 0.05, FOLDER))
    cluster.run(5)
    resize(cluster, "n2", 1)
    state, task = cluster.state, newest(cluster, "web/1")
    state.replicas[task.replica] = replace(state.replicas[task.replica], local_paths=own)
    assert list(possible_nodes(state, task)) == expected


@pytest.mark.parametrize(("cpus", "expected"), [(33, True), (32, False)])
def test_no_room_beside_a_new_sharer_that_waits_for_it(cpus: int, *, expected: bool) -> None:
    cluster, waits = Real(), (Dependency(service="db"),)
    apply(cluster, "shop", service("a", cpus=32), service("db", cpus=cpus))
    cluster.run(10)
    sharer = replace(service("a", FILES, cpus=32), depends_on=waits)
    apply(cluster, "shop", sharer, service("db", FILES, cpus=cpus))
    assert is_excused(cluster, "db/1") is expected
    cluster.run(10)
    assert (oldest(cluster, "db/1").revision == 1) is expected


@pytest.mark.parametrize(("most", "expected"), [(1, True), (2, False)])
def test_the_only_node_of_a_new_sharer_has_the_most_allowed(most: int, *, expected: bool) -> None:
    def pair(spec: ServiceSpec, most: int = 0) -> ServiceSpec:
        placement = replace(spec.task.placement, max_replicas_per_node=most)
        return replace(spec, replicas=2, task=replace(spec.task, placement=placement))

    cluster = Real()
    apply(cluster, "shop", pair(service("a", where="==n1")), pair(service("db")))
    cluster.run(10)
    sharer = pair(service("a", FILES, where="==n1"), most)
    apply(cluster, "shop", sharer, pair(service("db", FILES)))
    cluster.apply_all(decide(View(state=cluster.state, heard=cluster.heard), cluster.now))
    old = oldest(cluster, "a/1").id
    cluster.do(StopTasks(tasks=(old,), reason="update", successor=2))
    end = Report(task=old, state=TaskState.STOPPED)
    cluster.do(ReportTasks(node=NodeName("n1"), reports=(end,)))
    decided = decide(View(state=cluster.state, heard=cluster.heard), cluster.now)
    cluster.apply_all(one for one in decided if isinstance(one, CreateTasks))
    assert is_excused(cluster, "db/1") is expected
    cluster.run(2)
    assert (oldest(cluster, "db/1").revision == 1) is expected


@pytest.mark.parametrize("waiting", [("a",), ("a", "db")])
def test_a_new_sharer_that_waits_for_another_service_is_no_excuse(waiting: tuple[str, ...]) -> None:
    """Once that is ready, they move together."""
    cluster, waits = Real(), (Dependency(service="cache"),)
    apply(cluster, "shop", service("a", cpus=40), service("db", cpus=40))
    cluster.run(10)
    new = service("a", FILES, cpus=30), service("db", FILES, cpus=30)
    sharers = (replace(one, depends_on=waits) if one.name in waiting else one for one in new)
    apply(cluster, "shop", *sharers, service("cache", cpus=1))
    excused = is_excused(cluster, "db/1")
    cluster.run(10)
    assert (excused, oldest(cluster, "db/1").revision) == (False, 2)


@pytest.mark.parametrize(
    ("old", "cpus", "expected"), [(FILES, 100, True), (FILES, 1, False), (None, 100, False)]
)
def test_a_third_service_of_an_exchange_fits_nowhere(
    old: VolumeSpec | None, cpus: int, *, expected: bool
) -> None:
    cluster, other = Real(), VolumeSpec(name="other")
    had, gets = ((old,), (other,)) if old else ((), ())
    b = service("b", other, where="==n1")
    apply(cluster, "shop", service("a", FILES, where="==n1"), b, service("c", *had))
    cluster.run(10)
    apply(cluster, "shop", service("a", other), service("b", FILES), service("c", *gets, cpus=cpus))
    a = cluster.state.services[ServiceKey("default", "shop", "a")]
    assert waits_for_data(cluster.state, a) is expected
    cluster.run(10)
    assert (oldest(cluster, "a/1").revision == 1) is expected


@pytest.mark.parametrize(
    ("is_abandoned", "revision", "is_expected"),
    [(True, 1, True), (False, 1, False), (True, 0, False)],
)
def test_only_its_own_lost_work_excuses_a_rollback(
    revision: int, *, is_abandoned: bool, is_expected: bool
) -> None:
    cluster = Real(nodes=1, deaf=["n1"])
    cluster.apply_app(a_service_spec(replicas=1))
    cluster.run(1)
    task = replace(newest(cluster, "web/1"), state=TaskState.FAILED, revision=revision)
    cluster.state.tasks[task.id] = replace(task, abandoned=is_abandoned)
    assert [*with_lost_work(cluster.state)] == [(AppKey("default", "shop"), 1)] * is_expected


@pytest.mark.parametrize("is_excluded", [True, False])
def test_only_a_constraint_against_its_data_excuses_a_waiting_task(*, is_excluded: bool) -> None:
    cluster, old = Real(nodes=2), service("db", PGDATA)
    apply(cluster, "shop", old)
    cluster.run(40)
    [node] = cluster.where("db/1")
    apply(cluster, "shop", replace(old, replicas=0))
    cluster.run(40)
    cluster.silent.append(node)
    cluster.run(60)
    placement = Placement(constraints=(f"node.hostname!={node}",) * is_excluded)
    steps = RolloutSpec(steps=(50, 100), deadline_ms=Millis(300_000))
    apply(cluster, "shop", replace(old, task=replace(old.task, placement=placement), rollout=steps))
    cluster.run(5)
    assert cluster.where("db/1") == ["-"]
    assert [*kept_from_data(cluster.state)] == [(AppKey("default", "shop"), 3)] * is_excluded
