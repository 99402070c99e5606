"""A paused release and a node that is away."""

from dataclasses import replace

from controlplane.state.commands import Steering, SteerRollout
from orb.ids import AppKey
from orb.spec import ServiceSpec
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_data_of_other_apps import (
    ON_N1,
    apply,
    lose_the_old_tasks,
    starts_slowly,
)


def web(image: str) -> ServiceSpec:
    spec = a_service_spec("web", replicas=3, image=image)
    return replace(spec, task=replace(spec.task, placement=ON_N1))


def test_replicas_return_with_their_old_version_after_their_stand_ins_found_no_node() -> None:
    toy = Toy(behaviour=starts_slowly)
    apply(toy, "shop", web("app:v1"))
    toy.run(60)
    apply(toy, "shop", web("app:v2"))
    toy.run(5)
    toy.do(SteerRollout(app=AppKey("default", "shop"), wish=Steering.PAUSE))
    lose_the_old_tasks(toy)
    toy.run(60)
    serving = sorted(
        (one.replica.name, one.revision) for one in toy.state.tasks.values() if one.ready
    )
    assert serving == [("web/1", 1), ("web/2", 1), ("web/3", 1)]
