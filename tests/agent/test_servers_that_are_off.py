"""Servers whose machines are off do not keep an agent from the leader until its node is down."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

import pytest

from agent.link import KEEPALIVE_ANSWER_MS, LinkBroken
from agent.named_servers import PROBE_SECONDS, NamedServers
from agent.session import Session
from controlplane.reconcilers.silent_nodes import DOWN_AFTER_MS, RECONNECT_MS
from orb.v1 import agent_pb2 as pb
from tests.agent.fake_link import FakeLink
from tests.agent.test_session import Bench
from tests.virtual_time import run

CONNECT_SECONDS = KEEPALIVE_ANSWER_MS / 1000
"""gRPC gives up after this time."""
DOWN_SECONDS = (RECONNECT_MS + DOWN_AFTER_MS) / 1000
"""The time that a new leader gives each node."""


class Site:
    """Servers named 0, 1 and so on. A letter gives the state of each: it leads (L), follows (f),
    refuses connections (r), refuses the certificate (c), or its machine is off (-). Or it is
    connected, and refuses the session (n), knows no leader (k), or is too busy to answer (b)."""

    def __init__(self, states: str, configured: Sequence[str]) -> None:
        self.states, self.members = states, [str(number) for number in range(len(states))]
        self.named = ""
        """The server that followers name as leader if none has the letter."""
        bench = Bench(*configured)
        self.servers = bench.servers
        parts = replace(bench.session._parts, dial=self.dial, probe=self.probe)
        self.session = Session(parts)

    def dial(self, address: str) -> FakeLink:
        link, state = self.servers.dial(address), self.states[int(address)]
        link.connected = state in "Lfnkb"
        refusal = LinkBroken("changes were lost")
        refusal.is_from_leader = True
        welcome = pb.ServerMessage(welcome=pb.Welcome(servers=self.members))
        leader = str(self.states.index("L")) if "L" in self.states else self.named
        seconds, answer = {
            "L": (0, welcome),
            "f": (0, LinkBroken("not I", leader=leader)),
            "n": (0, refusal),
            "k": (0, LinkBroken("no leader")),
            "b": (1000, welcome),
            "r": (0, LinkBroken("refused", refused=True)),
            "c": (0, LinkBroken("closed")),
            "-": (CONNECT_SECONDS, LinkBroken("no connection")),
        }[state]
        asyncio.get_running_loop().call_later(seconds, link.say, answer)
        return link

    async def probe(self, address: str) -> bool:
        self.servers.probed.append(address)
        state = self.states[int(address)]
        await asyncio.sleep(PROBE_SECONDS if state == "-" else 0)
        return state not in "r-"

    def break_session(self) -> None:
        self.servers.links[-1].say(LinkBroken("gone"))

    def play(self, story: Callable[[], Awaitable[None]]) -> str:
        """The server of the session at the end of the *story*."""

        async def main() -> str:
            async with asyncio.TaskGroup() as group:
                running = group.create_task(self.session.run())
                await asyncio.sleep(15)
                await story()
                server = self.session.server
                running.cancel()
            return server

        return run(main())


@pytest.mark.parametrize("meanwhile", ["---", "--f", "--r"])
@pytest.mark.parametrize("outage_s", range(64, 100, 8))
def test_one_server_is_recovered_and_the_others_stay_off(meanwhile: str, outage_s: int) -> None:
    site = Site("Lff", "012")

    async def story() -> None:
        site.states = meanwhile
        site.break_session()
        await asyncio.sleep(outage_s)
        site.states = "--L"
        await asyncio.sleep(DOWN_SECONDS)

    assert site.play(story) == "2"


@pytest.mark.parametrize("outage_s", [2, 20, 40, 60])
def test_the_successor_of_all_configured_servers_restarts(outage_s: int) -> None:
    site = Site("fffL", "012")
    site.members = ["3"]

    async def story() -> None:
        site.states = "---r"
        site.break_session()
        await asyncio.sleep(outage_s)
        site.states = "---L"
        await asyncio.sleep(DOWN_SECONDS)

    assert site.play(story) == "3"


def test_waits_grow_if_all_servers_refuse_the_certificate() -> None:
    site = Site("Lff", "012")

    async def story() -> None:
        site.states = "ccc"
        site.break_session()
        await asyncio.sleep(60)
        site.servers.links.clear()
        await asyncio.sleep(100)

    site.play(story)
    assert 30 < len(site.servers.links) < 50


@pytest.mark.parametrize("states", ["fff", "rrr", "-ff"])
def test_no_probe_follows_an_answer_or_a_failure_at_the_leader(states: str) -> None:
    """Thousands of agents may wait for that one."""
    site = Site("Lff", "012")

    async def story() -> None:
        site.states = states
        if "-" in states:
            site.servers.answers = dict.fromkeys("12", LinkBroken("not I", leader="0"))
        site.break_session()
        site.servers.links[-1].connected = False
        await asyncio.sleep(60)

    assert (site.play(story), site.servers.probed) == ("", [])


@pytest.mark.parametrize("seconds", [0.125, 1.0, 2.5])
def test_probes_do_not_make_a_wait_longer(seconds: float) -> None:
    """Its random length spreads the agents, and a load balancer may have a server by then."""

    async def main() -> tuple[str, float]:
        loop = asyncio.get_running_loop()
        began = loop.time()
        found = await NamedServers((), Site("-r", "01").probe).first_to_accept("01", seconds)
        return found, loop.time() - began

    assert run(main()) == ("", pytest.approx(seconds))


@pytest.mark.parametrize("configured", ["012", "12"])
@pytest.mark.parametrize("leader", ["-", "r", "c"])
def test_followers_are_told_of_a_leader_that_accepts_no_connection(leader: str, configured: str):
    site = Site("Lff", configured)

    def last_hello() -> list[str]:
        calls = [link.call for link in site.servers.links if link.address != "0"]
        return list(calls[-1].sent[0].hello.unreached)

    async def story() -> None:
        site.states, site.named = f"{leader}ff", "0"
        site.break_session()
        await asyncio.sleep(30)
        assert last_hello() == ["0"]
        site.states = "Lff"
        await asyncio.sleep(30)
        site.states, site.named = "ffL", ""
        site.break_session()
        await asyncio.sleep(5)
        assert last_hello() == []

    assert site.play(story) == "2"


@pytest.mark.parametrize(("state", "told"), [("n", []), ("b", []), ("k", ["0"])])
def test_a_leader_that_is_reached_at_another_address_is_not_reported(state: str, told: list[str]):
    site = Site("-Lff", "123")
    site.members = ["0", "2", "3"]  # 1 is another address of 0

    async def last_hellos(named: str, states: str) -> list[list[str]]:
        site.states, site.named = states, named
        site.break_session()
        await asyncio.sleep(200)
        calls = [link.call for link in site.servers.links if link.address in "23"]
        return [list(call.sent[0].hello.unreached) for call in calls[-4:]]

    async def story() -> None:
        assert await last_hellos("0", f"-{state}ff") == [told] * 4
        site.states = "-Lff"
        await asyncio.sleep(200)
        assert await last_hellos("0", "-fff") == [["0"]] * 4

    site.play(story)


@pytest.mark.parametrize("other", ["b", "n"])
def test_another_server_that_hangs_or_refuses_does_not_excuse_the_leader(other: str):
    site = Site("Lff", "012")

    async def story() -> None:
        site.states, site.named = f"{other}rf", "1"
        site.break_session()
        await asyncio.sleep(60)
        calls = [link.call for link in site.servers.links if link.address == "2"]
        assert list(calls[-1].sent[0].hello.unreached) == ["1"]

    site.play(story)
