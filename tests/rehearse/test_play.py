"""What a change would do, played through on a copy of the state."""

from dataclasses import replace

import pytest

from controlplane.rehearse.outcome import plan_of
from controlplane.rehearse.play import play
from controlplane.state import snapshots
from controlplane.state.commands import (
    ApplyApp,
    Refusal,
    Refused,
    SetAvailability,
    Single,
    Steering,
    SteerRollout,
    UndoRelease,
)
from controlplane.state.tables import Task
from orb.cluster import Amounts, PlannedReplica, PlanView
from orb.ids import AppKey, Millis, NodeName
from orb.lifecycle import Availability, TaskState
from orb.spec import (
    Condition,
    Dependency,
    FailureAction,
    Mode,
    Port,
    Priority,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import (
    a_service_spec,
    a_task_spec,
    a_volume,
    an_app_spec,
    some_resources,
)
from tests.reconcilers.settling import Toy, failed, runs_well
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_stopped_engine import STOP_FIRST, stop_engine
from tests.reconcilers.test_taken_room import running, sized

SHOP = AppKey("default", "shop")


def applied(*services: ServiceSpec) -> ApplyApp:
    return ApplyApp(environment="default", spec=an_app_spec(*services))


def planned(toy: Toy, command: Single) -> PlanView:
    """The plan; what it was made from is the same as before."""
    before = b"".join(snapshots.chunks(toy.state))
    course = play(toy.state, command, SHOP, toy.now)
    assert not isinstance(course.answer, Refused), course.answer
    assert b"".join(snapshots.chunks(toy.state)) == before
    return plan_of(course)


def a_toy(*services: ServiceSpec, nodes: int = 3) -> Toy:
    toy = Toy(nodes=nodes)
    if services:
        toy.apply_app(*services)
        toy.run(60)
    return toy


def fates(plan: PlanView) -> list[tuple[str, str, bool, bool]]:
    """Name, verb, whether it is somewhere then, and whether it is somewhere now."""
    return [(r.name, r.verb, bool(r.node), bool(r.from_node)) for r in plan.replicas]


def test_a_new_app_would_be_placed_by_the_real_scheduler() -> None:
    plan = planned(a_toy(), applied(a_service_spec(replicas=2)))
    assert plan.release == 0
    assert plan.changes == ("web: added, 2 x app:v1",)
    assert fates(plan) == [("web/1", "create", True, False), ("web/2", "create", True, False)]
    assert {replica.node for replica in plan.replicas} <= {"n1", "n2", "n3"}
    assert (plan.lacking, plan.down, plan.surge_tasks) == ((), (), 0)


def test_a_plan_of_what_is_there_already_is_empty() -> None:
    toy = a_toy(a_service_spec(replicas=2))
    assert planned(toy, applied(a_service_spec(replicas=2))) == PlanView(
        environment="default", app="shop", release=1, changed=False
    )


def test_an_update_replaces_each_replica_and_needs_room_for_one_more() -> None:
    toy = a_toy(a_service_spec(replicas=3))
    plan = planned(toy, applied(a_service_spec(replicas=3, image="app:v2")))
    assert fates(plan) == [(f"web/{n}", "replace", True, True) for n in (1, 2, 3)]
    assert (plan.surge_tasks, plan.surge) == (1, Amounts(cpus=0.1, memory_bytes=64 * 1024**2))
    assert (plan.down, plan.kept) == ((), 0)


def test_a_canary_needs_the_surge_of_its_largest_step() -> None:
    stepped = replace(a_service_spec(replicas=4), rollout=RolloutSpec(steps=(25, 100)))
    toy = a_toy(stepped)
    changed = replace(a_service_spec(replicas=4, image="app:v2"), rollout=stepped.rollout)
    plan = planned(toy, applied(changed))
    assert len(plan.replicas) == 4
    assert plan.surge_tasks == 4


def test_scaling_keeps_what_is_there() -> None:
    toy = a_toy(a_service_spec(replicas=3))
    plan = planned(toy, applied(a_service_spec(replicas=2)))
    assert plan.replicas == (
        PlannedReplica(
            name="web/3", service="web", verb="remove", from_node=plan.replicas[0].from_node
        ),
    )
    assert plan.kept == 2


def test_what_would_not_fit_is_said_with_the_reason() -> None:
    toy = a_toy(a_service_spec(replicas=1))
    large = a_service_spec(replicas=2, needs=some_resources(cpus=100))
    plan = planned(toy, applied(large))
    assert len(plan.lacking) == 1
    assert plan.lacking[0].startswith("web/")
    assert "of 3 nodes: " in plan.lacking[0]
    assert plan.down == ()
    assert {replica.name: replica.node for replica in plan.replicas} == {"web/1": "", "web/2": ""}


def test_an_update_that_gets_stuck_counts_each_replica_once() -> None:
    toy = a_toy(a_service_spec(replicas=3), a_service_spec("api", replicas=2))
    for name in ("n1", "n2", "n3"):
        toy.do(SetAvailability(node=NodeName(name), availability=Availability.CORDONED))
    new = a_service_spec(replicas=3, image="app:v2")
    plan = planned(toy, applied(new, a_service_spec("api", replicas=2)))
    assert fates(plan) == [("web/1", "replace", False, True)]
    assert plan.kept == 4
    assert plan.notes == ("the release would not finish in the present state",)


def test_who_waits_already_is_no_consequence_of_the_change() -> None:
    large = a_service_spec("big", replicas=1, needs=some_resources(cpus=100))
    toy = a_toy(a_service_spec(replicas=1), large)
    plan = planned(toy, applied(a_service_spec(replicas=1, image="app:v2"), large))
    assert ([name for name, *_ in fates(plan)], plan.lacking) == (["web/1"], ())
    assert plan.notes[0].startswith("big/1 would wait as now: 3 of 3 nodes: ")


def test_that_a_job_would_run_again_is_said() -> None:
    job = a_service_spec("migrate", replicas=1, mode=Mode.REPLICATED_JOB)
    toy = a_toy(a_service_spec(replicas=1))
    assert planned(toy, applied(a_service_spec(replicas=1), job)).notes == ()
    toy.apply_app(a_service_spec(replicas=1), job)
    toy.behaviour = lambda task: completed(task) if task.replica.service == "migrate" else None
    toy.run(60)
    again = a_service_spec("migrate", replicas=1, mode=Mode.REPLICATED_JOB, image="app:v2")
    plan = planned(toy, applied(a_service_spec(replicas=1), again))
    assert plan.notes == ("migrate is a job and would run again",)
    becomes_one = a_service_spec(replicas=1, mode=Mode.REPLICATED_JOB, image="app:v2")
    assert planned(toy, applied(becomes_one, job)).notes == ()


def completed(task: Task) -> Report:
    return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c1")


def test_a_service_that_becomes_global_or_is_so_no_more_goes_on_serving() -> None:
    toy = a_toy(a_service_spec(replicas=2))
    everywhere = a_service_spec(mode=Mode.GLOBAL)
    plan = planned(toy, applied(everywhere))
    assert (fates(plan), plan.kept, plan.down) == ([("web/3", "create", True, False)], 2, ())
    toy.apply_app(everywhere)
    toy.run(60)
    plan = planned(toy, applied(a_service_spec(replicas=2)))
    assert (fates(plan), plan.kept, plan.down) == ([("web/3", "remove", False, True)], 2, ())


def test_what_has_failed_before_is_remembered() -> None:
    toy = a_toy(a_service_spec(replicas=1))
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    toy.apply_app(a_service_spec(replicas=1, image="app:v2"))
    toy.run(120)
    toy.behaviour = runs_well
    plan = planned(toy, applied(a_service_spec(replicas=1, image="app:v2")))
    (note,) = plan.notes
    assert note.startswith("release 2 wanted the same and has failed: web/1 failed")
    assert planned(toy, applied(a_service_spec(replicas=1, image="app:v3"))).notes == ()


def test_data_and_stop_first_go_down_and_it_is_said_why() -> None:
    db = a_service_spec("db", replicas=1, mounts=(a_volume(),))
    order = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    toy = a_toy(db, a_service_spec(replicas=2, update=order))
    plan = planned(
        toy,
        applied(
            a_service_spec("db", replicas=1, mounts=(a_volume(),), image="app:v2"),
            a_service_spec(replicas=2, update=order, image="app:v2"),
        ),
    )
    stops = "the old task stops before the new one starts"
    assert plan.down == (
        f"db/1: {stops}: with a volume there is only one at a time",
        f"web/1, web/2: one after the other, {stops}: `order: stop-first`",
    )


@pytest.mark.parametrize(
    ("old", "new", "parallelism", "told"),
    [
        (3, 3, 0, "web/1, web/2, web/3: all at once"),
        (2, 2, 2, "web/1, web/2: all at once"),
        (3, 3, 2, "web/1, web/2, web/3: 2 at a time"),
        (4, 2, 1, "web/1, web/2: one after the other"),
        (80, 80, 1, "web/1, web/2, web/3, web/4, web/5 and 75 more: one after the other"),
    ],
)
def test_how_many_replicas_are_down_together_is_said(
    old: int, new: int, parallelism: int, told: str
) -> None:
    order = UpdateConfig(order=UpdateOrder.STOP_FIRST, parallelism=parallelism)
    toy = a_toy(a_service_spec(replicas=old, update=order))
    plan = planned(toy, applied(a_service_spec(replicas=new, update=order, image="app:v2")))
    assert plan.down == (
        f"{told}, the old task stops before the new one starts: `order: stop-first`",
    )


def test_a_service_that_left_the_file_is_gone_and_that_is_said() -> None:
    toy = a_toy(a_service_spec(replicas=1), a_service_spec("db", replicas=1))
    plan = planned(toy, applied(a_service_spec(replicas=1)))
    assert plan.changes == ("db: removed",)
    assert fates(plan) == [("db/1", "remove", False, True)]
    assert plan.down == ("db: the service is removed",)


def test_a_service_that_another_one_replaces_is_not_down_unless_it_has_to_go_first() -> None:
    task = a_task_spec(ports=(Port(target=80, published=8080),))
    toy = a_toy(a_service_spec("web", replicas=1, task=task))
    plan = planned(toy, applied(a_service_spec("front", replicas=1, task=task)))
    assert (plan.down, plan.surge_tasks) == ((), 1)

    container = replace(task.container, mounts=(a_volume(),))
    task = replace(task, container=container)
    toy = a_toy(a_service_spec("web", replicas=1, task=task))
    plan = planned(toy, applied(a_service_spec("front", replicas=1, task=task)))
    assert plan.down == ("web: the service is removed first; front replaces it when ready",)


def test_jobs_global_services_and_dependencies_play_too() -> None:
    job = a_service_spec("migrate", replicas=1, mode=Mode.REPLICATED_JOB)
    everywhere = a_service_spec("agent", mode=Mode.GLOBAL)
    after = (Dependency(service="migrate", condition=Condition.COMPLETED),)
    web = a_service_spec(replicas=1, depends_on=after)
    plan = planned(a_toy(), applied(job, everywhere, web))
    assert [replica.name for replica in plan.replicas] == [
        "agent/1",
        "agent/2",
        "agent/3",
        "migrate/1",
        "web/1",
    ]
    assert plan.lacking == plan.notes == ()


def test_an_undo_can_be_planned() -> None:
    toy = a_toy(a_service_spec(replicas=2))
    toy.apply_app(a_service_spec(replicas=2, image="app:v2"))
    toy.run(60)
    plan = planned(toy, UndoRelease(app=SHOP))
    assert plan.changes == ("web: image app:v2 -> app:v1",)
    assert len(plan.replicas) == 2


def test_where_nothing_is_replaced_nothing_is_said_of_how_many_at_once() -> None:
    toy = a_toy(a_service_spec(replicas=2), nodes=4)
    assert planned(toy, applied(a_service_spec(replicas=120))).notes == ()


def test_a_change_that_would_be_refused_is_refused() -> None:
    toy = a_toy(a_service_spec(replicas=2))
    late = replace(applied(a_service_spec(replicas=3)), expected_release=7)
    course = play(toy.state, late, SHOP, toy.now)
    assert course.answer == Refused("shop is at release 1, not 7", kind=Refusal.OUTDATED)


def test_a_rollout_of_many_is_played_through_in_larger_steps_and_that_is_said() -> None:
    toy = a_toy(a_service_spec(replicas=120), nodes=4)
    plan = planned(toy, applied(a_service_spec(replicas=120, image="app:v2")))
    assert len(plan.replicas) == 120
    assert plan.notes == (
        "simulated with more replicas at a time than will be replaced: the release needs less room",
    )


def test_what_a_paused_release_would_get_is_shown() -> None:
    toy = a_toy(a_service_spec(replicas=3))
    toy.apply_app(a_service_spec(replicas=3, image="app:v2"))
    toy.run(1)
    toy.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    plan = planned(toy, applied(a_service_spec(replicas=5, image="app:v2")))
    added = [("web/4", "create", True, False), ("web/5", "create", True, False)]
    assert [fate for fate in fates(plan) if fate[1] == "create"] == added
    again = planned(toy, applied(a_service_spec(replicas=3, image="app:v2")))
    assert (plan.release, plan.next_release, again.next_release) == (2, 3, 2)


def test_a_version_that_fits_nowhere_is_said_though_the_old_one_stays() -> None:
    database = a_service_spec("db", replicas=1, mounts=(a_volume(),))
    toy = a_toy(database)
    large = a_service_spec("db", replicas=1, mounts=(a_volume(),), needs=some_resources(cpus=900))
    plan = planned(toy, applied(large))
    [why] = plan.lacking
    assert "place for the new db/1, so the old one stays: it reserves more than n1" in why
    assert (fates(plan), plan.down) == ([("db/1", "replace", False, True)], ())


def test_a_migration_that_others_wait_for_is_assumed_to_succeed() -> None:
    once = RestartPolicy(condition=RestartCondition.NONE)
    migrate = a_service_spec("migrate", replicas=1, restart=once)
    waits = Dependency(service="migrate", condition=Condition.COMPLETED)
    web = a_service_spec("web", replicas=1, depends_on=(waits,))

    plan = planned(a_toy(), applied(migrate, web))

    assert fates(plan) == [("migrate/1", "create", True, False), ("web/1", "create", True, False)]
    assert (plan.lacking, plan.notes) == ((), ())


def test_what_stopped_after_a_good_release_would_start_again() -> None:
    once = replace(
        a_service_spec(replicas=2), restart=RestartPolicy(condition=RestartCondition.NONE)
    )
    toy = a_toy(once)
    toy.behaviour = lambda task: failed(task) if task.replica.number == 1 else None
    toy.run(60)
    plan = planned(toy, applied(once))
    assert plan.changes == ("web had stopped, and is started again",)
    assert (fates(plan), plan.kept) == ([("web/1", "create", True, False)], 1)


@pytest.mark.parametrize("action", list(FailureAction))
def test_what_would_not_fit_is_said_although_the_deadline_is_short(action: FailureAction) -> None:
    web = a_service_spec(replicas=1)
    big = a_service_spec(
        replicas=1, needs=some_resources(cpus=70), update=UpdateConfig(failure_action=action)
    )
    patient = planned(a_toy(web), applied(replace(big, rollout=RolloutSpec())))
    hasty = replace(big, rollout=RolloutSpec(deadline_ms=Millis(60_000)))

    plan = planned(a_toy(web), applied(hasty))

    assert patient.lacking
    assert replace(plan, changes=patient.changes) == patient


@pytest.mark.parametrize(
    ("nodes", "then"), [(1, "finds no other node"), (2, "moves")], ids=["waits", "moves"]
)
def test_a_displaced_replica_of_the_same_app_is_not_said_to_be_updated(
    nodes: int, then: str
) -> None:
    worker = sized("worker", 40, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
    api = sized("api", 40, on="n1", priority=Priority.HIGH)
    plan = planned(running(worker, nodes=nodes), applied(worker, api))
    assert plan.down == (f"worker/1: makes room for a higher priority, and {then}",)


def test_a_replica_that_waits_for_its_engine_is_not_said_to_lack_a_node() -> None:
    toy = stop_engine(a_service_spec(replicas=1, update=STOP_FIRST), ready=True)
    plan = planned(toy, applied(a_service_spec(replicas=1, image="app:v2", update=STOP_FIRST)))
    assert ([(one.name, one.verb) for one in plan.replicas], plan.kept) == (
        [("web/1", "replace")],
        0,
    )
    assert (plan.lacking, plan.notes) == (
        (),
        (
            "web/1 waits for the engine of n1 to answer",
            "the release would not finish in the present state",
        ),
    )


@pytest.mark.parametrize(("replicas", "is_down"), [(1, True), (2, False)])
def test_a_rename_on_full_nodes_is_down_only_with_a_single_replica(replicas, is_down) -> None:
    task = a_task_spec(ports=(Port(target=80, published=8080),), needs=some_resources(cpus=60))
    toy = Real(nodes=replicas)
    toy.apply_app(a_service_spec("web", replicas=replicas, task=task))
    toy.run(60, 4_000)
    plan = planned(toy, applied(a_service_spec("front", replicas=replicas, task=task)))
    down = "web: the service is removed first; front replaces it when ready"
    assert plan.down == (down,) * is_down
