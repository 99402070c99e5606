"""Random histories of up to three replicas that begin with a copy of a volume each."""

from dataclasses import dataclass, field, replace
from random import Random

from controlplane.state.commands import DeleteApp, RegisterNode
from controlplane.state.tables import Task
from orb.lifecycle import TaskState
from orb.spec import ServiceSpec
from orb.work import Report
from tests.factories import some_facts
from tests.reconcilers.settling import failed, scaled
from tests.reconcilers.test_down_in_pause import SHOP
from tests.reconcilers.test_sibling_volumes import (
    BACKUP,
    DB,
    WITH_PORT,
    WITH_SIDECAR,
    Cluster,
    limited,
)

KINDS = [(DB,), (DB,), (limited(1),), (WITH_PORT,), (DB, BACKUP), WITH_SIDECAR]
STEPS = ("scale", "scale", "down", "down", "rename", "forget", "add", "crash", "slow")


@dataclass
class History(Cluster):
    """It knows whose data each node has, without the records of the state."""

    services: tuple[ServiceSpec, ...] = ()
    is_strict: bool = False
    """Whether a replica fails soon after its start on data that another one has created."""
    creators: dict[str, int] = field(default_factory=dict)
    writers: dict[str, int] = field(default_factory=dict)
    crashing: set[int] = field(default_factory=set)
    steps: list[str] = field(default_factory=list)
    faults: set[str] = field(default_factory=set)

    def _step(self, task: Task) -> Report | None:
        report = super()._step(task)
        if not task.wanted or not self.state.spec_of(task).local_volumes:
            return report
        node, number = str(task.node), task.replica.number
        if task.state is not TaskState.RUNNING:
            self._start(task, node, number)
            return report
        is_refused = self.is_strict and self.creators[node] != number and self.now > task.since
        return failed(task) if is_refused or task.id in self.crashing else None

    def _start(self, task: Task, node: str, number: int) -> None:
        assert task.node is not None
        there = self.state.tasks_at(task.node)
        if any(one.wanted and one.replica.number != number for one in there):
            self.faults.add("two replicas share a copy")
        owners = self.creators if self.is_strict else self.writers
        if owners.get(node) != number and number in map(owners.get, self.state.nodes):
            self.faults.add("a replica has left its data")
        self.creators.setdefault(node, number)
        self.writers[node] = number

    def take(self, step: str, random: Random) -> None:
        count, seconds = random.randint(1, 3), random.choice((10, 30, 120))
        node = random.choice(sorted(self.state.nodes))
        if step == "forget" and any(one in self.writers for one in {*self.state.nodes} - {node}):
            self.lose(node)
        elif step == "add":
            self.do(RegisterNode(facts=some_facts(f"x{len(self.steps)}", cpus=64, memory_gib=64)))
        elif step == "crash":
            self.crashing.update(one.id for one in self.state.tasks_at(node))
        elif step == "rename":
            *others, last = self.services
            self.services = (*others, replace(last, name=f"{last.name}x"))
        elif step in {"down", "slow"}:
            self.deaf.clear()
            self.do(DeleteApp(app=SHOP))
            self.run(20, 10_000)
        if step in {"scale", "rename", "down", "slow"}:
            self.apply_app(*(scaled(one, count) for one in self.services))
        self.deaf = [*self.state.nodes] if step == "slow" else self.deaf
        self.run(2, 1_000)
        if step != "slow":
            self.deaf.clear()
            self.run(seconds, 10_000)
        self.steps.append(f"{step} ({count}, {node}, {seconds} s): {self.living()}")


def history(seed: int) -> History:
    """The cluster after the history, or after its first fault."""
    random = Random(seed)
    services, is_strict = random.choice(KINDS), random.random() < 0.3
    cluster = History(nodes=random.randint(3, 4), services=services, is_strict=is_strict)
    cluster.scale(services, 3)
    for step in ("forget", *random.choices(STEPS, k=7)):
        if not cluster.faults:
            cluster.take(step, random)
    return cluster
