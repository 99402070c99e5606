"""A service that names a volume of Compose starts with its data, or `apply` says why not."""

from dataclasses import replace

import pytest

from controlplane.api.outside_volumes import notes_on_outside_volumes
from controlplane.api.renamed_volumes import with_known_keys
from controlplane.state.commands import ApplyApp, RegisterNode
from orb.ids import AppKey, NodeName
from orb.spec import Mount, MountKind, Placement, VolumeSpec
from tests.factories import a_service_spec, a_task_spec, an_app_spec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import down

OWN = VolumeSpec(name="data")
NAMED = replace(OWN, outside_name="shop_data")
EXTERNAL = replace(NAMED, external=True)
SUGGESTION = (
    "warning: the volume shop_data has data on n3, as from Compose, but db gets a volume of its "
    "own. To use that data, stop its containers and give the volume data `name: shop_data`"
)


def left_on(toy: Real, *nodes: str) -> Real:
    for node in nodes:
        facts = toy.state.nodes[NodeName(node)].facts
        toy.do(RegisterNode(facts=replace(facts, outside_volumes=("other", "shop_data"))))
    return toy


def apply(toy: Real, volume: VolumeSpec, *constraints: str, replicas: int = 1) -> tuple[str, ...]:
    mount = Mount(kind=MountKind.VOLUME, source=volume.name, target="/data", volume=volume)
    task = replace(a_task_spec(mounts=(mount,)), placement=Placement(constraints=constraints))
    spec = an_app_spec(a_service_spec("db", replicas=replicas, task=task))
    command = ApplyApp(environment="default", spec=replace(spec, volumes=(volume,)))
    command = with_known_keys(toy.state, command)
    notes = notes_on_outside_volumes(toy.state, AppKey("default", "shop"), command.spec)
    toy.do(command)
    toy.run(30, step_ms=1_000)
    return notes


@pytest.mark.parametrize("volume", [NAMED, EXTERNAL])
@pytest.mark.parametrize("node", ["n1", "n2", "n3"])
def test_the_first_replica_starts_on_the_node_with_the_data(volume: VolumeSpec, node: str) -> None:
    toy = left_on(Real(), node)
    assert (apply(toy, volume, replicas=2), toy.where("db/1")) == ((), [node])
    assert toy.where("db/2") != [node]


def test_it_waits_while_that_node_is_down() -> None:
    toy = left_on(Real(), "n3")
    toy.silent.append("n3")
    toy.run(60, step_ms=1_000)
    apply(toy, NAMED)
    assert toy.where("db/1") == ["-"]
    toy.silent.clear()
    toy.run(30, step_ms=1_000)
    assert toy.living() == ["db/1@n3 r1 RUNNING"]


def test_data_that_it_has_written_comes_before_that_of_compose() -> None:
    toy = Real()
    apply(toy, NAMED)
    left_on(toy, "n3")
    down(toy)
    apply(toy, NAMED)
    assert toy.where("db/1") == ["n1"]


def test_the_name_of_compose_is_suggested_once_and_leads_to_the_data() -> None:
    toy = left_on(Real(), "n3")
    assert (apply(toy, OWN), toy.where("db/1")) == ((SUGGESTION,), ["n1"])
    assert apply(toy, OWN) == ()
    assert (apply(toy, NAMED), toy.where("db/1")) == ((), ["n3"])


def test_several_copies_need_a_choice() -> None:
    assert apply(left_on(Real(), "n3", "n2"), NAMED) == (
        (
            "warning: the volume shop_data has data on n2, n3, and db may start on any node: name one "
            "in `placement`"
        ),
    )
    toy = left_on(Real(), "n2", "n3")
    assert (apply(toy, NAMED, "node.name != n2"), toy.where("db/1")) == ((), ["n3"])


def test_constraints_come_before_the_data() -> None:
    toy = left_on(Real(), "n3")
    assert apply(toy, NAMED, "node.name == n2") == (
        (
            "warning: the volume shop_data has data on n3, where the `placement` of db does not let it "
            "start"
        ),
    )
    assert toy.where("db/1") == ["n2"]
