"""Scaling does not stop the last replicas that serve for one that has ended for good."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from controlplane.reconcilers.replicas import serves_for_ended
from controlplane.reconcilers.survey import look
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import RegisterNode, RestartServices, ScaleService
from controlplane.state.view import View
from orb.autoscale import Autoscale
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import FailureAction, UpdateConfig
from tests.factories import a_service_key, a_service_spec, a_task_spec, joining, some_facts
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_failed_moves import NEVER, PORTS, THREE_TIMES, crashes, exits, reasons
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_quitting_servers import problems


def scaled_down(ends, ports=PORTS):
    toy, task = Toy(nodes=1), a_task_spec(ports=ports)
    autoscale = Autoscale(least=1, most=2, requests=10)
    spec = a_service_spec(replicas=1, restart=THREE_TIMES, task=task)
    toy.apply_app(replace(spec, autoscale=autoscale))
    toy.run(60, 10_000)
    toy.do(ChooseReplicas(service=a_service_key(), old=1, new=2, metric="requests"))
    toy.behaviour = lambda task: ends(task) if task.replica.number == 1 else None
    toy.run(60, 10_000)
    toy.behaviour = lambda _: None
    toy.do(ChooseReplicas(service=a_service_key(), old=2, new=1, metric="requests"))
    toy.run(60, 10_000)
    return toy


@pytest.mark.parametrize("ends", [crashes, exits])
def test_a_surplus_server_stays_until_the_remaining_one_is_started_again(ends):
    toy = scaled_down(ends)
    assert toy.living() == ["web/2@n1 r1 RUNNING"]
    toy.do(RestartServices(app=SHOP, services=("web",)))
    toy.run(60, 10_000)
    assert toy.living() == ["web/1@n1 r2 RUNNING"]


def test_a_release_does_not_wait_for_a_surplus_server_beside_a_completed_one():
    toy = scaled_down(exits)
    spec = toy.state.services[a_service_key()].spec
    toy.apply_app(replace(spec, autoscale=replace(spec.autoscale, most=3)))
    toy.run(60, 10_000)
    assert (toy.release(), toy.living()) == ((2, ReleaseStatus.DONE, ""), ["web/2@n1 r1 RUNNING"])


def test_a_drain_says_why_the_surplus_server_stays():
    toy = scaled_down(crashes)
    toy.do(RegisterNode(facts=some_facts("n2")))
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(60, 10_000)
    why = "shop.web/1 has ended for good, so Orb keeps the surplus web/2"
    assert reasons(toy) == [f"{why}: `orbctl rollout restart shop.web` starts it again"]
    toy.do(RestartServices(app=SHOP, services=("web",)))
    toy.run(60, 10_000)
    assert (toy.living(), reasons(toy)) == (["web/1@n2 r2 RUNNING"], [])


def test_surplus_work_stops():
    assert scaled_down(exits, ports=()).living() == []


def serves_for_the_first(toy):
    survey = look(View(state=toy.state, heard=toy.heard), toy.now)
    (second,) = (one for one in survey.unsettled[a_service_key()] if one.number == 2)
    return serves_for_ended(survey, second)


def test_a_surplus_server_of_an_older_revision_is_not_settled():
    toy = scaled_down(exits)
    assert serves_for_the_first(toy)
    toy.behaviour = lambda task: exits(task) if task.replica.number == 1 else None
    toy.do(RestartServices(app=SHOP, services=("web",)))
    toy.settle()
    assert (toy.living(), serves_for_the_first(toy)) == (["web/2@n1 r1 RUNNING"], False)


def test_a_surplus_server_is_not_settled_while_the_remaining_one_may_still_start():
    toy, task = Toy(nodes=1), a_task_spec(ports=PORTS)
    spec = a_service_spec(replicas=1, task=task)
    toy.apply_app(replace(spec, autoscale=Autoscale(least=1, most=2, requests=10)))
    toy.run(60, 10_000)
    toy.do(ChooseReplicas(service=a_service_key(), old=1, new=2, metric="requests"))
    toy.behaviour = lambda task: crashes(task) if task.replica.number == 1 else None
    toy.run(10)
    toy.do(ChooseReplicas(service=a_service_key(), old=2, new=1, metric="requests"))
    toy.settle()
    assert (toy.living(), serves_for_the_first(toy)) == (["web/2@n1 r1 RUNNING"], False)


def scaled_by_hand(ends, restart=THREE_TIMES):
    toy, update = Toy(nodes=1), UpdateConfig(failure_action=FailureAction.PAUSE)
    task = a_task_spec(ports=PORTS)
    toy.apply_app(a_service_spec(replicas=2, restart=restart, update=update, task=task))
    toy.run(60, 10_000)
    toy.behaviour = lambda task: ends(task) if task.replica.number == 1 else None
    toy.run(60, 10_000)
    toy.do(ScaleService(service=a_service_key(), replicas=1))
    toy.run(60, 10_000)
    return toy


@pytest.mark.parametrize("restart", [THREE_TIMES, NEVER])
@pytest.mark.parametrize(
    ("ends", "status"), [(crashes, ReleaseStatus.PAUSED), (exits, ReleaseStatus.DONE)]
)
def test_a_scale_by_hand_keeps_the_last_server_too(ends, status, restart):
    toy = scaled_by_hand(ends, restart)
    assert (toy.release()[:2], toy.living()) == ((2, status), ["web/2@n1 r1 RUNNING"])
    toy.do(ScaleService(service=a_service_key(), replicas=0))
    toy.settle()
    assert toy.living() == []


@pytest.mark.parametrize("scaled", [scaled_down, scaled_by_hand])
def test_status_names_the_surplus_server_and_how_to_replace_it(scaled):
    toy = scaled(exits)
    why = "web/1 has ended for good, so Orb keeps 1 surplus replica"
    how = "`orbctl rollout restart shop.web` starts it again"
    assert problems(SimpleNamespace(toy=toy)) == (f"shop.web: {why}: {how}",)
    toy.behaviour = lambda _: None
    toy.do(RestartServices(app=SHOP, services=("web",)))
    toy.run(60, 10_000)
    assert (problems(SimpleNamespace(toy=toy)), len(toy.living())) == ((), 1)


def test_a_release_can_replace_a_server_whose_surplus_replicas_have_sidecars():
    toy, web = Real(nodes=1), a_service_spec(restart=NEVER, task=a_task_spec(ports=PORTS))
    toy.apply_app(web, joining(replicas=3))
    toy.run(60, 10_000)
    toy.behaviour = lambda task: exits(task) if task.replica.name == "web/1" else None
    toy.run(20, 10_000)
    toy.do(ScaleService(service=a_service_key(), replicas=1))
    toy.run(60, 10_000)
    toy.apply_app(replace(web, name="site", replicas=1), joining("side", "site", replicas=1))
    toy.run(100, 5_000)
    assert toy.release() == (3, ReleaseStatus.DONE, "")
    assert toy.living() == ["side/1@n1 r3 RUNNING", "site/1@n1 r3 RUNNING"]
