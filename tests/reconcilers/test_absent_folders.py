"""A limited restart policy, and a bound folder whose node is off."""

from dataclasses import replace

import pytest

from controlplane.state.last_tasks import gets_no_next_task
from controlplane.state.tables import Task
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import FailureAction, Port, RestartPolicy, UpdateConfig
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_shared_folders import DATA, NEVER, without_paths

ONCE = RestartPolicy(attempts_max=1)


def without_its_node(toy: Toy, policy: RestartPolicy) -> str:
    """Run a server with a bound folder, and switch its node off for a while; return that."""
    without_paths(toy)
    server = a_task_spec(mounts=(DATA,), ports=(Port(target=80),))
    toy.apply_app(a_service_spec(replicas=1, task=server, restart=policy))
    toy.run(30)
    (node,) = toy.where("web/1")
    toy.silent.append(NodeName(node))
    toy.run(300, step_ms=1000)
    return node


def is_given_up(toy: Toy) -> bool:
    (key,) = toy.state.replicas
    return gets_no_next_task(toy.state, toy.state.services[key.owner], key)


@pytest.mark.parametrize("policy", [ONCE, replace(ONCE, window_ms=Millis(3_600_000))])
@pytest.mark.parametrize("nodes", [2, 4, 23])
def test_a_replica_outlasts_a_reboot_of_the_node_with_its_folder(
    nodes: int, policy: RestartPolicy
) -> None:
    toy = Real(nodes=nodes)
    node = without_its_node(toy, policy)
    assert (toy.living(), is_given_up(toy)) == ([], False)
    toy.silent.clear()
    toy.run(70)
    assert toy.living() == [f"web/1@{node} r1 RUNNING"]


def test_so_does_one_without_restarts() -> None:
    toy = Real(nodes=3)
    node = without_its_node(toy, NEVER)
    assert (toy.living(), is_given_up(toy)) == ([], False)
    toy.silent.clear()
    toy.run(70)
    assert toy.living() == [f"web/1@{node} r1 RUNNING"]


def test_one_without_restarts_runs_only_once_on_a_node_that_has_got_the_folder() -> None:
    toy, tried = Real(nodes=2), set[TaskId]()
    without_its_node(toy, NEVER)

    def crashes(task: Task) -> Report:
        tried.add(task.id)
        return Report(task=task.id, state=TaskState.FAILED, exit_code=1)

    toy.behaviour = crashes
    toy.run(300, step_ms=1000)
    assert (len(tried), is_given_up(toy)) == (1, True)


@pytest.mark.parametrize("nodes", [2, 6])
@pytest.mark.parametrize("action", [FailureAction.PAUSE, FailureAction.ROLLBACK])
def test_a_migration_that_was_reported_as_failed_does_not_run_when_its_node_returns(
    nodes: int, action: FailureAction
) -> None:
    toy, runs = Real(nodes=nodes), list[str | None]()
    without_paths(toy)
    looks, spec = toy.behaviour, a_service_spec(replicas=1, mounts=(DATA,))
    spec = replace(spec, restart=NEVER, update=UpdateConfig(failure_action=action))

    def completes(task: Task) -> Report | None:
        if task.state is not TaskState.RUNNING:
            return looks(task)
        runs.append(task.node)
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)

    toy.behaviour = completes
    toy.apply_app(spec)
    toy.run(60, step_ms=2000)
    toy.silent.append(str(runs[0]))
    toy.run(30, step_ms=2000)
    changed = a_service_spec(mounts=(DATA, replace(DATA, target="/also")))
    toy.apply_app(replace(spec, task=changed.task))
    toy.run(300, step_ms=2000)
    toy.silent.clear()
    toy.run(120, step_ms=2000)
    # The app has nothing else, so a rollback would only repeat the first run.
    status = ReleaseStatus.PAUSED if action is FailureAction.PAUSE else ReleaseStatus.FAILED
    assert (len(runs), toy.release()[1]) == (1, status)


def test_it_asks_the_other_nodes_as_rarely_as_one_without_a_limit() -> None:
    limited, unlimited = Real(nodes=3), Real(nodes=3)
    without_its_node(limited, ONCE)
    without_its_node(unlimited, RestartPolicy())
    assert limited.log == unlimited.log


@pytest.mark.parametrize(("is_back", "tries"), [(True, 2), (False, 1)])
def test_a_program_that_crashes_then_still_uses_up_its_attempts(
    tries: int, *, is_back: bool
) -> None:
    """Also on a node that has got the folder since, before it is reported as running."""
    toy, tried = Real(nodes=2), set[TaskId]()
    without_its_node(toy, ONCE)

    def crashes(task: Task) -> Report:
        tried.add(task.id)
        return Report(task=task.id, state=TaskState.FAILED, exit_code=1)

    toy.behaviour = crashes
    if is_back:
        toy.silent.clear()
    toy.run(300, step_ms=1000)
    assert (len(tried), is_given_up(toy)) == (tries, True)


def crashing(toy: Toy, revision: int) -> set[TaskId]:
    """Let the tasks of a revision crash where they have their paths; return these."""
    crashed, looks = set[TaskId](), toy.behaviour

    def behaviour(task: Task) -> Report | None:
        if (report := looks(task)) or task.revision != revision:
            return report
        crashed.add(task.id)
        return failed(task)

    toy.behaviour = behaviour
    return crashed


def test_answers_of_many_other_nodes_do_not_displace_its_crashes() -> None:
    toy, spec = Real(nodes=22), a_service_spec(replicas=1, mounts=(DATA,))
    without_paths(toy)
    toy.apply_app(replace(spec, restart=RestartPolicy(attempts_max=10)))
    toy.run(100, step_ms=5000)
    crashed = crashing(toy, 1)
    toy.run(7200, step_ms=30_000)
    assert (len(crashed), is_given_up(toy)) == (11, True)


@pytest.mark.parametrize("attempts", [1, 3, 10])
@pytest.mark.parametrize("nodes", [2, 4])
def test_the_old_version_of_a_paused_release_outlasts_the_reboot(nodes: int, attempts: int) -> None:
    """Meanwhile it asks the other nodes about once a minute."""
    toy, spec = Real(nodes=nodes), a_service_spec(replicas=1, mounts=(DATA,))
    update = UpdateConfig(failure_action=FailureAction.PAUSE)
    spec = replace(spec, restart=RestartPolicy(attempts_max=attempts), update=update)
    without_paths(toy)
    toy.apply_app(spec)
    toy.run(60, step_ms=2000)
    (node,) = toy.where("web/1")
    crashing(toy, 2)
    changed = a_service_spec(mounts=(DATA, replace(DATA, target="/also")))
    toy.apply_app(replace(spec, task=changed.task))
    toy.run(100, step_ms=2000)
    toy.silent.append(node)
    toy.run(300, step_ms=2000)
    toy.log.clear()
    toy.run(300, step_ms=2000)
    assert toy.log.count("CreateTasks") <= 10
    toy.silent.clear()
    toy.run(70, step_ms=2000)
    assert (toy.living(), toy.release()[1]) == ([f"web/1@{node} r1 RUNNING"], ReleaseStatus.PAUSED)
