"""Builders for tests of a node's traffic."""

import subprocess
from collections.abc import Iterable

from agent.network.route_table import RoutesIntake, Table
from orb.ids import NodeName, ServiceKey, TaskId
from orb.routes import Alias, Listen, Route, Rule, Target
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from orb.work import BoundPort
from tests.sharing import own_numbers

ANYWHERE = "192.0.2.9"


def a_target(
    task: int,
    host: int = 0,
    *,
    container: int = 80,
    address: str = "10.0.0.1",
    protocol: str = "tcp",
    weight: int = 100,
    revision: int = 1,
    node: str = "n1",
) -> Target:
    port = BoundPort(
        container=container, host=host or 32_000 + task, address=address, protocol=protocol
    )
    return Target(
        task=TaskId(task),
        number=task,
        revision=revision,
        node=NodeName(node),
        ports=(port,),
        weight=weight,
    )


def a_route(
    name: str = "web",
    *targets: Target,
    place: int = 2,
    listens: Iterable[Listen] = (Listen(target=80),),
    rules: Iterable[Rule] = (),
    names: Iterable[str] = (),
    networks: Iterable[str] = (),
    aliases: Iterable[Alias] = (),
    app: str = "shop",
    on_demand: bool = False,
) -> Route:
    return Route(
        service=ServiceKey("default", app, name),
        place=place,
        names=tuple(names),
        networks=tuple(networks),
        aliases=tuple(aliases),
        listens=tuple(listens),
        rules=tuple(rules),
        targets=targets,
        on_demand=on_demand,
    )


def a_message(version: int, *routes: Route, more: bool = False, full: bool = True) -> pb.Routes:
    return pb.Routes(
        version=version,
        full=full,
        more=more,
        network="10.210.0.0/16",
        set=[to_message(route, types_pb2.Route) for route in routes],
    )


def a_table(*routes: Route, version: int = 1) -> Table:
    table = RoutesIntake().take(a_message(version, *routes))
    assert table is not None
    return table


_networks = own_numbers(range(256))


def a_network() -> str:
    """One that no other test has."""
    return f"10.250.{next(_networks)}.0/24"


def has_route(network: str) -> bool:
    """Whether its addresses are local."""
    command = ["ip", "-4", "route", "show", "table", "local", network]
    return bool(subprocess.run(command, capture_output=True, check=True).stdout)
