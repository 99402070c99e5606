"""The first task on a new volume gets the images of the services that wait to use it."""

from dataclasses import replace

import pytest

from agent.runtime.fake import FakeRuntime
from controlplane.dispatcher import logins
from controlplane.dispatcher.assignments import assignment
from controlplane.state.commands import SetSecret
from orb.fillers import Filler
from orb.images import login_name
from orb.lifecycle import Desired, TaskState
from orb.spec import Condition, Dependency, Mount, MountKind, Placement, VolumeSpec
from tests.agent.fake_images import FakeImages
from tests.dispatcher.test_images import ARCHIVE, PIN, apply, ready, told
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.settling import Toy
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
        await apply(served, replace(an_app_spec(step, web), volumes=(VolumeSpec(name="files"),)))
        await until(lambda: ready(served, 2))

    told(tmp_path, story, n1=FakeImages(app=ARCHIVE), n2=FakeImages())
    assert had_image == [True, True]
