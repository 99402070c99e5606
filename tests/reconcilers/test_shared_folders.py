"""Services that bind a folder that no node has yet."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.assignments import assignment
from controlplane.state.commands import RegisterNode
from controlplane.state.tables import Task
from orb.ids import TaskId
from orb.lifecycle import Availability, Desired, ReleaseStatus, TaskState
from orb.spec import (
    Mount,
    MountKind,
    Placement,
    Port,
    PublishMode,
    RestartCondition,
    RestartPolicy,
    UpdateConfig,
    UpdateOrder,
)
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec, a_volume, some_facts, some_resources
from tests.reconcilers.settling import Toy, runs_well
from tests.reconcilers.test_joiners import Real

DATA, MORE = (
    Mount(kind=MountKind.BIND, source=path, target=path, create_host_path=True)
    for path in ("/srv/data", "/srv/more")
)
STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)
NEVER = RestartPolicy(condition=RestartCondition.NONE)


def without_paths(toy: Toy) -> set[tuple[str | None, str]]:
    """Let no node have a path that a task binds; return the nodes and paths that are created."""
    having, made = set[tuple[str | None, str]](), dict[TaskId, tuple[str, ...]]()

    def behaviour(task: Task) -> Report | None:
        told = assignment(toy.state, task.id, Desired.RUN)
        paths = sorted({mount.source for mount in told.spec.container.mounts})
        missing = tuple(path for path in paths if (task.node, path) not in having)
        is_old = bool(task.node) and toy.state.nodes[task.node].facts.agent_version == "0.1.0"
        if not all(told.make_paths if is_old else told.may_make(path) for path in missing):
            failed = Report(task=task.id, state=TaskState.FAILED, path_missing=True)
            found = tuple(path for path in paths if path not in missing)
            return failed if is_old else replace(failed, missing_paths=missing, found_paths=found)
        if missing and not is_old:
            made[task.id] = missing
        having.update((task.node, path) for path in missing)
        if task.id in made and task.wanted and task.state < TaskState.RUNNING:
            running = Report(task=task.id, state=TaskState.RUNNING, ready=True)
            return replace(running, made_paths=made[task.id])
        return None

    toy.behaviour = behaviour
    return having


@pytest.mark.parametrize("nodes", [2, 3, 4, 7])
def test_services_that_bind_the_same_new_folder_share_it(nodes: int) -> None:
    """No node has it at first. Both services look for it, and one node creates it."""
    toy = Toy(nodes=nodes)
    having = without_paths(toy)
    toy.apply_app(
        a_service_spec("web", replicas=1, mounts=(DATA,)),
        a_service_spec("work", replicas=1, mounts=(DATA, MORE)),
    )
    toy.run(20)
    assert toy.where("web/1") == toy.where("work/1") == sorted({str(node) for node, _ in having})
    assert toy.release()[1] is ReleaseStatus.DONE


@pytest.mark.parametrize("policy", [NEVER, RestartPolicy(attempts_max=1)])
@pytest.mark.parametrize("nodes", [2, 3, 4, 7])
def test_looking_for_a_folder_uses_up_no_attempt(nodes: int, policy: RestartPolicy) -> None:
    toy = Toy(nodes=nodes)
    having = without_paths(toy)
    toy.apply_app(
        replace(a_service_spec("web", replicas=1, mounts=(DATA,)), restart=policy),
        replace(a_service_spec("work", replicas=1, mounts=(DATA, MORE)), restart=policy),
    )
    toy.run(20)
    assert toy.where("web/1") == toy.where("work/1") == sorted({str(node) for node, _ in having})
    assert toy.release()[1] is ReleaseStatus.DONE
    assert [replica.failures for replica in toy.state.replicas.values()] == [(), ()]


@pytest.mark.parametrize("is_there", [True, False])
@pytest.mark.parametrize("nodes", [2, 6])
def test_a_new_version_looks_for_a_folder_while_the_old_one_serves(
    nodes: int, *, is_there: bool
) -> None:
    toy = Toy(nodes=nodes)
    having = without_paths(toy)
    having.update([(f"n{nodes}", DATA.source)] if is_there else [])
    toy.apply_app(a_service_spec(replicas=1))
    toy.run(5)
    toy.apply_app(a_service_spec(replicas=1, mounts=(replace(DATA, read_only=True),)))
    toy.run(60)
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)
    assert toy.where("web/1") == [node for node, _ in having]


@pytest.mark.parametrize(("nodes", "tries"), [(1, 2), (3, 4), (25, 21)])
def test_the_search_for_a_path_that_no_node_may_create_ends(nodes: int, tries: int) -> None:
    toy, tried = Toy(nodes=nodes), set[TaskId]()

    def behaviour(task: Task) -> Report:
        tried.add(task.id)
        return Report(task=task.id, state=TaskState.FAILED, path_missing=True)

    toy.behaviour = behaviour
    mounts = (replace(DATA, create_host_path=False),)
    toy.apply_app(replace(a_service_spec(replicas=1, mounts=mounts), restart=NEVER))
    toy.run(120)
    assert (len(tried), toy.release()[1]) == (tries, ReleaseStatus.FAILED)


@pytest.mark.parametrize("others", [(), ("web",)])
def test_replicas_that_fit_only_one_to_a_node_get_a_new_folder_on_each(
    others: tuple[str, ...],
) -> None:
    toy, alone = Real(nodes=3), Placement(max_replicas_per_node=1)
    without_paths(toy)
    toy.apply_app(
        a_service_spec("work", replicas=3, mounts=(DATA,), placement=alone),
        *(a_service_spec(name, replicas=1, mounts=(DATA,)) for name in others),
    )
    toy.run(60)
    nodes = [node for number in (1, 2, 3) for node in toy.where(f"work/{number}")]
    assert sorted(nodes) == ["n1", "n2", "n3"]


@pytest.mark.parametrize("nodes", [5, 6, 12])
@pytest.mark.parametrize("others", [("web",), ("web", "work")])
def test_services_wait_for_no_image_of_the_one_that_may_create_their_folder(
    nodes: int, others: tuple[str, ...]
) -> None:
    """Each would fail on all nodes, and with it the release."""
    toy = Real(nodes=nodes)
    without_paths(toy)
    behaviour, ready_at = toy.behaviour, toy.now + 60_000
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.PREPARING)
        if task.replica.service == "app" and toy.now < ready_at
        else behaviour(task)
    )
    names = ("app", *others)
    toy.apply_app(*(a_service_spec(name, replicas=1, mounts=(DATA,)) for name in names))
    toy.run(50)
    assert toy.release()[1] is ReleaseStatus.ROLLING
    toy.run(50)
    assert toy.release()[1] is ReleaseStatus.DONE
    assert len({node for name in names for node in toy.where(f"{name}/1")}) == 1


@pytest.mark.parametrize("nodes", [2, 3, 6])
@pytest.mark.parametrize("is_first", [True, False])
@pytest.mark.parametrize("reason", ["room", "port"])
def test_services_that_never_fit_on_one_node_get_a_new_folder_each(
    nodes: int, reason: str, *, is_first: bool
) -> None:
    ports = (Port(target=80, published=80, mode=PublishMode.HOST),) if reason == "port" else ()
    needs = some_resources(cpus=40 if reason == "room" else 1)
    task = replace(a_task_spec(needs=needs, mounts=(DATA,)), ports=ports)
    app, web = (a_service_spec(name, replicas=1, task=task) for name in ("app", "web"))
    toy = Real(nodes=nodes)
    without_paths(toy)
    if is_first:
        toy.apply_app(app)
        toy.run(10)
    toy.apply_app(app, web)
    toy.run(60)
    assert toy.release()[1] is ReleaseStatus.DONE


@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("others", [(), ("app",)])
def test_no_empty_folder_hides_one_that_a_node_already_had(
    nodes: int, others: tuple[str, ...]
) -> None:
    """The folder may have the files of a website. Whoever finds no place there does not serve an
    empty one."""
    ports = (Port(target=80, published=80, mode=PublishMode.HOST),)
    task = replace(a_task_spec(mounts=(DATA,)), ports=ports)
    toy = Real(nodes=nodes)
    having = without_paths(toy)
    having.add(("n1", DATA.source))
    toy.apply_app(a_service_spec("web", replicas=1, task=task))
    toy.run(60)
    more = (a_service_spec(name, replicas=1, task=task) for name in others)
    toy.apply_app(a_service_spec("web", replicas=1 if others else 2, task=task), *more)
    toy.run(120)
    assert toy.where("web/1") == ["n1"]
    assert having == {("n1", DATA.source)}


def test_a_database_on_a_full_disk_is_not_started_without_end() -> None:
    """Another service has its folder elsewhere, but the data keeps it there."""
    toy = Real(nodes=2)
    db = a_service_spec("db", replicas=1, mounts=(a_volume(), DATA))
    toy.apply_app(db)
    toy.run(30)
    toy.set_availability("n1", Availability.CORDONED)
    toy.apply_app(db, a_service_spec("web", replicas=1, mounts=(DATA,)))
    toy.run(30)
    toy.set_availability("n1", Availability.ACTIVE)
    assert toy.living() == ["db/1@n1 r1 RUNNING", "web/1@n2 r2 RUNNING"]
    full = Report(task=TaskId(0), state=TaskState.FAILED, path_missing=True)
    toy.behaviour = lambda task: (
        replace(full, task=task.id) if task.replica.service == "db" else None
    )
    toy.log.clear()
    toy.run(60)
    assert toy.log.count("CreateTasks") < 10
    toy.behaviour = runs_well
    toy.run(60)
    assert toy.where("db/1") == ["n1"]


@pytest.mark.parametrize("nodes", [2, 3, 6])
def test_a_full_node_with_the_folder_keeps_others_from_creating_an_empty_one(nodes: int) -> None:
    """Its files would be hidden when an app is deleted and applied again."""
    toy = Real(nodes=nodes)
    having = without_paths(toy)
    having.add(("n2", DATA.source))
    search = toy.behaviour

    def is_full(task: Task) -> Report | None:
        if task.node != "n2":
            return search(task)
        return Report(task=task.id, state=TaskState.FAILED, path_missing=True, has_paths=True)

    toy.behaviour = is_full
    toy.apply_app(a_service_spec("db", replicas=1, mounts=(DATA,)))
    toy.run(300, step_ms=5_000)
    assert having == {("n2", DATA.source)}
    toy.behaviour = search
    toy.run(300, step_ms=5_000)
    assert (toy.where("db/1"), having) == (["n2"], {("n2", DATA.source)})


@pytest.mark.parametrize("nodes", [7, 20])
@pytest.mark.parametrize("names", [("db",), ("backup", "db")])
def test_all_nodes_are_asked_before_one_creates_the_folder(
    nodes: int, names: tuple[str, ...]
) -> None:
    toy = Real(nodes=nodes)
    having, last = without_paths(toy), max(toy.state.nodes)
    having.add((last, DATA.source))
    specs = (a_service_spec(name, replicas=1, mounts=(DATA,)) for name in names)
    toy.apply_app(*(replace(spec, restart=NEVER) for spec in specs))
    toy.run(20)
    assert (toy.where("db/1"), having) == ([last], {(last, DATA.source)})
    assert toy.release()[1] is ReleaseStatus.DONE


def test_a_release_is_not_late_while_one_node_after_the_other_pulls_the_image() -> None:
    toy = Real(nodes=12)
    without_paths(toy)
    search, seen = toy.behaviour, set[ReleaseStatus]()
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.PREPARING)
        if toy.now < task.created_at + 120_000
        else search(task)
    )
    toy.apply_app(a_service_spec("db", replicas=1, mounts=(DATA,)))
    for _ in range(160):
        toy.run(10, step_ms=10_000)
        seen.add(toy.release()[1])
    assert seen == {ReleaseStatus.ROLLING, ReleaseStatus.DONE}


def test_a_replica_returns_to_its_folder_in_a_large_cluster() -> None:
    """While that node was away, it has asked more nodes than it can record."""
    toy = Real(nodes=40)
    having = without_paths(toy)
    db = a_service_spec("db", replicas=1, mounts=(DATA,))
    there = Placement(constraints=("node.name == n9",))
    toy.apply_app(a_service_spec("db", replicas=1, mounts=(DATA,), placement=there))
    toy.run(10)
    toy.apply_app(db)
    toy.run(30)
    assert toy.where("db/1") == ["n9"]
    toy.silent.append("n9")
    toy.run(300, step_ms=3_000)
    toy.silent.clear()
    toy.run(90, step_ms=3_000)
    assert (toy.where("db/1"), having) == (["n9"], {("n9", DATA.source)})


@pytest.mark.parametrize("is_there", [True, False])
def test_an_old_task_without_the_bind_does_not_show_where_the_folder_is(*, is_there: bool) -> None:
    toy, names = Real(nodes=4), ("web", "work")
    having = without_paths(toy)
    having.update([("n4", DATA.source)] if is_there else [])
    toy.apply_app(*(a_service_spec(name, replicas=1) for name in names))
    toy.run(10)
    toy.apply_app(*(a_service_spec(name, replicas=1, mounts=(DATA,)) for name in names))
    toy.run(60)
    assert toy.where("web/1") == toy.where("work/1") == [node for node, _ in having]
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)


def scale_up_after(change: str, toy: Real, *mounts: Mount) -> None:
    """Run one replica that wants a node to itself, make the change, and ask for three."""
    alone = Placement(max_replicas_per_node=1)
    web = a_service_spec(replicas=1, mounts=mounts, placement=alone)
    toy.apply_app(web)
    toy.run(20, step_ms=2_000)
    if change == "update":
        web = a_service_spec(replicas=1, mounts=mounts, placement=alone, image="web:2")
        toy.apply_app(web)
        toy.run(40, step_ms=2_000)
    elif change == "cordon":
        toy.set_availability(toy.where("web/1")[0], Availability.CORDONED)
    elif change == "join":
        toy.do(RegisterNode(facts=some_facts("x", cpus=64, memory_gib=64)))
    toy.apply_app(replace(web, replicas=3))
    toy.run(400, step_ms=4_000)


@pytest.mark.parametrize(
    ("nodes", "change"),
    [
        (2, "join"),
        (3, "none"),
        (4, "update"),
        (4, "cordon"),
        (8, "join"),
        (20, "update"),
        (22, "update"),
    ],
)
def test_a_created_folder_keeps_no_later_replica_from_getting_its_own(
    nodes: int, change: str
) -> None:
    toy = Real(nodes=nodes)
    having = without_paths(toy)
    scale_up_after(change, toy, DATA)
    assert [len(toy.where(f"web/{number}")) for number in (1, 2, 3)] == [1, 1, 1]
    assert len(having) == 3


@pytest.mark.parametrize("mounts", [(DATA,), (DATA, MORE)])
@pytest.mark.parametrize(
    ("nodes", "change"), [(1, "join"), (3, "none"), (3, "join"), (3, "cordon"), (3, "update")]
)
def test_a_folder_on_the_node_that_was_asked_last_does_not_count_as_created(
    nodes: int, change: str, mounts: tuple[Mount, ...]
) -> None:
    """That node was allowed to create it, but found it."""
    toy, last = Real(nodes=nodes), f"n{nodes}"
    having = without_paths(toy)
    having.add((last, DATA.source))
    scale_up_after(change, toy, *mounts)
    assert having == {(last, mount.source) for mount in mounts}


@pytest.mark.parametrize("images", [("db:1",), ("db:1", "db:2")])
@pytest.mark.parametrize("new_image", ["db:2", "other:1"])
def test_a_renamed_service_that_fills_its_node_keeps_the_folder_that_was_created_for_it(
    images: tuple[str, ...], new_image: str
) -> None:
    """It has no place beside its former self, but that leaves."""
    toy, needs = Real(nodes=3), some_resources(cpus=40)
    having = without_paths(toy)
    for name, image in [*(("db", one) for one in images), ("store", new_image)]:
        task = a_task_spec(image=image, mounts=(DATA,), needs=needs)
        toy.apply_app(a_service_spec(name, replicas=1, task=task, update=STOP_FIRST))
        toy.run(120, step_ms=2_000)
    assert (having, toy.where("store/1")) == ({("n3", DATA.source)}, ["n3"])
    assert toy.release()[:2] == (len(images) + 1, ReleaseStatus.DONE)
