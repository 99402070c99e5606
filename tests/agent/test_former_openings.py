"""Redirections that an earlier agent has left, or that a saved firewall brings back at a boot."""

import pytest

from agent.runtime.containers.body import Owner
from agent.runtime.containers.open_ports import Opening, Openings, chain_of, rules
from agent.runtime.firewall import Firewall

OWNER, ADDRESS = Owner("feed", "n1"), "10.0.0.1"
FORMER = [Opening("172.18.0.4", 9000, 61_000)]


class Remembering(Firewall):
    texts: tuple[str, ...] = ()

    async def put(self, text: str) -> None:
        self.texts += (text,)

    async def have(self, table: str, chain: str, *rule: str) -> None: ...

    async def have_forwarding(self, *rule: str) -> None: ...


@pytest.mark.parametrize(
    ("saved", "written"),
    [
        (rules(chain_of(OWNER), ADDRESS, FORMER), (rules(chain_of(OWNER), ADDRESS, []),)),
        (rules(chain_of(Owner("feed", "n2")), ADDRESS, FORMER), ()),
        ("", ()),
    ],
    ids=["own", "of another node", "none"],
)
async def test_an_agent_that_redirects_nothing_removes_them(
    saved: str, written: tuple[str, ...]
) -> None:
    firewall = Remembering()
    openings = Openings(OWNER, ADDRESS, firewall)
    openings.check(saved)
    await openings.open()
    assert firewall.texts == written


async def test_those_of_a_container_stay_until_the_engine_shows_it() -> None:
    """Its task keeps its ports meanwhile, so other nodes send requests there."""
    chain, firewall = chain_of(OWNER), Remembering()
    openings = Openings(OWNER, ADDRESS, firewall)
    openings.check(rules(chain, ADDRESS, [*FORMER, Opening("172.18.0.5", 9000, 61_001)]))
    slow = {"172.18.0.4"}
    for unseen in (slow, slow, set(), slow):  # at last, another container has the address
        await openings.open(unseen)
    assert firewall.texts == (rules(chain, ADDRESS, FORMER), rules(chain, ADDRESS, []))
