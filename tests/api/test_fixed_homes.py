"""Changes of volumes while some servers are of the first release."""

import asyncio

import pytest

from controlplane.api.checks import check_declared
from controlplane.state.commands import ApplyApp
from controlplane.state.own_commands import SetRules
from controlplane.state.tables import RULES, State
from orb.errors import Conflict
from orb.spec import ServiceSpec
from orb.v1 import control_pb2 as pb
from tests.factories import an_app_spec
from tests.reconcilers.test_first_homes import of_first_release, with_nfs
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.volume_histories import Version

DB = Version("x", avoids="n1").spec("db")
SHARER = Version("x").spec("api")


def running(*services: ServiceSpec) -> Real:
    cluster = of_first_release().cluster
    cluster.apply_app(*services)
    cluster.run(20)
    return cluster


def check(state: State, *services: ServiceSpec) -> None:
    command = ApplyApp(environment="default", spec=an_app_spec(*services))
    asyncio.run(check_declared(state, command, pb.ApplyRequest(), 0))


@pytest.mark.parametrize("api", [with_nfs("api"), Version("y").spec("api")])
@pytest.mark.parametrize("others", [[DB], []])
def test_a_service_gets_the_volume_of_another_node_only_after_the_upgrade(
    api: ServiceSpec, others: list[ServiceSpec]
) -> None:
    cluster = running(api, DB)
    with pytest.raises(Conflict) as refused:
        check(cluster.state, SHARER, *others)
    assert refused.value.message == (
        "api would get an empty volume x on n1, not the one on n2: "
        "it cannot change its node while a server runs Orb 0.1"
    )
    cluster.do(SetRules(rules=RULES))
    check(cluster.state, SHARER, *others)
    cluster.apply_app(SHARER, *others)
    cluster.run(40, step_ms=2_000)
    assert cluster.living()[0] == "api/1@n2 r2 RUNNING"


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (Version("").spec("api"), SHARER),
        (with_nfs("api"), with_nfs("api", "y")),
        (Version("x").spec("api"), Version("xy").spec("api")),
    ],
)
def test_other_changes_of_volumes_need_no_upgrade(old: ServiceSpec, new: ServiceSpec) -> None:
    check(running(old, DB).state, new, DB)


def test_a_service_may_return_to_its_own_copy() -> None:
    disks, db = of_first_release(), Version("y", avoids="n1")
    disks.release(20, api=Version("x"), db=db)
    disks.release(40, api=Version("z"), db=db._replace(volumes="x"))
    check(disks.cluster.state, SHARER, DB)
