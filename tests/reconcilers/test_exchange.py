"""Services that want what others of them have: nobody waits for ever."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.next_steps import what_next
from controlplane.state.former_revisions import data_of
from controlplane.state.tables import Task
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    Mode,
    Mount,
    MountKind,
    Placement,
    Port,
    PublishMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
    VolumeSpec,
)
from orb.work import Report
from tests.factories import a_replica_key, a_service_spec, a_volume, some_resources
from tests.reconcilers.seeing import a_survey
from tests.reconcilers.settling import Toy, failed

STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


def with_volume(name: str, volume: str, **more: object) -> ServiceSpec:
    return a_service_spec(name, replicas=1, mounts=(a_volume(volume),), **more)


def ready(toy: Toy) -> list[tuple[str, int]]:
    """The tasks that serve, and their versions."""
    tasks = toy.state.tasks.values()
    return sorted(
        (task.replica.name, task.revision) for task in tasks if task.wanted and task.ready
    )


@pytest.mark.parametrize("volumes", ["xy", "xyz"])
def test_services_that_exchange_their_volumes_stop_before_any_of_them_starts(volumes: str) -> None:
    toy = Toy(nodes=1)
    toy.apply_app(*(with_volume(f"of-{each}", each) for each in volumes))
    toy.run(60)
    others = volumes[1:] + volumes[:1]
    toy.apply_app(*(with_volume(f"of-{a}", b) for a, b in zip(volumes, others, strict=True)))
    toy.run(60)
    assert toy.release() == (2, ReleaseStatus.DONE, "")
    assert ready(toy) == [(f"of-{each}/1", 2) for each in volumes]
    tasks = toy.state.tasks.values()
    ended = max(task.since for task in tasks if task.revision == 1)
    assert ended <= min(task.created_at for task in tasks if task.revision == 2)


@pytest.mark.parametrize("names", ["abc", "bca", "cab"])
def test_services_that_exchange_their_volumes_go_to_the_nodes_with_their_data(names: str) -> None:
    toy = Toy(nodes=3)
    toy.apply_app(*(with_volume(name, f"of-{name}") for name in names))
    toy.run(60)
    there = {name: toy.where(f"{name}/1") for name in names}
    new = dict(zip("abc", "bca", strict=True))
    toy.apply_app(*(with_volume(name, f"of-{new[name]}") for name in names))
    toy.run(60)
    assert len(set(map(tuple, there.values()))) == 3
    assert {name: toy.where(f"{name}/1") for name in names} == {n: there[new[n]] for n in names}


def test_a_service_that_was_global_joins_the_one_with_which_it_shares_a_volume() -> None:
    toy = Toy(nodes=3)
    toy.apply_app(with_volume("app", "x"), with_volume("db", "y"))
    toy.run(60)
    there = toy.where("db/1")
    shares = with_volume("backup", "y")
    toy.apply_app(
        with_volume("app", "x"), with_volume("db", "y"), replace(shares, mode=Mode.GLOBAL)
    )
    toy.run(60)
    toy.apply_app(with_volume("app", "x"), with_volume("db", "y"), shares)
    toy.run(60)
    assert (toy.release(), there) == ((3, ReleaseStatus.DONE, ""), ["n2"])
    toy.behaviour = lambda task: (  # it is started again
        failed(task) if (task.replica.name, task.node) == ("backup/1", "n1") else None
    )
    toy.run(60)
    assert toy.where("backup/1") == there


def test_none_of_them_starts_again_as_it_was_while_another_one_still_stops() -> None:
    toy = Toy(nodes=2)
    toy.apply_app(with_volume("a", "x"), with_volume("b", "y"))
    toy.run(60)
    toy.deaf = toy.where("b/1")
    toy.apply_app(with_volume("a", "y"), with_volume("b", "x"))
    toy.run(10)
    toy.deaf = []
    toy.run(60)
    made = sorted((task.replica.name, task.revision) for task in toy.state.tasks.values())
    assert made == [("a/1", 1), ("a/1", 2), ("b/1", 1), ("b/1", 2)]


def writers(toy: Toy) -> dict[str, set[str]]:
    """The services that have a running task with each volume, and with each folder of a node."""
    found: dict[str, set[str]] = {}
    for task in toy.state.tasks.values():
        if task.state in {TaskState.STARTING, TaskState.RUNNING, TaskState.STOPPING}:
            for data in data_of(toy.state.spec_of(task)):
                found.setdefault(data, set()).add(task.replica.service)
    return found


def run_apart(toy: Toy, seconds: int) -> None:
    """Let time pass; no two services may ever write to one volume."""
    for _ in range(2 * seconds):
        toy.run(0.5)
        assert all(len(services) == 1 for services in writers(toy).values())


def test_no_old_version_returns_to_data_that_another_service_uses_meanwhile() -> None:
    """Twice exchanged and back, before any of these releases is done."""
    before = with_volume("a", "x"), replace(with_volume("b", "y"), replicas=2)
    after = with_volume("a", "y"), replace(with_volume("b", "x"), replicas=2)
    toy = Toy(nodes=1, stops_slowly=True)
    toy.apply_app(*before)
    run_apart(toy, 60)
    for specs in (after, before, after):
        toy.apply_app(*specs)
        run_apart(toy, 6)
    run_apart(toy, 60)
    assert toy.release()[1] is ReleaseStatus.DONE


def depending(spec: ServiceSpec, *names: str) -> ServiceSpec:
    conditions = (Dependency(service=name, condition=Condition.HEALTHY) for name in names)
    return replace(spec, depends_on=tuple(conditions))


@pytest.mark.parametrize("between", [(), ("c",)])
def test_they_start_in_order_though_one_depends_on_the_other(between: tuple[str, ...]) -> None:
    others = [depending(a_service_spec(name, replicas=1), "a") for name in between]
    toy = Toy(nodes=1)
    toy.apply_app(with_volume("a", "x"), depending(with_volume("b", "y"), "a", *between), *others)
    run_apart(toy, 30)
    newer = [depending(a_service_spec(name, replicas=1, image="v2"), "a") for name in between]
    changed = replace(with_volume("b", "x"), replicas=2)
    toy.apply_app(with_volume("a", "y"), depending(changed, "a", *between), *newer)
    run_apart(toy, 60)
    assert toy.release() == (2, ReleaseStatus.DONE, "")
    assert ready(toy) == [("a/1", 2), ("b/1", 2), ("b/2", 2), *((f"{c}/1", 2) for c in between)]
    first = {task.replica.service: task for task in toy.state.tasks.values() if task.wanted}
    assert first["a"].ready_since is not None
    assert first["a"].ready_since <= first["b"].created_at


def test_status_says_what_one_of_them_waits_for() -> None:
    def never_ready(task: Task) -> Report | None:
        is_new = (task.replica.service, task.revision) == ("a", 2)
        return Report(task=task.id, state=TaskState.RUNNING, ready=False) if is_new else None

    toy = Toy(nodes=1, behaviour=never_ready)
    toy.apply_app(with_volume("a", "x"), depending(with_volume("b", "y"), "a"))
    run_apart(toy, 30)
    toy.apply_app(with_volume("a", "y"), depending(with_volume("b", "x"), "a"))
    run_apart(toy, 10)
    assert toy.living() == ["a/1@n1 r2 RUNNING"]
    why = what_next(a_survey(toy.state, toy.now), a_replica_key("b/1"))
    assert why == "waits for a to be healthy"


def with_folder(name: str, folder: str) -> ServiceSpec:
    mount = Mount(kind=MountKind.BIND, source=folder, target="/data")
    return a_service_spec(name, replicas=1, mounts=(mount,), update=STOP_FIRST)


def test_no_two_services_write_to_a_folder_that_a_release_gives_to_another_one() -> None:
    toy = Toy(nodes=1, stops_slowly=True)
    toy.apply_app(with_folder("a", "/srv/x"), with_folder("b", "/srv/y"))
    run_apart(toy, 30)
    toy.apply_app(with_folder("a", "/srv/y"), with_folder("b", "/srv/x"))
    run_apart(toy, 30)
    toy.apply_app(with_folder("a", "/srv/z"), with_folder("b", "/srv/y"))
    run_apart(toy, 60)
    assert toy.release() == (3, ReleaseStatus.DONE, "")
    assert writers(toy) == {"/srv/z": {"a"}, "/srv/y": {"b"}}


def with_named_volume(service: str, key: str, name: str) -> ServiceSpec:
    volume = VolumeSpec(name=key, outside_name=name)
    mount = Mount(kind=MountKind.VOLUME, source=key, target="/data", volume=volume)
    return a_service_spec(service, replicas=1, mounts=(mount,))


def test_a_volume_with_a_name_of_its_own_is_the_same_under_another_key() -> None:
    toy = Toy(nodes=1, stops_slowly=True)
    toy.apply_app(with_named_volume("a", "one", "pg"), with_named_volume("b", "two", "site"))
    run_apart(toy, 30)
    toy.apply_app(with_named_volume("a", "one", "site"), with_named_volume("b", "two", "pg"))
    run_apart(toy, 60)
    without, new = a_service_spec("a", replicas=1), with_named_volume("c", "three", "site")
    toy.apply_app(without, with_named_volume("b", "two", "pg"), new)
    run_apart(toy, 60)
    assert toy.release() == (3, ReleaseStatus.DONE, "")


def test_they_return_when_the_first_of_them_fails_with_its_new_data() -> None:
    def fails(task: Task) -> Report | None:
        return failed(task) if (task.replica.service, task.revision) == ("a", 2) else None

    toy = Toy(nodes=1, behaviour=fails)
    toy.apply_app(with_volume("a", "x"), depending(with_volume("b", "y"), "a"))
    run_apart(toy, 30)
    toy.apply_app(with_volume("a", "y"), depending(with_volume("b", "x"), "a"))
    run_apart(toy, 120)
    assert [service for service, _ in ready(toy)] == ["a/1", "b/1"]
    assert writers(toy) == {"x": {"a"}, "y": {"b"}}


def test_they_go_on_while_one_of_them_waits_for_something_else() -> None:
    def never_ready(task: Task) -> Report | None:
        return failed(task) if task.replica.service == "late" else None

    toy = Toy(nodes=1)
    toy.apply_app(with_volume("a", "x"), with_volume("b", "y"))
    toy.run(60)
    toy.behaviour = never_ready
    late = a_service_spec("late", replicas=1)
    waits = replace(with_volume("b", "x"), depends_on=(Dependency(service="late"),))
    toy.apply_app(with_volume("a", "y"), waits, late)
    toy.run(5)
    assert ready(toy) == [("a/1", 1), ("b/1", 1)]


def with_port(name: str, port: int, **more: object) -> ServiceSpec:
    spec = a_service_spec(name, update=STOP_FIRST, **more)
    http = Port(target=80, published=port, mode=PublishMode.HOST)
    return replace(spec, task=replace(spec.task, ports=(http,)))


def on_node(name: str, node: str) -> ServiceSpec:
    spec = a_service_spec(name, replicas=1, update=STOP_FIRST, needs=some_resources(cpus=40))
    placement = Placement(constraints=(f"node.name == {node}",))
    return replace(spec, task=replace(spec.task, placement=placement))


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (
            [with_port("a", 1, replicas=2), with_port("b", 2, replicas=2)],
            [with_port("a", 2, replicas=2), with_port("b", 1, replicas=2)],
        ),
        (
            [with_port("a", 1, mode=Mode.GLOBAL), with_port("b", 2, mode=Mode.GLOBAL)],
            [with_port("a", 2, mode=Mode.GLOBAL), with_port("b", 1, mode=Mode.GLOBAL)],
        ),
        ([on_node("a", "n1"), on_node("b", "n2")], [on_node("a", "n2"), on_node("b", "n1")]),
        (
            [with_port(name, port, mode=Mode.GLOBAL) for port, name in enumerate("abcdefghij", 1)],
            [with_port(name, port, mode=Mode.GLOBAL) for port, name in enumerate("fghijabcde", 1)],
        ),
    ],
    ids=["ports", "ports-everywhere", "nodes", "many-pairs"],
)
def test_services_that_stand_in_each_others_way_stop_together(
    before: list[ServiceSpec], after: list[ServiceSpec]
) -> None:
    toy = Toy(nodes=2)
    toy.apply_app(*before)
    toy.run(60)
    names = [name for name, _ in ready(toy)]
    toy.apply_app(*after)
    toy.run(90)
    assert (toy.release(), ready(toy)) == ((2, ReleaseStatus.DONE, ""), [(n, 2) for n in names])


@pytest.mark.parametrize("count", [1, 12])
@pytest.mark.parametrize(
    ("before", "after"),
    [
        (
            [with_port("a", 1, replicas=2), with_port("b", 2, replicas=2)],
            [with_port("a", 2, replicas=2), with_port("b", 1, replicas=2)],
        ),
        ([on_node("a", "n1"), on_node("b", "n2")], [on_node("a", "n2"), on_node("b", "n1")]),
    ],
    ids=["ports", "nodes"],
)
def test_they_do_not_wait_for_replicas_beside_them_that_fit_nowhere(
    before: list[ServiceSpec], after: list[ServiceSpec], count: int
) -> None:
    beside = a_service_spec("0", replicas=count, update=STOP_FIRST)
    nowhere = Placement(constraints=("node.name == nowhere",))
    toy = Toy(nodes=2)
    toy.apply_app(beside, *before)
    toy.run(60)
    names = [name for name, _ in ready(toy)]
    toy.apply_app(replace(beside, task=replace(beside.task, placement=nowhere)), *after)
    toy.run(60)
    assert ready(toy) == [(name, 1 if name.startswith("0/") else 2) for name in names]


def test_who_does_not_fit_either_way_stays_with_the_others() -> None:
    large = some_resources(cpus=900)
    toy = Toy(nodes=2)
    toy.apply_app(with_port("a", 1, replicas=2), with_port("b", 2, replicas=2))
    toy.run(60)
    too_large = with_port("b", 1, replicas=2, needs=large)
    toy.apply_app(with_port("a", 2, replicas=2), too_large)
    toy.run(60)
    assert ready(toy) == [("a/1", 1), ("a/2", 1), ("b/1", 1), ("b/2", 1)]


def test_a_service_does_not_wait_for_a_removed_one_with_which_it_shared_its_volume() -> None:
    toy = Toy(nodes=1)
    toy.apply_app(with_volume("db", "x"), with_volume("web", "x"))
    toy.run(1)
    toy.apply_app(with_volume("db", "x"), with_volume("web", "y"))
    toy.apply_app(with_volume("db", "x", image="v2"), a_service_spec("job", replicas=1))
    toy.run(60)
    assert toy.release()[1] is ReleaseStatus.DONE
    assert ready(toy) == [("db/1", 3), ("job/1", 3)]


def test_no_exchange_of_volumes_begins_while_a_new_task_fits_nowhere() -> None:
    toy, taker = Toy(nodes=1), with_volume("b", "x")
    toy.apply_app(with_volume("a", "x"), with_volume("b", "y"))
    toy.run(30)
    nowhere = replace(taker.task, placement=Placement(constraints=("node.hostname==n9",)))
    toy.apply_app(with_volume("a", "y"), replace(taker, task=nowhere))
    toy.run(60, 5_000)
    assert ready(toy) == [("a/1", 1), ("b/1", 1)]
    toy.apply_app(with_volume("a", "y"), taker)
    toy.run(60, 5_000)
    assert (ready(toy), toy.release()) == ([("a/1", 2), ("b/1", 3)], (3, ReleaseStatus.DONE, ""))


def test_it_begins_if_one_of_them_needs_the_port_of_a_service_that_is_removed() -> None:
    toy, ports = Toy(nodes=1), (Port(target=80, published=80, mode=PublishMode.HOST),)
    old, taker = a_service_spec("old", replicas=1), with_volume("b", "x")
    old, taker = (replace(one, task=replace(one.task, ports=ports)) for one in (old, taker))
    toy.apply_app(with_volume("a", "x"), with_volume("b", "y"), old)
    toy.run(30)
    toy.apply_app(with_volume("a", "y"), taker)
    toy.run(60, 2_000)
    assert (ready(toy), toy.release()) == ([("a/1", 2), ("b/1", 2)], (2, ReleaseStatus.DONE, ""))


def test_an_exchange_is_rolled_back_although_the_failed_service_had_the_room() -> None:
    def sized(name: str, volume: str, cpus: int) -> ServiceSpec:
        spec = with_volume(name, volume)
        return replace(spec, task=replace(spec.task, reservations=some_resources(cpus=cpus)))

    toy = Toy(nodes=1)
    toy.apply_app(sized("a", "x", 40), sized("b", "y", 2))
    toy.run(30)
    toy.behaviour = lambda t: failed(t) if (t.replica.service, t.revision) == ("b", 2) else None
    toy.apply_app(sized("a", "y", 2), sized("b", "x", 40))
    toy.run(90, 2_000)
    assert (ready(toy), toy.release()) == ([("a/1", 3), ("b/1", 3)], (3, ReleaseStatus.DONE, ""))


def on_no_node(spec: ServiceSpec) -> ServiceSpec:
    nowhere = Placement(constraints=("node.hostname==n9",))
    return replace(spec, task=replace(spec.task, placement=nowhere))


def test_a_completed_job_among_them_does_not_start_an_impossible_exchange() -> None:
    started = Dependency(service="a", condition=Condition.STARTED)
    completed = Dependency(service="job", condition=Condition.COMPLETED)
    job = replace(a_service_spec("job", replicas=1), mode=Mode.REPLICATED_JOB)
    job = replace(job, depends_on=(started,))
    old, new = (replace(with_volume("b", each), depends_on=(completed,)) for each in "yx")
    toy = Toy(nodes=1)
    toy.behaviour = lambda t: (
        Report(task=t.id, state=TaskState.STOPPED, exit_code=0)
        if t.replica.service == "job"
        else None
    )
    toy.apply_app(with_volume("a", "x"), job, old)
    toy.run(30)
    toy.apply_app(with_volume("a", "y"), job, on_no_node(new))
    toy.run(60, 5_000)
    assert ready(toy) == [("a/1", 1), ("b/1", 1)]


def test_an_added_replica_that_is_not_ready_yet_does_not_start_an_impossible_exchange() -> None:
    toy = Toy(nodes=2)
    toy.behaviour = lambda t: (
        Report(task=t.id, state=TaskState.RUNNING) if t.replica.name == "a/2" else None
    )
    toy.apply_app(with_volume("a", "x"), with_volume("b", "y"))
    toy.run(30)
    toy.apply_app(replace(with_volume("a", "y"), replicas=2), on_no_node(with_volume("b", "x")))
    toy.run(60, 5_000)
    assert ready(toy) == [("a/1", 1), ("b/1", 1)]
