"""A renamed server keeps serving if its successor would not."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import ReportTasks
from orb.autoscale import Autoscale
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Mode, Placement, Port
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_key
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import failed
from tests.reconcilers.test_quitting_servers import PORTS, WHY, Quitting, web

OTHER_PORTS = (Port(target=80, published=9090),)
NO_NODE = (
    "no node that takes tasks suits web2, so web keeps its ports and host names (compare the "
    "constraints with `orbctl get nodes`)"
)


def test_a_successor_that_ends_with_0_fails_the_release():
    shop = Quitting().apply(web("1"))
    before = shop.ready()
    shop.apply(replace(web("quits"), name="web2"))
    assert (shop.toy.release()[:2], shop.ready()) == ((3, ReleaseStatus.DONE), before)
    assert shop.toy.state.releases[SHOP][2].message.endswith(WHY)


def test_unless_it_takes_no_port_of_the_removed_service():
    shop = Quitting().apply(web("1"))
    shop.apply(replace(web("quits", ports=OTHER_PORTS), name="web2"))
    assert (shop.toy.release(), shop.ready()) == ((2, ReleaseStatus.DONE, ""), {})


def nowhere(ports):
    spec = web("2", ports=ports)
    task = replace(spec.task, placement=Placement(constraints=("node.labels.typo == 1",)))
    return replace(spec, name="web2", mode=Mode.GLOBAL, task=task)


def test_a_global_successor_without_a_node_waits_and_fails():
    shop = Quitting().apply(web("1"))
    toy, before = shop.toy, shop.ready()
    toy.apply_app(nowhere(PORTS))
    toy.run(30, 2_000)
    look = replace(a_look(toy.state), now=toy.now)
    assert [one.message for one in rollouts(look, Filter())] == [NO_NODE]
    toy.run(700, 10_000)
    assert (toy.release()[:2], shop.ready()) == ((3, ReleaseStatus.DONE), before)
    assert toy.state.releases[SHOP][2].message == f"{NO_NODE}: no progress within the deadline"


def test_it_also_waits_while_the_removed_service_restarts():
    shop = Quitting().apply(replace(web("1"), replicas=1))
    toy, (old,) = shop.toy, shop.toy.state.tasks.values()
    toy.apply_app(nowhere(PORTS))
    toy.do(ReportTasks(node=old.node, reports=(failed(old),)))
    toy.run(60, 1_000)
    assert (toy.release(), [*shop.ready().values()]) == ((2, ReleaseStatus.ROLLING, ""), ["1"])


@pytest.mark.parametrize("ports", [(), OTHER_PORTS])
def test_one_with_other_ports_holds_up_nothing(ports):
    shop = Quitting().apply(web("1")).apply(nowhere(ports))
    assert (shop.toy.release(), shop.ready()) == ((2, ReleaseStatus.DONE, ""), {})


def test_nor_does_a_removed_service_that_was_turned_off():
    shop = Quitting().apply(web("1"))
    toy = shop.toy
    toy.stops_slowly = True
    toy.apply_app(replace(web("1"), replicas=0))
    toy.settle()
    toy.apply_app(nowhere(PORTS))
    toy.run(1)
    assert toy.release() == (3, ReleaseStatus.DONE, "")


def test_a_successor_may_end_if_a_replica_of_the_removed_service_has():
    shop = Quitting().apply(web("1"))
    one = next(iter(shop.toy.state.tasks.values()))
    ended = Report(task=one.id, state=TaskState.STOPPED, exit_code=0)
    shop.toy.do(ReportTasks(node=one.node, reports=(ended,)))
    shop.apply(replace(web("quits"), name="web2"))
    assert shop.toy.release() == (2, ReleaseStatus.DONE, "")


@pytest.mark.parametrize("successor", [nowhere(PORTS), replace(web("quits"), name="web2")])
def test_the_removed_service_counts_after_its_last_good_task_is_forgotten(successor):
    shop = Quitting().apply(replace(web("1"), replicas=1))
    toy, behave = shop.toy, shop.toy.behaviour
    toy.behaviour = lambda task: failed(task) if task.replica.service == "web" else behave(task)
    toy.run(60, 1_000)
    assert not any(task.served_since for task in toy.state.tasks.values())
    toy.apply_app(successor)
    toy.run(20, 1_000)
    toy.behaviour = behave
    toy.run(800, 10_000)
    assert (toy.release()[:2], [*shop.ready().values()]) == ((3, ReleaseStatus.DONE), ["1"])


def test_so_does_one_that_sleeps():
    shop = Quitting().apply(replace(web("1"), autoscale=Autoscale(least=0, most=2, requests=5)))
    toy = shop.toy
    toy.do(ChooseReplicas(service=a_service_key(), old=2, new=0))
    toy.run(30, 1_000)
    toy.apply_app(nowhere(PORTS))
    toy.run(30, 1_000)
    assert toy.release() == (2, ReleaseStatus.ROLLING, "")


@pytest.mark.parametrize("mode", [Mode.GLOBAL, Mode.REPLICATED])
@pytest.mark.parametrize("has_node", [True, False])
def test_a_rollback_keeps_the_successor_until_the_former_service_serves(mode, has_node):
    old, api = web("1"), replace(web("1", ports=OTHER_PORTS), name="api")
    on_n1 = replace(old.task, placement=Placement(constraints=("node.name == n1",)))
    shop = Quitting().apply(replace(old, mode=mode, task=on_n1), api)
    toy = shop.toy
    toy.apply_app(replace(web("2"), name="web2"), replace(api, task=web("hangs", ports=()).task))
    if not has_node:
        toy.silent.append("n1")
    toy.run(1_500, 10_000)
    ready = (
        task for task in toy.state.tasks.values() if task.ready and task.node not in toy.silent
    )
    serving = {task.replica.service for task in ready}
    end = (ReleaseStatus.DONE, "web") if has_node else (ReleaseStatus.PAUSED, "web2")
    assert (toy.release()[:2], serving) == ((3, end[0]), {"api", end[1]})


def test_a_global_service_that_never_had_a_node_is_renamed_without_a_wait():
    shop = Quitting().apply(replace(nowhere(PORTS), name="web")).apply(nowhere(PORTS))
    assert shop.toy.release() == (2, ReleaseStatus.DONE, "")
