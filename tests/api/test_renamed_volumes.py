"""A volume that engines know by a name of its own is the same one under every key."""

from dataclasses import replace
from pathlib import Path

from controlplane.api.renamed_volumes import with_known_keys
from controlplane.state import indexes
from controlplane.state.commands import ApplyApp
from orb.spec import AppSpec, Mount, MountKind, VolumeSpec
from orb.v1 import control_pb2 as pb
from tests.api.test_service import apply_request
from tests.factories import a_node, a_service_spec, a_state_with, an_app_spec
from tests.serving import Serving, serve
from tests.state.test_rollouts import declare


def using(service: str, *volumes: VolumeSpec) -> AppSpec:
    """An app whose service mounts these volumes."""
    mounts = tuple(
        Mount(kind=MountKind.VOLUME, source=one.name, target=f"/{number}", volume=one)
        for number, one in enumerate(volumes)
    )
    spec = an_app_spec(a_service_spec(service, mounts=mounts))
    return replace(spec, volumes=tuple(sorted(volumes, key=lambda one: one.name)))


def called(key: str, name: str = "", *, external: bool = False) -> VolumeSpec:
    return VolumeSpec(name=key, outside_name=name, external=external)


def known(spec: AppSpec, *former: AppSpec, runtime: str = "docker") -> AppSpec:
    """What is applied after *former* where somebody asks for *spec*."""
    node = a_node("n1")
    state = a_state_with(replace(node, facts=replace(node.facts, runtime=runtime)))
    for one in former:
        declare(state, one)
    return with_known_keys(state, ApplyApp(environment="default", spec=spec)).spec


def test_a_volume_keeps_its_key_so_two_databases_never_write_to_it() -> None:
    """Else the renamed service would start while the old one still runs, or on another node."""
    before = using("db", called("data", "pg"))
    assert known(using("postgres", called("db", "pg")), before) == using(
        "postgres", called("data", "pg")
    )
    assert known(using("db", called("pg", external=True)), before) == using(
        "db", called("data", "pg", external=True)
    )


def test_two_keys_of_one_volume_are_one() -> None:
    found = known(using("db", called("a", "pg"), called("b", "pg")))
    assert found.volumes == (called("a", "pg"),)
    assert found.services[0].task.named_volumes == ("a", "a")


def test_two_keys_stay_apart_that_an_app_has_already() -> None:
    """Its services may run on two nodes, each with data of its own."""
    both = using("db", called("a", "pg"), called("b", "pg"))
    more = using("db", called("a", "pg"), called("b", "pg"), called("c", "pg"))
    assert known(both, both) == both
    assert known(more, both).services[0].task.named_volumes == ("a", "b", "a")


def test_volumes_may_exchange_their_keys() -> None:
    before = using("db", called("a", "x"), called("b", "y"))
    assert known(using("db", called("b", "x"), called("a", "y")), before) == before
    new = known(using("db", called("b", "x"), called("a", "z")), using("db", called("a", "x")))
    assert new == using("db", called("a", "x"), called("z", "z"))


def test_the_volume_of_another_app_gets_another_key_than_the_former_one() -> None:
    """Else its service would stay on the node of its former data."""
    before, new = using("db", called("data", "pg")), using("db", called("data", "old_pg"))
    other = replace(using("db", called("data", "old_pg")), name="old")
    assert known(new, before) == new
    assert known(new, before, other) == using("db", called("old_pg", "old_pg"))
    assert known(new, using("db", called("data")), other).volumes == (called("old_pg", "old_pg"),)


def test_a_volume_that_is_named_after_its_key_keeps_that() -> None:
    before = using("db", called("data", "pg"))
    for spec in (using("db", called("data"), called("db", "pg")), using("db", called("db"))):
        assert known(spec, before) == spec


def test_processes_find_their_volumes_by_the_keys_of_the_manifest() -> None:
    spec = using("db", called("db", "pg"))
    assert known(spec, using("db", called("data", "pg")), runtime="process") == spec


def test_a_volume_with_another_key_is_no_change(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[bool, bool]:
        control = served.control()
        await control.Apply(apply_request(using("db", called("data", "pg"))), timeout=10)
        indexes.put_node(served.state, a_node("n1"))
        again = apply_request(using("db", called("db", "pg")))
        plan = (await control.Plan(pb.PlanRequest(apply=again), timeout=10)).plan
        return plan.changed, (await control.Apply(again, timeout=10)).changed

    assert serve(tmp_path, story) == (False, False)
