"""The work for a layout grows linearly: it runs on the event loop, where heartbeats wait for it."""

import cProfile
import pstats
from collections.abc import Callable

import pytest

from agent.network.layout import Machine, layout_of
from agent.network.proxy import changes
from agent.network.proxy.config import Setting, config_text
from orb.routes import Listen, Route, Rule
from tests.agent.network.builders import ANYWHERE, a_route, a_table, a_target

MACHINE = Machine(addresses=(ANYWHERE,), network="10.210.0.0/16")


def ports(count: int) -> list[Route]:
    return [
        a_route(f"s{n}", a_target(n), place=n + 1, listens=[Listen(target=80, published=9_000 + n)])
        for n in range(1, count + 1)
    ]


def hosts_and_replicas(count: int) -> list[Route]:
    rules = [Rule(host=f"h{n}.example.com", path="/", target=80) for n in range(count)]
    return [a_route("web", *map(a_target, range(1, count + 1)), rules=rules)]


def calls_for(routes: list[Route]) -> int:
    """The function calls for the layout, its file, and the orders that add all its servers."""
    table = a_table(*routes)
    with cProfile.Profile() as profile:
        layout = layout_of(table, MACHINE)
        config_text(layout, Setting(connections_max=1_000))
        list(changes.orders(changes.Worker(frozenset(layout.backends), {}), layout))
    return int(vars(pstats.Stats(profile))["total_calls"])


@pytest.mark.parametrize("routes", [ports, hosts_and_replicas])
def test_twice_as_many_cost_twice_as_much(routes: Callable[[int], list[Route]]) -> None:
    assert calls_for(routes(200)) < 2.2 * calls_for(routes(100))
