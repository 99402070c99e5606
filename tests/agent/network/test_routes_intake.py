from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.route_table import RoutesIntake, as_message
from agent.network.store import DiskRoutes
from orb.errors import InvalidInput
from orb.ids import ServiceKey, TaskId
from orb.routes import Detour, Listen, Route, Rule
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from orb.work import BoundPort
from tests.agent.network.builders import a_message, a_route, a_table, a_target

WEB = ServiceKey("default", "shop", "web")
DB = ServiceKey("default", "shop", "db")


def test_a_whole_set_may_come_in_parts() -> None:
    intake = RoutesIntake()

    assert intake.take(a_message(7, a_route("web"), more=True)) is None
    table = intake.take(a_message(7, a_route("db")))

    assert table is not None
    assert (table.version, list(table.routes), table.network) == (7, [WEB, DB], "10.210.0.0/16")


def test_a_change_leaves_the_others_as_they_were() -> None:
    intake = RoutesIntake()
    intake.take(a_message(7, a_route("web"), a_route("db")))
    changed = a_route("web", a_target(3))
    removed = [to_message(DB, types_pb2.ServiceKey)]

    table = intake.take(pb.Routes(version=9, set=a_message(9, changed).set, remove=removed))

    assert table is not None
    assert (table.version, dict(table.routes)) == (9, {WEB: changed})


def test_a_change_before_the_whole_is_refused() -> None:
    with pytest.raises(InvalidInput, match="before all of them"):
        RoutesIntake().take(a_message(1, full=False))


def test_older_routes_after_newer_ones_are_refused() -> None:
    intake = RoutesIntake()
    intake.take(a_message(7))

    with pytest.raises(InvalidInput, match="routes 6 came after 7"):
        intake.take(a_message(6, full=False))


@pytest.mark.parametrize("network", ["10.210.0.0", "::/64", "10.0.0.0/30", "x; quit", "0.0.0.0/0"])
def test_a_network_that_is_none_is_refused(network: str) -> None:
    with pytest.raises(InvalidInput):
        RoutesIntake().take(pb.Routes(version=1, full=True, network=network))


BAD_PORT = BoundPort(container=80, host=1, address="1.2.3.4; shutdown sessions")


@pytest.mark.parametrize(
    ("wrong", "why"),
    [
        (replace(a_route(), place=65_536), "its place 65536"),
        (replace(a_route(), names=("a b",)), "'a b' is no name"),
        (replace(a_route(), listens=(Listen(target=0),)), "0 is no port"),
        (replace(a_route(), listens=(Listen(target=1, protocol="sctp"),)), "neither tcp nor udp"),
        (replace(a_route(), listens=(Listen(target=1, host_ip="::1%eth0\n"),)), "no IP address"),
        (replace(a_route(), rules=(Rule(host="a\nuser root", target=1),)), "no host name"),
        (replace(a_route(), rules=(Rule(path="/a b", target=1),)), "is no path"),
        (replace(a_route(), rules=(Rule(target=1, certificate="../x"),)), "by no digest"),
        (a_route("web", replace(a_target(1), ports=(BAD_PORT,))), "no IP address"),
        (a_route(rules=(Rule(target=1, detours=(Detour(revision=-1, port=1),)),)), "cannot be"),
        (a_route(listens=(Listen(target=1, detours=(Detour(revision=1, port=0),)),)), "cannot be"),
        (a_route("web", a_target(1, weight=257)), "weight 257"),
        (a_route("web", replace(a_target(1), task=TaskId(2**62), revision=-1)), "cannot be"),
    ],
)
def test_a_route_that_cannot_be_is_left_out_and_said(wrong: Route, why: str) -> None:
    table = a_table(wrong, a_route("db"))

    assert list(table.routes) == [DB]
    assert why in table.refused[WEB]


def test_a_service_without_a_name_is_left_out() -> None:
    table = a_table(replace(a_route(), service=ServiceKey("default", "shop", "a;b")))

    assert (table.routes, table.refused) == ({}, {})


def test_routes_are_read_again_as_they_were_kept(tmp_path: Path) -> None:
    store = DiskRoutes(tmp_path / "proxy" / "routes.pb")
    table = a_table(a_route("web", a_target(1)), version=9)
    assert store.load() is None

    store.keep(table)
    again = store.load()

    assert again is not None
    assert as_message(again) == as_message(table)


def test_kept_routes_that_are_damaged_are_as_none(tmp_path: Path) -> None:
    (tmp_path / "routes.pb").write_bytes(b"\xff\xff")

    assert DiskRoutes(tmp_path / "routes.pb").load() is None
