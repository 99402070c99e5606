from dataclasses import replace
from typing import Any

import pytest

from controlplane.reconcilers.dependencies import dependencies, waits_for
from controlplane.state.commands import OpenService
from controlplane.state.tables import Service, State, Task
from orb.ids import ServiceKey
from orb.lifecycle import Desired, NodeStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    Mode,
    Mount,
    MountKind,
    RestartCondition,
    RestartPolicy,
    UpdateConfig,
    UpdateOrder,
    VolumeSpec,
)
from orb.work import Report
from tests.factories import (
    a_node,
    a_replica,
    a_service,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task,
    a_volume,
)
from tests.reconcilers.seeing import a_survey, seen_by
from tests.reconcilers.settling import Toy

C = Condition


def web(condition: Condition, *, required: bool = True, opened: int = 0) -> Service:
    """A service that depends on `db`."""
    needs = Dependency(service="db", condition=condition, required=required)
    spec = a_service_spec(depends_on=(needs,))
    return a_service(spec=spec, revision=2, release=2, opened=opened)


def db(*, replicas: int = 1, mode: Mode = Mode.REPLICATED, revision: int = 1) -> Service:
    return a_service("db", replicas=replicas, mode=mode, revision=revision, release=revision)


def ended(*, code: int, revision: int = 1) -> Task:
    state = TaskState.FAILED if code else TaskState.STOPPED
    task = a_task(1, "db/1", node="n1", state=state, exit_code=code, revision=revision)
    return replace(task, desired=Desired.RUN)


def opens(service: Service, *others: Service | Task) -> list[ServiceKey]:
    """Which services are opened."""
    found = seen_by(dependencies, a_state_with(service, a_node("n1"), *others))
    return [command.service for command in found if isinstance(command, OpenService)]


WEB, STARTING = a_service_key(), a_task(1, "db/1", node="n1", state=TaskState.STARTING)
RUNS, READY = a_task(1, "db/1", node="n1", ready=False), a_task(1, "db/1", node="n1")


def test_a_service_that_depends_on_nothing_opens_at_once() -> None:
    state = a_state_with(a_service(opened=0, revision=3, release=3))
    assert seen_by(dependencies, state) == [OpenService(service=WEB, revision=3)]


def test_a_service_with_data_waits_until_a_removed_one_has_left_it() -> None:
    new = a_service(spec=a_service_spec(mounts=(a_volume(),)), opened=0)
    old = a_service_spec("old", mounts=(a_volume(),)).task
    leaving = a_task(1, "old/1", node="n1", desired=Desired.STOP, state=TaskState.STOPPING)
    specs = {(leaving.replica.owner, 1): old}

    def state(task: Task, *, status: NodeStatus = NodeStatus.READY) -> State:
        return a_state_with(new, task, a_node("n1", status=status), specs=specs)

    assert waits_for(a_survey(state(leaving)), new) == (
        "waits for old/1 to stop, which still has its data"
    )
    assert seen_by(dependencies, state(leaving)) == []
    gone = replace(leaving, state=TaskState.STOPPED)
    assert seen_by(dependencies, state(gone)) == [OpenService(service=WEB, revision=1)]
    assert waits_for(a_survey(state(leaving, status=NodeStatus.DOWN)), new) is None


def test_an_open_service_stays_open_whatever_becomes_of_its_dependencies() -> None:
    assert opens(web(C.HEALTHY, opened=2), db()) == []


@pytest.mark.parametrize(
    ("condition", "task", "expected"),
    [
        (C.STARTED, STARTING, []),
        (C.STARTED, RUNS, [WEB]),
        (C.STARTED, ended(code=0), [WEB]),
        (C.HEALTHY, RUNS, []),
        (C.HEALTHY, READY, [WEB]),
        (C.COMPLETED, READY, []),
        (C.COMPLETED, ended(code=1), []),
        (C.COMPLETED, ended(code=0), [WEB]),
        (C.COMPLETED, ended(code=0, revision=0), []),
    ],
)
def test_each_condition_asks_for_its_own(
    condition: Condition, task: Task, expected: list[ServiceKey]
) -> None:
    assert opens(web(condition), db(), task) == expected


def test_every_replica_that_is_wanted_counts_and_no_other() -> None:
    second = a_task(2, "db/2", node="n1")
    assert opens(web(C.HEALTHY), db(replicas=2), READY) == []
    assert opens(web(C.HEALTHY), db(replicas=2), READY, second) == [WEB]
    surplus = replace(second, ready=False)
    assert opens(web(C.HEALTHY), db(replicas=1), READY, surplus) == [WEB]


def test_a_replica_whose_node_was_lost_holds_nobody_if_another_one_serves() -> None:
    """Its data may be there, so it waits. Before, each release of what depends on it failed."""
    lost = a_task(2, "db/2", node="n9", state=TaskState.LOST, revision=1)
    waits = a_task(3, "db/2", revision=2)
    ready = replace(READY, revision=2)
    assert opens(web(C.HEALTHY), db(replicas=2, revision=2), ready, lost, waits) == [WEB]
    assert (
        opens(web(C.HEALTHY), db(replicas=2, revision=2), replace(ready, ready=False), lost) == []
    )
    assert opens(web(C.HEALTHY), db(replicas=2, revision=2), ready) == []


def test_a_new_revision_of_the_dependency_must_have_arrived() -> None:
    assert opens(web(C.HEALTHY), db(revision=2), READY) == []


def test_a_dependency_that_is_not_open_itself_holds_the_next_one() -> None:
    assert opens(web(C.STARTED), replace(db(), opened=0), RUNS) == [a_service_key("db")]


def test_a_dependency_with_no_replicas_holds_nobody() -> None:
    assert opens(web(C.HEALTHY), db(replicas=0)) == [WEB]


def test_a_global_dependency_counts_on_the_nodes_that_take_tasks() -> None:
    state = a_state_with(
        web(C.HEALTHY),
        db(mode=Mode.GLOBAL),
        a_node("n1"),
        a_replica("db/1", home="n1"),
        a_replica("db/2", home="n9"),
        READY,
    )
    assert seen_by(dependencies, state) == [OpenService(service=WEB, revision=2)]


def test_a_missing_dependency_holds_only_if_it_is_required() -> None:
    assert opens(web(C.STARTED)) == []
    assert opens(web(C.STARTED, required=False)) == [WEB]


def test_a_dependency_that_is_not_required_holds_until_it_fails() -> None:
    assert opens(web(C.HEALTHY, required=False), db(), STARTING) == []
    state = a_state_with(
        web(C.HEALTHY, required=False),
        db(),
        a_replica("db/1", failures=(1,), failed_on=("n1",)),
        ended(code=1),
    )
    assert seen_by(dependencies, state) == [OpenService(service=WEB, revision=2)]


@pytest.mark.parametrize(
    ("condition", "words"),
    [
        (C.STARTED, "waits for db to start"),
        (C.HEALTHY, "waits for db to be healthy"),
        (C.COMPLETED, "waits for db to complete"),
    ],
)
def test_what_it_waits_for_can_be_said(condition: Condition, words: str) -> None:
    service = web(condition)
    assert waits_for(a_survey(a_state_with(service, db())), service) == words


def test_a_service_waits_until_a_removed_one_has_left_its_folder() -> None:
    folder = Mount(kind=MountKind.BIND, source="/srv/pg", target="/data")
    alone = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    new = a_service(spec=a_service_spec(mounts=(folder,), update=alone), opened=0)
    leaving = a_task(1, "old/1", node="n1", desired=Desired.STOP, state=TaskState.STOPPING)

    def told(left: Mount, status: NodeStatus = NodeStatus.READY) -> str | None:
        specs = {(leaving.replica.owner, 1): a_service_spec("old", mounts=(left,)).task}
        state = a_state_with(new, leaving, a_node("n1", status=status), specs=specs)
        return waits_for(a_survey(state), new)

    assert told(folder) == "waits for old/1 to stop, which still has its data"
    assert told(folder, NodeStatus.SUSPECT) is None  # nothing starts there
    assert told(replace(folder, read_only=True)) is None
    assert told(replace(folder, source="/srv/other")) is None


def test_a_service_waits_for_a_volume_that_a_deleted_app_still_has() -> None:
    """The app has got another name, and its volume has one of its own."""
    named = replace(a_volume(), volume=VolumeSpec(name="data", outside_name="pg"))
    new = a_service(spec=a_service_spec(mounts=(named,)), opened=0)
    leaving = a_task(1, node="n1", desired=Desired.STOP, state=TaskState.STOPPING)
    leaving = replace(leaving, replica=leaving.replica._replace(app="store"))

    def told(left: Mount) -> str | None:
        specs = {(leaving.replica.owner, 1): a_service_spec(mounts=(left,)).task}
        return waits_for(a_survey(a_state_with(new, leaving, a_node("n1"), specs=specs)), new)

    assert told(named) == "waits for web/1 of store to stop, which still has its data"
    assert told(a_volume()) is None


def test_a_service_waits_for_the_old_tasks_of_one_that_has_given_it_a_volume() -> None:
    data = (a_volume(),)
    new = a_service(spec=a_service_spec(mounts=data), opened=0)
    task = a_task(1, "old/1", node="n1")
    specs = {(task.replica.owner, 1): a_service_spec("old", mounts=data).task}

    def told(old: Service) -> str | None:
        return waits_for(a_survey(a_state_with(new, old, task, a_node("n1"), specs=specs)), new)

    gave = a_service("old", spec=a_service_spec("old"), revision=2, release=2)
    shares = a_service("old", spec=a_service_spec("old", mounts=data))
    needs = (Dependency(service="web"),)
    follows = a_service("old", spec=a_service_spec("old", depends_on=needs), revision=2, release=2)
    waits = "waits for old/1 to stop, which still has its data"
    assert (told(gave), told(follows), told(shares)) == (waits, waits, None)


class _Counted(dict[ServiceKey, Service]):
    """Counts how often a service is looked up."""

    looks = 0

    def __getitem__(self, key: ServiceKey) -> Service:
        self.looks += 1
        return super().__getitem__(key)

    def get(self, key: ServiceKey, default: Any = None) -> Any:
        self.looks += 1
        return super().get(key, default)


def test_who_has_its_volumes_is_not_asked_of_all_others() -> None:
    """A pass took minutes for 300 databases, each of which depends on the one before it."""
    count = 40
    made = [
        a_service(
            f"db{number}",
            spec=a_service_spec(
                f"db{number}",
                mounts=(a_volume(f"data{number}"),),
                depends_on=(Dependency(service=f"db{number - 1}"),) if number else (),
            ),
            opened=0,
        )
        for number in range(count)
    ]
    state = a_state_with(*made)
    state.services = counted = _Counted(state.services)
    assert len(seen_by(dependencies, state)) == 1
    assert counted.looks <= 10 * count


def test_after_scaling_to_0_the_old_version_does_not_run_during_a_migration() -> None:
    def migrates(task: Task) -> Report | None:
        is_job = task.replica.service == "migrate"
        return Report(task=task.id, state=TaskState.RUNNING, ready=False) if is_job else None

    toy = Toy(nodes=1, behaviour=migrates)
    web = a_service_spec("web", replicas=1)
    toy.apply_app(web)
    toy.run(10)
    toy.apply_app(replace(web, replicas=0))
    toy.run(10)
    needs = (Dependency(service="migrate", condition=Condition.COMPLETED),)
    job = a_service_spec("migrate", replicas=1, mode=Mode.REPLICATED_JOB)
    toy.apply_app(a_service_spec("web", image="app:v2", replicas=1, depends_on=needs), job)
    toy.run(10)
    assert toy.living() == ["migrate/1@n1 r3 RUNNING"]


@pytest.mark.parametrize(
    ("restart", "expected"), [(RestartCondition.ANY, []), (RestartCondition.NONE, [WEB])]
)
def test_an_end_with_0_counts_as_healthy_only_if_the_service_is_meant_to_end(
    restart: RestartCondition, expected: list[ServiceKey]
) -> None:
    spec = a_service_spec("db", replicas=1, restart=RestartPolicy(condition=restart))
    assert opens(web(C.HEALTHY), a_service("db", spec=spec), ended(code=0)) == expected
