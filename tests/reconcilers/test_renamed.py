"""A renamed service with a volume serves until its successor waits for nothing else."""

from pathlib import Path

import pytest
import yaml

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.rehearse.outcome import plan_of
from controlplane.rehearse.play import play
from controlplane.state.commands import ApplyApp, ScaleService, Steering, SteerRollout, UndoRelease
from controlplane.state.tables import Task
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.work import Report
from tests.api.looks import a_look
from tests.manifest.loading import loaded
from tests.reconcilers.settling import failed
from tests.reconcilers.test_down_in_pause import MIGRATED, SHOP
from tests.reconcilers.unnamed_volumes import WithVolumes, service

DONE = ReleaseStatus.DONE


class Shop(WithVolumes):
    """`web` has a volume, and waits for a migration or a database. Tasks stop slowly."""

    def __init__(self, folder: Path, needs: object = MIGRATED, replicas: int = 1) -> None:
        super().__init__(folder)
        self.needs, self.replicas, self.stops_slowly = needs, replicas, True
        self.do(self.version("web", 1))
        self.wait()
        self.homes = self.users("web")
        self.old = self.ids()

    def version(self, name: str, version: int) -> ApplyApp:
        services = {
            name: service(
                replicas=self.replicas,
                volumes=["files:/files"],
                ports=["8080:80"],
                depends_on=self.needs,
            ),
            "data": service(f"plain:{version}", restart="no"),
            "db": service(f"plain:{version}"),
        }
        text = yaml.safe_dump({"name": "shop", "services": services, "volumes": {"files": {}}})
        return ApplyApp(environment="default", spec=loaded(self.folder, text).app)

    def users(self, name: str) -> list[list[str]]:
        return [self.where(f"{name}/{number + 1}") for number in range(self.replicas)]

    def ids(self) -> list[int]:
        return [t.id for t in self.state.tasks.values() if t.wanted and t.replica.service == "web"]

    def _step(self, task: Task) -> Report | None:
        users = (t.replica.service for t in self.state.tasks.values() if t.node and not t.ended)
        assert len({"web", "site", "page"}.intersection(users)) <= 1
        is_bad = task.wanted and self.state.spec_of(task).container.image == "plain:666"
        return failed(task) if is_bad else super()._step(task)

    def wait(self) -> None:
        self.run(14, step_ms=1_000)
        self.run(40, step_ms=10_000)

    def pause_a_rename(self) -> None:
        self.do(self.version("site", 2))
        self.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
        self.wait()


@pytest.mark.parametrize(("needs", "replicas"), [(MIGRATED, 1), (MIGRATED, 3), (["db"], 2)])
def test_it_serves_during_a_pause(tmp_path: Path, needs: object, replicas: int) -> None:
    shop = Shop(tmp_path, needs, replicas)
    shop.pause_a_rename()
    shop.do(ScaleService(service=ServiceKey(*SHOP, "db"), replicas=2))
    shop.wait()
    assert shop.ids() == shop.old
    problems = status(a_look(shop.state), Filter()).problems
    assert problems[1:] == ("shop.site: it waits for the services it depends on",)  # no proxies
    shop.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    shop.wait()
    assert (shop.ids(), shop.users("site"), shop.release()) == ([], shop.homes, (3, DONE, ""))


def test_an_undo_does_not_interrupt_it(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.pause_a_rename()
    shop.do(UndoRelease(app=SHOP))
    shop.wait()
    assert (shop.ids(), shop.release()) == (shop.old, (3, DONE, ""))


def test_nor_does_a_migration_that_fails(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.do(shop.version("site", 666))
    shop.wait()
    assert (shop.ids(), shop.release()) == (shop.old, (3, DONE, ""))


def test_it_can_get_another_name_meanwhile(tmp_path: Path) -> None:
    shop = Shop(tmp_path, replicas=2)
    shop.pause_a_rename()
    shop.do(shop.version("page", 2))
    shop.wait()
    assert (shop.users("page"), shop.release()) == (shop.homes, (3, DONE, ""))
    shop.do(UndoRelease(app=SHOP))
    shop.wait()
    assert (shop.users("web"), shop.release()) == (shop.homes, (4, DONE, ""))


def test_the_plan_says_that_it_stops_first(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    plan = plan_of(play(shop.state, shop.version("site", 2), SHOP, shop.now))
    assert plan.down == ("web: the service is removed first; site replaces it when ready",)


def test_it_serves_if_the_migration_completes_during_a_pause(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    shop.pulling = True
    shop.do(shop.version("site", 2))
    shop.run(5)
    shop.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    shop.pulling = False
    shop.wait()
    assert shop.ids() == shop.old
    shop.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    shop.wait()
    assert (shop.ids(), shop.users("site"), shop.release()) == ([], shop.homes, (2, DONE, ""))
