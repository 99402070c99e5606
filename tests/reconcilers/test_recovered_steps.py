"""A release that fails during the steps of a service, because of another one, and recovers."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Steering, SteerRollout
from controlplane.state.own_commands import SetRules
from controlplane.state.releases import ENDS_STEPS_RULES
from controlplane.state.tables import Task
from orb.ids import AppKey, Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import FailureAction, Placement, RestartPolicy, ServiceSpec, UpdateConfig
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.settling import Toy, failed

S = ReleaseStatus
SHOP = AppKey("default", "shop")
GOES_ON = UpdateConfig(failure_action=FailureAction.CONTINUE)


def web(image: str, *, approve: bool) -> ServiceSpec:
    """A service that exchanges all requests in one step, and restarts a failed task late."""
    canary = RolloutSpec(steps=(100,), bake_ms=Millis(60_000), approve=approve)
    late = RestartPolicy(delay_ms=Millis(60_000))
    spec = a_service_spec("web", replicas=1, task=a_task_spec(image=image), restart=late)
    return replace(spec, rollout=canary)


def living(toy: Toy) -> list[tuple[str, int]]:
    """The replica and revision of each wanted task."""
    return sorted(
        (task.replica.name, task.revision) for task in toy.state.tasks.values() if task.wanted
    )


def a_toy_after_a_failure(*, rules: int = ENDS_STEPS_RULES, approve: bool = False) -> Toy:
    """Release 2 has failed, as its new service `api` was late. `web` is at its step, and its old
    version keeps failing."""
    api = a_service_spec("api", replicas=1, update=GOES_ON)
    api = replace(api, rollout=RolloutSpec(deadline_ms=Millis(5_000)))
    toy = Toy()
    toy.state.rules = rules
    toy.apply_app(web("app:v1", approve=approve))
    toy.run(5)

    def behaves(task: Task) -> Report | None:
        if task.replica.service == "api":
            return is_ready(task, ready=False)
        has_successor = any(each.ready and each.revision == 2 for each in toy.state.tasks.values())
        return failed(task) if task.revision == 1 and has_successor else None

    toy.behaviour = behaves
    toy.apply_app(api, web("app:v2", approve=approve))
    toy.run(50, step_ms=1_000)
    assert (toy.release()[:2], living(toy)) == ((2, S.FAILED), [("api/1", 2), ("web/1", 2)])
    toy.behaviour = lambda task: failed(task) if task.revision == 1 else is_ready(task, ready=True)
    return toy


def is_ready(task: Task, *, ready: bool) -> Report | None:
    if task.state is TaskState.RUNNING and task.ready is ready:
        return None
    return Report(task=task.id, state=TaskState.RUNNING, ready=ready, container_id="c")


@pytest.mark.parametrize("approve", [False, True])
def test_no_older_version_returns_when_the_release_is_done_after_all(*, approve: bool) -> None:
    toy = a_toy_after_a_failure(approve=approve)

    toy.run(300, step_ms=1_000)

    assert (toy.release(), living(toy)) == ((2, S.DONE, ""), [("api/1", 2), ("web/1", 2)])


def test_an_old_version_that_can_start_again_replaces_a_canary_that_nobody_has_approved() -> None:
    toy = a_toy_after_a_failure(approve=True)
    toy.behaviour = lambda task: is_ready(task, ready=True)

    toy.run(300, step_ms=1_000)

    assert (toy.release()[:2], living(toy)) == ((2, S.FAILED), [("api/1", 2), ("web/1", 1)])


def test_a_good_canary_stays_if_the_old_version_has_crashed() -> None:
    """The old one may serve only briefly after a migration."""
    toy = a_toy_after_a_failure()
    toy.behaviour = lambda task: is_ready(task, ready=True)

    toy.run(300, step_ms=1_000)

    assert (toy.release(), living(toy)) == ((2, S.DONE, ""), [("api/1", 2), ("web/1", 2)])


@pytest.mark.parametrize("rules", [ENDS_STEPS_RULES - 1, ENDS_STEPS_RULES])
def test_a_resumed_release_ends_its_steps(rules: int) -> None:
    toy = a_toy_after_a_failure(rules=rules)

    toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    toy.run(300, step_ms=1_000)

    assert (toy.release(), living(toy)) == ((2, S.DONE, ""), [("api/1", 2), ("web/1", 2)])


def test_it_stays_failed_until_all_servers_end_its_steps() -> None:
    toy = a_toy_after_a_failure(rules=ENDS_STEPS_RULES - 1)

    toy.run(300, step_ms=1_000)
    assert (toy.release()[:2], living(toy)) == ((2, S.FAILED), [("api/1", 2), ("web/1", 2)])

    toy.do(SetRules(rules=ENDS_STEPS_RULES))
    toy.run(5)
    assert (toy.release(), living(toy)) == ((2, S.DONE, ""), [("api/1", 2), ("web/1", 2)])


def test_a_release_in_steps_starts_a_service_whose_only_node_is_off() -> None:
    pinned = web("app:v1", approve=False)
    there = replace(pinned.task, placement=Placement(constraints=("node.hostname == n1",)))
    toy = Toy()
    toy.apply_app(replace(pinned, task=there))
    toy.run(5)
    toy.silent.append("n1")
    toy.run(120, step_ms=1_000)

    toy.apply_app(web("app:v2", approve=False))
    toy.run(120, step_ms=1_000)

    assert (toy.release(), living(toy)) == ((2, S.DONE, ""), [("web/1", 2)])
