"""A replica does not return to a copy of a volume that another one has taken since."""

from dataclasses import replace

import pytest

from controlplane.reconcilers import decide
from controlplane.reconcilers.health import Health
from controlplane.scheduler import schedule
from controlplane.state.commands import (
    Applied,
    DeleteApp,
    RegisterNode,
    ReportTasks,
    Steering,
    SteerRollout,
)
from controlplane.state.own_commands import HandOverCopy
from controlplane.state.records import Use
from controlplane.state.rows import RemovedNode
from controlplane.state.tables import Task
from controlplane.state.view import View
from orb.ids import Millis, NodeName
from orb.lifecycle import Availability, TaskState
from orb.spec import Condition, Dependency, Mode, Mount, MountKind, RestartCondition, ServiceSpec
from orb.work import Report
from tests.factories import a_service_spec, a_volume, some_facts
from tests.reconcilers.copy_histories import History, history
from tests.reconcilers.settling import failed
from tests.reconcilers.test_cost_of_renames import calls
from tests.reconcilers.test_down_in_pause import SHOP
from tests.reconcilers.test_health import health
from tests.reconcilers.test_joiners import breaks, newest
from tests.reconcilers.test_sibling_volumes import (
    BACKUP,
    DB,
    WITH_PORT,
    WITH_SIDECAR,
    Cluster,
    completes,
    limited,
    without_n2,
)
from tests.soak import blocks

TWO_VOLUMES = a_service_spec("db", mounts=(a_volume(), replace(a_volume("wal"), target="/wal")))
KINDS = [(DB,), (limited(1),), (WITH_PORT,), (TWO_VOLUMES,), (DB, BACKUP), WITH_SIDECAR]
TAKEN = (
    "db/2 has taken over its volume data on n3. It starts on another node once all users of that "
    "copy have been ready for a minute, unless it has other data there: see `Lost data of a node` "
    "in docs/troubleshooting.md"
)


def down(cluster: Cluster) -> None:
    cluster.do(DeleteApp(app=SHOP))
    cluster.run(20, 2_000)


def adopted(*services: ServiceSpec, nodes: int) -> Cluster:
    cluster = without_n2(*services, nodes=nodes)
    down(cluster)
    cluster.scale(services, 2)
    cluster.run(30, 10_000)
    assert cluster.places() == ["n1", "n3"]
    return cluster


def reasons(cluster: Cluster) -> list[str]:
    return [*schedule(cluster.state, cluster.now).pending.values()]


@pytest.mark.parametrize("is_deleted_again", [False, True])
@pytest.mark.parametrize("services", KINDS)
def test_it_takes_a_free_node(services: tuple[ServiceSpec, ...], *, is_deleted_again: bool) -> None:
    cluster = adopted(*services, nodes=4)
    if is_deleted_again:
        down(cluster)
    cluster.scale(services, 3)
    assert cluster.places() == ["n1", "n3", "n4"]


@pytest.mark.parametrize("services", KINDS)
def test_it_waits_for_one(services: tuple[ServiceSpec, ...]) -> None:
    cluster = adopted(*services, nodes=3)
    cluster.scale(services, 3)
    assert cluster.places() == ["n1", "n3", "-"]
    cluster.add("n4")
    assert cluster.places() == ["n1", "n3", "n4"]


@pytest.mark.parametrize("services", KINDS)
def test_also_if_its_copy_was_deleted_for_the_other(services: tuple[ServiceSpec, ...]) -> None:
    cluster = without_n2(*services, nodes=3)
    cluster.do(RegisterNode(facts=replace(cluster.state.nodes[NodeName("n3")].facts, volumes=())))
    cluster.scale(services, 2, 3)
    assert cluster.places() == ["n1", "n3", "-"]
    cluster.add("n4")
    assert cluster.places() == ["n1", "n3", "n4"]


@pytest.mark.parametrize("service", [DB, limited(1), WITH_PORT])
def test_also_if_the_other_has_filled_a_gap_of_a_global_service(service: ServiceSpec) -> None:
    cluster = Cluster(nodes=3)
    cluster.scale((replace(service, mode=Mode.GLOBAL),), 1)
    cluster.lose("n1")
    cluster.run(4)
    cluster.scale((service,), 2)
    cluster.add("n4")
    cluster.scale((service,), 3)
    assert cluster.places() == ["n3", "n2", "n4"]


def test_it_says_why_and_a_higher_limit_lets_it_share_for_good() -> None:
    cluster = adopted(DB, nodes=3)
    cluster.scale((DB,), 3)
    (why,) = reasons(cluster)
    assert why == (
        "2 of 2 nodes: its volume there has the data of another replica. To place it: add a node "
        "that suits it, or set `max_replicas_per_node: 2` if both may write to it."
    )
    cluster.scale((limited(2),), 3, 3)
    cluster.add("n4")
    cluster.scale((DB,), 3, 0, 3)
    assert cluster.places() == ["n1", "n3", "n1"]


def test_it_goes_on_waiting_if_that_node_is_lost_too() -> None:
    cluster = adopted(DB, nodes=3)
    cluster.scale((DB,), 3)
    cluster.lose("n3")
    cluster.run(10, 2_000)
    assert cluster.places() == ["n1", "-", "-"]


def test_it_can_take_a_copy_in_its_turn() -> None:
    cluster = Cluster(nodes=4)
    cluster.scale((DB,), 3)
    cluster.lose("n1")
    for replicas in (1, 2):
        down(cluster)
        if replicas == 1:
            facts = cluster.state.nodes[NodeName("n3")].facts
            cluster.do(RegisterNode(facts=replace(facts, volumes=())))
        else:
            cluster.do(RegisterNode(facts=facts))
        cluster.scale((DB,), replicas)
        cluster.run(30, 10_000)
    cluster.scale((DB,), 3)
    assert cluster.places() == ["n2", "n3", "n4"]


def test_replicas_that_may_share_return_to_their_data() -> None:
    cluster = adopted(limited(2), nodes=4)
    cluster.scale((limited(2),), 3)
    assert cluster.places() == ["n1", "n3", "n3"]


def test_so_do_those_that_have_always_shared_it() -> None:
    cluster = Cluster(nodes=2)
    cluster.scale((DB,), 3)
    cluster.lose("n2")
    cluster.scale((DB,), 1, 2)
    cluster.add("n3")
    cluster.scale((DB,), 3)
    assert cluster.places() == ["n1", "n1", "n1"]


def test_it_does_not_start_empty_while_the_other_has_never_been_ready() -> None:
    def crashes(task: Task) -> Report | None:
        return failed(task) if task.node == "n3" and task.wanted else None

    cluster = without_n2(DB, nodes=4)
    down(cluster)
    cluster.behaviour = crashes
    cluster.scale((DB,), 2, 3)
    assert (cluster.where("db/3"), reasons(cluster)) == (["-"], [TAKEN])
    cluster.behaviour = lambda _: None
    cluster.run(120, 10_000)
    assert cluster.places() == ["n1", "n3", "n4"]


class WithAnonymousVolumes(Cluster):
    """Its tasks report their anonymous volumes."""

    def _step(self, task: Task) -> Report | None:
        report = super()._step(task)
        return report and replace(report, keeps=("/config",))


def test_nor_does_it_leave_other_data() -> None:
    own = Mount(kind=MountKind.ANONYMOUS, target="/config")
    db = a_service_spec("db", mounts=(a_volume(), own))
    cluster = WithAnonymousVolumes(nodes=4)
    cluster.scale((db,), 3)
    cluster.lose("n2")
    down(cluster)
    cluster.scale((db,), 2, 3)
    assert cluster.log.count("HandOverCopy") == 1
    assert (cluster.places(), reasons(cluster)) == (["n1", "n3", "-"], [TAKEN])
    cluster.scale((limited(2, db),), 3, 3)
    assert cluster.places() == ["n1", "n3", "n3"]


def test_former_rules_record_nothing() -> None:
    cluster = without_n2(DB, nodes=4)
    down(cluster)
    cluster.state.rules = 2
    cluster.scale((DB,), 2, 3)
    assert cluster.places() == ["n1", "n3", "n3"]


@pytest.mark.parametrize("is_adopted", [False, True])
def test_a_rollback_does_not_start_a_waiting_replica_beside_its_sharer(*, is_adopted: bool) -> None:
    """The scheduler sees the lower number of replicas before the waiting tasks are stopped."""
    cluster = (adopted if is_adopted else without_n2)(DB, BACKUP, nodes=3)
    added, started = 3 if is_adopted else 2, set[int]()
    cluster.behaviour = lambda task: started.add(task.replica.number)
    cluster.scale((DB, BACKUP), added)
    cluster.run(1_200, 30_000)
    assert (cluster.where(f"db/{added}"), started) == ([], {*range(1, added)})


def test_an_old_task_of_a_global_service_does_not_count_as_scaled_away() -> None:
    db, joined, alone = (
        replace(one, name=name, mode=Mode.GLOBAL, replicas=1)
        for name, one in (("db", WITH_SIDECAR[0]), ("side", WITH_SIDECAR[1]), ("side", DB))
    )
    cluster = Cluster(nodes=3)
    cluster.scale((db, joined), 1)
    cluster.apply_app(db, alone)
    cluster.run(1, 1_000)
    cluster.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    cluster.behaviour = breaks(newest(cluster, "side/3").id)
    cluster.run(60, 10_000)
    assert cluster.living()[-1] == "side/3@n3 r1 RUNNING"


def test_removed_nodes_cost_nothing_when_a_replica_starts_beside_a_running_one() -> None:
    def cost(removed: int) -> int:
        cluster = Cluster(nodes=1)
        cluster.scale((DB,), 1)
        for name in (NodeName(f"x{number}") for number in range(removed)):
            used = (Use(key=f"default.{name}.data/1"),)
            cluster.state.removed_nodes[name] = RemovedNode(facts=some_facts(name), used=used)
        cluster.deaf.append("n1")
        cluster.scale((DB,), 2)
        runs = Report(task=newest(cluster, "db/2").id, state=TaskState.RUNNING, ready=True)
        return calls(lambda: cluster.do(ReportTasks(node=NodeName("n1"), reports=(runs,))))

    assert cost(200) < 2 * cost(1)


@pytest.mark.parametrize("is_placed", [False, True])
@pytest.mark.parametrize("services", KINDS)
def test_it_can_be_added_before_the_other_has_started(
    services: tuple[ServiceSpec, ...], *, is_placed: bool
) -> None:
    cluster = without_n2(*services, nodes=4)
    down(cluster)
    cluster.deaf.append("n3")
    cluster.set_availability("n3", Availability.ACTIVE if is_placed else Availability.DRAINING)
    for replicas in (2, 3):
        cluster.apply_app(*(replace(one, replicas=replicas) for one in services))
        cluster.run(2)
    cluster.deaf.clear()
    cluster.set_availability("n3", Availability.ACTIVE)
    cluster.run(2)
    assert cluster.places() == ["n1", "n3", "-"]
    cluster.run(70, 10_000)
    assert cluster.places() == ["n1", "n3", "n4"]


def just_taken(*services: ServiceSpec) -> Cluster:
    cluster = without_n2(*services, nodes=4)
    down(cluster)
    cluster.scale(services, 2)
    cluster.apply_app(*(replace(one, replicas=3) for one in services))
    return cluster


@pytest.mark.parametrize("services", [(DB,), (DB, BACKUP)])
def test_it_waits_while_the_other_fails_after_each_start(services: tuple[ServiceSpec, ...]) -> None:
    def crashes(task: Task) -> Report | None:
        return failed(task) if task.replica.name == "db/2" and task.ready else None

    cluster = just_taken(*services)
    cluster.behaviour = crashes
    cluster.run(200, 10_000)
    assert {task.node for task in cluster.state.tasks.values()} == {"n1", "n3", None}


def test_it_then_follows_a_copy_that_a_person_has_moved() -> None:
    cluster = History(nodes=5, is_strict=True)
    cluster.scale((DB,), 3)
    cluster.lose("n2")
    down(cluster)
    cluster.scale((DB,), 2, 3, 1)
    cluster.creators["n5"] = cluster.creators.pop("n3")
    facts = cluster.state.nodes[NodeName("n5")].facts
    cluster.do(RegisterNode(facts=replace(facts, volumes=("default.shop.data",))))
    cluster.scale((DB,), 3, 3)
    assert (cluster.places(), cluster.faults) == (["n1", "n3", "n5"], set())


def test_a_new_leader_watches_the_other_itself() -> None:
    cluster = just_taken(DB)
    cluster.leading_since = cluster.now
    cluster.run(50, 10_000)
    assert cluster.places() == ["n1", "n3", "-"]
    cluster.run(10, 10_000)
    assert cluster.places() == ["n1", "n3", "n4"]


def test_short_stalls_of_the_leader_do_not_prevent_the_hand_over() -> None:
    cluster = just_taken(DB)
    now = Millis(cluster.now + 60_000)
    heard = dict.fromkeys(cluster.state.nodes, now)
    view = View(state=cluster.state, heard=heard, leading_since=now, watching_since=cluster.now)
    due = [one for one in decide(view, now) if isinstance(one, HandOverCopy)]
    assert due == [HandOverCopy(task=newest(cluster, "db/2").id, ready_since=cluster.now)]


@pytest.mark.parametrize("services", [(DB,), WITH_SIDECAR])
def test_it_is_not_failing_in_that_minute(services: tuple[ServiceSpec, ...]) -> None:
    cluster = just_taken(*services)
    cluster.leading_since = cluster.now
    cluster.run(50, 10_000)
    assert health(cluster, "db") == (Health.STARTING, "")
    cluster.set_availability("n4", Availability.DRAINING)
    cluster.run(60, 10_000)
    assert health(cluster, "db") == (Health.FAILING, "no node takes db/3")


def test_the_time_in_which_its_node_is_silent_does_not_count() -> None:
    cluster = just_taken(DB)
    cluster.run(16, 2_000)
    cluster.silent.append("n3")
    cluster.run(12, 2_000)
    assert cluster.places() == ["n1", "n3", "-"]


def test_a_hand_over_that_a_crash_has_overtaken_changes_nothing() -> None:
    cluster = just_taken(DB)
    task = newest(cluster, "db/2")
    cluster.do(ReportTasks(node=NodeName("n3"), reports=(failed(task),)))
    assert cluster.do(HandOverCopy(task=task.id, ready_since=cluster.now)) == Applied(changed=False)


def test_a_setup_step_does_not_wait_for_the_service_that_waits_for_it() -> None:
    setup = replace(BACKUP, restart=replace(DB.restart, condition=RestartCondition.NONE))
    db = replace(DB, depends_on=(Dependency(service="backup", condition=Condition.COMPLETED),))
    cluster = Cluster(nodes=4)
    cluster.behaviour = lambda task: completes(task) if task.replica.service == "backup" else None
    cluster.scale((setup, db), 3)
    cluster.lose("n2")
    for replicas in (2, 3):
        down(cluster)
        cluster.scale((setup, db), replicas)
    cluster.run(40, 10_000)
    assert cluster.places() == ["n1", "n3", "n4"]


def test_it_keeps_its_copy_from_a_sidecar_that_cannot_get_there() -> None:
    db, side = WITH_SIDECAR
    services = (db, replace(side, depends_on=(Dependency(service="db"),)))
    cluster = without_n2(*services, nodes=4)
    down(cluster)
    cluster.scale(services, 2, 3)
    assert [cluster.where(f"side/{number}") for number in (1, 2, 3)] == [["n1"], ["n4"], ["n3"]]


def test_it_also_waits_under_a_new_name() -> None:
    cluster = adopted(DB, nodes=3)
    cluster.scale((replace(DB, name="pg"),), 3)
    assert [cluster.where(f"pg/{number}") for number in (1, 2, 3)] == [["n1"], ["n3"], ["-"]]


@pytest.mark.parametrize("seed", [37, 54, 117, 193, 269, 294, *blocks(200, tested=4)])
def test_no_replica_shares_or_leaves_its_data_in_a_random_history(seed: int) -> None:
    cluster = history(seed)
    assert cluster.faults == set(), "\n".join(cluster.steps)
