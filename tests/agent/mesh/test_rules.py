"""The kernel takes each change of the table, and has then what the whole table would give it."""

import json
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from random import Random
from typing import Any

import pytest

from agent.mesh.firewall import changes, whole
from agent.mesh.plan import Backend, Plan, Service, Way
from agent.mesh.table import table_of
from tests.agent.mesh.builders import RANGE, a_peer, a_plan, a_zone
from tests.agent.mesh.lab import Machine, machines, needs_root

CHANGES = 40

pytestmark = pytest.mark.slow


def test_any_change_gives_the_same_as_the_whole_table(tmp_path: Path) -> None:
    needs_root()
    rng = Random(1)
    with machines(1, tmp_path) as [machine]:
        table = table_of(any_plan(rng))
        machine.run("nft", "-f", "-", text=whole(table))
        for _ in range(CHANGES):
            new = table_of(any_plan(rng), table.slots)
            machine.run("nft", "-f", "-", text=changes(table, new) or "list tables")
            changed = shown(machine)
            machine.run("nft", "-f", "-", text=whole(new))
            assert changed == shown(machine)
            table = new


def any_plan(rng: Random) -> Plan:
    """Some of a few networks and services, with any names."""
    numbers = [number for number in (1, 2, 3, 4) if number == 1 or rng.random() < 0.7]
    names = [name for name in ("shop", "new\nline", 'qu"ote', "back") if rng.random() < 0.7]
    zones = [
        a_zone(name, numbers, 32 * place, is_internal=rng.random() < 0.3)
        for place, name in enumerate(rng.sample(names, len(names)), 1)
    ]
    tasks = [subnet[rng.randint(2, 4)] for zone in zones for subnet in zone.subnets]
    services = [a_random_service(rng, place, names, tasks) for place in range(rng.randint(0, 5))]
    joined = [tuple(rng.sample(tasks, 2)) for _ in range(rng.randint(0, 2)) if len(tasks) > 2]
    return a_plan(
        1,
        map(a_peer, numbers),
        ranges=(RANGE, *([IPv4Network("10.64.0.0/16")] if rng.random() < 0.5 else [])),
        way=rng.choice(list(Way)),
        zones=tuple(zones),
        services=tuple(services),
        joined=tuple(joined),
        free=rng.choice([None, frozenset(), frozenset([IPv4Address("172.17.0.2")])]),
        mixed={
            at: ("/edge", *names[:1])
            for at in (*tasks[:1], IPv4Address("172.18.0.2"))
            if rng.random() < 0.5
        },
    )


def a_random_service(
    rng: Random, place: int, names: Sequence[str], tasks: Sequence[IPv4Address]
) -> Service:
    chosen = rng.sample(tasks, rng.randint(0, min(4, len(tasks))))
    return Service(
        address=IPv4Address("10.235.0.2") + place,
        zones=tuple(rng.sample(names, min(len(names), 2))),
        by_kernel=rng.random() < 0.7,
        is_held=rng.random() < 0.3,
        backends=tuple(Backend(address=task, weight=rng.choice([0, 10, 100])) for task in chosen),
    )


def shown(machine: Machine) -> list[Any]:
    """The table as the kernel has it, without the order in which it was made."""
    found = json.loads(machine.run("nft", "-j", "list", "ruleset"))["nftables"]
    return sorted(json.dumps(without_handles(each), sort_keys=True) for each in found)


def without_handles(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: without_handles(each) for key, each in value.items() if key != "handle"}
    if isinstance(value, list):
        return (
            sorted((without_handles(each) for each in value), key=json.dumps)
            if value and isinstance(value[0], list)
            else [without_handles(each) for each in value]
        )
    return value
