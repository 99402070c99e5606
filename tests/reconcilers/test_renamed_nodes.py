"""Replicas find their data on a node that has got another name."""

from dataclasses import fields, replace
from typing import get_type_hints

import pytest

from controlplane.api.renamed_nodes import warnings_of_name
from controlplane.state import indexes, node_names, snapshots
from controlplane.state.apply import apply
from controlplane.state.commands import (
    Applied,
    Entry,
    Refused,
    RegisterNode,
    RemoveNode,
    RenameNode,
    SetLabels,
    SetNodeStatus,
)
from controlplane.state.tables import Replica, Task
from orb.lifecycle import Availability, NodeStatus
from orb.spec import Mode, Placement
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.test_database_folders import FILES, db, prepared
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import DONE, down
from tests.reconcilers.test_several_folders import release
from tests.reconcilers.test_shared_folders import without_paths
from tests.reconcilers.test_taken_room import sized
from tests.reconcilers.volume_histories import Disks, Version


def silence(toy, node):
    toy.do(SetNodeStatus(node=node, old=NodeStatus.READY, new=NodeStatus.SUSPECT))


def rename(toy, old, new):
    """Stop the agent, rename its node, and start it with the new name."""
    silence(toy, old)
    toy.do(RenameNode(node=old, name=new))
    toy.do(RegisterNode(facts=toy.state.nodes[new].facts))


def answer(toy, old, new):
    entry = Entry(command=RenameNode(node=old, name=new), now=toy.now, author="test")
    return apply(toy.state, entry, toy.state.index + 1)


@pytest.mark.parametrize("has_older_copies", [False, True])
@pytest.mark.parametrize("between", ["zero", "down"])
def test_a_database_returns_to_its_bound_folder(between, has_older_copies) -> None:
    toy, written = prepared()
    release(toy, db())
    (own,) = toy.where("db/1")
    down(toy) if between == "down" else release(toy, db(0))
    rename(toy, own, "store")
    written.update(toy.state.nodes if has_older_copies else ["store"])
    assert release(toy, db(), sized("load", 30, on="store")) is DONE
    assert toy.where("db/1") == ["store"]


@pytest.mark.parametrize("volumes", ["x", "@", "#", "@x"])
@pytest.mark.parametrize("between", ["nothing", "zero", "down"])
def test_each_replica_returns_to_its_volumes(between, volumes) -> None:
    disks = Disks()
    toy = disks.cluster
    disks.release(20, db=Version(volumes, 2))
    (first,), (second,) = toy.where("db/1"), toy.where("db/2")
    if between != "nothing":
        disks.release(20, **({"db": Version(volumes, 0)} if between == "zero" else {}))
    rename(toy, first, "z")
    rename(toy, second, "a")
    disks.release(20, db=Version(volumes, 2))
    assert (toy.where("db/1"), toy.where("db/2")) == (["z"], ["a"])


def test_every_field_with_a_node_gets_the_new_name() -> None:
    def of_replica(node):
        return {
            **dict.fromkeys(("home", "bound", "returns_to"), node),
            **dict.fromkeys(("failed_on", "lacks"), ("other", node)),
            **dict.fromkeys(("made_paths", "found_paths"), (("other", "/a"), (node, "/b"))),
        }

    def with_nodes(kind):
        hints = get_type_hints(kind)
        return {one.name for one in fields(kind) if "NodeName" in str(hints[one.name])}

    assert (with_nodes(Replica), with_nodes(Task)) == ({*of_replica("")}, {"node", "avoid"})
    for name, value in of_replica("n1").items():
        toy = Real(nodes=2)
        toy.apply_app(sized("here", 1, on="n1"), sized("there", 1, on="n2"))
        toy.run(1)
        (here,), (there,) = toy.state.tasks_at("n1"), toy.state.tasks_at("n2")
        indexes.put_task(toy.state, replace(there, avoid=("n1",)))
        indexes.put_replica(toy.state, Replica(key=there.replica, **{name: value}))
        rename(toy, "n1", "new")
        expected = Replica(key=there.replica, **{name: of_replica("new")[name]})
        assert toy.state.replicas[there.replica] == expected
        assert (toy.state.tasks[here.id].node, toy.state.tasks[there.id].avoid) == ("new", ("new",))


def test_the_node_keeps_its_settings_and_its_old_certificates_are_refused() -> None:
    toy = Real(nodes=2)
    toy.do(SetLabels(node="n1", labels={"disk": "ssd"}, remove=()))
    toy.set_availability("n1", Availability.CORDONED)
    rename(toy, "n1", "typo")
    rename(toy, "typo", "db1")
    node = toy.state.nodes["db1"]
    assert (node.labels, node.availability) == ({"disk": "ssd"}, Availability.CORDONED)
    assert ([*toy.state.nodes], [*toy.state.forgotten]) == (["n2", "db1"], ["n1", "typo"])
    assert answer(toy, "n1", "db1") == Applied(changed=False)
    assert answer(toy, "n1", "n2") == Refused("there is no node n1", missing=True)
    assert node_names.why_refused(toy.state, "n1").startswith("n1 was renamed to db1, but")
    assert node_names.why_refused(toy.state, "n9") == ""


def test_a_node_that_may_be_in_use_is_not_renamed() -> None:
    toy = Real(nodes=1)
    release(toy, db())
    assert answer(toy, "n1", "db1").why.startswith("n1 answers; stop its agent first")
    silence(toy, "n1")
    assert answer(toy, "n1", "db1").why.startswith("the database shop.db/1 may still run on n1")


def test_the_name_of_another_node_or_of_lost_data_is_refused() -> None:
    toy, pinned = Real(nodes=3), Placement(constraints=("node.name == n2",))
    release(toy, a_service_spec("db", replicas=1, mounts=(a_volume("x", "/x"),), placement=pinned))
    silence(toy, "n1")
    silence(toy, "n2")
    toy.do(RemoveNode(node="n2"))
    assert [answer(toy, "n1", new).why.partition(";")[0] for new in ("n1", "n2", "n3")] == [
        "n1 has that name already",
        "shop.db/1 has had its data on a removed node n2",
        "there is a node n3 already",
    ]


def test_a_refusal_does_not_advise_to_forget_a_node_whose_name_would_stay_taken() -> None:
    toy, pinned = Real(nodes=3), Placement(constraints=("node.name == n2",))
    release(toy, a_service_spec("db", replicas=1, mounts=(a_volume("x", "/x"),), placement=pinned))
    silence(toy, "n1")
    told = "there is a node n2 already; choose another name. shop.db/1 has data there"
    assert answer(toy, "n1", "n2").why == told


def test_a_node_is_asked_for_a_folder_that_a_removed_one_of_its_name_has_lacked() -> None:
    toy = Real(nodes=3)
    having = without_paths(toy)
    toy.set_availability("n3", Availability.CORDONED)
    toy.apply_app(db())
    toy.run(20)
    silence(toy, "n1")
    toy.do(RemoveNode(node="n1"))
    rename(toy, "n3", "n1")
    having.add(("n1", FILES.source))
    toy.run(60, step_ms=2_000)
    toy.set_availability("n1", Availability.ACTIVE)
    toy.run(120, step_ms=2_000)
    assert (toy.living(), having) == (["db/1@n1 r1 RUNNING"], {("n1", FILES.source)})


def test_services_that_depend_on_the_name_are_named() -> None:
    toy = Real(nodes=2)
    toy.apply_app(
        a_service_spec("plain"),
        a_service_spec("on", placement=Placement(constraints=("node.name == n1",))),
        a_service_spec("off", placement=Placement(constraints=("node.hostname != n1",))),
        db(mount=replace(FILES, source="/srv/{{.Node.Hostname}}")),
    )
    rename(toy, "n1", "db1")
    found = warnings_of_name(toy.state, RenameNode(node="n1", name="db1"))
    assert [one.removeprefix("warning: these services have ") for one in found] == [
        "constraints that allow n1 but not db1: shop.on. Change them",
        "constraints that allow db1 but not n1: shop.off. Check them",
        (
            "a placeholder for the node's name: shop.db. If it decides where their data is, "
            "rename that before db1 starts them empty"
        ),
    ]


@pytest.mark.parametrize("runtime", ["docker", "process"])
@pytest.mark.parametrize("volumes", [(), ("default.shop.data",)])
def test_the_first_agent_would_not_find_its_docker_volumes(runtime, volumes) -> None:
    toy = Real(nodes=1)
    facts = replace(toy.state.nodes["n1"].facts, agent_version="0.1.0")
    toy.do(RegisterNode(facts=replace(facts, runtime=runtime, volumes=volumes)))
    silence(toy, "n1")
    assert isinstance(answer(toy, "n1", "db1"), Refused) == bool(runtime == "docker" and volumes)


def test_after_a_swap_of_names_only_the_right_machine_is_to_get_a_certificate() -> None:
    toy = Real(nodes=2)
    for old, new in (("n1", "spare"), ("n2", "n1"), ("spare", "n2")):
        rename(toy, old, new)
    state = snapshots.restored(snapshots.chunks(toy.state))
    assert "the one that was renamed from n2 to n1," in node_names.why_refused(state, "n1")


def test_a_global_database_is_no_obstacle_because_it_cannot_be_scaled_down() -> None:
    toy = Real(nodes=2)
    release(toy, replace(db(mount=a_volume("x", FILES.target)), mode=Mode.GLOBAL))
    (before,) = toy.state.tasks_at("n1")
    rename(toy, "n1", "db1")
    toy.run(5)
    assert [(one.replica, one.ready) for one in toy.state.tasks_at("db1")] == [
        (before.replica, True)
    ]
