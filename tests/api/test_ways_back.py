"""What the servers tell `orbctl` about an undo that goes back further than it seems."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.plan import Plans
from controlplane.api.releases import releases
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


def upgraded(*later):
    """A database whose upgrade in release 2 is done, and the *later* commands."""
    toy = Real(nodes=1)
    toy.do(replace(SECRET, content=b"old"))
    web = with_files(
        a_service_spec(replicas=1, mounts=(a_volume("files"),)),
        a_grant("pass", b"", kind=FileKind.SECRET),
    )
    data = replace(a_volume("data"), target="/var/lib/postgresql/data")
    for image in ("postgres:16", "postgres:17"):
        db = a_service_spec("db", image=image, replicas=1, mounts=(data,))
        toy.do(ApplyApp(environment="default", spec=an_app_with_files(db, web, external=("pass",))))
        toy.run(60, 2_000)
    for command in later:
        toy.do(command)
    return toy


@pytest.mark.parametrize("checks_only", [True, False])
@pytest.mark.parametrize(
    ("later", "expected"), [((), []), ((RESTART,), ["db"]), ((SECRET,), ["db"]), ((SCALE,), [])]
)
async def test_the_plan_names_a_database_that_an_earlier_release_has_upgraded(
    later, expected, checks_only
):
    undo = pb.UndoRequest(app=types_pb2.AppKey(environment="default", app="shop"))
    request = pb.PlanRequest(undo=undo, checks_only=checks_only)
    assert list((await Plans(Server(upgraded(*later))).plan(request)).plan.downgraded) == expected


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
