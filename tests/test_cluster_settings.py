"""A failed proposal of a setting is repeated, even if nothing else changes."""

import asyncio
from unittest.mock import Mock

import pytest

from controlplane import cluster_settings as settings
from controlplane.proposer import Proposer
from controlplane.raft.local import LocalLog
from controlplane.state.machine import Machine
from controlplane.state.tables import RULES
from controlplane.state.vocabulary import SINCE
from orb.errors import NoQuorum
from tests.test_upgrade import TODAY
from tests.virtual_time import LoopClock, run

CONFIG = Mock(service_network="10.99.0.0/16", container_network="")
CONFIG.name = "s1"


class Refusing(LocalLog):
    async def propose(self, entry):
        if asyncio.get_running_loop().time() < 5:
            raise NoQuorum("no majority of the servers answers")
        return await super().propose(entry)


@pytest.mark.parametrize(
    ("agree", "arguments", "field"),
    [
        (settings.agree_on_identity, [lambda: asyncio.sleep(0, "one")], "cluster"),
        (settings.agree_on_recovery, ["one"], "recoveries"),
        (settings.agree_on_networks, [CONFIG], "network"),
        (settings.agree_on_rules, [], "rules"),
    ],
)
def test_it_is_repeated_and_logged_once(agree, arguments, field, monkeypatch):
    monkeypatch.setattr("orb.logs.Logger.warning", warning := Mock())
    machine, clock = Machine(), LoopClock()
    state = machine.state
    if field != "rules":
        state.rules, state.words = RULES, SINCE
    before = str(getattr(state, field))

    async def scene():
        log = Refusing(machine, software=TODAY)
        work = agree(log, state, Proposer(log, clock, state), clock, *arguments)
        await asyncio.wait([asyncio.ensure_future(work)], timeout=60)

    run(scene())
    assert str(getattr(state, field)) != before
    assert warning.call_count == 1


@pytest.mark.parametrize(("services", "result"), [("", ""), ("10.99.0.0/16", "10.208.0.0/12")])
def test_containers_get_the_addresses_of_services_only_after_these_have_moved(services, result):
    machine, clock = Machine(), LoopClock()
    state = machine.state
    state.rules, state.words = RULES, SINCE
    config = Mock(service_network=services, container_network="10.208.0.0/12")
    config.name, config.container_block, config.mesh = "s1", 24, "auto"

    async def scene():
        log = Refusing(machine, software=TODAY)
        work = settings.agree_on_networks(log, state, Proposer(log, clock, state), clock, config)
        await asyncio.wait([asyncio.ensure_future(work)], timeout=60)

    run(scene())
    assert state.container_network == result
