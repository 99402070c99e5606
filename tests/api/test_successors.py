"""A service that serves does not stop for one that takes over its data but cannot start."""

import asyncio
from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import replace
from typing import Any

import pytest

from controlplane.api.checks import check_declared, check_undo
from controlplane.api.successors import check_successors
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import ApplyApp, DeleteApp, ReportTasks, UndoRelease
from controlplane.state.tables import Node, State
from orb.autoscale import Autoscale
from orb.errors import Conflict
from orb.ids import AppKey, Millis
from orb.lifecycle import Availability, Desired, NodeStatus
from orb.spec import (
    AppSpec,
    Condition,
    Dependency,
    Mode,
    Placement,
    Port,
    Priority,
    PublishMode,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    VolumeSpec,
)
from orb.v1 import control_pb2 as pb
from orb.work import Report
from tests.factories import (
    a_node,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    a_volume,
    an_app_spec,
    some_resources,
)
from tests.reconcilers.settling import Toy

SHOP = AppKey("default", "shop")
DRAINED = a_node("n1", availability=Availability.DRAINING)
ON_N2 = Placement(constraints=("node.name == n2",))


def database(name: str = "db", volume: str = "data", **changes: object) -> ServiceSpec:
    spec = a_service_spec(name, replicas=1, mounts=(a_volume(volume),))
    return replace(spec, task=replace(spec.task, **changes))  # type: ignore[arg-type]


def a_shop(first: Node, old: ServiceSpec | None = None, *, is_on: bool = True) -> State:
    """A service that serves on n1; n2 is free."""
    spec = old or database()
    tasks = [a_task(1, f"{spec.name}/1", node="n1")] if is_on else []
    return a_state_with(first, a_node("n2"), a_service(spec.name, spec=spec), *tasks)


def refusal(state: State, *services: ServiceSpec) -> tuple[str, str]:
    """Why the app may not be changed to these services, and what helps."""
    with pytest.raises(Conflict) as caught:
        check_successors(state, SHOP, an_app_spec(*services))
    return caught.value.message, caught.value.remedy


def test_a_database_is_not_renamed_if_it_could_not_start_where_its_data_is() -> None:
    n1 = a_node("n1")
    sick = replace(n1, facts=replace(n1.facts, trouble="its disk is full"))
    assert refusal(a_shop(sick), database("pg")) == (
        "db would stop, and pg, which takes over from it, could not start: n1 takes no tasks now",
        "if db may stop, do that first: `orbctl scale shop.db=0`",
    )


def test_a_database_is_not_renamed_while_its_disk_is_full() -> None:
    n1 = a_node("n1")
    message, _ = refusal(
        a_shop(replace(n1, facts=replace(n1.facts, disk_full=True))), database("pg")
    )
    assert message == (
        "db would stop, and pg, which takes over from it, could not start: the disk of n1 is full"
    )


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"placement": ON_N2}, "n1 does not satisfy its constraints or platform"),
        ({"reservations": some_resources(cpus=64)}, "it reserves more than n1 has"),
    ],
)
def test_a_renamed_database_must_fit_where_its_data_is(
    changes: Mapping[str, object], why: str
) -> None:
    message, _ = refusal(a_shop(a_node("n1")), database("pg", **changes))
    assert message.endswith(why)


def test_a_port_of_the_node_is_not_taken_over_by_what_fits_nowhere() -> None:
    port = Port(target=80, published=80, mode=PublishMode.HOST)
    old = a_service_spec("web", replicas=1, task=a_task_spec(ports=(port,)))
    state, task = a_shop(DRAINED, old), replace(old.task, placement=ON_N2)
    check_successors(state, SHOP, an_app_spec(replace(old, name="site", task=task)))
    big = replace(old.task, reservations=some_resources(cpus=64))
    message, _ = refusal(state, replace(old, name="site", task=big))
    assert message.startswith("web would stop, and site")


@pytest.mark.parametrize(
    ("state", "spec"),
    [
        (a_shop(a_node("n1")), an_app_spec(database("pg"))),
        (a_shop(a_node("n1", availability=Availability.CORDONED)), an_app_spec(database("pg"))),
        (a_shop(DRAINED), an_app_spec(database("pg"))),
        (a_shop(a_node("n1"), is_on=False), an_app_spec(database("pg", placement=ON_N2))),
        (a_shop(a_node("n1")), an_app_spec(database("pg", "other", placement=ON_N2))),
        (a_shop(a_node("n1")), an_app_spec(replace(database("pg", placement=ON_N2), replicas=0))),
        (a_shop(a_node("n1")), an_app_spec(database(placement=ON_N2))),
        (a_state_with(a_node("n1")), an_app_spec(database(placement=ON_N2))),
    ],
    ids=["fits", "cordon", "drain", "is off", "other data", "not wanted", "same name", "new app"],
)
def test_other_changes_are_free(state: State, spec: AppSpec) -> None:
    check_successors(state, SHOP, spec)


def test_apply_plan_and_undo_check_it() -> None:
    state, spec = a_shop(a_node("n1")), an_app_spec(database("pg", placement=ON_N2))
    with pytest.raises(Conflict, match="db would stop"):
        asyncio.run(
            check_declared(state, ApplyApp(environment="default", spec=spec), pb.ApplyRequest(), 0)
        )
    now = state.releases[SHOP][1]
    state.releases[SHOP] = {1: replace(now, spec=spec), 2: replace(now, number=2)}
    state.apps[SHOP] = replace(state.apps[SHOP], release=2)
    with pytest.raises(Conflict, match="db would stop"):
        asyncio.run(check_undo(state, UndoRelease(app=SHOP, to=1)))


def test_the_command_to_stop_a_service_names_its_environment() -> None:
    task, moved = a_task(1, "db/1", node="n1"), database("pg", placement=ON_N2)
    state = a_state_with(
        a_service("db", spec=database(), environment="staging"),
        replace(task, replica=task.replica._replace(environment="staging")),
    )
    with pytest.raises(Conflict) as caught:
        check_successors(state, AppKey("staging", "shop"), an_app_spec(moved))
    assert (
        caught.value.remedy == "if db may stop, do that first: `orbctl scale shop.db=0 -e staging`"
    )


def test_a_global_service_is_removed_first_because_it_cannot_be_scaled() -> None:
    old, toy = replace(database(), mode=Mode.GLOBAL), Toy(nodes=1)
    moved = replace(database("pg", placement=ON_N2), mode=Mode.GLOBAL)
    web = a_service_spec("web", replicas=1)
    toy.apply_app(old, web)
    toy.run(20)
    assert refusal(toy.state, moved, web)[1] == (
        "if db may stop, do that first: apply a manifest whose only change is to remove it"
    )
    check_successors(toy.state, SHOP, an_app_spec(web))
    toy.apply_app(web)
    toy.run(20)
    check_successors(toy.state, SHOP, an_app_spec(moved, web))


def a_silent_shop(*, is_braked: bool, is_on: bool = True) -> State:
    state = a_shop(a_node("n1", status=NodeStatus.SUSPECT), is_on=is_on)
    state.brake_since = Millis(1) if is_braked else None
    return state


def test_a_database_on_a_silent_node_is_not_renamed_while_the_brake_holds() -> None:
    assert refusal(a_silent_shop(is_braked=True), database("pg")) == (
        (
            "db would stop, and pg, which takes over from it, could not start: "
            "n1 and most other nodes do not answer"
        ),
        "wait until they do; if db may stop, do that first: `orbctl scale shop.db=0`",
    )


@pytest.mark.parametrize(
    ("state", "new"),
    [
        (a_silent_shop(is_braked=False), database("pg")),
        (a_silent_shop(is_braked=True, is_on=False), database("pg")),
        (a_silent_shop(is_braked=True), database("pg", "other")),
        (a_silent_shop(is_braked=True), database()),
    ],
    ids=["no brake", "is off", "other data", "same name"],
)
def test_a_silent_node_prevents_no_other_change(state: State, new: ServiceSpec) -> None:
    check_successors(state, SHOP, an_app_spec(new))


@pytest.mark.parametrize("second", [{"ready": False}, {"desired": Desired.STOP}])
def test_a_silent_replica_that_does_not_serve_still_has_the_data(second: dict[str, Any]) -> None:
    """The new service would wait for its end, while the replica that answers has stopped."""
    state = a_state_with(
        a_node("n1"),
        a_node("n2", status=NodeStatus.SUSPECT),
        a_service("db", spec=replace(database(), replicas=2)),
        a_task(1, "db/1", node="n1"),
        replace(a_task(2, "db/2", node="n2"), **second),
    )
    state.brake_since = Millis(1)
    message, _ = refusal(state, database("pg"))
    assert message == (
        "db would stop, and pg, which takes over from it, could not start: "
        "n2 and most other nodes do not answer"
    )


@pytest.mark.parametrize(
    ("backup", "is_refused"),
    [
        ((), True),
        ((replace(database("backup"), replicas=0),), True),
        ((a_service_spec(name="backup"),), True),
        ((database("backup"),), False),
    ],
    ids=["removed", "scaled to 0", "without the volume", "as before"],
)
def test_a_third_service_may_have_the_data_on_a_silent_node(
    backup: tuple[ServiceSpec, ...], *, is_refused: bool
) -> None:
    state = a_state_with(
        a_node("n1"),
        a_node("n2", status=NodeStatus.SUSPECT),
        a_service("db", spec=database()),
        a_service("backup", spec=database("backup")),
        a_task(1, "db/1", node="n1"),
        a_task(2, "backup/1", node="n2", ready=False),
    )
    state.brake_since = Millis(1)
    with pytest.raises(Conflict, match="n2 and most other nodes") if is_refused else nullcontext():
        check_successors(state, SHOP, an_app_spec(database("pg"), *backup))


@pytest.mark.parametrize(
    ("name", "is_deleted", "is_refused"),
    [("pgdata", True, True), ("pgdata", False, False), ("", True, False)],
    ids=["deleted", "as before", "a volume of its own"],
)
def test_another_app_may_have_the_data_on_a_silent_node(
    name: str, *, is_deleted: bool, is_refused: bool
) -> None:
    def an_app(app: str, service: str, node: str) -> AppSpec:
        volume = VolumeSpec(name="data", outside_name=name)
        spec = a_service_spec(
            service, replicas=1, mounts=(replace(a_volume("data"), volume=volume),)
        )
        task = replace(spec.task, placement=Placement(constraints=(f"node.hostname == {node}",)))
        return AppSpec(name=app, services=(replace(spec, task=task),), volumes=(volume,))

    cluster = Toy()
    cluster.do(ApplyApp(environment="default", spec=an_app("shop", "db", "n1")))
    cluster.do(ApplyApp(environment="default", spec=an_app("tools", "backup", "n2")))
    cluster.run(10)
    cluster.silent = ["n2", "n3"]
    cluster.run(20)
    if is_deleted:
        cluster.do(DeleteApp(app=AppKey("default", "tools")))
    with pytest.raises(Conflict, match="n2 and most other nodes") if is_refused else nullcontext():
        check_successors(cluster.state, SHOP, an_app("shop", "pg", "n1"))


@pytest.mark.parametrize(
    ("app", "changes", "is_refused"),
    [
        ("blog", None, True),
        ("shop", {}, True),
        ("shop", None, False),
        ("shop", {"replicas": 0}, False),
        ("shop", {"task": a_task_spec()}, False),
        ("shop", {"priority": Priority.HIGH}, True),
        ("shop", {"task": a_task_spec(image="new", needs=some_resources(cpus=50))}, True),
        ("shop", {"task": a_task_spec(needs=some_resources(cpus=1, memory_mib=8_000))}, False),
    ],
    ids=[
        "another app",
        "unchanged",
        "removed",
        "scaled to 0",
        "smaller",
        "raised",
        "updated",
        "other needs",
    ],
)
def test_the_room_of_tasks_that_stay_is_not_free_for_it(app, changes, is_refused):
    other = a_service_spec("other", replicas=1, task=a_task_spec(needs=some_resources(cpus=40)))
    toy = Toy(nodes=1)
    toy.apply_app(database(), *[other] * (app == "shop"))
    if app != "shop":
        toy.do(ApplyApp(environment="default", spec=an_app_spec(other, name=app)))
    toy.run(10)
    larger = database("pg", reservations=some_resources(cpus=40))
    others = [] if changes is None else [replace(other, **changes)]
    refused = pytest.raises(Conflict, match=r"could not start: n1 has too little room left\n")
    with refused if is_refused else nullcontext():
        check_successors(toy.state, SHOP, an_app_spec(larger, *others))


@pytest.mark.parametrize("sleeps", [True, False], ids=["sleeps", "fails its check"])
def test_a_service_counts_although_no_task_is_ready(sleeps):
    toy = Toy()
    toy.apply_app(replace(database(), autoscale=Autoscale(least=0, most=1, requests=5)))
    toy.run(60)
    (task,) = toy.state.tasks.values()
    if sleeps:
        toy.do(ChooseReplicas(service=task.replica.owner, old=1, new=0))
        toy.run(10)
    else:
        toy.do(ReportTasks(node=task.node, reports=(Report(task=task.id, state=task.state),)))
    assert refusal(toy.state, database("pg", placement=ON_N2))[0] == (
        "db would stop, and pg, which takes over from it, could not start: n1 does not satisfy "
        "its constraints or platform"
    )
    check_successors(toy.state, SHOP, an_app_spec(database("pg")))


@pytest.mark.parametrize("priority", [Priority.NORMAL, Priority.HIGH])
def test_a_successor_may_displace_others_but_not_another_successor(priority):
    toy = Toy(nodes=1)
    other = a_service_spec("other", replicas=1, task=a_task_spec(needs=some_resources(cpus=40)))
    toy.apply_app(database(), database("cache", "keys"), other)
    toy.run(10)
    needs = some_resources(cpus=40)
    pg = replace(database("pg", reservations=needs), priority=Priority.HIGH)
    check_successors(toy.state, SHOP, an_app_spec(pg, other))
    redis = replace(database("redis", "keys", reservations=needs), priority=priority)
    redis = replace(redis, restart=RestartPolicy(condition=RestartCondition.NONE))
    assert refusal(toy.state, pg, redis)[0].endswith("n1 has too little room left")


@pytest.mark.parametrize("name", ["migrate", "upgrade"])
def test_a_migration_of_its_data_does_not_count_beside_a_successor(name):
    toy, needs = Toy(nodes=1), some_resources(cpus=40)
    toy.apply_app(database())
    toy.run(10)
    awaited = Dependency(service=name, condition=Condition.COMPLETED)
    pg = replace(database("pg", reservations=needs), depends_on=(awaited,))
    check_successors(toy.state, SHOP, an_app_spec(pg, database(name, reservations=needs)))
