"""A renamed database does not return beside its successor when only a part of the app goes back."""

from pathlib import Path

import pytest
import yaml

from controlplane.state.apply import apply
from controlplane.state.commands import Applied, ApplyApp, Entry, Refused, UndoRelease
from orb.lifecycle import ReleaseStatus
from tests.manifest.loading import loaded
from tests.reconcilers.test_down_in_pause import SHOP
from tests.reconcilers.unnamed_volumes import WithVolumes, service

ROWS = ["rows:/rows"]


class Shop(WithVolumes):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.release_of(db=service(volumes=ROWS), web=service(depends_on=["db"]))
        self.wait()

    def release_of(self, **services: object) -> None:
        text = yaml.safe_dump({"name": "shop", "services": services, "volumes": {"rows": {}}})
        self.do(ApplyApp(environment="default", spec=loaded(self.folder, text).app))

    def names(self) -> list[str]:
        return sorted(key.service for key in self.state.services)


@pytest.mark.parametrize("name", ["web", "db"])
def test_an_undo_of_one_service_is_refused(tmp_path: Path, name: str) -> None:
    shop = Shop(tmp_path)
    shop.release_of(pg=service(volumes=ROWS), web=service(depends_on=["pg"]))
    shop.wait()
    undo = Entry(command=UndoRelease(app=SHOP, services=(name,)), now=shop.now, author="test")
    assert apply(shop.state, undo, shop.state.index + 1) == Refused(
        "db would return beside pg, which has taken over rows: both would write to it; "
        "undo the whole app with `orbctl undo shop 1`, or apply a manifest with what you want"
    )
    shop.do(UndoRelease(app=SHOP, to=1))
    shop.wait()
    assert shop.names() == ["db", "web"]


def test_services_that_have_shared_a_volume_can_be_undone(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    for image in ("plain:1", "plain:2"):
        shop.release_of(db=service(image, volumes=ROWS), backup=service(volumes=ROWS))
        shop.wait()
    assert isinstance(shop.do(UndoRelease(app=SHOP, services=("db",), to=1)), Applied)
    shop.release_of(backup=service(volumes=ROWS))
    assert isinstance(shop.do(UndoRelease(app=SHOP, services=("db",), to=2)), Applied)


def test_a_rollback_removes_it_though_a_later_service_needs_it(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    renamed = {"pg": service(volumes=ROWS), "web": service("crash:1", depends_on=["pg"])}
    shop.release_of(**renamed)
    shop.release_of(**renamed, worker=service(depends_on=["pg"]))
    shop.wait()
    assert (shop.names(), shop.release()) == (["db", "web"], (4, ReleaseStatus.DONE, ""))


def test_such_a_rollback_keeps_the_release_of_an_unrelated_service(tmp_path: Path) -> None:
    shop = Shop(tmp_path)
    renamed = {"pg": service(volumes=ROWS), "web": service("crash:1", depends_on=["pg"])}
    shop.release_of(**renamed)
    shop.release_of(**renamed, worker=service(depends_on=["pg"]))
    shop.release_of(**renamed, worker=service(depends_on=["pg"]), api=service())
    shop.wait()
    shop.wait()
    assert (shop.names(), shop.release()) == (["api", "db", "web"], (5, ReleaseStatus.DONE, ""))
