"""Packets that stay on their machine behave as on a plain bridge of the engine."""

from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from tests.agent.mesh.answering import PORT
from tests.agent.mesh.builders import SHOP, a_service, a_zone
from tests.agent.mesh.cluster import a_cluster
from tests.agent.mesh.lab import needs_root, python

pytestmark = pytest.mark.slow


def test_a_container_reaches_its_own_service_at_any_of_its_addresses(tmp_path: Path) -> None:
    """Until it is ready, its service may lead to another network than that of its default route."""
    needs_root()
    both, found = (IPv4Address("10.234.1.40"), IPv4Address("10.234.1.72")), []
    with a_cluster(1, tmp_path) as cluster:
        pair = (("br-shop", f"{both[0]}/27"), ("br-news", f"{both[1]}/27"))
        cluster.machines[1].add_container("both1", *pair)
        for address in both:
            cluster.put(joined=(both,), services=(a_service(SHOP, "shop", address),))
            found.append([cluster.ask(caller, SHOP)[0] for caller in ("both1", "shop1")])

    assert found == [
        ["both1 10.234.1.33", "both1 10.234.1.34"],
        ["both1 10.234.1.65", "both1 10.234.1.34"],
    ]


def test_multicast_and_broadcast_keep_their_sender(tmp_path: Path) -> None:
    """Also on an internal network. Programs that discover each other answer to that address."""
    needs_root()
    zones = (a_zone("shop", [1], 32), a_zone("news", [1], 64, is_internal=True))
    with a_cluster(1, tmp_path) as cluster:
        machine = cluster.machines[1]
        machine.add_container("shop", ("br-shop", "10.234.1.40/27"))
        machine.add_container("news", ("br-news", "10.234.1.72/27"))
        cluster.put(zones=zones)
        found = [
            machine.run(*python("answering", "discover", group, caller), container=caller).strip()
            for caller in ("shop", "news")
            for group in ("224.0.0.1", "255.255.255.255")
        ]

    assert found == ["shop1 10.234.1.40"] * 2 + ["news1 10.234.1.72"] * 2


def test_only_its_starting_containers_reach_a_service_past_the_proxy(tmp_path: Path) -> None:
    needs_root()
    own = IPv4Address("10.234.1.40")
    service = replace(a_service(SHOP, "shop", own), proxied=(PORT,), starting=(own,))
    with a_cluster(1, tmp_path) as cluster:
        cluster.machines[1].add_container("own1", ("br-shop", f"{own}/27"))
        cluster.put(services=(service,))
        found = [cluster.ask(caller, SHOP)[0] for caller in ("own1", "shop1", "news1")]

    assert found == ["own1 10.234.1.33", "ECONNREFUSED", "ECONNREFUSED"]
