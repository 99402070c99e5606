"""Random releases and faults on nearly full nodes, with the real reconcilers and scheduler.

`python -m tests.reconcilers.full_nodes FIRST COUNT` prints the seeds that leave a replica down.
"""

from dataclasses import replace
from random import Random

from controlplane.scheduler.own_data import is_spared
from controlplane.state import colocation
from controlplane.state.commands import UndoRelease
from orb.container import Networking
from orb.ids import AppKey, ReplicaKey
from orb.lifecycle import Availability, ReleaseStatus
from orb.resources import Resources
from orb.spec import (
    Condition,
    Dependency,
    Mode,
    Placement,
    Port,
    Priority,
    PublishMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from tests.factories import a_service_spec, a_task_spec, a_volume, some_resources
from tests.reconcilers.test_joiners import Real, breaks
from tests.soak import print_findings

APP = AppKey("default", "shop")
CPUS = (1, 5, 10, 20, 30, 45, 70)
"""Of a task; a node has 64."""
KINDS = ("plain", "own", "own", "shares", "shares", "joins", "stops first", "stops first", "global")
PORT = Port(target=80, published=80, mode=PublishMode.HOST)
STEP_MS = 1_000


class World:
    """One app whose first release fits, a second release that may not, and one fault."""

    def __init__(self, seed: int, longer_s: int = 0) -> None:
        self.longer_s = longer_s
        """How much longer a node is away; from a minute on, the release may end meanwhile."""
        self.chance = chance = Random(seed)
        self.services: dict[str, ServiceSpec] = {}
        self.story: list[str] = []
        """What was done, for the message of a failure."""
        while True:
            self.cluster = Real(nodes=chance.choice([1, 2]), stops_slowly=chance.random() < 0.5)
            self.services.clear()
            for name in "abc":
                self.services[name] = self._new(name, CPUS[:-1])
            self.cluster.apply_app(*self.services.values())
            self.cluster.run(8, STEP_MS)
            if self.cluster.release()[1] is ReleaseStatus.DONE:
                break
        self.served = self._serving()

    def change(self) -> None:
        """Make the next version of the app, without applying it."""
        chance = self.chance
        for name, old in self.services.items():
            if chance.random() < 0.5:
                task = replace(old.task, container=replace(old.task.container, image="app:v2"))
                if chance.random() < 0.6:
                    task = replace(task, reservations=self._needs(CPUS))
                if chance.random() < 0.1 and self._may_publish(old):
                    task = replace(task, ports=(PORT,))
                self.services[name] = replace(old, task=task)
        if chance.random() < 0.7:
            self.services["d"] = self._new("d", CPUS)

    def play(self) -> list[str]:
        """Apply the next version and cause a fault; returns the replicas that must not be down."""
        self.change()
        self.cluster.apply_app(*self.services.values())
        self.cluster.run(self.chance.choice([1, 2, 20, 20]), STEP_MS)
        faults = [self._crash, self._drain, self._silence, self._undo]
        self.chance.choices(faults, weights=(3, 1, 1, 1))[0]()
        self.cluster.run(30, 2 * STEP_MS)
        down = self.served - self._serving()
        return sorted(key.name for key in down if not self._is_outranked(key))

    def _new(self, name: str, cpus: tuple[int, ...]) -> ServiceSpec:
        chance, kind = self.chance, self.chance.choice(KINDS)
        others = [each.name for each in self.services.values() if not each.is_global]
        mounts = {"own": (a_volume(name),), "shares": (a_volume("data"),)}.get(kind, ())
        task = a_task_spec(needs=self._needs(cpus), mounts=mounts)
        if kind == "joins" and others:
            joined = Networking(mode=f"service:{chance.choice(others)}")
            task = replace(task, container=replace(task.container, networking=joined))
        spec = a_service_spec(name, replicas=1, task=task)
        if kind in {"plain", "stops first"}:
            limit = Placement(max_replicas_per_node=chance.choice([0, 0, 1]))
            spec = replace(
                spec, replicas=chance.choice([1, 1, 2]), task=replace(task, placement=limit)
            )
        if kind == "global":
            spec = replace(spec, mode=Mode.GLOBAL)
        if kind == "stops first" or chance.random() < 0.1:
            spec = replace(spec, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
        if others and chance.random() < 0.25:
            needed = Dependency(service=chance.choice(others), condition=Condition.HEALTHY)
            spec = replace(spec, depends_on=(needed,))
        if chance.random() < 0.1:
            spec = replace(spec, priority=chance.choice([Priority.LOW, Priority.HIGH]))
        if chance.random() < 0.15 and self._may_publish(spec):
            spec = replace(spec, task=replace(spec.task, ports=(PORT,)))
        return spec

    def _needs(self, cpus: tuple[int, ...]) -> Resources:
        return some_resources(cpus=self.chance.choice(cpus))

    def _may_publish(self, spec: ServiceSpec) -> bool:
        is_taken = any(each.task.ports for each in self.services.values())
        return not is_taken and not spec.task.container.networking.mode

    def _crash(self) -> None:
        tasks = [task for task in self.cluster.state.tasks.values() if task.ready and task.wanted]
        if tasks:
            task = self.chance.choice(tasks)
            self.story.append(f"{task.replica.name} crashes")
            self.cluster.behaviour = breaks(task.id)

    def _drain(self) -> None:
        self.story.append("n1 is drained for a while")
        self.cluster.set_availability("n1", Availability.DRAINING)
        self.cluster.run(10, STEP_MS)
        self.cluster.run(self.longer_s, 4 * STEP_MS)
        self.cluster.set_availability("n1", Availability.ACTIVE)

    def _silence(self) -> None:
        self.story.append("n1 is lost and returns")
        self.cluster.silent = ["n1"]
        self.cluster.run(30, 2 * STEP_MS)
        self.cluster.run(self.longer_s, 4 * STEP_MS)
        self.cluster.silent = []

    def _undo(self) -> None:
        if self.cluster.release()[0] > 1:
            self.story.append("the release is undone")
            self.cluster.do(UndoRelease(app=APP, to=1))

    def _serving(self) -> set[ReplicaKey]:
        tasks = self.cluster.state.tasks.values()
        return {task.replica for task in tasks if task.ready and task.wanted}

    def _is_outranked(self, key: ReplicaKey) -> bool:
        """Whether a service of a higher priority may have taken its room."""
        state = self.cluster.state
        if is_spared(state, key.owner, key.owner):
            return False
        mine = colocation.priority(state, key.owner)
        return any(colocation.priority(state, other) > mine for other in state.services)


def left_down(seed: int, longer_s: int = 0) -> str:
    """What is wrong at the end of a world; empty if all that has served still does."""
    world = World(seed, longer_s)
    down = world.play()
    if not down:
        return ""
    return f"seed {seed}: {', '.join(down)} down after {world.story}: {world.cluster.living()}"


if __name__ == "__main__":
    print_findings(left_down)
