"""Replicas with data on several nodes keep it when they are renamed while a volume is shared."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from controlplane.scheduler import schedule
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import ApplyApp, RegisterNode, RemoveNode, UndoRelease
from controlplane.state.homes import tracked_volumes
from controlplane.state.tables import RULES, Task
from orb.ids import NodeName, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.work import Report
from tests.manifest.loading import loaded
from tests.reconcilers.test_down_in_pause import SHOP
from tests.reconcilers.unnamed_volumes import WithVolumes, service

APART = [["n1"], ["n2"], ["n3"]]
DONE = ReleaseStatus.DONE
FILES, ROWS = "files:/files", "rows:/rows"


class Shop(WithVolumes):
    """Three replicas of `web` have their files on three nodes. `db` has its rows on the first."""

    def __init__(self, folder: Path, rules: int = RULES) -> None:
        super().__init__(folder)
        self.state.rules = rules
        self.change("web", [FILES], [ROWS])
        assert (self.users("web"), self.where("db/1")) == (APART, ["n1"])

    def _step(self, task: Task) -> Report | None:
        assert task.node is not None
        facts = self.state.nodes[task.node].facts
        names = tracked_volumes(task.replica.owner, self.state.spec_of(task))
        if not {*names} <= {*facts.volumes}:
            volumes = tuple(sorted({*facts.volumes, *names}))
            self.do(RegisterNode(facts=replace(facts, volumes=volumes)))
        return super()._step(task)

    def change(
        self, name: str, own: Sequence[str], of_db: Sequence[str], image: str = "plain:1"
    ) -> None:
        self.release_of(**{name: service(image, 3, volumes=own), "db": service(volumes=of_db)})

    def release_of(self, **services: object) -> list[str]:
        """Apply these services; returns the warnings."""
        volumes: dict[str, object] = {"files": {}, "rows": {}, "new": {}, "logs": {}}
        volumes["archive"] = {"external": True}
        text = yaml.safe_dump({"name": "shop", "services": services, "volumes": volumes})
        answer = self.do(ApplyApp(environment="default", spec=loaded(self.folder, text).app))
        self.wait()
        self.wait()
        return [line for line in answer.details if line.startswith("warning")]

    def undo(self) -> None:
        self.do(UndoRelease(app=SHOP))
        self.wait()

    def users(self, name: str) -> list[list[str]]:
        return [self.where(f"{name}/{number}") for number in (1, 2, 3)]


@pytest.mark.parametrize("name", ["api", "site"])
@pytest.mark.parametrize("shared_before", [False, True])
def test_they_stay_with_their_data(tmp_path: Path, name: str, *, shared_before: bool) -> None:
    shop = Shop(tmp_path)
    if shared_before:
        shop.change("web", [FILES], [ROWS, FILES])
    shop.change(name, [FILES], [ROWS, FILES])
    assert (shop.users(name), shop.release()[1]) == (APART, DONE)
    shop.undo()
    assert (shop.users("web"), shop.release()[1]) == (APART, DONE)


def test_a_rollback_finds_their_data(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.change("site", [FILES], [ROWS, FILES], "crash:1")
    shop.wait()
    assert (shop.users("web"), shop.release()) == (APART, (3, DONE, ""))


def test_they_do_not_start_with_an_empty_copy_of_a_shared_volume(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.change("site", [FILES, ROWS], [ROWS])
    why = sorted(schedule(shop.state, shop.now).pending.values())
    assert [each.partition(". ")[0] for each in why] == [
        "its volume rows would be empty on n2: that data is on n1",
        "its volume rows would be empty on n3: that data is on n1",
    ]
    shop.undo()
    assert (shop.users("web"), shop.release()) == (APART, (3, DONE, ""))


def test_data_that_was_given_up_earlier_does_not_keep_them_apart(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.release_of(db=service(volumes=[ROWS, FILES]))
    shop.change("site", [FILES], [ROWS, FILES])
    assert shop.users("site") == [["n1"], ["n1"], ["n1"]]


def test_the_removal_of_a_single_replica_does_not_revive_copies_that_were_given_up(
    tmp_path: Path,
) -> None:
    shop = Shop(tmp_path)
    shop.release_of(db=service(volumes=[ROWS, FILES]), backup=service(volumes=[FILES]))
    shop.change("site", [FILES], [ROWS, FILES])
    assert shop.users("site") == [["n1"], ["n1"], ["n1"]]


def autoscaled(most: int) -> dict[str, object]:
    rules = {"autoscale": {"min": 1, "max": most, "cpu": "50%"}}
    return {"image": "plain:1", "restart": "always", "volumes": [FILES], "x-orb": rules}


def test_nor_does_that_of_a_service_that_autoscales_up_to_one(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.release_of(db=service(volumes=[ROWS, FILES]), backup=autoscaled(1))
    shop.change("site", [FILES], [ROWS, FILES])
    assert shop.users("site") == [["n1"], ["n1"], ["n1"]]


@pytest.mark.parametrize(("removed", "nodes"), [("backup", [["n1"]] * 3), ("web", APART)])
def test_replicas_that_autoscaling_adds_later_start_where_declared_ones_would(
    tmp_path: Path, removed: str, nodes: list[list[str]]
) -> None:
    shop, db = Shop(tmp_path), service(volumes=[ROWS, FILES])
    shop.release_of(
        db=db, **{removed: autoscaled(3) if removed == "web" else service(volumes=[FILES])}
    )
    shop.release_of(db=db, site=autoscaled(3))
    shop.do(ChooseReplicas(service=ServiceKey(*SHOP, "site"), old=1, new=3))
    shop.wait()
    assert shop.users("site") == nodes


def test_they_find_their_data_if_they_were_turned_off_before_the_rename(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.release_of(db=service(volumes=[ROWS, FILES]), web=service(replicas=0, volumes=[FILES]))
    shop.change("site", [FILES], [ROWS, FILES])
    assert shop.users("site") == APART


def test_an_undo_finds_their_data_after_a_rename_with_fewer_replicas(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.change("web", [FILES], [ROWS, FILES])
    shop.release_of(db=service(volumes=[ROWS, FILES]), site=service(volumes=[FILES]))
    shop.undo()
    assert shop.users("web") == APART


def test_a_new_service_with_their_volume_does_not_wait_for_one_that_is_down(tmp_path: Path) -> None:
    shop, own = Shop(tmp_path), service(replicas=3, volumes=[FILES])
    shop.change("web", [FILES], [ROWS, FILES])
    shop.silent.append("n2")
    shop.wait()
    shop.release_of(db=service(volumes=[ROWS, FILES]), web=own, backup=own)
    assert (shop.where("web/2"), shop.release()) == (["-"], (3, DONE, ""))
    shop.silent.clear()
    shop.wait()
    assert shop.users("web") == APART


def test_an_update_does_not_wait_for_one_whose_node_was_removed(tmp_path: Path) -> None:
    shop, own = Shop(tmp_path), service(replicas=3, volumes=[FILES])
    db = service(volumes=[ROWS, FILES])
    shop.release_of(db=db, web=own)
    shop.release_of(db=db, web=own, backup=own)
    shop.silent.append("n2")
    shop.wait()
    shop.do(RemoveNode(node=NodeName("n2")))
    shop.release_of(db=db, web=service("plain:2", 3, volumes=[FILES]), backup=own)
    assert (shop.users("web"), shop.release()) == ([["n1"], ["-"], ["n3"]], (4, DONE, ""))
