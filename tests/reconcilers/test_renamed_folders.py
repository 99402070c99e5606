"""A renamed database starts on the node with its folder, although all nodes have that path."""

from dataclasses import replace

import pytest

from controlplane.api.checks import check_declared
from controlplane.api.renamed_folders import check_closed_nodes, check_modes
from controlplane.state.commands import ApplyApp, UndoRelease
from controlplane.state.sole_writers import database_node
from orb.errors import Conflict
from orb.lifecycle import Availability
from orb.spec import Mode, Placement, UpdateConfig, UpdateOrder
from orb.v1 import control_pb2 as pb
from tests.api.test_respelled_data import BIND, LOCAL, on_last_node, redis, release
from tests.factories import NOW, a_service_spec, a_volume, an_app_spec, joining
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import failed

STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


@pytest.mark.parametrize(("image", "warnings"), [("redis:8", 0), ("wiki:1", 1)])
def test_it_keeps_its_node(image, warnings):
    """Only a database would refuse another node, so any other service gets the warning too."""
    old, new = (redis(BIND, name, image, update=STOP_FIRST) for name in ("db", "store"))
    toy = on_last_node(old)
    assert (len(release(toy, new)), toy.where("store/1")) == (warnings, ["n3"])


def test_it_keeps_it_in_the_rollback():
    toy = on_last_node(redis(BIND))
    toy.behaviour = lambda task: failed(task) if task.replica.service == "store" else None
    release(toy, redis(BIND, "store"))
    assert toy.living() == ["db/1@n3 r3 RUNNING"]


def test_it_keeps_it_if_each_name_is_replaced_before_it_has_run():
    toy = on_last_node(redis(BIND))
    toy.apply_app(redis(BIND, "store"))
    toy.apply_app(redis(BIND, "cache"))
    toy.do(UndoRelease(app=SHOP, to=1))
    toy.run(40, 1_000)
    assert toy.where("db/1") == ["n3"]


def test_it_keeps_it_at_0_replicas():
    toy = on_last_node(redis(BIND))
    for step in (redis(BIND, replicas=0), redis(BIND, "store", replicas=0), redis(BIND, "store")):
        release(toy, step)
    assert toy.where("store/1") == ["n3"]


def test_another_node_must_not_start_it_on_an_empty_folder():
    def note(task):
        told.setdefault(task.id, (task.replica.service, task.node, database_node(toy.state, task)))

    toy, told = on_last_node(redis(BIND)), {}
    toy.set_availability("n3", Availability.CORDONED)
    toy.behaviour = note
    release(toy, redis(BIND, "store"))
    assert [*told.values()] == [("store", "n1", "n3")]


def test_a_constraint_leads_it_elsewhere_with_a_warning():
    toy, new = on_last_node(redis(BIND)), redis(BIND, "store")
    placement = Placement(constraints=("node.name == n2",))
    (warning,) = release(toy, replace(new, task=replace(new.task, placement=placement)))
    assert "store may start with another copy of /srv/db than db had (db/1 on n3)" in warning
    assert toy.where("store/1") == ["n2"]


def test_it_is_refused_while_its_node_is_cordoned():
    toy = on_last_node(redis(BIND))
    toy.set_availability("n3", Availability.CORDONED)
    with pytest.raises(Conflict) as caught:
        check_closed_nodes(toy.state, SHOP, an_app_spec(redis(BIND, "store")))
    assert (caught.value.message, caught.value.remedy) == (
        "store takes over /srv/db from db, but n3 has that folder and takes no new services",
        "first run `orbctl uncordon n3`",
    )


def test_a_volume_takes_it_to_a_cordoned_node():
    mounts = (BIND, a_volume("logs", "/logs"))
    db = a_service_spec("db", replicas=1, image="redis:8", mounts=mounts)
    toy = on_last_node(db)
    toy.set_availability("n3", Availability.CORDONED)
    check_closed_nodes(toy.state, SHOP, an_app_spec(replace(db, name="store")))
    assert (release(toy, replace(db, name="store")), toy.where("store/1")) == ([], ["n3"])


@pytest.mark.parametrize(
    "services",
    [
        [redis(BIND, "store", replicas=0)],
        [redis(BIND, "store", replicas=2)],
        [joining("side", "store", replicas=1), redis(BIND, "store")],
    ],
)
def test_the_warning_stays_if_its_node_is_not_sure(services):
    warnings = release(on_last_node(redis(BIND)), *services)
    assert any("store may start with another copy of /srv/db" in one for one in warnings)


@pytest.mark.parametrize(
    ("image", "warned"), [("backup:1", ["other"]), ("redis:8", ["db", "other"])]
)
def test_another_removed_writer_does_not_lead_it_to_its_copy(image, warned):
    other = redis(BIND, "other", image, update=STOP_FIRST)
    placement = Placement(constraints=("node.name == n1",))
    toy = on_last_node(redis(BIND))
    release(toy, redis(BIND), replace(other, task=replace(other.task, placement=placement)))
    warnings = release(toy, redis(BIND, "store"))
    assert sorted(one.partition(" than ")[2].split()[0] for one in warnings) == warned
    assert "db" in warned or toy.where("store/1") == ["n3"]


@pytest.mark.parametrize("more", [replace(BIND, source="/srv/logs"), a_volume()])
def test_the_warning_stays_if_it_gets_other_data_too(more):
    mounts = (BIND, replace(more, target="/more"))
    store = a_service_spec("store", replicas=1, image="redis:8", mounts=mounts)
    warnings = release(on_last_node(redis(BIND)), store)
    assert any("store may start with another copy of /srv/db" in one for one in warnings)


@pytest.mark.parametrize("modes", [(Mode.REPLICATED, Mode.GLOBAL), (Mode.GLOBAL, Mode.REPLICATED)])
def test_another_mode_needs_a_release_of_its_own(modes):
    def database(name, mode):
        spec, only = redis(BIND, name, mode=mode), ("node.name == n3",) * (mode is Mode.GLOBAL)
        return replace(spec, task=replace(spec.task, placement=Placement(constraints=only)))

    toy = on_last_node(database("db", modes[0]))
    with pytest.raises(Conflict, match="store takes over the folder of db with another `mode`"):
        check_modes(toy.state, SHOP, an_app_spec(database("store", modes[1])))
    for mode in modes:
        check_modes(toy.state, SHOP, an_app_spec(database("store", mode)))
        release(toy, database("store", mode))
    assert toy.where("store/1") == ["n3"]


def test_one_that_was_stopped_gets_the_warning_too():
    old, new = (redis(BIND, name, "wiki:1", update=STOP_FIRST) for name in ("db", "store"))
    toy = on_last_node(old)
    release(toy, replace(old, replicas=0))
    toy.set_availability("n3", Availability.CORDONED)
    (warning,) = release(toy, new)
    assert "store may start with another copy of /srv/db than db had (db/1 on n3)" in warning


@pytest.mark.parametrize(
    ("new", "why"),
    [
        (redis(BIND, "store"), "takes no new services"),
        (redis(BIND, "store", mode=Mode.GLOBAL), "with another `mode`"),
        (redis(LOCAL[1], "store"), "instead of a bind"),
    ],
)
async def test_an_apply_makes_each_of_these_checks(new, why):
    toy = on_last_node(redis(BIND))
    toy.set_availability("n3", Availability.CORDONED)
    command = ApplyApp(environment="default", spec=an_app_spec(new))
    with pytest.raises(Conflict, match=why):
        await check_declared(toy.state, command, pb.ApplyRequest(), NOW)


@pytest.mark.parametrize("new", [redis(BIND, "store"), redis(LOCAL[1])])
def test_no_node_is_recorded_while_a_server_is_older(new):
    """That server would not store it, and the states would differ."""
    toy = on_last_node(redis(BIND))
    toy.state.rules = 2
    toy.apply_app(new)
    records = [one for node in toy.state.nodes.values() for one in node.left]
    assert (records, [one.home for one in toy.state.replicas.values() if one.home]) == ([], [])
