"""Seeded series of releases of a small app with sidecars, chains of them and shared volumes."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import NamedTuple

from controlplane.state import indexes
from controlplane.state.commands import ReportTasks, UndoRelease
from controlplane.state.tables import Task
from orb.container import Networking
from orb.ids import AppKey
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Dependency, ServiceSpec
from orb.work import Report
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

APP = AppKey("default", "shop")
NAMES = ("db", "web", "proxy", "side", "log")
"""A service only joins, or depends on, one before it."""


class Version(NamedTuple):
    volumes: str = ""
    """A letter for each named volume."""
    joins: str = ""
    """The service whose network it joins; with `+` before it, its mounts."""
    image: int = 1
    after: str = ""

    def spec(self, name: str, replicas: int) -> ServiceSpec:
        spec = a_service_spec(
            name,
            replicas=replicas,
            image=f"app:v{self.image}",
            mounts=tuple(a_volume(each, f"/{each}") for each in self.volumes),
            depends_on=(Dependency(service=self.after),) if self.after else (),
        )
        container = spec.task.container
        if self.joins.startswith("+"):
            container = replace(container, volumes_from=(self.joins[1:],))
        elif self.joins:
            container = replace(container, networking=Networking(mode=f"service:{self.joins}"))
        return replace(spec, task=replace(spec.task, container=container))


App = dict[str, Version]


@dataclass
class History:
    """A cluster, and the volumes that its nodes really have."""

    replicas: int = 1
    starts_slowly: bool = False
    cluster: Real = field(default_factory=Real)
    had: dict[tuple[str, int], set[str]] = field(default_factory=dict)
    """The nodes on which replicas of a number have had a volume."""
    wrong: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.cluster.behaviour = self._start

    def release(self, seconds: int, **services: Version) -> None:
        self.cluster.apply_app(*(one.spec(name, self.replicas) for name, one in services.items()))
        self.wait(seconds)

    def begin_apart(self, db: Version, web: Version) -> None:
        """Start `db` on n1, and `web` on n2."""
        self.release(1, db=db)
        self.cluster.set_availability("n1", Availability.CORDONED)
        self.release(1, db=db, web=web)
        self.cluster.run(40, step_ms=40_000)
        self.cluster.set_availability("n1", Availability.ACTIVE)

    def wait(self, seconds: int) -> None:
        self.cluster.run(seconds, step_ms=max(1_000, seconds * 200))

    def _start(self, task: Task) -> Report | None:
        if task.state is TaskState.RUNNING:
            return None
        if self.starts_slowly and task.state is TaskState.ASSIGNED:
            return Report(task=task.id, state=TaskState.PREPARING)
        if self.starts_slowly and task.since == self.cluster.now:
            return Report(task=task.id, state=task.state)
        self._create_volumes(task)
        return None

    def _create_volumes(self, task: Task) -> None:
        state = self.cluster.state
        node = state.nodes[task.node]
        names = {f"default.shop.{name}": name for name in state.spec_of(task).local_volumes}
        for full, name in names.items():
            nodes = self.had.setdefault((name, task.replica.number), set())
            if nodes and full not in node.facts.volumes:
                self.wrong.append(f"second volume: {task.replica.name} has {name} on {node.name}")
            nodes.add(node.name)
        facts = replace(node.facts, volumes=tuple(sorted({*node.facts.volumes, *names})))
        indexes.put_node(state, replace(node, facts=facts))

    def end(self) -> list[str]:
        """Let the last release and its rollback end on active nodes; returns all that was wrong."""
        cluster = self.cluster
        for node in cluster.state.nodes:
            cluster.set_availability(node, Availability.ACTIVE)
        for seconds in (80, 800) * 3:
            self.wait(seconds)
            if cluster.release()[1] is ReleaseStatus.DONE:
                break
        said = [release.message for release in cluster.state.releases[APP].values()]
        self.wrong += [f"no reason: {why}" for why in said if "does not match" in why]
        if cluster.release()[1] is not ReleaseStatus.DONE:
            self.wrong.append(f"never done: {cluster.release()}")
        return self.wrong + [f"{name} is down" for name in self._down()]

    def _down(self) -> Iterator[str]:
        for key in self.cluster.state.services:
            names = (f"{key.service}/{number + 1}" for number in range(self.replicas))
            yield from (name for name in names if set(self.cluster.where(name)) <= {"-"})


def _changed(random: Random, app: Mapping[str, Version], volumes: Sequence[str]) -> App:
    """The next release of the app: services are added, removed, or get other *volumes*, another
    image, or another one to join or to wait for."""
    found: App = {}
    for name in NAMES:
        other = random.choice([*found, *list(found)[-1:]]) if found else ""
        joins = other and random.choice((other, other, other, f"+{other}", ""))
        old = app.get(name)
        if old is None:
            if random.random() < 0.6:
                found[name] = Version(random.choice(volumes), joins)
            continue
        if found and random.random() < 0.08:
            continue
        found[name] = Version(
            volumes=random.choice(volumes) if random.random() < 0.35 else old.volumes,
            joins=joins if random.random() < 0.05 else old.joins * (old.joins.lstrip("+") in found),
            image=old.image + (random.random() < 0.35),
            after=other if random.random() < 0.1 else old.after * (old.after in found),
        )
    return found


def walk(seed: int) -> Iterator[tuple[History, str]]:
    """The history after each step, with words for that step."""
    random = Random(seed)
    history = History(random.choice((1, 1, 1, 2)))
    cluster = history.cluster
    cluster.stops_slowly = random.random() < 0.5
    app = {"db": Version(random.choice(("", "y"))), "web": Version(random.choice(("", "", "x")))}
    history.begin_apart(**app)
    history.starts_slowly = seed % 2 == 1
    yield history, str(app)
    for new in "abc"[: random.randint(1, 3)]:
        kind, node = random.randrange(10), random.choice(list(cluster.state.nodes))
        seconds = random.choice((1, 4, 40, 40, 40))
        if kind < 2:
            cluster.set_availability(node, Availability.DRAINING)
            yield history, f"drain {node}"
        used = [one.volumes for one in app.values()]
        volumes = ("", "", new, new, random.choice(used) + new, random.choice(used))
        app = _changed(random, app, volumes)
        history.release(seconds, **app)
        yield history, f"{seconds} s: {app}"
        running = [task for task in cluster.state.tasks.values() if task.ready and task.wanted]
        if kind == 2 and cluster.release()[0] > 1:
            cluster.do(UndoRelease(app=APP, to=cluster.release()[0] - 1))
        elif kind == 3 and running:
            task = random.choice(running)
            cluster.do(ReportTasks(node=task.node, reports=(failed(task),)))
        elif kind == 4:
            cluster.set_availability(node, Availability.DRAINING)
        else:
            continue
        history.wait(seconds)
        yield history, ("undo", "a task fails", f"drain {node}")[kind - 2]
    history.wait(80)
    if cluster.release()[1] is ReleaseStatus.ROLLING and random.random() < 0.5:
        app = {name: one._replace(volumes="") if one.joins else one for name, one in app.items()}
        history.release(4, **app)
        yield history, "sidecars lose their volumes"


def wrong_in(seed: int) -> list[str]:
    *_, (history, _) = walk(seed)
    return history.end()
