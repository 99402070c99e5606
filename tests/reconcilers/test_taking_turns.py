"""A service that takes over the data of one without replicas starts after that one has stopped."""

from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from controlplane.state.commands import ApplyApp
from controlplane.state.former_revisions import outgoing
from controlplane.state.tables import Task
from orb.lifecycle import Desired
from orb.work import Report
from tests.manifest.loading import loaded
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_down_in_pause import SHOP
from tests.reconcilers.unnamed_volumes import service

NFS = {"driver_opts": {"type": "nfs", "o": "addr=127.0.0.1", "device": ":/rows"}}


class SlowStops(Toy):
    """No task ends while they *linger*."""

    def __init__(self, folder: Path, data: str) -> None:
        super().__init__(nodes=2)
        self.folder, self.data, self.linger = folder, data, True

    def _step(self, task: Task) -> Report | None:
        return None if self.linger and task.desired is Desired.STOP else super()._step(task)

    def deploy(self, replicas: dict[str, int], **changes: dict[str, object]) -> None:
        keys = {"volumes": [f"{self.data}:/data"], "stop_grace_period": "5m"}
        services = {name: service("pg:16", count, **keys) for name, count in replicas.items()}
        for name, changed in changes.items():
            services[name].update(changed)
        text = yaml.safe_dump({"name": "shop", "services": services, "volumes": {"rows": NFS}})
        self.do(ApplyApp(environment="default", spec=loaded(self.folder, text).app))
        self.run(20)

    def writers(self) -> list[str]:
        tasks = self.state.tasks.values()
        return sorted(task.replica.name for task in tasks if task.node and not task.ended)


@pytest.mark.parametrize("data", ["rows", "/srv/rows"])
@pytest.mark.parametrize(
    "before",
    [[{"db": 1}], [{"db": 1}, {"db": 0}], [{"db": 1, "pg": 0}]],
    ids=["at once", "one after the other", "both were declared"],
)
def test_it_waits(tmp_path: Path, data: str, before: list[dict[str, int]]) -> None:
    shop = SlowStops(tmp_path, data)
    for replicas in (*before, {"db": 0, "pg": 1}):
        shop.deploy(replicas)
    assert shop.writers() == ["db/1"]
    shop.linger = False
    shop.run(20)
    assert shop.writers() == ["pg/1"]


def test_services_that_ran_together_do_not_wait(tmp_path: Path) -> None:
    shop = SlowStops(tmp_path, "rows")
    shop.deploy({"db": 1, "pg": 1})
    shop.deploy({"db": 0, "pg": 2})
    assert shop.writers() == ["db/1", "pg/1", "pg/2"]


@pytest.mark.parametrize("data", ["rows", "/srv/rows"])
def test_it_waits_for_one_that_is_removed_as_by_an_undo(tmp_path: Path, data: str) -> None:
    shop = SlowStops(tmp_path, data)
    shop.deploy({"db": 0, "pg": 1})
    shop.deploy({"db": 1})
    assert shop.writers() == ["pg/1"]
    shop.linger = False
    shop.run(20)
    assert shop.writers() == ["db/1"]


def test_one_that_is_removed_while_it_stops_does_not_start_again(tmp_path: Path) -> None:
    shop = SlowStops(tmp_path, "rows")
    for replicas in ({"db": 1, "pg": 0}, {"db": 0, "pg": 1}, {"pg": 1}):
        shop.deploy(replicas)
    assert shop.writers() == ["db/1"]
    shop.linger = False
    shop.run(20)
    assert shop.writers() == ["pg/1"]


def test_a_removed_service_still_serves_beside_one_that_stays_off(tmp_path: Path) -> None:
    shop = SlowStops(tmp_path, "rows")
    shop.deploy({"db": 1, "tool": 0})
    spec = shop.state.releases[SHOP][1].spec
    assert list(outgoing(shop.state, SHOP, 2, replace(spec, services=spec.services[1:]))) == ["db"]


@pytest.mark.parametrize("data", ["rows", "/srv/rows"])
def test_it_waits_for_one_whose_new_version_depends_on_it(tmp_path: Path, data: str) -> None:
    """Without replicas, that one stops even if its new version has to wait."""
    shop = SlowStops(tmp_path, data)
    shop.deploy({"db": 0, "repair": 1})
    shop.deploy({"db": 1, "repair": 0}, repair={"image": "pg:17", "depends_on": ["db"]})
    assert shop.writers() == ["repair/1"]
    shop.linger = False
    shop.run(20)
    assert shop.writers() == ["db/1"]


@pytest.mark.parametrize("data", ["rows", "/srv/rows"])
@pytest.mark.parametrize("db", [{"db": 0}, {}], ids=["scaled to zero", "removed"])
def test_it_still_waits_after_another_release_has_changed_it(
    tmp_path: Path, data: str, db: dict[str, int]
) -> None:
    shop = SlowStops(tmp_path, data)
    shop.deploy({"db": 1, "pg": 0})
    shop.deploy({**db, "pg": 1})
    shop.deploy({**db, "pg": 1}, pg={"image": "pg:17"})
    assert shop.writers() == ["db/1"]
    shop.linger = False
    shop.run(20)
    assert shop.writers() == ["pg/1"]
