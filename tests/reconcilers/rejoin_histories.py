"""Seeded histories in which nodes with data are removed and join again, between releases.

A history is a list of steps such as `apply db:xy:2 api:x:1`, `forget`, `join`. A service has a
name, a letter for each of its MOUNTS, and a number of replicas or `g` for global. `#` stands for an
image that declares a volume, and `!` for one that cannot be pulled. `db:x:1:n2` must run on n2.
"""

from dataclasses import dataclass, field, replace
from random import Random

from controlplane.dispatcher.assignments import assignment
from controlplane.state import indexes
from controlplane.state.commands import (
    ApplyApp,
    DeleteApp,
    RegisterNode,
    RemoveNode,
    ScaleService,
    UndoRelease,
)
from controlplane.state.tables import Task
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import Desired, TaskState
from orb.spec import Mode, Mount, MountKind, ServiceSpec, VolumeSpec
from orb.volumes import nameless
from orb.work import NodeFacts, Report
from tests.factories import a_service_spec, a_volume, an_app_spec
from tests.reconcilers.test_database_folders import FILES
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import on
from tests.reconcilers.test_renamed_nodes import silence
from tests.reconcilers.test_shared_folders import STOP_FIRST
from tests.reconcilers.volume_histories import ANONYMOUS

SHOP = AppKey("default", "shop")
ON_FILE_SERVER = replace(FILES, source="/nfs/uploads", target="/uploads")
MOUNTS = {
    "x": a_volume("x", "/x"),
    "y": a_volume("y", "/y"),
    "z": a_volume("z", "/x"),
    "n": replace(a_volume("n", "/n"), volume=VolumeSpec(name="n", outside_name="pg")),
    "m": replace(a_volume("m", "/n"), volume=VolumeSpec(name="m", outside_name="pg")),
    "e": replace(a_volume("e", "/e"), volume=VolumeSpec(name="e", external=True)),
    "@": ANONYMOUS,
    "b": FILES,
    "f": ON_FILE_SERVER,
}
FAMILIES = ("x xy y", "x x", "n m nx", "e ex", "@ @x x", "# #x", "b b", "b bx", "@ @b", "@ #@")


def service(words: str) -> ServiceSpec:
    name, letters, count, *nodes = words.split(":")
    image = ("postgres" if "b" in letters else "db") + ":with-volume" * ("#" in letters)
    image = "missing" if "!" in letters else image
    mounts = tuple(MOUNTS[one] for one in letters if one in MOUNTS)
    spec = a_service_spec(name, image=image, mounts=mounts, update=STOP_FIRST, replicas=1)
    spec = on(nodes[0], spec) if nodes else spec
    return replace(spec, mode=Mode.GLOBAL) if count == "g" else replace(spec, replicas=int(count))


@dataclass
class Fleet:
    """A cluster, and what its nodes really have."""

    forgets: bool = True
    """False: the nodes are merely down."""
    toy: Real = field(default_factory=lambda: Real(nodes=4))
    app: AppKey = SHOP
    away: list[NodeFacts] = field(default_factory=list)
    copies: set[tuple[str, str]] = field(default_factory=set)
    newest: dict[tuple[str, int], str] = field(default_factory=dict)
    """The node on which a replica of that number has last written to the data."""
    wrong: list[str] = field(default_factory=list)
    """The starts without the newest data, though its node was there."""

    def play(self, steps: list[str]) -> Fleet:
        self.toy.behaviour = self._run
        for step in steps:
            verb, *words = step.split()
            getattr(self, f"_{verb}")(*words)
            self.toy.run(30, step_ms=5_000)
        return self

    def waiting(self) -> list[str]:
        return [one for one in self.toy.living() if "RUNNING" not in one]

    def _apply(self, *services: str) -> None:
        spec = an_app_spec(*map(service, services), name=self.app.app)
        self.toy.apply_all([ApplyApp(environment="default", spec=spec)])

    def _down(self) -> None:
        self.toy.apply_all([DeleteApp(app=self.app)])

    def _switch(self) -> None:
        """Delete the app, and go on under its other name."""
        self._down()
        self.app = AppKey("default", "store" if self.app.app == "shop" else "shop")

    def _undo(self) -> None:
        self.toy.apply_all([UndoRelease(app=self.app)])

    def _scale(self, count: str) -> None:
        self.toy.apply_all([ScaleService(service=ServiceKey(*self.app, "db"), replicas=int(count))])

    def _wait(self) -> None:
        self.toy.run(900, step_ms=100_000)

    def _forget(self, number: str = "1") -> None:
        """Remove the node on which a replica of that number has last written."""
        nodes = [node for key, node in self.newest.items() if key[1] == int(number)]
        if nodes and nodes[-1] not in self.toy.silent and len(self.away) < 2:
            self.away.append(self.toy.state.nodes[nodes[-1]].facts)
            self.toy.silent.append(nodes[-1])
            silence(self.toy, nodes[-1])
            self.toy.apply_all([RemoveNode(node=nodes[-1])] * self.forgets)

    def _reinstall(self) -> None:
        """Remove each node, and let it join again at once."""
        for node in [*self.toy.state.nodes.values()]:
            silence(self.toy, node.name)
            self.toy.apply_all([RemoveNode(node=node.name), RegisterNode(facts=node.facts)])

    def _join(self, how: str = "") -> None:
        if not self.away:
            return
        facts = self.away.pop(-1 if how == "last" else 0)
        if how == "empty":
            facts = replace(facts, volumes=(), machine=f"0-{self.toy.state.index}")
            self.copies = {one for one in self.copies if one[0] != facts.name}
            self.newest = {key: node for key, node in self.newest.items() if node != facts.name}
        self.toy.silent.remove(facts.name)
        self.toy.do(RegisterNode(facts=facts))

    def _run(self, task: Task) -> Report | None:
        if task.state is TaskState.RUNNING:
            return None
        told = assignment(self.toy.state, task.id, Desired.RUN)
        if told.spec.container.image == "missing":
            return Report(task=task.id, state=TaskState.FAILED, message="no such image")
        mounts = told.spec.container.mounts
        lacks = (FILES.source,) * (FILES in mounts and (task.node, FILES.source) not in self.copies)
        if lacks and (told.database_on or not told.may_make(FILES.source)):
            failed = Report(task=task.id, state=TaskState.FAILED, path_missing=True)
            return replace(failed, missing_paths=lacks)
        folders = ("/data",) * (ANONYMOUS in mounts)
        folders += ("/image",) * ("with-volume" in told.spec.container.image)
        unnamed = [a_volume(nameless(task.replica, folder)) for folder in folders]
        for mount in (*(one for one in mounts if one.source and one != ON_FILE_SERVER), *unnamed):
            self._write(task, mount)
        running = Report(task=task.id, state=TaskState.RUNNING, ready=True, keeps=folders)
        return replace(running, made_paths=lacks, starts_empty=bool(lacks))

    def _write(self, task: Task, mount: Mount) -> None:
        state, data = self.toy.state, mount.source
        node = state.nodes[task.node]
        if mount.kind is MountKind.VOLUME:
            reported = f"default.{task.replica.app}.{mount.source}"
            volumes = tuple(sorted({*node.facts.volumes, reported}))
            indexes.put_node(state, replace(node, facts=replace(node.facts, volumes=volumes)))
            data = mount.own_name or reported
        last = self.newest.pop((data, task.replica.number), node.name)
        is_global = state.services[task.replica.owner].spec.is_global
        if last != node.name and last not in self.toy.silent and not is_global:
            kind = "older" if (node.name, data) in self.copies else "empty"
            self.wrong.append(f"{task.replica.name}: {kind} {data} on {node.name}, not {last}")
        self.newest[data, task.replica.number] = node.name
        self.copies.add((node.name, data))


def history(seed: int) -> list[str]:
    random = Random(seed)
    choose = random.choice
    family, counts = choose(FAMILIES).split(), choose(("1", "1", "112", "2", "112g"))

    def release() -> str:
        names = choose(("db", "db", "db", "db", "pg", "db api")).split()
        return "apply " + " ".join(f"{one}:{choose(family)}:{choose(counts)}" for one in names)

    def some(most: int) -> list[str]:
        others = ("down", "down", "scale 0", f"scale {choose('12')}", "undo", "wait", "switch")
        return [
            choose((*others, "apply db::1", "apply web::1", "apply db:y!:1", *[release()] * 7))
            for _ in range(random.randint(0, most))
        ]

    steps = [release(), *some(2), f"forget {choose(counts.strip('g'))}", *some(4)]
    if random.random() < 0.3:
        steps += ["forget", *some(2), choose(("join", "join last", "join empty")), *some(1)]
    return [*steps, choose((*["join"] * 7, "join empty")), *some(2), release(), "wait"]
