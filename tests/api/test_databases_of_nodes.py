"""A silent node names the databases that could start empty once it is removed."""

from dataclasses import replace
from pathlib import Path

import pytest

from controlplane.api.look import Filter
from controlplane.api.nodes import nodes
from orb.lifecycle import Availability
from orb.spec import Mode, Mount, Placement, ServiceSpec, VolumeSpec
from tests.api.looks import a_look
from tests.api.test_data_at_zero import NAMED, after, db
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_database_folders import FILES, prepared
from tests.reconcilers.unnamed_volumes import WithVolumes, service

ON_NFS = replace(NAMED, volume=VolumeSpec(name="data", driver_opts={"type": "nfs"}))


def named(toy: Toy) -> dict[str, tuple[str, ...]]:
    return {one.name: one.databases for one in nodes(a_look(toy.state), Filter()) if one.databases}


def named_after_loss(toy: Toy) -> dict[str, tuple[str, ...]]:
    assert (toy.where("db/1"), named(toy)) == (["n1"], {})
    toy.silent.append("n1")
    toy.run(120, step_ms=2_000)
    return named(toy)


@pytest.mark.parametrize("mount", [NAMED, FILES])
def test_one_that_waits_for_it(mount: Mount) -> None:
    toy, _ = prepared()
    toy.apply_app(db(mount))
    toy.run(60, step_ms=2_000)
    assert named_after_loss(toy) == {"n1": ("shop.db",)}


def test_one_with_an_anonymous_volume(tmp_path: Path) -> None:
    toy = WithVolumes(tmp_path)
    toy.deploy(db=service(volumes=[FILES.target]))
    assert named_after_loss(toy) == {"n1": ("shop.db",)}


def test_a_global_one() -> None:
    toy = after(replace(db(NAMED), mode=Mode.GLOBAL), nodes=3)
    assert named_after_loss(toy) == {"n1": ("shop.db",)}


@pytest.mark.parametrize("mount", [NAMED, FILES])
def test_a_global_one_that_a_drain_has_stopped(mount: Mount) -> None:
    toy, _ = prepared()
    toy.apply_app(replace(db(mount), mode=Mode.GLOBAL))
    toy.run(60, step_ms=2_000)
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(60, step_ms=2_000)
    assert (toy.where("db/1"), named(toy)) == ([], {"n1": ("shop.db",)})


def test_a_global_one_that_kept_crashing_before_the_drain() -> None:
    toy, _ = prepared()
    toy.apply_app(replace(db(FILES), mode=Mode.GLOBAL))
    toy.run(60, step_ms=2_000)
    usual = toy.behaviour
    toy.behaviour = lambda task: failed(task) if task.node == "n1" else usual(task)
    toy.run(60, step_ms=2_000)
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(60, step_ms=2_000)
    assert named(toy) == {"n1": ("shop.db",)}


def test_a_global_one_that_has_moved_does_not_return_when_it_becomes_replicated() -> None:
    toy, spec = prepared(is_shared=True)[0], db(FILES)
    for node in ("n1", "n2"):
        task = replace(spec.task, placement=Placement(constraints=(f"node.name=={node}",)))
        toy.apply_app(replace(spec, mode=Mode.GLOBAL, task=task))
        toy.run(60, step_ms=2_000)
    toy.apply_app(spec)
    toy.run(60, step_ms=2_000)
    assert toy.where("db/1") == ["n2"]


def test_not_one_that_has_found_its_folder_on_another_node() -> None:
    toy, _ = prepared(is_shared=True)
    toy.apply_app(db(FILES))
    toy.run(60, step_ms=2_000)
    assert named_after_loss(toy) == {}


@pytest.mark.parametrize(
    "spec",
    [
        db(),
        db(ON_NFS),
        db(replace(NAMED, read_only=True)),
        a_service_spec("db", replicas=1, mounts=(replace(NAMED, target="/var/www"),)),
    ],
)
def test_no_other_service(spec: ServiceSpec) -> None:
    assert named_after_loss(after(spec, nodes=3)) == {}
