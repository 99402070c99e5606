"""A new cluster replaces a lost one, and its nodes join one after the other."""

from dataclasses import replace

from controlplane.scheduler import Scheduler
from controlplane.scheduler.foreign_data import UNSURE_MS
from controlplane.state.commands import AssignTasks
from controlplane.state.tables import Node, State
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import TaskState
from orb.spec import Mount, VolumeSpec
from orb.volumes import nameless
from tests.factories import (
    NOW,
    a_node,
    a_replica_key,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_volume,
)

DATA = a_volume("data")
FULL_NAME = "default.shop.data"


def waiting(*nodes: Node, mount: Mount = DATA) -> State:
    """A new replica without a node, in a cluster of n2 and these *nodes*."""
    service = a_service(spec=a_service_spec(replicas=1, mounts=(mount,)))
    return a_state_with(a_node("n2"), *nodes, service, a_task(1, "web/1"))


def chosen(scheduler: Scheduler, state: State, after_ms: int = 0) -> list[str]:
    commands = scheduler.schedule(state, Millis(NOW + after_ms)).commands
    return [node for one in commands if isinstance(one, AssignTasks) for node in one.nodes]


def after_a_refusal() -> Scheduler:
    """A scheduler that has seen the data on n1, whose agent is no longer refused."""
    foreign = {FULL_NAME: NodeName("n1")}
    scheduler = Scheduler(lambda: foreign)
    assert chosen(scheduler, waiting()) == []
    foreign.clear()
    return scheduler


def test_a_new_replica_waits_for_its_data_on_a_node_of_a_lost_cluster() -> None:
    scheduler = Scheduler(lambda: {FULL_NAME: NodeName("n1")})
    for now in (NOW, NOW + UNSURE_MS, NOW + 2 * UNSURE_MS):
        waits = scheduler.schedule(waiting(), Millis(now))
        assert not waits.commands
        assert waits.pending[TaskId(1)].startswith("waits for its data on n1, which belongs to")


def test_it_waits_until_the_node_that_changed_its_cluster_is_registered() -> None:
    scheduler = after_a_refusal()
    assert chosen(scheduler, waiting(), 250) == []
    assert chosen(scheduler, waiting(a_node("n1", volumes=(FULL_NAME,))), 500) == ["n1"]


def test_it_waits_for_room_on_that_node() -> None:
    scheduler, full = after_a_refusal(), waiting(a_node("n1", cpus=0.01, volumes=(FULL_NAME,)))
    assert [chosen(scheduler, full, each * UNSURE_MS) for each in range(3)] == [[], [], []]


def test_it_starts_elsewhere_if_the_agent_of_that_node_was_stopped() -> None:
    assert chosen(after_a_refusal(), waiting(), UNSURE_MS) == ["n2"]


def test_a_new_leader_gives_the_agents_of_the_lost_cluster_time_to_find_it() -> None:
    scheduler = Scheduler(dict)
    assert [chosen(scheduler, waiting(), after) for after in (0, UNSURE_MS)] == [[], ["n2"]]


def test_so_does_a_server_that_leads_again() -> None:
    scheduler = Scheduler(dict)
    scheduler.schedule(State(), NOW)
    assert chosen(scheduler, waiting(), 10 * UNSURE_MS) == []


def test_a_replica_that_is_created_later_starts_at_once() -> None:
    scheduler = Scheduler(dict)
    scheduler.schedule(State(), NOW)
    assert chosen(scheduler, waiting(), 250) == ["n2"]


def test_a_new_replica_waits_for_no_node_if_its_data_is_on_a_file_server() -> None:
    media = VolumeSpec(name="data", driver_opts={"type": "nfs", "device": ":/media"})
    scheduler = Scheduler(lambda: {FULL_NAME: NodeName("n1")})
    assert chosen(scheduler, waiting(mount=replace(DATA, volume=media))) == ["n2"]


def without_mounts(*nodes: Node) -> State:
    service = a_service(spec=a_service_spec(replicas=1))
    return a_state_with(a_node("n2"), *nodes, service, a_task(1, "web/1"))


def test_a_replica_also_waits_for_a_volume_that_only_its_image_declares() -> None:
    key = a_replica_key("web/1")
    foreign = {f"default.shop.{nameless(key, '/db')}": NodeName("n1")}
    scheduler = Scheduler(lambda: foreign)
    assert chosen(scheduler, without_mounts()) == []
    foreign.clear()
    assert chosen(scheduler, without_mounts(), 250) == []
    assert len(chosen(scheduler, without_mounts(a_node("n1")), 500)) == 1  # `FoundData` chooses


def test_an_old_anonymous_volume_does_not_lead_away_from_a_named_one() -> None:
    foreign = {f"default.shop.{nameless(a_replica_key('web/1'), '/db')}": NodeName("n3")}
    foreign[FULL_NAME] = NodeName("n1")
    scheduler = Scheduler(lambda: foreign)
    assert chosen(scheduler, waiting()) == []
    del foreign[FULL_NAME]
    assert chosen(scheduler, waiting(a_node("n1", volumes=(FULL_NAME,))), 250) == ["n1"]


def test_a_new_leader_places_a_replica_without_known_data_at_once() -> None:
    other = f"default.shop.{nameless(a_replica_key('db/1'), '/db')}"
    assert chosen(Scheduler(lambda: {other: NodeName("n1")}), without_mounts()) == ["n2"]


def test_the_wait_for_a_named_volume_goes_on_while_its_node_joins() -> None:
    anonymous = f"default.shop.{nameless(a_replica_key('web/1'), '/db')}"
    foreign = {FULL_NAME: NodeName("n1"), anonymous: NodeName("n3")}
    scheduler = Scheduler(lambda: foreign)
    assert chosen(scheduler, waiting()) == []
    del foreign[FULL_NAME]
    assert chosen(scheduler, waiting(), 250) == []
    del foreign[anonymous]
    assert chosen(scheduler, waiting(a_node("n3")), 500) == []
    assert chosen(scheduler, waiting(a_node("n3"), a_node("n1")), 750) == ["n1"]


def test_a_replica_that_has_served_here_does_not_wait_for_an_old_anonymous_volume() -> None:
    served = replace(a_task(2, "web/1", node="n2"), state=TaskState.FAILED, served_since=NOW)
    service = a_service(spec=a_service_spec(replicas=1))
    state = a_state_with(a_node("n2"), service, served, a_task(3, "web/1"))
    foreign = {f"default.shop.{nameless(a_replica_key('web/1'), '/db')}": NodeName("n1")}
    assert chosen(Scheduler(lambda: foreign), state) == ["n2"]
