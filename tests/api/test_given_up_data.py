"""What changes and drains say about the data of a node that was removed."""

from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from controlplane.api.plan import Plans
from controlplane.state.commands import RegisterNode
from orb.clock import SystemClock
from orb.lifecycle import NodeStatus
from orb.spec import MountKind, VolumeSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.api.test_idle_data import FORMER, named_by_drains
from tests.api.test_majorities import Server
from tests.factories import an_app_spec
from tests.reconcilers.rejoin_histories import Fleet, service

X, UNNAMED, FOLDER = "the volume x", "the anonymous volume at /data", "the folder /srv/pg"
REPLACED = "apply db:x:1, forget, down, apply db:x:1, join"


def request(app: str, words: list[str]) -> pb.ApplyRequest:
    spec = an_app_spec(*map(service, words), name=app)
    mounts = (mount for one in spec.services for mount in one.task.container.mounts)
    named = {one.source: one.volume for one in mounts if one.kind is MountKind.VOLUME}
    volumes = tuple(volume or VolumeSpec(name=name) for name, volume in named.items())
    return pb.ApplyRequest(spec=to_message(replace(spec, volumes=volumes), types_pb2.AppSpec))


async def said(history: str) -> list[str]:
    """The warnings of the last step; its plan must have the same ones."""
    *steps, last = history.split(", ")
    fleet, (verb, *words) = Fleet().play(steps), last.split()
    server, app = Server(fleet.toy), fleet.app._asdict()
    changes = Changes(server, server, SystemClock())
    if verb == "scale":
        scale = pb.ScaleRequest(service={**app, "service": "db"}, replicas=int(words[0]))
        return [one for one in (await changes.scale(scale, "ann", "")).changes if "forget" in one]
    asked = pb.UndoRequest(app=app) if verb == "undo" else request(fleet.app.app, words)
    plan = (await Plans(server).plan(pb.PlanRequest(**{verb: asked}))).plan
    reply = await getattr(changes, verb)(asked, "ann", "")
    planned, told = ([one for one in each.changes if "forget" in one] for each in (plan, reply))
    assert planned == told
    return told


@pytest.mark.parametrize(
    ("history", "replica", "node", "what"),
    [
        ("apply db:x:1, down, forget, apply db:x:1", "db/1", "n1", X),
        ("apply db:x:1, forget, down, apply db:x:1", "db/1", "n1", X),
        ("apply db:x:1, scale 0, forget, wait, scale 1", "db/1", "n1", X),
        ("apply db:x:2, scale 1, forget 2, wait, scale 2", "db/2", "n2", X),
        ("apply db:x:1, apply web::1, wait, forget, undo", "db/1", "n1", X),
        ("apply db:x:1, forget, apply db:y:1, undo", "db/1", "n1", X),
        ("apply db:x:1, forget, down, apply pg:x:1", "pg/1", "n1", X),
        ("apply db:x:1, down, forget, join empty, apply db:x:1", "db/1", "n1", X),
        ("apply db:n:1, forget, switch, apply db:m:1", "db/1", "n1", "the volume pg"),
        ("apply db:@:1, down, forget, apply db:@:1", "db/1", "n1", UNNAMED),
        ("apply db:#:1, scale 0, forget, scale 1", "db/1", "n1", "the anonymous volume at /image"),
        ("apply db:b:1, down, forget, apply db:b:1", "db/1", "n4", FOLDER),
        ("apply db:b:1, scale 0, forget, scale 1", "db/1", "n4", FOLDER),
        ("apply db:b:1, apply web::1, wait, forget, undo", "db/1", "n4", FOLDER),
    ],
)
async def test_a_replica_that_returns_without_its_node(history, replica, node, what) -> None:
    warning = (
        f"warning: {replica} can start empty or with an older copy: `orbctl forget` has removed "
        f"{node} with the data in {what}. Orb uses that data only if its node joins again and "
        "reports it before the replica starts: see `Add and remove nodes` in docs/install.md"
    )
    assert await said(history) == [warning]


@pytest.mark.parametrize(
    "history",
    [
        "apply db:x:1, forget, scale 2",
        "apply db:x:1, forget, apply db:x:1 api:x:1",
        "apply db:x:1, down, forget, join, apply db:x:1",
        "apply db:x:1, down, forget, apply db:x:0",
        "apply db:x:1, down, forget, apply db:x:g",
        "apply db:x:2, down, forget 2, apply db:x:1",
        "apply db:x:1, switch, forget, apply db:x:1",
        "apply db:x:1, down, forget, apply db:x:1, down, apply db:x:1",
        "apply db:b:1, down, forget, apply db:b:1, scale 0, scale 1",
        "apply db:@:1, down, forget, apply db::1",
    ],
)
async def test_not_one_that_waits_has_newer_data_or_needs_none(history) -> None:
    assert await said(history) == []


@pytest.mark.parametrize(
    ("history", "named"),
    [
        ("apply db:x:1, forget, down, join", {"n1": ("shop (deleted)",)}),
        ("apply db:x:1, forget, apply db:y:1, join", {"n1": FORMER}),
        ("apply db:x:1, scale 0, forget, wait, join", {"n1": ("shop.db",)}),
        ("apply db:@:2, scale 1, forget 2, wait, join", {"n2": ("shop.db",)}),
        ("apply db:m:1, forget, apply db:n:1, join", {"n1": FORMER}),
        ("apply db:@:1, forget, down, forget, join", {"n1": ("shop (deleted)",)}),
        (REPLACED, {"n1": FORMER}),
        (f"{REPLACED}, down, forget, apply db:x:1:n1", {}),
        ("apply db:xn@#:2, reinstall", {}),
    ],
)
def test_a_drain_names_the_idle_data_of_a_node_that_has_joined_again(history, named) -> None:
    assert named_by_drains(Fleet().play(history.split(", ")).toy) == named


@pytest.mark.parametrize(
    ("status", "named"), [(NodeStatus.READY, {}), (NodeStatus.DOWN, {"n1": FORMER})]
)
def test_not_a_replaced_volume_that_the_node_reports_as_deleted(status, named) -> None:
    toy = Fleet().play(REPLACED.split(", ")).toy
    toy.do(RegisterNode(facts=replace(toy.state.nodes["n1"].facts, volumes=())))
    toy.state.nodes["n1"] = replace(toy.state.nodes["n1"], status=status)
    assert named_by_drains(toy) == named
