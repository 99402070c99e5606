"""The first task on a new volume gets the images of the services that wait to use it."""

from dataclasses import replace

import pytest

from agent.runtime.fake import FakeRuntime
from controlplane.dispatcher import logins
from controlplane.dispatcher.assignments import assignment
from controlplane.state.commands import SetSecret
from orb.fillers import Filler
from orb.ids import ReplicaKey
from orb.images import login_name
from orb.lifecycle import Desired, TaskState
from orb.spec import Condition, Dependency, Mount, MountKind, Placement, VolumeSpec
from orb.work import Report
from tests.agent.fake_images import FakeImages
from tests.dispatcher.test_images import ARCHIVE, PIN, apply, ready, told
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.settling import Toy, failed
from tests.serving import until

NFS = VolumeSpec(name="files", driver_opts={"type": "nfs", "o": "addr=nas", "device": ":/files"})


def user(name, *after, image="", pin="", mount=None, **more):
    """A service that mounts the volume `files` at a folder of its name."""
    usual = Mount(kind=MountKind.VOLUME, source="files", target=f"/{name}")
    needs = tuple(Dependency(service=one, condition=Condition.HEALTHY) for one in after)
    mounts = (replace(usual, **(mount or {})),)
    more = {"replicas": 1, "mounts": mounts, "depends_on": needs} | more
    spec = a_service_spec(name, image=image or f"{name}:1", **more)
    container = replace(spec.task.container, image_digest=pin)
    return replace(spec, task=replace(spec.task, container=container))


def filler(name):
    return Filler(service=name, image=f"{name}:1", folders={"files": f"/{name}"})


def an_app(*services):
    return replace(an_app_spec(*services), volumes=(VolumeSpec(name="files"),))


def before_any_start(*services):
    toy = Toy(nodes=1, deaf=["n1"])
    toy.apply_app(*services)
    toy.run(1)
    return toy, next(one for one in toy.state.tasks.values() if one.replica.service == "step")


def fillers_of(toy, task):
    return assignment(toy.state, task.id, Desired.RUN).fillers


def test_they_come_in_the_order_of_their_dependencies():
    found = before_any_start(user("a", "b"), user("b", "z"), user("step"), user("z"))
    assert fillers_of(*found) == (filler("z"), filler("b"), filler("a"))


@pytest.mark.parametrize(
    "web",
    [
        user("web"),
        user("web", "step", replicas=0),
        user("web", "step", mount={"no_copy": True}),
        user("web", "step", mount={"subpath": "web"}),
        user("web", "step", mount={"source": "other"}),
        user("web", "step", mount={"volume": NFS}),
        user("web", "step", placement=Placement(platform="linux/s390x")),
    ],
)
def test_no_image_is_needed_for_a_service_that_would_not_fill_the_volume_later(web):
    assert fillers_of(*before_any_start(user("step"), web)) == ()


def test_a_task_that_starts_again_needs_no_other_image():
    toy, first = before_any_start(user("step"), user("web", "step"))
    toy.deaf.clear()
    toy.run(30)
    toy.state.tasks[first.id] = replace(toy.state.tasks[first.id], state=TaskState.ASSIGNED)
    assert fillers_of(toy, first) == ()


def test_a_volume_that_is_mounted_twice_may_be_filled_from_both_folders():
    mounts = tuple(Mount(kind=MountKind.VOLUME, source="files", target=at) for at in ("/a", "/b"))
    found = before_any_start(user("step"), user("a", "step", mounts=mounts))
    assert fillers_of(*found) == (filler("a"), replace(filler("a"), folders={"files": "/b"}))


@pytest.mark.parametrize("until", [Condition.COMPLETED, Condition.HEALTHY])
def test_a_server_stays_the_owner_of_an_empty_volume_and_a_step_does_not(until):
    web = user("web", depends_on=(Dependency(service="step", condition=until),))
    toy, task = before_any_start(user("step"), web)
    told = assignment(toy.state, task.id, Desired.RUN)
    assert told.fillers_own is (until is Condition.COMPLETED)


def test_an_image_is_named_once_for_a_folder():
    same = {"image": "a:1", "mount": {"target": "/a"}}
    found = before_any_start(user("step"), user("a", "step"), user("b", "step", **same))
    assert fillers_of(*found) == (filler("a"),)


@pytest.mark.parametrize(
    ("before", "until", "wanted"),
    [
        (user("step", mounts=()), Condition.HEALTHY, ()),
        (user("renamed"), Condition.HEALTHY, ()),
        (user("other", mounts=()), Condition.HEALTHY, (filler("web"),)),
        (user("step", mounts=()), Condition.COMPLETED, (filler("web"),)),
    ],
)
def test_a_server_that_has_stopped_for_its_update_waits_for_no_other_image(before, until, wanted):
    toy = Toy(nodes=1)
    toy.apply_app(before)
    toy.run(30)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.PREPARING)
    web = user("web", depends_on=(Dependency(service="step", condition=until),))
    toy.apply_app(user("step"), web)
    toy.run(30)
    (task,) = (one for one in toy.state.tasks.values() if one.state is TaskState.PREPARING)
    assert fillers_of(toy, task) == wanted


def test_nor_does_one_whose_first_release_has_failed():
    toy = Toy(nodes=1)
    toy.behaviour = lambda task: failed(task) if task.replica.service == "bad" else None
    toy.apply_app(user("step", mounts=()), user("bad", mounts=()))
    toy.run(60)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.PREPARING)
    toy.apply_app(user("step"), user("web", "step"))
    toy.run(30)
    assert fillers_of(toy, toy.state.tasks_in(ReplicaKey("default", "shop", "step", 1))[-1]) == ()


def test_a_task_waits_no_longer_for_an_image_that_a_release_has_withdrawn(tmp_path, monkeypatch):
    async def all_are_new(_, task):
        return task.fillers

    monkeypatch.setattr(FakeRuntime, "fillers", all_are_new)
    waits = "its new volume needs the image of web: waiting for the image app:v1 from another node"

    async def story(served, _):
        await apply(served, an_app(user("step"), user("web", "step", image="app:v1", pin=PIN)))
        await until(lambda: [one.message for one in served.state.tasks.values()] == [waits])
        await apply(served, an_app(user("step"), user("web", "step")))
        await until(lambda: ready(served, 2))
        return len(served.state.tasks)

    assert told(tmp_path, story, n1=FakeImages()) == 2


def test_the_node_gets_only_the_logins_of_those_images():
    web = user("web", "step", image="web.example/web:1")
    toy, task = before_any_start(user("step"), web, user("db", image="db.example/db:1", mounts=()))
    hosts = ("web.example", "db.example")
    for host in hosts:
        toy.do(SetSecret(environment="default", name=login_name(host), content=host.encode()))
    found = [logins.for_task(toy.state, task.node, task.id, host) for host in hosts]
    assert found == [b"web.example", b""]


def test_the_image_comes_from_another_node_before_the_step_starts(tmp_path, monkeypatch):
    had_image = []

    async def all_are_new(_, task):
        return task.fillers

    async def start(runtime, task, usual=FakeRuntime.start):
        had_image.append(bool(await runtime.images.identity(PIN)))
        return await usual(runtime, task)

    monkeypatch.setattr(FakeRuntime, "fillers", all_are_new)
    monkeypatch.setattr(FakeRuntime, "start", start)

    async def story(served, _):
        on_n2 = Placement(constraints=("node.hostname == n2",))
        step, web = user("step", placement=on_n2), user("web", "step", image="app:v1", pin=PIN)
        await apply(served, an_app(step, web))
        await until(lambda: ready(served, 2))

    told(tmp_path, story, n1=FakeImages(app=ARCHIVE), n2=FakeImages())
    assert had_image == [True, True]
