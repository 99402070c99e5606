"""Only what differs is told to WireGuard."""

from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from agent.mesh.commands import MeshFailure
from agent.mesh.wireguard import (
    KEEPALIVE_SECONDS,
    KEY_FILE,
    Endpoints,
    configure,
    remove_locked_out,
)
from tests.agent.mesh.builders import a_peer, a_plan

OWN, SECOND, THIRD, OLD = (letter * 42 + "A=" for letter in "ABCD")
NOW = 1_000_000


class Wg:
    """The program `wg`, which shows *dump* and remembers what it was told."""

    def __init__(self, *peers: str) -> None:
        self.dump = "\n".join([f"private\t{OWN}\t51820\toff", *peers])
        self.told: list[tuple[str, ...]] = []

    def has(self, program: str) -> bool:
        return program == "wg"

    async def run(self, *words: str, text: str = "") -> str:
        assert not text
        if words[1] == "set":
            self.told.append(words[3:])
        return self.dump


def shown(key: str, number: int, *, at: str = "", handshake: int = NOW) -> str:
    """A peer as `wg show CARD dump` tells it."""
    endpoint = at or f"192.0.2.{number}:51820"
    block = f"10.234.{number}.0/24"
    return f"{key}\t(none)\t{endpoint}\t{block}\t{handshake}\t10\t20\t{KEEPALIVE_SECONDS}"


async def configured(wg: Wg) -> list[tuple[str, ...]]:
    plan = a_plan(1, [a_peer(2, SECOND), a_peer(3, THIRD)])
    await configure("card", plan, OWN, Path("/data"), NOW, wg)
    return wg.told


async def test_nothing_is_told_twice() -> None:
    assert await configured(Wg(shown(SECOND, 2), shown(THIRD, 3))) == []


async def test_a_peer_that_is_gone_frees_its_block_first() -> None:
    assert await configured(Wg(shown(SECOND, 2), shown(OLD, 3))) == [
        (
            *("peer", OLD, "remove"),
            *("peer", THIRD, "allowed-ips", "10.234.3.0/24"),
            *("persistent-keepalive", str(KEEPALIVE_SECONDS), "endpoint", "192.0.2.3:51820"),
        )
    ]


async def test_a_peer_that_answers_from_another_address_keeps_it() -> None:
    """WireGuard follows peers behind NAT. One that has been silent is looked for where it was."""
    moved = "198.51.100.7:40000"
    answering = Wg(shown(SECOND, 2, at=moved), shown(THIRD, 3))
    silent = Wg(shown(SECOND, 2, at=moved, handshake=NOW - 500), shown(THIRD, 3))

    assert await configured(answering) == []
    assert await configured(silent) == [("peer", SECOND, "endpoint", "192.0.2.2:51820")]


async def test_a_peer_is_looked_for_once_at_its_new_address_and_once_when_it_falls_silent() -> None:
    endpoints, peer = Endpoints(), a_peer(2, SECOND)
    moved = replace(peer, endpoint=IPv4Address("198.51.100.2"))
    steps = [(peer, ()), (moved, ()), (moved, ()), (moved, {SECOND}), (moved, {SECOND})]
    told = []
    for planned, silent in steps:
        wg = Wg(shown(SECOND, 2, at="203.0.113.2:40000"))
        await endpoints.renew("card", a_plan(1, [planned]), silent, wg)
        told.append(wg.told)
    new = [("peer", SECOND, "endpoint", "198.51.100.2:51820")]
    assert told == [[], new, [], new, []]


@pytest.mark.parametrize(
    ("handshake", "told"),
    [(NOW + 7_200, [("peer", THIRD, "remove")]), (NOW + 1, []), (NOW - 500, []), (0, [])],
)
async def test_only_a_silent_peer_from_before_the_clock_was_set_back_is_removed(
    handshake: int, told: list[tuple[str, ...]]
) -> None:
    """If its clock was set back too, WireGuard takes its handshakes for replays."""
    wg = Wg(shown(SECOND, 2, handshake=NOW + 7_200), shown(THIRD, 3, handshake=handshake))

    await remove_locked_out("card", {THIRD}, NOW, wg)

    assert wg.told == told


class ConfinedWg(Wg):
    """`wg` under the AppArmor profile of Ubuntu, with an interface that has no key yet."""

    def __init__(self) -> None:
        super().__init__()
        self.dump = "(none)\t(none)\t0\toff"

    async def run(self, *words: str, text: str = "") -> str:
        if words[1] == "set":
            if words[words.index("private-key") + 1] != "/dev/stdin":
                raise MeshFailure("`wg set card` failed: fopen: Permission denied")
            self.told.append((*words[3:], text))
        return self.dump


async def test_a_program_that_may_not_read_the_key_gets_it_as_its_input(tmp_path: Path) -> None:
    (tmp_path / KEY_FILE).write_text("private\n")
    wg = ConfinedWg()

    await configure("card", a_plan(1), OWN, tmp_path, NOW, wg)

    assert wg.told == [("listen-port", "51820", "private-key", "/dev/stdin", "private\n")]


async def test_the_key_in_a_relative_folder_is_named_by_its_whole_path(tmp_path, monkeypatch):
    class Wg(ConfinedWg):
        async def run(self, *words, **_):
            self.told += words[-1:] if words[1] == "set" else ()
            return self.dump

    monkeypatch.chdir(tmp_path)
    await configure("card", a_plan(1), OWN, Path("mesh"), NOW, wg := Wg())
    assert wg.told == [str(tmp_path / "mesh" / KEY_FILE)]


async def test_a_key_that_the_agent_cannot_read_either_gives_the_error_of_the_program(
    tmp_path: Path,
) -> None:
    with pytest.raises(MeshFailure, match="fopen: Permission denied"):
        await configure("card", a_plan(1), OWN, tmp_path, NOW, ConfinedWg())
