"""An operator learns that a service could not wake, before a request does."""

from dataclasses import replace

import pytest

from controlplane.api.idle_data import with_idle_data
from controlplane.api.look import Filter
from controlplane.api.nodes import obstacles
from controlplane.api.status import status
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import ApplyApp, SetLabels
from controlplane.state.scaling import why_one_stays
from orb.autoscale import Autoscale
from orb.lifecycle import Availability
from orb.spec import Mount, MountKind, Placement, Port, Priority
from tests.api.looks import a_look
from tests.factories import (
    a_service_key,
    a_service_spec,
    a_task_spec,
    a_volume,
    an_app_spec,
    some_resources,
)
from tests.reconcilers.test_joiners import Real

NEEDS = some_resources(cpus=40)
ON_N1 = Placement(constraints=("node.name == n1",))


def web(priority=Priority.NORMAL, **changes):
    task = a_task_spec(needs=NEEDS, ports=(Port(target=80),), **changes)
    spec = a_service_spec(replicas=1, task=task)
    return replace(spec, priority=priority, autoscale=Autoscale(least=0, most=1, requests=5))


def asleep(spec):
    toy = Real(nodes=2)
    toy.apply_app(spec)
    toy.run(40, 2_000)
    assert toy.where("web/1") == ["n1"]
    toy.do(ChooseReplicas(service=a_service_key(), old=1, new=0))
    toy.run(10)
    return toy


def look_at(toy):
    return replace(a_look(toy.state), now=toy.now)


@pytest.mark.parametrize(
    ("spec", "is_named"),
    [
        (web(mounts=(a_volume(),)), True),
        (web(Priority.HIGH, mounts=(a_volume(),)), False),
        (web(), False),
    ],
    ids=["its data is there", "it may displace others", "another node has room"],
)
def test_status_says_that_others_have_taken_its_room(spec, is_named):
    toy = asleep(spec)
    assert status(look_at(toy), Filter()).problems == ()
    fill_n1(toy)
    problem = (
        "shop.web: it cannot wake, so its requests would fail: n1, where its data lies, has too "
        "little room left"
    )
    assert status(look_at(toy), Filter()).problems == (problem,) * is_named


def test_a_drain_names_it_until_another_node_suits_it():
    toy = asleep(web(placement=Placement(constraints=("node.labels.slow != yes",))))
    toy.set_availability("n1", Availability.DRAINING)
    found = []
    for slow in ("yes", "no"):
        toy.do(SetLabels(node="n2", labels={"slow": slow}))
        found.append(list(obstacles(look_at(toy), toy.state.nodes["n1"])))
    assert found == [["no other node could wake shop.web, which has no replica now"], []]


def test_or_until_another_node_has_room():
    toy, found = asleep(web()), []
    toy.set_availability("n1", Availability.DRAINING)
    for replicas in (1, 0):
        other = a_service_spec("other", replicas=replicas, task=a_task_spec(needs=NEEDS))
        toy.do(ApplyApp(environment="default", spec=an_app_spec(other, name="blog")))
        toy.run(10)
        found.append(list(obstacles(look_at(toy), toy.state.nodes["n1"])))
    assert found == [["no other node could wake shop.web, which has no replica now"], []]


def test_the_tasks_of_a_node_are_read_once_for_all_that_sleep(monkeypatch):
    toy = asleep(web())
    look, read = look_at(toy), []
    waking, service = look.waking, toy.state.services[a_service_key()]
    monkeypatch.setattr(type(toy.state), "tasks_at", lambda _, name: read.append(name) or [])
    for cpus in range(1, 10):
        task = replace(service.spec.task, reservations=some_resources(cpus=cpus))
        assert waking.objection(replace(service, spec=replace(service.spec, task=task))) == ""
    assert (sorted(read), look.waking is waking) == (["n1", "n2"], True)


@pytest.mark.parametrize("read_only", [False, True])
def test_a_drain_warns_of_a_bound_folder_that_it_writes_to(read_only):
    files = Mount(kind=MountKind.BIND, source="/srv/files", target="/files", read_only=read_only)
    toy = asleep(web(mounts=(files,)))
    toy.set_availability("n1", Availability.DRAINING)
    warned = with_idle_data(look_at(toy), toy.state.nodes["n1"])
    assert warned == ([] if read_only else [a_service_key()])


@pytest.mark.parametrize(
    ("changes", "stays"),
    [({"mounts": (a_volume(),)}, True), ({"placement": ON_N1}, True), ({}, False)],
)
def test_a_sidecar_that_could_not_follow_its_service_does_not_sleep(changes, stays):
    spec = web(**changes)
    container = replace(spec.task.container, volumes_from=("main",))
    spec = replace(spec, task=replace(spec.task, container=container))
    assert bool(why_one_stays(spec)) is stays


def objection(toy):
    return look_at(toy).waking.objection(toy.state.services[a_service_key()])


def fill_n1(toy):
    other = a_service_spec("other", replicas=1, task=a_task_spec(needs=NEEDS, placement=ON_N1))
    toy.do(ApplyApp(environment="default", spec=an_app_spec(other, name="blog")))
    toy.run(10)


def test_it_names_what_is_wrong_with_the_node_of_its_data():
    fast = Placement(constraints=("node.labels.slow != yes",))
    toy = asleep(web(mounts=(a_volume(),), placement=fast))
    toy.do(SetLabels(node="n1", labels={"slow": "yes"}))
    assert objection(toy) == "n1, where its data lies, does not suit it"
    toy.silent.append("n1")
    toy.run(60, 4_000)
    assert objection(toy) == "n1, where its data lies, takes no tasks now"


def test_a_high_priority_displaces_nothing_on_a_cordoned_node():
    toy = asleep(web(Priority.HIGH, mounts=(a_volume(),)))
    fill_n1(toy)
    toy.set_availability("n1", Availability.CORDONED)
    assert objection(toy) == "n1, where its data lies, has too little room left"


def test_a_cordoned_node_that_would_take_it_back_counts():
    files = Mount(kind=MountKind.BIND, source="/srv/files", target="/files")
    toy = asleep(web(mounts=(files,), placement=ON_N1))
    toy.set_availability("n1", Availability.CORDONED)
    assert objection(toy) == ""
    toy.do(ChooseReplicas(service=a_service_key(), old=0, new=1))
    toy.run(4)
    assert toy.where("web/1") == ["n1"]


def test_its_own_task_that_is_about_to_stop_is_not_in_its_way():
    toy = Real(nodes=1)
    toy.apply_app(web())
    toy.run(40, 2_000)
    toy.do(ChooseReplicas(service=a_service_key(), old=1, new=0))
    assert objection(toy) == ""
