"""Each replica of a service that autoscales gets its sidecars."""

from dataclasses import replace
from random import Random

import pytest

from controlplane.dispatcher.routes import Routes
from controlplane.state.apply import apply
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import (
    Answer,
    Applied,
    ApplyApp,
    Command,
    Entry,
    Refused,
    ReportTasks,
    ScaleService,
    Steering,
    UndoRelease,
)
from controlplane.state.former_revisions import app_spec_of
from controlplane.state.scaling import of_sidecar
from controlplane.state.tables import Task
from orb.autoscale import Autoscale
from orb.ids import Millis, NodeName, ServiceKey
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    FailureAction,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
)
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import an_app_spec, joining
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import newest
from tests.reconcilers.test_sidecars import SIDE, STOPS_FIRST, WITH_DATA, changed, vpn
from tests.reconcilers.test_sidecars_in_steps import SHOP, VPN, Canary

AUTOSCALE = Autoscale(least=0, most=6, requests=50.0)
STEPS = RolloutSpec(steps=(50, 100), approve=True, bake_ms=Millis(5_000))
OF_SIDE = ServiceKey(*SHOP, "side")
SIDES = pytest.mark.parametrize("side", [SIDE, STOPS_FIRST], ids=["plain", "stops first"])


def owner(image: str = "vpn:v1", rollout: RolloutSpec | None = None) -> ServiceSpec:
    return replace(vpn(image), autoscale=AUTOSCALE, rollout=rollout)


class Scaled(Canary):
    """A service that autoscales; its sidecar needs 3 s to become ready."""

    def start(self, *sidecars: ServiceSpec, service: ServiceSpec | None = None) -> Scaled:
        self.broken, self.routed_at = set(), 0
        self.needs_side = self.side_is_stuck = False
        self.behaviour, self.stops_slowly = self.behave, True
        self.apply_app(service or owner(), *sidecars)
        self.wait(20)
        return self

    def behave(self, task: Task) -> Report:
        is_bad = self.state.spec_of(task).container.image == "vpn:bad"
        return failed(task) if is_bad else super().behave(task)

    def wait(self, seconds: int) -> None:
        self.run(seconds, step_ms=1_000)

    def choose(self, count: int) -> None:
        self.do(ChooseReplicas(service=VPN, old=self.counts()["vpn"], new=count))

    def counts(self) -> dict[str, int]:
        return {key.service: one.spec.replicas for key, one in self.state.services.items()}

    def ask(self, command: Command) -> Answer:
        entry = Entry(command=command, now=self.now, author="test")
        return apply(self.state, entry, self.state.index + 1)


def complete(count: int, revision: int = 1) -> list[str]:
    return [f"{number} r{revision}+" for number in range(1, count + 1)]


@SIDES
def test_added_replicas_get_requests_once_their_sidecars_are_ready(side: ServiceSpec) -> None:
    cluster = Scaled().start(side)
    for count in (5, 2, 6, 1):
        cluster.choose(count)
        assert cluster.misses(15) == 0
        assert (cluster.pairs(), cluster.numbers()) == (complete(count), [*range(1, count + 1)])
        assert len(cluster.living()) == 2 * count
    assert cluster.release() == (1, ReleaseStatus.DONE, "")


def test_a_sidecar_that_fails_in_an_added_replica_holds_up_nothing() -> None:
    cluster = Scaled().start(SIDE)
    cluster.behaviour = lambda t: failed(t) if t.replica.name == "side/2" else cluster.behave(t)
    cluster.choose(2)
    cluster.misses(90)
    assert (cluster.numbers(), cluster.release()) == ([1, 2], (1, ReleaseStatus.DONE, ""))


def test_only_sidecars_that_may_be_copied_follow() -> None:
    cluster = Scaled().start(
        SIDE,
        joining("inner", "side", replicas=2),
        joining("off", "vpn", replicas=0),
        replace(WITH_DATA, name="data"),
        joining("beside", "data", replicas=1),
        replace(SIDE, name="once", restart=RestartPolicy(condition=RestartCondition.NONE)),
        replace(SIDE, name="own", autoscale=Autoscale(most=1, requests=1.0)),
    )
    cluster.choose(4)
    kept = {"off": 0, "data": 1, "beside": 1, "once": 1, "own": 1}
    assert cluster.counts() == {"vpn": 4, "side": 4, "inner": 4, **kept}
    assert [*of_sidecar(cluster.state, cluster.state.services[OF_SIDE])] == [
        "it has as many replicas as vpn, which autoscales"
    ]


def test_an_unchanged_manifest_changes_nothing_and_a_release_keeps_the_sidecars() -> None:
    cluster = Scaled().start(SIDE)
    cluster.choose(4)
    cluster.wait(10)
    same = ApplyApp(environment="default", spec=an_app_spec(owner(), SIDE))
    assert cluster.do(same) == Applied(number=1, changed=False)
    assert cluster.do(replace(same, spec=an_app_spec(owner(), changed(SIDE)))) == Applied(
        number=2,
        details=(
            "side: image app:v1 -> side:v2",
            "side: has as many replicas as vpn, now 4",
            "vpn: keeps the 4 replicas that autoscaling has chosen",
        ),
    )
    assert cluster.misses(90) == 0
    assert (cluster.pairs(), cluster.release()) == (complete(4), (2, ReleaseStatus.DONE, ""))


@SIDES
def test_they_follow_through_a_canary_an_undo_a_rollback_and_a_drain(side: ServiceSpec) -> None:
    cluster = Scaled().start(side)
    cluster.choose(2)
    cluster.wait(10)
    cluster.apply_app(owner("vpn:v2", STEPS), side)
    cluster.wait(30)
    cluster.choose(4)
    assert (cluster.misses(40), cluster.shares()) == (0, {1: 50, 2: 50})
    for _ in STEPS.steps:
        cluster.steer(Steering.PROMOTE)
        cluster.wait(45)
    assert (cluster.pairs(), cluster.release()) == (complete(4, 2), (2, ReleaseStatus.DONE, ""))
    cluster.do(UndoRelease(app=SHOP))
    cluster.wait(90)
    cluster.apply_app(owner("vpn:bad"), side)
    cluster.choose(5)
    cluster.wait(90)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.wait(90)
    assert (cluster.pairs(), cluster.release()) == (complete(5, 3), (5, ReleaseStatus.DONE, ""))
    assert not cluster.state.tasks_at(NodeName("n1"))


def test_a_sidecar_that_a_release_removes_follows_until_it_is_done() -> None:
    cluster = Scaled().start(SIDE)
    cluster.choose(3)
    cluster.apply_app(owner("vpn:v2", STEPS))
    cluster.choose(4)
    assert cluster.counts() == {"vpn": 4, "side": 4}
    assert app_spec_of(cluster.state, OF_SIDE) == an_app_spec(owner(), SIDE)


def test_a_sidecar_returns_with_a_service_that_had_no_replica() -> None:
    cluster = Scaled().start(SIDE)
    cluster.choose(0)
    cluster.wait(20)
    assert cluster.pairs() == []
    cluster.choose(3)
    cluster.wait(20)
    assert cluster.pairs() == complete(3)


def test_a_person_scales_the_service_or_turns_the_sidecar_off() -> None:
    cluster = Scaled().start(SIDE)
    cluster.do(ScaleService(service=VPN, replicas=3, others={"side": 3}))
    assert (cluster.counts(), cluster.release()[0]) == ({"vpn": 3, "side": 3}, 1)
    assert cluster.ask(ScaleService(service=OF_SIDE, replicas=2)) == Refused(
        "side has as many replicas as vpn, which autoscales: scale vpn instead"
    )
    cluster.do(ScaleService(service=OF_SIDE, replicas=0))
    cluster.choose(4)
    assert cluster.counts() == {"vpn": 4, "side": 0}
    cluster.do(ScaleService(service=OF_SIDE, replicas=1))
    assert cluster.counts() == {"vpn": 4, "side": 4}
    cluster.apply_app(vpn(), SIDE)
    assert cluster.counts() == {"vpn": 1, "side": 1}


def test_scaling_by_hand_warns_of_replicas_without_their_sidecar() -> None:
    cluster = Scaled().start(SIDE, service=vpn())
    assert cluster.do(ScaleService(service=VPN, replicas=3)) == Applied(
        number=2,
        details=(
            "vpn: replicas 1 -> 3",
            (
                "warning: only 1 of the 3 replicas of vpn will have side; "
                "if each needs it, scale side to 3 too"
            ),
        ),
    )
    assert cluster.do(ScaleService(service=VPN, replicas=4, others={"side": 4})) == Applied(
        number=3, details=("side: replicas 1 -> 4", "vpn: replicas 3 -> 4")
    )


@pytest.mark.parametrize("needs", [(), (Dependency(service="vpn"),)])
def test_the_sidecar_of_a_removed_replica_stops_after_it(needs: tuple[Dependency, ...]) -> None:
    cluster = Scaled().start(replace(SIDE, depends_on=needs))
    cluster.choose(2)
    cluster.wait(10)
    routes = Routes(cluster.state)
    routes.catch_up()
    cluster.choose(1)
    cluster.wait(1)
    tasks = [newest(cluster, "vpn/2"), newest(cluster, "side/2")]
    assert [routes.order.holds(task) for task in tasks] == [False, True]
    ended = Report(task=tasks[0].id, state=TaskState.STOPPED, exit_code=0)
    cluster.do(ReportTasks(node=NodeName(tasks[0].node or ""), reports=(ended,)))
    assert routes.order.release() == [tasks[1]]


def test_a_surplus_replica_that_must_keep_serving_keeps_its_sidecar() -> None:
    cluster = Scaled().start(SIDE)
    cluster.choose(2)
    cluster.wait(10)
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING, container_id="c")
        if task.replica.name == "vpn/1"
        else cluster.behave(task)
    )
    cluster.wait(2)
    cluster.choose(1)
    assert (cluster.misses(10), cluster.numbers()) == (0, [2])
    cluster.behaviour = cluster.behave
    cluster.wait(15)
    assert (cluster.pairs(), len(cluster.living())) == (complete(1), 2)


@pytest.mark.parametrize("seed", range(4))
def test_each_replica_has_its_sidecar_after_random_changes(seed: int) -> None:
    rng = Random(seed)
    side = rng.choice([SIDE, STOPS_FIRST])
    cluster = Scaled().start(side)
    for _ in range(10):
        image = rng.choice(["vpn:v1", "vpn:v2", "vpn:bad"])
        rollout = rng.choice([None, replace(STEPS, approve=False)])
        match rng.randrange(7):
            case 0:
                cluster.apply_app(owner(image, rollout), rng.choice([side, changed(side)]))
            case 1:
                cluster.apply_app(owner(image, rollout), *rng.choice([(), (side,)]))
            case 2:
                cluster.ask(UndoRelease(app=SHOP))
            case 3:
                wish = rng.choice([Availability.DRAINING, Availability.ACTIVE])
                cluster.set_availability(rng.choice(["n1", "n2"]), wish)
            case _:
                cluster.choose(rng.randrange(7))
        cluster.wait(rng.choice([0, 1, 5, 20]))
    cluster.choose(3)
    cluster.apply_app(owner("vpn:v3"), side)
    cluster.wait(120)
    number, status, _ = cluster.release()
    assert (cluster.pairs(), status) == (complete(3, number), ReleaseStatus.DONE)
    assert len(cluster.living()) == 6


@pytest.mark.parametrize("image", ["vpn:v1", "vpn:v2"])
def test_replicas_keep_their_requests_when_autoscaling_gives_them_sidecars(image: str) -> None:
    cluster = Scaled().start(SIDE, service=replace(vpn(), replicas=4))
    cluster.side_is_stuck = True
    cluster.apply_app(replace(owner(image), replicas=4), SIDE)
    for _ in range(40):
        cluster.misses(1)
        assert {*cluster.numbers()} >= {2, 3, 4}


def test_an_added_replica_does_not_wait_for_a_sidecar_that_waits_for_others() -> None:
    cluster = Scaled().start()
    needs = (Dependency(service="setup", condition=Condition.COMPLETED),)
    cluster.apply_app(owner(), replace(SIDE, depends_on=needs), replace(vpn(), name="setup"))
    cluster.wait(5)
    cluster.choose(3)
    cluster.misses(10)
    assert cluster.numbers() == [1, 2, 3]


def writers(cluster: Scaled, seconds: int) -> set[str]:
    """Let time pass; the replicas that had a task with a mount meanwhile."""
    found: set[str] = set()
    for _ in range(seconds):
        cluster.wait(1)
        tasks = (task for task in cluster.state.tasks.values() if not task.ended)
        found |= {t.replica.name for t in tasks if cluster.state.spec_of(t).container.mounts}
    return found


@pytest.mark.parametrize("had", [1, 4], ids=["new replicas", "replicas with a history"])
@pytest.mark.parametrize("rollout", [None, replace(STEPS, approve=False)], ids=["plain", "steps"])
def test_the_version_of_a_sidecar_that_wrote_data_is_not_copied(
    rollout: RolloutSpec | None, had: int
) -> None:
    cluster = Scaled().start(replace(WITH_DATA, replicas=had))
    cluster.choose(4)
    cluster.wait(20)
    cluster.apply_app(owner(), WITH_DATA)
    cluster.wait(20)
    cluster.apply_app(owner("vpn:v2", rollout), SIDE)
    assert writers(cluster, 150) == {"side/1"}
    number, status, _ = cluster.release()
    assert (cluster.pairs(), status) == (complete(4, number), ReleaseStatus.DONE)


@pytest.mark.parametrize("action", [FailureAction.PAUSE, FailureAction.ROLLBACK])
def test_nor_is_it_copied_when_the_version_without_data_fails(action: FailureAction) -> None:
    cluster = Scaled().start(WITH_DATA)
    cluster.choose(3)
    cluster.wait(20)
    task = replace(SIDE.task, container=replace(SIDE.task.container, image="vpn:bad"))
    update = replace(SIDE.update, failure_action=action)
    cluster.apply_app(owner(), replace(SIDE, task=task, update=update))
    assert writers(cluster, 60) == {"side/1"}
    cluster.choose(5)
    assert writers(cluster, 30) == {"side/1"}
    cluster.misses(1)
    assert cluster.numbers() == [1, 2, 3, 4, 5]


def test_a_release_that_ends_autoscaling_warns_of_replicas_that_lose_their_sidecar() -> None:
    cluster = Scaled().start(SIDE)
    cluster.choose(4)
    fixed = an_app_spec(replace(vpn(), replicas=4), SIDE)
    assert cluster.do(ApplyApp(environment="default", spec=fixed)) == Applied(
        number=2,
        details=(
            "vpn: replicas 1 -> 4",
            "vpn: autoscale removed",
            (
                "warning: only 1 of the 4 replicas of vpn will have side; "
                "if each needs it, scale side to 4 too"
            ),
        ),
    )


@SIDES
@pytest.mark.parametrize("name", ["side", "other"])
def test_renaming_a_service_but_not_a_sidecar_that_stops_first_is_warned_of(
    name: str, side: ServiceSpec
) -> None:
    cluster = Scaled().start(side)
    sidecar = replace(joining(name, "new", replicas=1), update=side.update)
    renamed = an_app_spec(replace(owner(), name="new"), sidecar)
    answer = cluster.do(ApplyApp(environment="default", spec=renamed))
    assert isinstance(answer, Applied)
    said = (
        "warning: replicas of vpn and new can get requests without side while it moves; "
        "rename side too"
    )
    warnings = [line for line in answer.details if line.startswith("warning")]
    assert warnings == ([said] if name == "side" and side is STOPS_FIRST else [])


def test_an_added_replica_keeps_waiting_when_a_release_replaces_its_starting_sidecar() -> None:
    cluster = Scaled().start(STOPS_FIRST)
    cluster.choose(4)
    cluster.wait(1)
    cluster.apply_app(owner(), changed(STOPS_FIRST))
    assert cluster.misses(90) == 0
    assert (cluster.numbers(), cluster.release()) == ([1, 2, 3, 4], (2, ReleaseStatus.DONE, ""))


def test_replicas_keep_their_requests_when_a_sidecar_that_never_served_is_turned_on() -> None:
    cluster = Scaled().start(SIDE)
    cluster.choose(4)
    cluster.wait(1)
    cluster.do(ScaleService(service=OF_SIDE, replicas=0))
    cluster.wait(30)
    cluster.side_is_stuck = True
    cluster.do(ScaleService(service=OF_SIDE, replicas=1))
    cluster.misses(5)
    assert cluster.numbers() == [2, 3, 4]
