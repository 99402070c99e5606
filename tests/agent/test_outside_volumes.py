"""A node reports the volumes in which others have left data."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from agent.facts import OUTSIDE_VOLUMES_MAX, MachineFacts, Offer
from agent.runtime.containers.body import LABEL_OWNER
from agent.runtime.containers.outside_volumes import with_data
from agent.runtime.fake import FakeRuntime
from controlplane.dispatcher.checks import checked_facts
from orb.clock import SystemClock
from orb.errors import InvalidInput
from orb.ids import NodeName
from tests.agent.test_machine import Storing
from tests.factories import some_facts

COMPOSE = {"com.docker.compose.volume": "data"}


def test_only_plain_volumes_with_a_name_and_files_count(tmp_path: Path) -> None:
    empty = tmp_path / "empty"
    empty.mkdir()
    plain = {"Driver": "local", "Labels": None, "Options": None, "Mountpoint": str(tmp_path)}
    listed = {
        "by-hand": {},
        "shop_data": {"Labels": COMPOSE},
        "empty": {"Labels": COMPOSE, "Mountpoint": str(empty)},
        "unreadable": {"Mountpoint": str(empty / "none")},
        "shop_unreadable": {"Labels": COMPOSE, "Mountpoint": str(empty / "none")},
        "ab" * 32: {},
        "of-orb": {"Labels": {LABEL_OWNER: "c/n1"}},
        "nfs": {"Options": {"type": "nfs", "device": ":/data"}},
        "plugin": {"Driver": "ebs"},
    }

    found = with_data({**plain, "Name": name, **rest} for name, rest in listed.items())

    assert found == ("shop_data", "shop_unreadable", "by-hand")


def test_the_first_ones_are_reported_as_far_as_servers_accept_them(tmp_path: Path) -> None:
    names = tuple(f"volume-{number}" for number in range(1_000, 0, -1))

    def reported(runtime: FakeRuntime) -> tuple[str, ...]:
        runtime.outside_volumes = names
        offer = Offer(name=NodeName("n1"), address="a")
        facts = asyncio.run(MachineFacts(offer, runtime, tmp_path).read())
        return checked_facts(facts, offer.name).outside_volumes

    assert reported(FakeRuntime(SystemClock())) == tuple(sorted(names[:OUTSIDE_VOLUMES_MAX]))
    assert len(reported(Storing(SystemClock()))) < OUTSIDE_VOLUMES_MAX


def test_servers_refuse_more_than_an_agent_sends() -> None:
    facts = replace(some_facts("n1"), outside_volumes=tuple(map(str, range(10_000))))
    with pytest.raises(InvalidInput, match="the facts of n1 take more than"):
        checked_facts(facts, facts.name)
