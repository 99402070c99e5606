"""Seeded series of releases that move volumes between two services, some of them unfinished.

A version is a string with a letter for each named volume, `@` for an anonymous volume of the
manifest, and `#` for an image that declares one.
"""

from dataclasses import dataclass, field, replace
from random import Random
from typing import NamedTuple

from controlplane.state import indexes
from controlplane.state.commands import DeleteApp
from controlplane.state.tables import Task
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Mode, Mount, MountKind, Placement, ServiceSpec
from orb.volumes import nameless
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec, a_volume
from tests.reconcilers.test_joiners import Real

ANONYMOUS = Mount(kind=MountKind.ANONYMOUS, target="/data")
VERSIONS = ("x", "y", "y", "z", "xy", "xz", "yz", "@", "@x", "@y", "#", "#x", "#y", "")


class Version(NamedTuple):
    volumes: str
    replicas: int = 1
    is_broken: bool = False
    avoids: str = ""
    """A node on which it must not run."""
    mode: Mode = Mode.REPLICATED
    tag: str = ""
    """That of its image, with the colon."""

    def spec(self, name: str) -> ServiceSpec:
        letters = [each for each in self.volumes if each != "#"]
        task = a_task_spec(
            image=("db-with-volume" if "#" in self.volumes else "db") + self.tag,
            mounts=tuple(ANONYMOUS if c == "@" else a_volume(c, f"/{c}") for c in letters),
            placement=Placement(constraints=(f"node.name != {self.avoids}",) * bool(self.avoids)),
        )
        container = replace(task.container, command=("fail",) if self.is_broken else None)
        task = replace(task, container=container)
        return replace(a_service_spec(name, replicas=self.replicas, task=task), mode=self.mode)


@dataclass
class Disks:
    """A cluster, and what its nodes really have."""

    cluster: Real = field(default_factory=lambda: Real(nodes=4))
    had: dict[tuple[str, int], set[str]] = field(default_factory=dict)
    """The nodes on which replicas of a number have had a volume."""
    empty_starts: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.cluster.behaviour = self._run

    def release(self, seconds: int, **services: Version) -> None:
        """Apply these services, or delete the app if there are none; then let time pass."""
        if services:
            self.cluster.apply_app(*(one.spec(name) for name, one in services.items()))
        elif self.cluster.state.apps:
            self.cluster.do(DeleteApp(app=AppKey("default", "shop")))
        self.cluster.run(seconds, step_ms=max(1_000, seconds * 50))

    def _run(self, task: Task) -> Report:
        container = self.cluster.state.spec_of(task).container
        folders = ("/data",) * (ANONYMOUS in container.mounts)
        folders += ("/image",) * ("-with-volume" in container.image)
        if task.state is not TaskState.RUNNING:
            self._create(
                task, [mount.source for mount in container.mounts if mount.source], folders
            )
        is_ready = not container.command
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready, keeps=folders)

    def _create(self, task: Task, named: list[str], folders: tuple[str, ...]) -> None:
        state = self.cluster.state
        node = state.nodes[task.node]
        for volume in (*named, *(task.replica.service + folder for folder in folders)):
            nodes = self.had.setdefault((volume, task.replica.number), set())
            is_there = node.name in nodes or f"default.shop.{volume}" in node.facts.volumes
            if nodes and not is_there:
                self.empty_starts.append(f"{task.replica.name} r{task.revision} without {volume}")
            nodes.add(node.name)
        names = (*named, *(nameless(task.replica, folder) for folder in folders))
        volumes = sorted({*node.facts.volumes, *(f"default.shop.{name}" for name in names)})
        indexes.put_node(state, replace(node, facts=replace(node.facts, volumes=tuple(volumes))))


def releases(seed: int) -> list[tuple[int, dict[str, Version]]]:
    """The first two put the volume x on other nodes than the data of `db`."""
    choose = Random(seed).choice
    count = choose((1, 2, 2))
    first = Version(choose(("y", "y", "@y", "#y", "yz")), count)
    found = [
        (5, {"db": first}),
        (20, {"api": Version("x", choose((1, 2)), avoids="n1"), "db": first}),
    ]
    for _ in range(4):
        replicas = choose((count, count, count, 1, 2))
        services = {"db": Version(choose(VERSIONS), replicas, choose((False, False, False, True)))}
        api = {"api": Version(choose("xy"), choose((1, 2)), avoids=choose(("", "n1")))}
        services = choose((*[services] * 6, *[{**api, **services}] * 3, {}))
        found.append((choose((3, 3, 20, 20, 800)), services))
    return found


def wrong_in(seed: int) -> list[str]:
    """The tasks that started without their data, and a last release that could have finished."""
    disks = Disks()
    for seconds, services in releases(seed):
        disks.release(seconds, **services)
    disks.release(40, db=Version("n"))
    disks.cluster.apply_app(a_service_spec("db", image="db:2", mounts=(a_volume("y", "/y"),)))
    disks.cluster.run(40, step_ms=2_000)
    _, status, why = disks.cluster.release()
    is_done = status is ReleaseStatus.DONE and "/y" in _folders(disks)
    return disks.empty_starts + [f"the last release is {status.name}: {why}"] * (not is_done)


def _folders(disks: Disks) -> list[str]:
    state = disks.cluster.state
    specs = (state.spec_of(task) for task in state.tasks.values() if task.ready and task.wanted)
    return [mount.target for spec in specs for mount in spec.container.mounts]
