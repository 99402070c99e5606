"""What the servers tell `orbctl` about an undo that goes back further than it seems."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.plan import Plans
from controlplane.api.releases import releases
from controlplane.api.rollouts import under_way
from controlplane.state.commands import (
    ApplyApp,
    RestartServices,
    ScaleService,
    SetReleaseStatus,
    SetSecret,
)
from orb.contents import FileKind
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from tests.api.looks import a_look
from tests.api.test_majorities import Server
from tests.factories import a_grant, a_service_spec, a_volume, an_app_with_files, with_files
from tests.reconcilers.test_joiners import Real

SHOP = AppKey("default", "shop")
RESTART = RestartServices(app=SHOP)
SCALE = ScaleService(service=ServiceKey(*SHOP, "web"), replicas=2)
SECRET = SetSecret(environment="default", name="pass", content=b"new")
DATA = replace(a_volume("data"), target="/var/lib/postgresql/data")
OLD = {"name": "db", "image": "postgres:16", "replicas": 1, "mounts": (DATA,)}
NEW = OLD | {"image": "postgres:17"}
IMAGE = "db gets the image of an earlier release. The present one may have converted the data."
STORAGE = "db returns to its former storage, which may lack its newer writes."
REPLACED = "db stops, and pg returns with other storage."
OTHER = (replace(a_volume("other"), target=DATA.target),)


def upgraded(*later, old=OLD, new=NEW):
    """A database whose upgrade in release 2 is done, and the *later* commands."""
    toy = Real(nodes=1)
    toy.do(replace(SECRET, content=b"old"))
    web = with_files(
        a_service_spec(replicas=1, mounts=(a_volume("files"),)),
        a_grant("pass", b"", kind=FileKind.SECRET),
    )
    for version in (old, new):
        settings = {key: version[key] for key in version.keys() - {"environment"}}
        db = a_service_spec(**settings)
        container = replace(db.task.container, environment=version.get("environment", {}))
        db = replace(db, task=replace(db.task, container=container))
        toy.do(ApplyApp(environment="default", spec=an_app_with_files(db, web, external=("pass",))))
        toy.run(60, 2_000)
    for command in later:
        toy.do(command)
    return toy


async def risks(toy, *, checks_only=True):
    undo = pb.UndoRequest(app=types_pb2.AppKey(environment="default", app="shop"))
    request = pb.PlanRequest(undo=undo, checks_only=checks_only)
    return list((await Plans(Server(toy)).plan(request)).plan.risks)


@pytest.mark.parametrize("checks_only", [True, False])
@pytest.mark.parametrize(
    ("later", "expected"), [((), []), ((RESTART,), [IMAGE]), ((SECRET,), [IMAGE]), ((SCALE,), [])]
)
async def test_the_plan_names_a_database_that_an_earlier_release_has_upgraded(
    later, expected, checks_only
):
    assert await risks(upgraded(*later), checks_only=checks_only) == expected


@pytest.mark.parametrize(
    ("old", "at_once", "after_a_restart"),
    [
        ({"mounts": OTHER}, [STORAGE], [STORAGE]),
        ({"mounts": OTHER, "replicas": 0}, [STORAGE], [STORAGE]),
        ({"mounts": ()}, [STORAGE], [STORAGE]),
        ({"image": "postgis/postgis:16"}, [], [IMAGE]),
        ({"mounts": (replace(DATA, subpath="a"),)}, [STORAGE], [STORAGE]),
        ({"environment": {"PGDATA": f"{DATA.target}/a"}}, [STORAGE], [STORAGE]),
        ({"environment": {"PGDATA": f"{DATA.target}/"}}, [], []),
        ({"name": "pg", "mounts": OTHER}, [REPLACED], [REPLACED]),
        ({"name": "pg"}, [], ["db stops: the earlier release did not run it."]),
    ],
    ids=[
        "volume",
        "moved while stopped",
        "volume of the image",
        "repository",
        "subpath",
        "other PGDATA",
        "default PGDATA",
        "replaced",
        "renamed",
    ],
)
async def test_the_plan_names_other_changes_of_a_database(old, at_once, after_a_restart):
    found = [await risks(upgraded(*later, old=OLD | old, new=OLD)) for later in ((), (RESTART,))]
    assert found == [at_once, after_a_restart]


def test_no_undo_is_suggested_after_a_restart_has_failed():
    toy = upgraded(RESTART)
    toy.do(SetReleaseStatus(app=SHOP, number=3, status=ReleaseStatus.PAUSED, message="it failed"))
    look = a_look(toy.state)
    assert [one.only_restarts for one in releases(look, Filter())] == [True, False, False]
    assert list(under_way(look, Filter())) == [
        "shop: release 3 is paused: it failed; `orbctl rollout resume shop` tries again"
    ]


@pytest.mark.parametrize("later", [(), (RESTART,), (SCALE,)])
def test_a_paused_release_names_the_one_before_its_secret(later):
    toy = upgraded(SECRET, *later)
    toy.do(SetReleaseStatus(app=SHOP, number=3 + len(later), status=ReleaseStatus.PAUSED))
    found = [one.before_secrets for one in releases(a_look(toy.state), Filter())]
    assert found == [2, 0, 0, *[0] * len(later)]


def test_a_paused_scale_has_changed_no_secret():
    toy = upgraded(SCALE)
    toy.do(SetReleaseStatus(app=SHOP, number=3, status=ReleaseStatus.PAUSED))
    assert [one.before_secrets for one in releases(a_look(toy.state), Filter())] == [0, 0, 0]
