"""`status` names a replica that would not start again because the labels of its node changed."""

from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.commands import SetLabels
from orb.clock import SystemClock
from orb.ids import NodeName
from orb.lifecycle import Availability
from orb.spec import (
    Mode,
    Mount,
    MountKind,
    Placement,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.v1 import control_pb2 as pb
from tests.api.looks import a_look
from tests.api.test_majorities import Server
from tests.factories import a_service_spec, a_volume, joining
from tests.reconcilers.settling import failed
from tests.reconcilers.test_failed_moves import exits
from tests.reconcilers.test_joiners import Real

ON_SSD = Placement(constraints=("node.platform.os==linux", "node.labels.disk==ssd"))
WITH_DATA = a_service_spec("db", replicas=1, mounts=(a_volume(),), placement=ON_SSD)
WITHOUT_DATA = a_service_spec("db", replicas=1, placement=ON_SSD)
ON_FAILURE = RestartPolicy(condition=RestartCondition.ON_FAILURE)
NAMED = (
    "shop.db: db/1 cannot move, and would stay down after a crash or restart: n1 no longer meets "
    "the constraint 'node.labels.disk==ssd'; correct the labels with `orbctl label`, or the "
    "constraint"
)


def label(cluster: Real, node: str, disk: str) -> None:
    cluster.do(SetLabels(node=NodeName(node), labels={"disk": disk}))


def problems(cluster: Real) -> tuple[str, ...]:
    return status(a_look(cluster.state), Filter()).problems


def on_first_node(spec: ServiceSpec) -> Real:
    cluster = Real(nodes=2)
    label(cluster, "n1", "ssd")
    cluster.apply_app(spec)
    cluster.run(10, 2_000)
    return cluster


@pytest.mark.parametrize(
    ("spec", "other", "named"),
    [
        pytest.param(WITH_DATA, "ssd", (NAMED,), id="its data is there"),
        pytest.param(WITHOUT_DATA, "hdd", (NAMED,), id="no other node suits"),
        pytest.param(replace(WITH_DATA, restart=ON_FAILURE), "ssd", (NAMED,), id="on-failure"),
        pytest.param(WITHOUT_DATA, "ssd", (), id="it is about to move"),
    ],
)
def test_a_replica_that_cannot_leave_is_named_until_the_label_returns(
    spec: ServiceSpec, other: str, named: tuple[str, ...]
) -> None:
    cluster = on_first_node(spec)
    label(cluster, "n2", other)

    label(cluster, "n1", "hdd")
    assert problems(cluster) == named

    label(cluster, "n1", "ssd")
    assert problems(cluster) == ()


def test_other_constraints_of_a_release_are_left_to_that_release() -> None:
    cluster = on_first_node(WITHOUT_DATA)
    elsewhere = Placement(constraints=("node.labels.disk==nvme",))
    cluster.apply_app(a_service_spec("db", replicas=1, placement=elsewhere))
    assert problems(cluster) == ()


@pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
def test_a_replica_is_named_if_the_node_that_suits_it_cannot_take_it(order: UpdateOrder) -> None:
    cluster = Real(nodes=2)
    label(cluster, "n1", "ssd")
    label(cluster, "n2", "ssd")
    one_each = Placement(constraints=ON_SSD.constraints, max_replicas_per_node=1)
    spec = a_service_spec("db", replicas=2, placement=one_each)
    cluster.apply_app(replace(spec, update=UpdateConfig(order=order)))
    cluster.run(10, 2_000)

    label(cluster, "n1", "hdd")
    cluster.run(60, 2_000)
    assert problems(cluster) == (NAMED,)

    label(cluster, "n1", "ssd")
    cluster.run(10, 2_000)
    assert problems(cluster) == ()


UNMET = [
    "warning: n1 no longer meets the constraints of shop.logs: global services stop there",
    (
        "warning: n1 no longer meets the constraints of shop.db: replicas move, or stay down after "
        "their next crash or restart if they cannot"
    ),
]


@pytest.mark.parametrize(
    ("change", "warnings"),
    [
        (pb.SetLabelsRequest(node="n1", remove=["disk"]), UNMET),
        (pb.SetLabelsRequest(node="n1", labels={"disk": "sdd"}), UNMET),
        (pb.SetLabelsRequest(node="n1", labels={"disk": "SSD", "rack": "1"}), []),
        (pb.SetLabelsRequest(node="n2", labels={"disk": "hdd"}), []),
    ],
)
async def test_a_change_of_labels_names_the_services_that_it_excludes(
    change: pb.SetLabelsRequest, warnings: list[str]
) -> None:
    cluster = Real(nodes=2)
    label(cluster, "n1", "ssd")
    cluster.apply_app(WITH_DATA, a_service_spec("logs", mode=Mode.GLOBAL, placement=ON_SSD))
    cluster.run(10, 2_000)
    server = Server(cluster)

    reply = await Changes(server, server, SystemClock()).set_labels(change, "ann")

    assert reply == pb.SetLabelsReply(changed=True, warnings=warnings)


FOLDER = Mount(kind=MountKind.BIND, source="/srv/pg", target="/var/lib/postgresql/data")
BOUND = a_service_spec("db", replicas=1, mounts=(FOLDER,), placement=ON_SSD)
NO_COPY = (
    "Orb does not copy the folder: there it stays down without one, and starts empty with an empty "
    "one"
)
LEAVES = (
    "warning: n1 no longer meets the constraints of shop.db: a database with a bound folder moves "
    f"if another node suits it. {NO_COPY}. Keep the label unless that node has its files"
)
COMES = (
    "warning: n2 now meets the constraints of shop.db: a database with a bound folder moves to "
    f"it. {NO_COPY}. Do not use this label unless the node has its files"
)


async def ask(cluster, node, disk, *, keep=True):
    """The reply, and the label that the node has afterwards."""
    server = Server(cluster)
    request = pb.SetLabelsRequest(node=node, labels={"disk": disk}, keep_databases=keep)
    reply = await Changes(server, server, SystemClock()).set_labels(request, "ann")
    return reply.changed, list(reply.warnings), cluster.state.nodes[node].labels.get("disk")


async def test_a_database_leaves_its_bound_folder_only_if_the_request_allows_it() -> None:
    cluster = on_first_node(BOUND)
    assert await ask(cluster, "n1", "hdd") == (False, [LEAVES], "ssd")
    assert await ask(cluster, "n1", "hdd", keep=False) == (True, [LEAVES], "hdd")


async def test_a_label_of_another_node_can_move_such_a_database_too() -> None:
    cluster = on_first_node(BOUND)
    label(cluster, "n1", "hdd")
    cluster.run(10, 2_000)
    assert await ask(cluster, "n2", "ssd") == (False, [COMES], None)
    assert await ask(cluster, "n1", "ssd") == (True, [], "ssd")
    assert await ask(cluster, "n2", "ssd") == (True, [], "ssd")


@pytest.mark.parametrize("is_down", [False, True])
async def test_so_can_one_whose_node_is_drained_or_down(*, is_down: bool) -> None:
    cluster = on_first_node(BOUND)
    if is_down:
        cluster.silent.append("n1")
    else:
        cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(60, 2_000)
    assert await ask(cluster, "n2", "ssd") == (False, [COMES], None)


async def test_a_database_that_only_restarts_after_failures_is_named_too() -> None:
    policy = RestartPolicy(condition=RestartCondition.ON_FAILURE)
    cluster = on_first_node(replace(BOUND, restart=policy))
    assert await ask(cluster, "n1", "hdd") == (False, [LEAVES], "ssd")


async def test_a_database_that_has_crashed_is_named_too() -> None:
    cluster = on_first_node(BOUND)
    label(cluster, "n1", "hdd")
    cluster.behaviour = failed
    cluster.run(30, 2_000)
    assert cluster.where("db/1") == ["-"]
    assert await ask(cluster, "n2", "ssd") == (False, [COMES], None)


async def test_a_database_without_replicas_is_named_too() -> None:
    cluster = on_first_node(BOUND)
    cluster.apply_app(replace(BOUND, replicas=0))
    cluster.run(3_600, 60_000)
    assert await ask(cluster, "n1", "hdd") == (False, [LEAVES], "ssd")


async def test_a_service_without_replicas_or_data_gets_no_warning() -> None:
    cluster = on_first_node(WITHOUT_DATA)
    cluster.apply_app(replace(WITHOUT_DATA, replicas=0))
    cluster.run(10, 2_000)
    assert await ask(cluster, "n1", "hdd") == (True, [], "hdd")


async def test_a_global_database_stops_and_goes_nowhere() -> None:
    stops = UNMET[0].replace("shop.logs", "shop.db")
    cluster = on_first_node(replace(BOUND, mode=Mode.GLOBAL))
    assert await ask(cluster, "n1", "hdd") == (True, [stops], "hdd")


async def test_a_database_with_a_volume_stays_so_nothing_is_held_back() -> None:
    both = a_service_spec("db", replicas=1, mounts=(FOLDER, a_volume()), placement=ON_SSD)
    assert await ask(on_first_node(both), "n1", "hdd") == (True, UNMET[1:], "hdd")


async def test_a_database_that_is_a_sidecar_moves_with_the_constraints_of_its_service() -> None:
    cluster = Real(nodes=2)
    label(cluster, "n1", "ssd")
    db = joining("db", "vpn", replicas=1)
    task = replace(db.task, container=replace(db.task.container, mounts=(FOLDER,)))
    cluster.apply_app(a_service_spec("vpn", replicas=1, placement=ON_SSD), replace(db, task=task))
    cluster.run(10, 2_000)
    moves = UNMET[1].replace("shop.db", "shop.vpn")
    assert await ask(cluster, "n1", "hdd") == (False, [moves, LEAVES], "ssd")


async def test_a_service_with_on_failure_is_named_while_it_runs() -> None:
    cluster = on_first_node(replace(WITH_DATA, restart=ON_FAILURE))
    assert await ask(cluster, "n1", "hdd") == (True, UNMET[1:], "hdd")
    label(cluster, "n1", "ssd")
    cluster.behaviour = exits
    cluster.run(10, 2_000)
    assert await ask(cluster, "n1", "hdd") == (True, [], "hdd")
