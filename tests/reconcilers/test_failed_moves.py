"""A drain stops no further replica while the one that it has stopped does not serve again."""

from dataclasses import replace

import pytest

from controlplane.api.nodes import obstacles
from controlplane.state.commands import RegisterNode, RestartServices, SetAvailability
from orb.ids import NodeName
from orb.lifecycle import Availability, TaskState
from orb.spec import Port, RestartCondition, RestartPolicy, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_task_spec, some_facts
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import Toy, failed

PORTS = (Port(target=80),)
ALWAYS = RestartPolicy()
NEVER = RestartPolicy(condition=RestartCondition.NONE)
THREE_TIMES = RestartPolicy(condition=RestartCondition.ON_FAILURE, attempts_max=3)
IN_A_WINDOW = RestartPolicy(attempts_max=1, window_ms=600_000)


def crashes(task):
    return failed(task)


def crashes_soon(task):
    return failed(task) if task.ready else None


def exits(task):
    return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)


def hangs(task):
    return Report(task=task.id, state=TaskState.RUNNING)


class Fillable(Toy):
    is_full = False

    def _place(self):
        return [] if self.is_full else super()._place()


def drain(toy, node):
    toy.do(SetAvailability(node=node, availability=Availability.DRAINING, job_timeout_ms=0))


def drained(restart, elsewhere, order=UpdateOrder.STOP_FIRST, ports=PORTS):
    """Three replicas on n1, after a drain to a node where tasks behave as *elsewhere* says."""
    toy = Fillable(nodes=1)
    task, update = a_task_spec(ports=ports), UpdateConfig(order=order)
    toy.apply_app(a_service_spec(replicas=3, restart=restart, update=update, task=task))
    toy.run(60, 10_000)
    toy.do(RegisterNode(facts=some_facts("n2")))
    toy.behaviour = lambda task: elsewhere(task) if task.node == "n2" else None
    drain(toy, "n1")
    toy.run(20, 1_000)
    toy.run(100, 20_000)
    return toy


def left(toy):
    return [task.replica.name for task in toy.state.tasks_at(NodeName("n1"))]


def reasons(toy):
    return list(obstacles(replace(a_look(toy.state), now=toy.now), toy.state.nodes["n1"]))


HELD = "shop.web/1 does not serve again, so Orb does not stop web/2, web/3"


@pytest.mark.parametrize(
    ("restart", "elsewhere"),
    [
        (ALWAYS, hangs),
        (ALWAYS, crashes_soon),
        (THREE_TIMES, crashes),
        (THREE_TIMES, crashes_soon),
        (THREE_TIMES, exits),
        (IN_A_WINDOW, crashes),
        (NEVER, crashes),
    ],
)
def test_the_others_keep_serving(restart, elsewhere):
    toy = drained(restart, elsewhere)
    assert (left(toy), reasons(toy)[-1]) == (["web/2", "web/3"], HELD)


@pytest.mark.parametrize(
    ("restart", "then"),
    [(ALWAYS, ""), (THREE_TIMES, ", if you then run `orbctl rollout restart shop.web`")],
)
def test_the_advice_brings_the_replica_back(restart, then):
    toy = drained(restart, crashes)
    down = "shop.web/1 is down: it has stopped there, and cannot start on another node: exit code 1"
    assert reasons(toy) == [f"{down}. `orbctl uncordon n1` lets it return{then}", HELD]
    toy.set_availability("n1", Availability.ACTIVE)
    toy.set_availability("n2", Availability.DRAINING)
    toy.run(120, 20_000)
    assert toy.where("web/1") == ([] if then else ["n1"])
    toy.do(RestartServices(app=SHOP, services=("web",)))
    toy.run(30, 2_000)
    assert toy.where("web/1") == ["n1"]


def test_a_server_without_restarts_is_named_while_it_waits_for_a_node():
    toy = drained(NEVER, hangs, UpdateOrder.START_FIRST)
    drain(toy, "n2")
    toy.do(RegisterNode(facts=some_facts("n3")))
    toy.is_full = True
    toy.run(100, 20_000)
    waits = "no other node takes web/1: it waits for a node"
    assert (toy.where("web/1"), reasons(toy)) == (["-"], [waits, HELD])


def test_servers_without_restarts_stop_in_turn_and_work_stops_at_the_timeout():
    assert left(drained(NEVER, hangs, UpdateOrder.START_FIRST)) == ["web/2", "web/3"]
    assert left(drained(NEVER, hangs, UpdateOrder.START_FIRST, ports=())) == []


def test_the_drain_goes_on_when_a_slow_replica_is_ready():
    toy = drained(ALWAYS, hangs)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING, ready=True)
    toy.run(40, 2_000)
    assert toy.living() == [f"web/{number}@n2 r1 RUNNING" for number in (1, 2, 3)]


def test_a_restart_ends_the_wait_for_a_replica_without_attempts():
    toy = drained(THREE_TIMES, crashes)
    toy.behaviour = lambda _: None
    toy.do(RestartServices(app=SHOP, services=("web",)))
    toy.run(30, 1_000)
    assert toy.living() == [f"web/{number}@n2 r2 RUNNING" for number in (1, 2, 3)]


def test_the_replica_that_is_down_can_move_again():
    toy = drained(ALWAYS, hangs)
    toy.do(RegisterNode(facts=some_facts("n3")))
    toy.set_availability("n2", Availability.DRAINING)
    toy.run(40, 2_000)
    assert toy.living() == [f"web/{number}@n3 r1 RUNNING" for number in (1, 2, 3)]
