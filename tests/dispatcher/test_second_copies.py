"""A built image stays on two nodes. Agents and server are real; the engines are made up."""

import asyncio
from dataclasses import replace

import pytest

from agent.partials import Partials
from controlplane.dispatcher import second_copies
from controlplane.dispatcher.second_copies import SecondCopies
from controlplane.state import indexes
from orb.clock import SystemClock
from orb.images import received_name
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Placement, VolumeSpec
from orb.v1 import control_pb2 as pb
from tests.agent.fake_images import FakeImages, identity_of
from tests.dispatcher.test_images import ARCHIVE, PIN, apply, push, ready, the_app, told
from tests.factories import a_volume
from tests.serving import until


@pytest.fixture(autouse=True)
def _plenty_of_room(monkeypatch):
    nearly_full(monkeypatch)


def holders(machines):
    return [name for name, one in machines.items() if PIN in one.images.archives]


async def restore(served):
    await SecondCopies(served.state, served.server._dispatcher.images, SystemClock()).restore()


async def set_zones(served, **zones):
    await until(lambda: len(served.server._dispatcher.images.nodes()) == 3)
    for node, zone in zones.items():
        await served.control().SetLabels(pb.SetLabelsRequest(node=node, labels={"zone": zone}))


def app_on(constraint, *mounts):
    app = the_app()
    (web,) = app.services
    container = replace(web.task.container, mounts=mounts)
    task = replace(web.task, container=container, placement=Placement(constraints=(constraint,)))
    volumes = tuple(VolumeSpec(name=one.source) for one in mounts)
    return replace(app, services=(replace(web, task=task),), volumes=volumes)


@pytest.mark.parametrize(
    ("app", "expected"),
    [
        (the_app(), ["n1", "n3"]),
        (app_on("node.name!=n3"), ["n1", "n2"]),
        (app_on("node.name==n1"), ["n1"]),
        (app_on("node.name!=n3", a_volume()), ["n1"]),
    ],
    ids=["another zone", "a node that suits", "no other node suits", "it cannot move"],
)
def test_a_last_copy_gets_a_second_one(tmp_path, app, expected):
    async def story(served, machines):
        await set_zones(served, n1="a", n2="a", n3="b")
        await apply(served, app)
        await until(lambda: ready(served, 1))
        for _ in range(2):
            await restore(served)
        return holders(machines)

    engines = {"n1": FakeImages(app=ARCHIVE), "n2": FakeImages(), "n3": FakeImages()}
    assert told(tmp_path, story, **engines) == expected


def test_a_push_uses_two_zones_and_a_pruned_copy_returns(tmp_path):
    async def story(served, machines):
        await set_zones(served, n1="a", n2="a", n3="b")
        await push(served)
        await apply(served, the_app(replicas=0))
        await restore(served)
        before = holders(machines)
        machines["n3"].images.archives.clear()
        machines["n3"].images.names.clear()
        await restore(served)
        return before, holders(machines)

    engines = {name: FakeImages() for name in ("n1", "n2", "n3")}
    assert told(tmp_path, story, **engines) == (["n1", "n3"], ["n1", "n3"])


def nearly_full(monkeypatch, *folders):
    """The disks of these engines have room for the image, but not much more."""
    monkeypatch.setattr(
        Partials, "free_bytes", lambda _, folder="": 1 << (30 if folder in folders else 40)
    )


def on_own_disks(**named):
    engines = {"n1": FakeImages(**named), "n2": FakeImages(), "n3": FakeImages()}
    for name, engine in engines.items():
        engine.folder = f"/{name}"
    return engines


@pytest.mark.parametrize(
    ("full", "expected", "saves"),
    [("/n1", ["n1"], 0), ("/n3", ["n1", "n2"], 2)],
    ids=["sender", "first receiver"],
)
def test_a_copy_spares_a_disk_with_little_room(tmp_path, monkeypatch, full, expected, saves):
    async def story(served, machines):
        await set_zones(served, n1="a", n2="a", n3="b")
        await apply(served, the_app(replicas=0))
        await restore(served)
        return holders(machines)

    nearly_full(monkeypatch, full)
    engines = on_own_disks(app=ARCHIVE)
    assert told(tmp_path, story, **engines) == expected
    assert engines["n1"].saves <= saves
    assert engines["n2"].names == ({received_name(PIN): PIN} if "n2" in expected else {})


def test_a_push_turns_to_its_own_zone_if_the_other_one_has_no_room(tmp_path, monkeypatch):
    async def story(served, _):
        await set_zones(served, n1="a", n2="a", n3="b")
        return (await push(served))[0]

    monkeypatch.setattr(Partials, "free_bytes", lambda _, folder="": (folder != "/n3") << 40)
    assert told(tmp_path, story, **on_own_disks()) == ["n1", "n2"]


def test_a_copy_that_keeps_failing_is_tried_ever_less_often(tmp_path):
    async def story(served, machines):
        await set_zones(served)
        await apply(served, the_app(replicas=0))
        copies = SecondCopies(served.state, served.server._dispatcher.images, SystemClock())
        sender, saves = machines["n1"].images, []
        for _ in range(7):
            sender.breaks_after = 0
            await copies.restore()
            saves.append(sender.saves)
        return saves

    assert told(tmp_path, story, **on_own_disks(app=ARCHIVE)) == [1, 1, 2, 2, 2, 2, 3]


def test_a_sender_that_hangs_ends_the_copy(tmp_path, monkeypatch, caplog):
    async def hangs(_):
        await asyncio.Event().wait()
        yield b""

    async def story(served, machines):
        await set_zones(served)
        await apply(served, the_app(replicas=0))
        machines["n1"].images.save = hangs
        await restore(served)
        return holders(machines)

    monkeypatch.setattr(second_copies, "COPY_S_MAX", 0)
    assert told(tmp_path, story, **on_own_disks(app=ARCHIVE)) == ["n1"]
    assert caplog.messages.count("an image has no second copy") == 1


def test_a_node_that_suits_any_user_of_the_image_gets_the_copy(tmp_path):
    (admin,), app = app_on("node.name==n1").services, app_on("node.name==n3")
    services = (replace(admin, name="admin", replicas=0), replace(app.services[0], replicas=0))

    async def story(served, machines):
        await set_zones(served)
        await apply(served, replace(app, services=services))
        await restore(served)
        return holders(machines)

    assert told(tmp_path, story, **on_own_disks(app=ARCHIVE)) == ["n1", "n3"]


def test_the_image_that_a_rollback_needs_gets_a_copy_too(tmp_path):
    async def story(served, machines):
        await set_zones(served)
        await apply(served, app_on("node.name!=n3"))
        (releases,) = served.state.releases.values()
        await until(lambda: releases[1].status is ReleaseStatus.DONE)
        await apply(served, the_app(pin=identity_of(b"nobody has it")))
        await restore(served)
        return holders(machines)

    assert told(tmp_path, story, **on_own_disks(app=ARCHIVE)) == ["n1", "n2"]


def test_a_new_leader_finds_the_last_copy_on_a_cordoned_node(tmp_path):
    async def story(served, machines):
        await set_zones(served)
        await apply(served, the_app(replicas=0))
        close(served, "n1", Availability.CORDONED)
        await restore(served)
        return holders(machines)

    assert told(tmp_path, story, **on_own_disks(app=ARCHIVE)) == ["n1", "n2"]


def test_a_holder_that_stays_sends_the_copy(tmp_path):
    async def story(served, machines):
        await set_zones(served)
        await apply(served, the_app(replicas=0))
        await served.server._dispatcher.images.find_holders(PIN)
        close(served, "n1", Availability.DRAINING)
        await restore(served)
        return [one.images.saves for one in machines.values()]

    engines = on_own_disks(app=ARCHIVE) | {"n2": FakeImages(app=ARCHIVE)}
    assert told(tmp_path, story, **engines) == [0, 1, 0]


def close(served, name, availability):
    indexes.put_node(served.state, replace(served.state.nodes[name], availability=availability))
