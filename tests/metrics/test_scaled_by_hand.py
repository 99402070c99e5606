"""Autoscaling goes on from a lower number that a person has chosen."""

from dataclasses import dataclass, field, replace

import pytest

from controlplane.metrics.workloads import Workloads
from controlplane.reconcilers.autoscale import autoscale
from controlplane.reconcilers.survey import look
from controlplane.state.commands import ScaleService
from controlplane.state.view import View
from orb.autoscale import Autoscale
from orb.ids import Millis
from orb.metrics import TaskMetrics
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.settling import Toy

MIB = 2**20
BY_MEMORY = Autoscale(least=1, most=20, memory=0.5)  # a replica reserves 64M
BY_CPU = Autoscale(least=1, most=20, cpu=0.5)  # and 100 thousandths of a core


@dataclass
class TenReplicas:
    """A service that autoscales."""

    scaling: Autoscale
    toy: Toy = field(default_factory=Toy)
    workloads: Workloads = field(default_factory=Workloads)

    def __post_init__(self) -> None:
        self.toy.apply_app(replace(a_service_spec(replicas=10), autoscale=self.scaling))
        self.toy.run(30, 2_000)

    def first_choice(self, seconds: int, each: int) -> int | None:
        """The number that is chosen while each task uses so many MiB, and as many thousandths of a
        core. As in the leader, a sample comes before the decisions."""
        toy = self.toy
        usage = {
            task: TaskMetrics(task=task, memory_bytes=each * MIB, cpu_millis=each)
            for task in toy.state.tasks
        }
        view = View(state=toy.state, heard=toy.heard, usage=usage, workloads=self.workloads.known)
        for _ in range(0, seconds, 2):
            toy.now = Millis(toy.now + 2_000)
            toy.beat()
            self.workloads.sample(view, toy.now)
            for command in autoscale(look(view, toy.now)):
                return command.new
            toy.settle()
        return None

    def scale(self, replicas: int) -> None:
        self.toy.do(ScaleService(service=a_service_key(), replicas=replicas))


@pytest.mark.parametrize("seconds", [20, 24], ids=["at a measurement", "between two"])
@pytest.mark.parametrize(("each", "chosen"), [(25, None), (60, 4)])
def test_only_the_memory_of_the_remaining_replicas_counts(
    seconds: int, each: int, chosen: int | None
) -> None:
    service = TenReplicas(BY_MEMORY)
    assert service.first_choice(seconds, each=25) is None
    service.scale(2)
    assert service.first_choice(30, each) == chosen


def test_the_work_of_removed_replicas_brings_them_back_at_once() -> None:
    service = TenReplicas(BY_CPU)
    assert service.first_choice(24, each=40) is None
    service.scale(2)
    assert service.first_choice(2, each=40) == 8
