"""A task fails its health check while a release, a drain or autoscaling waits."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.unhealthy import fail_together, likely_causes
from controlplane.state.commands import ReportTasks
from controlplane.state.cordons import IN_DRAINS_RULES
from orb.autoscale import Autoscale
from orb.lifecycle import Availability, Desired, ReleaseStatus, TaskState
from orb.spec import Dependency, Placement, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import NOW, a_service, a_service_spec, a_task, a_task_spec, a_volume
from tests.reconcilers.test_steps import CANARY, a_toy
from tests.reconcilers.test_unhealthy import LATER, a_state, a_web, ended, was_ready


def in_release(status, *records):
    state = a_state(*records)
    for releases in state.releases.values():
        releases.update({number: replace(one, status=status) for number, one in releases.items()})
    return state


def served(number, for_ms=3_600_000):
    return replace(was_ready(number), unready_since=NOW + for_ms)


@pytest.mark.parametrize("status", list(ReleaseStatus))
def test_a_redis_that_has_lasted_runs_on_in_any_release(status):
    redis = a_service(spec=a_service_spec(replicas=1, image="redis", mounts=(a_volume(),)))
    assert ended(in_release(status, redis, served(1)), 1) == []
    early = ended(in_release(status, redis, served(1, for_ms=1)), 1)
    assert early == ([] if status is ReleaseStatus.DONE else [1])


@pytest.mark.parametrize(
    ("status", "expected"),
    [(ReleaseStatus.ROLLING, [1, 2, 3]), (ReleaseStatus.PAUSED, [1]), (ReleaseStatus.FAILED, [1])],
)
def test_in_a_held_release_replicas_that_have_lasted_do_not_all_stop(status, expected):
    assert ended(in_release(status, *map(served, (1, 2, 3))), 1, 2, 3) == expected


@pytest.mark.parametrize(
    ("update", "beside", "waiting", "expected"),
    [
        (None, (), [a_task(9, "web/1")], []),
        (UpdateConfig(order=UpdateOrder.STOP_FIRST), (), [], []),
        (None, (7,), [], []),
        (None, (), [], [1]),
    ],
)
def test_a_task_that_a_drain_has_not_moved_runs_on(update, beside, waiting, expected):
    web = a_service(spec=a_service_spec(replicas=1, update=update))
    state = a_state(web, replace(was_ready(1), beside=beside), *waiting)
    state.nodes["n1"] = replace(state.nodes["n1"], availability=Availability.DRAINING)
    assert ended(state, 1) == expected


def test_a_redis_is_ended_while_its_steps_watch_it():
    spec = a_service_spec(replicas=2, image="redis:1", mounts=(a_volume(),))
    toy = a_toy(replace(spec, rollout=replace(CANARY, bake_ms=600_000)))
    task = replace(spec.task, container=replace(spec.task.container, image="redis:2"))
    toy.apply_app(replace(spec, task=task, rollout=replace(CANARY, bake_ms=600_000)))
    toy.run(120, 2_000)
    (new,) = (one for one in toy.state.tasks.values() if one.revision == 2)
    toy.do(ReportTasks(node=new.node, reports=(Report(task=new.id, state=TaskState.RUNNING),)))
    assert ended(toy.state, new.id, since=toy.now, now=toy.now) == [new.id]


@pytest.mark.parametrize("waiting", [[], [a_task(9, "web/1")]])
def test_a_database_on_a_drained_node_is_replaced_there(waiting):
    web = a_service(spec=a_service_spec(replicas=1, mounts=(a_volume(),)))
    state = a_state(web, was_ready(1), *waiting)
    key = state.tasks[1].replica
    state.replicas[key] = replace(state.replicas[key], home="n1")
    state.nodes["n1"] = replace(state.nodes["n1"], availability=Availability.DRAINING)
    state.rules = IN_DRAINS_RULES
    assert ended(state, 1) == [1]
    state.rules = IN_DRAINS_RULES - 1  # it could not start there before all servers are upgraded
    assert ended(state, 1) == []


@pytest.mark.parametrize(
    ("desired", "expected"), [(None, [1]), (Desired.STOP, [1]), (Desired.RUN, [])]
)
def test_only_the_successor_of_a_failed_task_is_a_test_while_it_waits_for_room(desired, expected):
    before = a_task(2, "web/2", node="n1", state=TaskState.FAILED, desired=desired)
    tasks = [*([] if desired is None else [before]), a_task(3, "web/2", created_at=LATER)]
    state = a_state(a_web(2), was_ready(1), *tasks)
    (web,) = state.services.values()
    assert (ended(state, 1), fail_together(state, web)) == (expected, not expected)


@pytest.mark.parametrize(
    ("autoscale", "causes"), [(Autoscale(least=0, most=2), []), (None, ["pdf"])]
)
def test_a_service_that_sleeps_is_no_likely_cause(autoscale, causes):
    web = a_service(spec=replace(a_service_spec(), depends_on=(Dependency(service="pdf"),)))
    pdf = a_service("pdf", spec=replace(a_service_spec("pdf", replicas=0), autoscale=autoscale))
    assert likely_causes(a_state(web, pdf), web) == causes


@pytest.mark.parametrize(
    ("home", "waiting", "expected"),
    [("n1", [], []), ("n2", [], [1]), (None, [a_task(9, "web/1")], []), (None, [], [1])],
)
def test_a_task_whose_node_has_lost_a_label_ends_only_if_it_can_move(home, waiting, expected):
    placement = Placement(constraints=("node.labels.disk == ssd",))
    task = a_task_spec(placement=placement, mounts=(a_volume(),) if home else ())
    state = a_state(a_service(spec=a_service_spec(replicas=1, task=task)), was_ready(1), *waiting)
    key = state.tasks[1].replica
    state.replicas[key] = replace(state.replicas[key], home=home)
    assert ended(state, 1) == expected
