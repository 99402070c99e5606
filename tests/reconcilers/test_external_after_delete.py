"""An app is deleted and applied again, and its database now shares a further volume."""

from dataclasses import replace

import pytest

from controlplane.state.commands import DeleteApp
from orb.ids import AppKey
from orb.lifecycle import Availability
from orb.spec import Dependency, Mount, MountKind, VolumeSpec
from tests.factories import a_service_spec
from tests.reconcilers.test_data_of_other_apps import ON_N1, apply_all
from tests.reconcilers.test_joiners import Real


def mounted(volume: VolumeSpec) -> Mount:
    return Mount(kind=MountKind.VOLUME, target=f"/{volume.name}", source=volume.name, volume=volume)


DATA, DUMPS = mounted(VolumeSpec(name="data", external=True)), mounted(VolumeSpec(name="dumps"))


@pytest.mark.parametrize("other", ["backup", "web"])
@pytest.mark.parametrize("starts_later", [False, True])
def test_it_returns_to_the_node_of_its_external_volume(*, other: str, starts_later: bool) -> None:
    toy, filler = Real(), a_service_spec("filler", replicas=1)
    toy.set_availability("n1", Availability.CORDONED)
    apply_all(toy, "shop", a_service_spec("db", replicas=1, mounts=(DATA,)))
    toy.run(10)
    toy.set_availability("n1", Availability.ACTIVE)
    apply_all(toy, "blog", replace(filler, task=replace(filler.task, placement=ON_N1)))
    assert toy.where("db/1") == ["n2"]
    toy.do(DeleteApp(app=AppKey("default", "shop")))
    toy.run(10)

    database = a_service_spec("db", replicas=1, mounts=(DATA, DUMPS))
    database = replace(database, depends_on=(Dependency(service=other),) if starts_later else ())
    apply_all(toy, "shop", database, a_service_spec(other, replicas=1, mounts=(DUMPS,)))
    toy.run(20)
    assert toy.living() == sorted(
        ["db/1@n2 r1 RUNNING", "filler/1@n1 r1 RUNNING", f"{other}/1@n2 r1 RUNNING"]
    )
