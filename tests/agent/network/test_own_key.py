"""A machine that may be a clone leaves the tunnel to the one with the name of the node."""

import asyncio
from pathlib import Path

import pytest

from agent.network.meshing import KEEP_SECONDS, LOOK_SECONDS, NodeMeshing
from agent.network.own_key import ANSWER_SECONDS
from agent.network.store import MeshStore
from agent.runtime.blocks import Blocks
from tests.agent.network.test_meshing import KEY, OnPaper, play, said


@pytest.mark.parametrize(
    ("has_booted", "answer", "expected"),
    [
        (True, "accepted", ["", KEY, KEY]),
        (True, "denied", ["", "", ""]),
        (True, "denied, then accepted", ["", KEY, KEY]),
        (True, "none", ["", "", KEY]),
        (False, "none", [KEY, KEY, KEY]),
        (False, "denied", [KEY, "", ""]),
    ],
)
def test_wireguard_gets_peers_unless_the_machine_may_be_a_clone(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    answer: str,
    expected: list[str],
    *,
    has_booted: bool,
) -> None:
    async def original(meshing: NodeMeshing, _: Blocks, __: OnPaper) -> None:
        meshing.take(said())
        await asyncio.sleep(2 * KEEP_SECONDS)

    async def later(meshing: NodeMeshing, _: Blocks, mesh: OnPaper) -> None:
        await asyncio.sleep(1)
        plans = [mesh.plans[-1]]
        meshing.end(is_denied="denied" in answer)
        if "accepted" in answer:
            meshing.take(said())
        for seconds in (1, ANSWER_SECONDS + LOOK_SECONDS):
            await asyncio.sleep(seconds)
            plans.append(mesh.plans[-1])
        assert [peer.key for plan in plans for peer in plan.peers] == expected

    store = MeshStore(tmp_path, "0123456789ab")
    play(original, store)
    if has_booted:
        monkeypatch.setattr("agent.network.meshing.machine", lambda: "another boot")
    play(later, store, ())
    if answer == "denied":  # also after a restart of its agent
        play(later, store, ())
