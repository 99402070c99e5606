"""Random changes of the keys and names of volumes: a database always starts on its newest data.

The model knows on which node each volume was last written. Manifests pass the real code of `orbctl`
and of the servers.
"""

from contextlib import suppress
from dataclasses import replace
from random import Random

import pytest

from cli.apply_arguments import selected
from cli.apply_release import Seen, with_other_services
from controlplane.api.renamed_volumes import with_known_keys
from controlplane.state import releases
from controlplane.state.commands import ApplyApp, DeleteApp, RegisterNode
from orb.errors import InvalidInput
from orb.ids import AppKey
from orb.manifest import Loaded
from orb.spec import Mount, MountKind, Placement, UpdateConfig, UpdateOrder, VolumeSpec
from tests.factories import a_service_spec, a_task_spec, an_app_spec
from tests.reconcilers.test_joiners import Real
from tests.soak import blocks

NODES = ("n1", "n2", "n3")
KEYS = ("data", "cache", "pgdata", "pg")
NAMES = {"db": ("pg", "pg", "pg2", ""), "cache": ("rd", "rd2", "")}


def service(name, key, own_name="", *, node=""):
    volume = VolumeSpec(name=key, outside_name=own_name) if own_name else None
    mount = Mount(kind=MountKind.VOLUME, source=key, target="/files", volume=volume)
    placement = Placement(constraints=(f"node.hostname == {node}",) if node else ())
    task = replace(a_task_spec(mounts=(mount,), image=f"{name}-image:1"), placement=placement)
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    return a_service_spec(name, replicas=1, task=task, update=update)


def manifest(*services, app="shop"):
    mounts = (one.task.container.mounts[0] for one in services)
    volumes = sorted((m.volume or VolumeSpec(name=m.source) for m in mounts), key=lambda v: v.name)
    return replace(an_app_spec(*services), name=app, volumes=tuple(volumes))


class World:
    """A cluster whose nodes report their volumes."""

    def __init__(self):
        self.toy = Real()
        self.toy.behaviour = self._start
        self.disks = {node: {} for node in NODES}
        """By node and volume, the key with which Orb has created it; None for one of Compose."""
        self.newest, self.started, self.faults = {}, set(), []

    def compose(self, node, name):
        self.disks[node][name], self.newest[name] = None, node
        self._report()

    def apply(self, spec, *only):
        held = releases.current(self.toy.state, AppKey("default", spec.name))
        loaded = selected(Loaded(app=spec), only, with_needs=True)
        seen = Seen(1, held.spec) if held else Seen(0)
        with suppress(InvalidInput):
            spec = with_other_services(seen, loaded.app, loaded, keep=False, only=bool(only))
            self.toy.do(with_known_keys(self.toy.state, ApplyApp(environment="default", spec=spec)))
            self._run()

    def down(self, app="shop"):
        if AppKey("default", app) in self.toy.state.apps:
            self.toy.do(DeleteApp(app=AppKey("default", app)))
            self._run()

    def volumes(self, app="shop"):
        """The volume and node of each service."""
        tasks = (one for one in self.toy.state.tasks.values() if one.wanted and not one.ended)
        own = (one for one in tasks if one.replica.app == app)
        return {one.replica.service: (self._volume(one), one.node) for one in own}

    def _volume(self, task):
        (mount,) = self.toy.state.spec_of(task).container.mounts
        return mount.own_name or f"{task.replica.app}.{mount.source}"

    def _start(self, task):
        if task.id in self.started:
            return
        volume, (mount,) = self._volume(task), self.toy.state.spec_of(task).container.mounts
        if self.newest.setdefault(volume, task.node) != task.node:
            self.faults.append(f"{task.replica.name} starts without {volume} on {task.node}")
        others = (one for one in self.toy.state.tasks_at(task.node) if one.id in self.started)
        if any(not one.ended and self._volume(one) == volume for one in others):
            self.faults.append(f"{task.replica.name} starts beside a writer of {volume}")
        self.started.add(task.id)
        self.disks[task.node].setdefault(volume, f"default.{task.replica.app}.{mount.source}")

    def _run(self):
        for _ in range(2):
            self.toy.run(24, step_ms=3_000)
            self._report()

    def _report(self):
        for node, disk in self.disks.items():
            own = tuple(sorted({key for key in disk.values() if key}))
            outside = tuple(name for name, key in disk.items() if key is None)
            facts = replace(self.toy.state.nodes[node].facts, volumes=own, outside_volumes=outside)
            self.toy.do(RegisterNode(facts=facts))


def edit(chance, volumes):
    """Change the key or the name of one volume in a manifest."""
    name = chance.choice(sorted(NAMES))
    key, own_name = volumes.get(name, ("", ""))
    free = [one for one in KEYS if one not in {key for key, _ in volumes.values()}]
    if not key or (own_name and chance.random() < 0.6):
        key = chance.choice(free)
    else:
        own_name = chance.choice(NAMES[name])
    volumes[name] = (key, own_name or ("" if key.startswith(name[0]) else NAMES[name][0]))


def history(seed):
    chance, world = Random(seed), World()
    for name in ("pg", "rd", "pg2"):
        node = chance.choice(NODES)
        if (luck := chance.random()) < 0.3:
            world.compose(node, name)
        elif luck < 0.6:
            world.apply(manifest(service("restore", "data", name, node=node), app="tools"))
            world.down("tools")
    volumes = {"db": ("data", chance.choice(["pg", ""]))}
    for _ in range(6):
        spec = manifest(*(service(name, *volume) for name, volume in sorted(volumes.items())))
        wanted = {name: own_name or f"shop.{key}" for name, (key, own_name) in volumes.items()}
        before, first = world.volumes(), chance.choice(sorted(volumes))
        if chance.random() < 0.4:
            world.apply(spec, first)
            assert {**world.volumes(), first: None} == {**before, first: None}
        world.apply(spec)
        running = world.volumes()
        assert {name: volume for name, (volume, node) in running.items() if node} == wanted
        world.apply(spec, chance.choice(sorted(volumes)))
        assert (world.volumes(), world.faults) == (running, [])
        if chance.random() < 0.35:
            world.down()
        for _ in range(chance.randint(0, 3)):
            edit(chance, volumes)


@pytest.mark.parametrize("block", blocks(40, 2))
def test_a_database_starts_alone_on_its_newest_data(block):
    for seed in range(50 * block, 50 * block + 50):
        history(seed)
