"""Old and new tasks that serve side by side are no reason for more replicas."""

from dataclasses import dataclass, field, replace

import pytest

from controlplane.metrics.workloads import Workloads
from controlplane.reconcilers.autoscale import autoscale
from controlplane.reconcilers.survey import look
from controlplane.state.view import View
from orb.autoscale import Autoscale
from orb.ids import Millis, NodeName
from orb.metrics import TaskMetrics
from orb.routes import LATENCY_BOUNDS_MS, Traffic
from orb.traffic import RolloutSpec
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.settling import Toy

MIB = 2**20
BY_MEMORY = Autoscale(least=4, most=20, memory=0.5)  # a replica reserves 64M
BY_LATENCY = Autoscale(least=4, most=20, latency_ms=Millis(200))
BY_CPU = Autoscale(least=4, most=20, cpu=0.5)  # and 100 thousandths of a core


@dataclass
class BlueGreen:
    """Four replicas that autoscale, each with an old and a new task."""

    scaling: Autoscale
    toy: Toy = field(default_factory=Toy)
    workloads: Workloads = field(default_factory=Workloads)

    def __post_init__(self) -> None:
        steps = RolloutSpec(steps=(100,), bake_ms=Millis(600_000))
        for image in ("app:v1", "app:v2"):
            spec = a_service_spec(replicas=4, image=image)
            self.toy.apply_app(replace(spec, autoscale=self.scaling, rollout=steps))
            self.toy.run(30, 2_000)
        assert len(self.toy.living()) == 8

    def first_choice(self, old: int, new: int, within_ms: int = 150) -> int | None:
        """The number that is chosen while the tasks of both versions use so many MiB, and as many
        thousandths of a core."""
        toy = self.toy
        counts = tuple(200 * (bound == within_ms) for bound in (*LATENCY_BOUNDS_MS, None))
        seen = Traffic(service=a_service_key(), revision=2, requests=200, latency_ms=counts)
        amounts = {one.id: old if one.revision == 1 else new for one in toy.state.tasks.values()}
        usage = {
            task: TaskMetrics(task=task, memory_bytes=amount * MIB, cpu_millis=amount)
            for task, amount in amounts.items()
        }
        view = View(state=toy.state, heard=toy.heard, usage=usage, workloads=self.workloads.known)
        for _ in range(45):
            toy.run(2, 2_000)
            self.workloads.counted(NodeName("n1"), [seen], toy.now)
            self.workloads.sample(view, toy.now)
            for command in autoscale(look(view, toy.now)):
                return command.new
        return None


def test_the_memory_of_a_replica_with_two_tasks_counts_once() -> None:
    assert BlueGreen(BY_MEMORY).first_choice(old=30, new=30) is None


@pytest.mark.parametrize(("old", "new"), [(60, 10), (10, 60)])
def test_the_task_with_more_memory_counts(old: int, new: int) -> None:
    assert BlueGreen(BY_MEMORY).first_choice(old, new) == 7


def test_the_cpu_of_both_tasks_counts_because_they_share_the_load() -> None:
    assert BlueGreen(BY_CPU).first_choice(old=50, new=50) == 8


@pytest.mark.parametrize(("within_ms", "chosen"), [(10, None), (200, None), (400, 8)])
def test_only_slow_answers_add_replicas(within_ms: int, chosen: int | None) -> None:
    assert BlueGreen(BY_LATENCY).first_choice(0, 0, within_ms) == chosen
