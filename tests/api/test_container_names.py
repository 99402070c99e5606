"""A copied database does not get a part of the writes through its `container_name`."""

from dataclasses import replace

import pytest

from controlplane.api.checks import check_declared, check_scale, check_undo
from controlplane.api.container_names import check_container_names
from controlplane.state.commands import ApplyApp, ScaleService, UndoRelease
from orb.container import Networking, NetworkSpec
from orb.errors import Conflict
from orb.ids import AppKey, ServiceKey
from orb.v1 import control_pb2 as pb
from tests.factories import NOW, a_service_spec, a_volume, an_app_spec
from tests.reconcilers.test_joiners import Real

SHOP = AppKey("default", "shop")
REFUSAL = (
    "a and b have the container_name db: each would get a part of the data that is written to it"
)


def named(name, volume="", *, image="store:1", replicas=1, **more):
    mounts = (a_volume(volume),) if volume else ()
    spec = a_service_spec(name, replicas=replicas, image=image, mounts=mounts)
    container = replace(spec.task.container, **{"container_name": "db"} | more)
    return replace(spec, task=replace(spec.task, container=container))


A, B = named("a", "one"), named("b", "two")


def after(*services):
    toy = Real(nodes=1)
    toy.apply_app(*services)
    return toy.state


async def test_a_copy_with_its_own_volume_is_refused():
    command = ApplyApp(environment="default", spec=an_app_spec(B, A))
    with pytest.raises(Conflict) as refused:
        await check_declared(after(A), command, pb.ApplyRequest(), NOW)
    assert refused.value.message == REFUSAL


def test_databases_without_a_declared_volume_are_refused():
    copies = (named(one, image="postgres:17") for one in "ab")
    with pytest.raises(Conflict, match=REFUSAL):
        check_container_names(Real().state, SHOP, an_app_spec(*copies))


@pytest.mark.parametrize(
    ("now", "then"),
    [
        ((A,), (A, named("b", "two", container_name="db2"))),
        ((A,), (A, named("b", "two", replicas=0))),
        ((A,), (A, named("b", "two", networks=("other",)))),
        ((A,), (A, named("b", "one"))),
        ((A,), (B,)),
        ((A,), (named("a"), named("b"))),
        ((A, B, named("c", "three")), (B, named("c", "three"))),
        ((A, B), (named("b", "two", image="store:2"), A)),
    ],
    ids=[
        "own name",
        "off",
        "other network",
        "same data",
        "renamed",
        "no data",
        "one less",
        "as before",
    ],
)
def test_other_changes_pass(now, then):
    assert check_container_names(after(*now), SHOP, an_app_spec(*then)) is None


def test_a_spare_starts_only_in_place_of_the_other():
    state, start = after(A, replace(B, replicas=0)), {"service": ServiceKey(*SHOP, "b")}
    check_scale(state, ScaleService(**start, replicas=1, others={"a": 0}))
    with pytest.raises(Conflict, match=REFUSAL):
        check_scale(state, ScaleService(**start, replicas=1))


def test_a_pair_that_was_stopped_starts_again():
    toy = Real(nodes=1)
    for replicas in (1, 0):
        toy.apply_app(replace(A, replicas=replicas), replace(B, replicas=replicas))
    assert check_container_names(toy.state, SHOP, an_app_spec(A, B)) is None


async def test_an_undo_does_not_bring_one_back_beside_its_successor():
    toy = Real(nodes=1)
    for one in (A, B):
        toy.apply_app(one)
    with pytest.raises(Conflict, match=REFUSAL):
        await check_undo(toy.state, UndoRelease(app=SHOP, services=("a",), to=1))


def test_two_keys_of_one_network_do_not_separate_them():
    def on(key, service):
        networking = Networking(networks=(NetworkSpec(name=key, outside_name="common"),))
        container = replace(service.task.container, networks=(key,), networking=networking)
        return replace(service, task=replace(service.task, container=container))

    spec = an_app_spec(on("a", named("db", "one")), on("b", named("copy", "two")))
    with pytest.raises(Conflict, match="copy and db have the container_name"):
        check_container_names(Real(nodes=1).state, AppKey("default", "shop"), spec)
