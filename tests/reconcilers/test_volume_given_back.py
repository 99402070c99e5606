"""A database gets its volume back, and a service with data on another node is to share it."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode
from controlplane.state.homes import tracked_volumes
from controlplane.state.tables import Task
from orb.lifecycle import ReleaseStatus
from orb.spec import Dependency, ServiceSpec, VolumeSpec
from orb.work import Report
from tests.factories import a_service_spec
from tests.reconcilers.test_data_of_other_apps import apply_all, late_never_starts
from tests.reconcilers.test_external_after_delete import mounted
from tests.reconcilers.test_joiners import Real, breaks, newest
from tests.reconcilers.test_removed_data_user import on


class Reporting(Real):
    """Nodes report the volumes of their tasks."""

    def _step(self, task: Task) -> Report | None:
        assert task.node is not None
        facts = self.state.nodes[task.node].facts
        names = {*facts.volumes, *tracked_volumes(task.replica.owner, self.state.spec_of(task))}
        if names != {*facts.volumes}:
            self.do(RegisterNode(facts=replace(facts, volumes=tuple(sorted(names)))))
        return super()._step(task)


def having(name: str, *volumes: str) -> ServiceSpec:
    mounts = tuple(mounted(VolumeSpec(name=one)) for one in volumes)
    return a_service_spec(name, replicas=1, mounts=mounts)


@pytest.mark.parametrize("is_rolled_back", [False, True])
def test_it_is_started_again_on_the_node_of_its_data(*, is_rolled_back: bool) -> None:
    toy = Reporting(behaviour=late_never_starts)
    database, web = having("db", "rows"), having("web", "files")
    for services in ((on("n1", database), on("n2", web)), (database, web)):
        apply_all(toy, "shop", *services)
        toy.run(60)
    waiting = replace(having("db", "new"), depends_on=(Dependency(service="late"),))
    apply_all(toy, "shop", waiting, web, having("late"))
    toy.run(10)
    apply_all(toy, "shop", database, having("web", "files", "rows"))
    toy.run(900 if is_rolled_back else 10, step_ms=2_000)
    expected = (5, ReleaseStatus.DONE) if is_rolled_back else (4, ReleaseStatus.ROLLING)
    assert toy.release()[:2] == expected

    toy.behaviour = breaks(newest(toy, "db/1").id)
    toy.run(20)
    assert toy.living() == ["db/1@n1 r2 RUNNING", "web/1@n2 r2 RUNNING"]
