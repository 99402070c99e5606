"""The rules rise once every member knows them."""

import asyncio

import msgspec
import pytest

from controlplane.cluster_settings import agree_on_identity, agree_on_rules, known_to_all
from controlplane.proposer import Proposer
from controlplane.raft.local import LocalLog
from controlplane.raft.log import FIRST_RELEASE, LogStatus, Member, Role, Software
from controlplane.raft.messages import Hello, decode_hello, encode
from controlplane.state.machine import Machine
from controlplane.state.own_commands import SetRules
from controlplane.state.tables import RULES
from controlplane.state.vocabulary import SINCE
from orb.clock import SystemClock
from orb.ids import ServerName

TODAY = Software("2.0", RULES, SINCE)


def a_status(*software: Software | None) -> LogStatus:
    members = [
        Member(ServerName(f"s{number}"), "", Role.FOLLOWER, healthy=True, software=one)
        for number, one in enumerate(software, 1)
    ]
    return LogStatus(Role.LEADER, ServerName("s1"), 1, 1, 1, quorum=True, members=members)


@pytest.mark.parametrize(
    ("software", "rules"),
    [
        ([TODAY], SetRules(rules=RULES, words=tuple(sorted(SINCE)))),
        ([TODAY, FIRST_RELEASE, TODAY], SetRules(rules=1)),
        ([TODAY, None, TODAY], None),
        (
            [TODAY, Software("9", 99, frozenset({"SetRules", "X"}))],
            SetRules(rules=RULES, words=("SetRules",)),
        ),
    ],
)
def test_what_all_know_is_what_the_oldest_knows(
    software: list[Software | None], rules: SetRules | None
) -> None:
    assert known_to_all(a_status(*software)) == rules


def test_greetings_of_the_first_release_and_of_today_are_read_by_both() -> None:
    class FirstHello(msgspec.Struct, frozen=True, array_like=True, tag=0):
        identity: str
        address: str

    first = encode(FirstHello("a", "h:1"))  # type: ignore[arg-type]
    today = encode(Hello("a", "h:1", "2.0", 2))
    assert decode_hello(first) == Hello("a", "h:1", "0.1.0", 1)
    assert msgspec.msgpack.decode(today, type=FirstHello) == FirstHello("a", "h:1")


async def test_words_that_came_after_the_newest_rules_are_agreed_on_too() -> None:
    machine = Machine()
    machine.state.rules = RULES  # of an Orb that had no new word yet
    agreement = LocalLog(machine, software=TODAY)
    clock = SystemClock()
    work = asyncio.ensure_future(
        agree_on_rules(agreement, machine.state, Proposer(agreement, clock, machine.state), clock)
    )
    async with asyncio.timeout(20):
        async for _ in agreement.changes():
            if machine.state.words == SINCE:
                break
    work.cancel()
    assert (machine.state.rules, machine.state.words) == (RULES, SINCE)


async def test_a_server_alone_follows_the_newest_rules_at_once() -> None:
    machine = Machine()
    agreement = LocalLog(machine, software=TODAY)
    clock = SystemClock()
    work = asyncio.ensure_future(
        agree_on_rules(agreement, machine.state, Proposer(agreement, clock, machine.state), clock)
    )
    async for _ in agreement.changes():
        if machine.state.rules == RULES:
            break
    work.cancel()
    assert [event.kind for event in machine.state.events] == ["cluster.rules"]

    proposer = Proposer(agreement, clock, machine.state)
    await agree_on_identity(
        agreement, machine.state, proposer, clock, lambda: asyncio.sleep(0, "one")
    )

    assert machine.state.cluster == "one"
