"""The records that deleted apps leave on nodes do not push out those of an app that exists."""

from dataclasses import replace
from pathlib import Path

import pytest

from controlplane.state import last_uses, record_limits
from controlplane.state.commands import ApplyApp, DeleteApp, RemoveNode
from orb.ids import AppKey, NodeName
from tests.factories import a_service_spec, a_volume, an_app_spec
from tests.reconcilers.test_data_of_other_apps import TAKER, apply
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import DONE, on
from tests.reconcilers.test_scaled_folders import nodes_of, with_copies
from tests.reconcilers.test_several_folders import release, web
from tests.reconcilers.test_shared_folders import DATA
from tests.reconcilers.test_taken_room import sized
from tests.reconcilers.test_volume_histories import with_x_on_n2
from tests.reconcilers.unnamed_volumes import WithVolumes
from tests.reconcilers.volume_histories import Version

LIMIT = 8
VOLUMES = 4
"""Of each preview."""


@pytest.fixture(autouse=True)
def low_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_limits, "LEFT_MAX", LIMIT)
    monkeypatch.setattr(last_uses, "USES_MAX", LIMIT)


def previews(toy: Real, *nodes: str, count: int = LIMIT // VOLUMES + 2) -> None:
    """Create and delete apps with more volumes than a node has records."""
    behaviour, toy.behaviour = toy.behaviour, lambda _: None
    mounts = tuple(a_volume(f"v{number}", f"/v{number}") for number in range(VOLUMES))
    services = [replace(on(node, a_service_spec(mounts=mounts)), replicas=1) for node in nodes]
    for number in range(count):
        keys = [AppKey(f"pr-{number}-{node}", "shop") for node in nodes]
        for key, service in zip(keys, services, strict=True):
            toy.do(ApplyApp(environment=key.environment, spec=an_app_spec(service)))
        toy.run(1)
        for key in keys:
            toy.do(DeleteApp(app=key))
        toy.run(1)
    toy.behaviour = behaviour


@pytest.mark.parametrize("volumes", ["@", "#"])
def test_a_service_that_was_removed_before_them_returns_to_its_data(volumes: str) -> None:
    disks = with_x_on_n2(Version(volumes))
    disks.release(20, api=Version("x", avoids="n1"))
    previews(disks.cluster, "n1")
    load = sized("load", 30, on="n1")
    release(disks.cluster, load, Version(volumes).spec("db"))
    assert (disks.cluster.where("db/1"), disks.empty_starts) == (["n1"], [])


def test_a_service_takes_over_the_volume_of_one_that_was_removed_before_them() -> None:
    disks = with_x_on_n2(Version("y"))
    disks.release(40, db=Version("y"))
    previews(disks.cluster, "n1", "n2")
    disks.release(40, db=Version("x"))
    assert (disks.cluster.where("db/1"), disks.empty_starts) == (["n2"], [])


def test_an_app_that_has_run_beside_them_keeps_its_volumes_after_down(tmp_path: Path) -> None:
    def replicas() -> dict[str, str]:
        return {one.node: one.replica.name for one in toy.state.tasks.values() if one.wanted}

    toy, db = WithVolumes(tmp_path), {"image": "volume:1", "deploy": {"mode": "global"}}
    toy.deploy(db=db | {"restart": "always"})
    toy.silent = ["n1"]
    toy.run(60, 5_000)
    toy.do(RemoveNode(node="n1"))
    toy.wait()
    before = replicas()
    previews(toy, "n2", "n3")
    toy.do(DeleteApp(app=AppKey("default", "shop")))
    toy.wait()
    previews(toy, "n2", "n3", count=1)

    toy.deploy(db=db | {"restart": "always"})

    assert replicas() == before == {"n2": "db/2", "n3": "db/3"}


@pytest.mark.parametrize("loaded", ["n1", "n2", "n3"])
def test_replicas_scaled_down_before_them_return_to_their_folders_after_down(loaded: str) -> None:
    toy, before = with_copies(3)
    load = sized("load", 30, on=loaded)
    release(toy, web(1, DATA), load)
    previews(toy, *before)
    toy.do(DeleteApp(app=AppKey("default", "shop")))
    toy.run(60)
    previews(toy, *before, count=1)
    assert (release(toy, web(3, DATA), load), nodes_of(toy, 3)) == (DONE, before)


@pytest.mark.parametrize("loaded", ["n1", "n2", "n3"])
def test_replicas_that_are_scaled_down_after_them_return_to_their_folders(loaded: str) -> None:
    toy, before = with_copies(3)
    previews(toy, *before)
    load = sized("load", 30, on=loaded)
    release(toy, web(1, DATA), load)
    assert (release(toy, web(3, DATA), load), nodes_of(toy, 3)) == (DONE, before)


@pytest.mark.parametrize(("rules", "more"), [(2, 0), (3, VOLUMES)])
def test_their_own_records_are_limited(rules: int, more: int) -> None:
    toy = Real(nodes=1)
    toy.state.rules = rules
    previews(toy, "n1")
    node = toy.state.nodes[NodeName("n1")]
    uses = LIMIT + more if more else 0
    assert (len(node.left), len(node.used)) == (LIMIT + more, uses)


def test_names_count_with_all_other_records_under_older_rules() -> None:
    toy = Real(nodes=1)
    toy.state.rules = 2
    records = ("name:pgdata/1", *(f"pr-{number}.shop.v/1" for number in range(LIMIT)))
    assert record_limits.newest_left(toy.state, records) == records[1:]


def test_another_app_takes_over_a_volume_with_its_own_name_that_was_left_before_them() -> None:
    toy = Real(nodes=2)
    apply(toy, "shop", on("n2", TAKER))
    toy.run(10)
    apply(toy, "shop", sized("load", 30, on="n1"))
    toy.run(60)
    previews(toy, "n2")
    apply(toy, "blog", TAKER)
    toy.run(10)
    assert toy.living() == ["load/1@n1 r2 RUNNING", "store/1@n2 r1 RUNNING"]
