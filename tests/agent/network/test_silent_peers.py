"""The subnets that are held back for silent nodes, and the blocks that these do not know."""

import asyncio
from dataclasses import replace
from ipaddress import IPv4Network
from pathlib import Path

import pytest

from agent.network.meshing import LOOK_SECONDS, NodeMeshing
from agent.network.silent_peers import NOTICED_SECONDS
from agent.network.store import MeshStore
from agent.runtime.blocks import Blocks
from agent.runtime.zones import LABEL_ZONE
from controlplane.pace import FACTOR_MAX
from controlplane.reconcilers.silent_nodes import DOWN_AFTER_MS
from orb.v1 import agent_pb2 as pb
from tests.agent.network.test_meshing import OnPaper, play, said

BLOCKS = ("198.18.0.0/26", "198.18.1.0/26")
SHOP, NEW_BLOCK = IPv4Network("198.18.0.32/27"), IPv4Network(BLOCKS[1])


async def tell(meshing: NodeMeshing, *more: pb.MeshNode, **status) -> None:
    message = said()
    message.set[0].MergeFrom(pb.MeshNode(**status))
    message.set.extend(more)
    meshing.take(message)
    await asyncio.sleep(1)


async def start_shop(meshing: NodeMeshing, blocks: Blocks) -> None:
    blocks.zones.take_network("1", {LABEL_ZONE: "default/shop/default"}, [str(SHOP)])
    await tell(meshing)


def effects(blocks: Blocks, mesh: OnPaper) -> object:
    return blocks.held, mesh.plans[-1].peers[0].unknown_blocks


@pytest.mark.parametrize("status", ["silent", "lost"])
def test_a_node_knows_the_addresses_from_before_its_silence_until_it_returns(status: str) -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        await start_shop(meshing, blocks)
        await tell(meshing, **{status: True})
        blocks.zones.keep([])
        blocks.take(BLOCKS)
        blocks.zones.take_network("2", {LABEL_ZONE: "default/news/default"}, ["198.18.1.0/27"])
        await asyncio.sleep(10 * NOTICED_SECONDS)
        assert effects(blocks, mesh) == ({SHOP}, (NEW_BLOCK,))
        await tell(meshing)
        assert effects(blocks, mesh) == (set(), ())

    play(story)


@pytest.mark.parametrize(
    ("after", "held"),
    [
        (15, {SHOP}),
        (DOWN_AFTER_MS * FACTOR_MAX / 1000, {SHOP}),  # under an overloaded leader
        (NOTICED_SECONDS + LOOK_SECONDS, set()),
    ],
)
def test_a_subnet_is_held_if_it_was_freed_just_before_the_silence_is_noticed(after, held) -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        await start_shop(meshing, blocks)
        blocks.zones.keep([])
        await asyncio.sleep(after)
        await tell(meshing, silent=True)
        assert blocks.held == held

    play(story)


@pytest.mark.parametrize("was_silent", [True, False])
def test_the_next_agent_remembers_the_addresses(was_silent, tmp_path: Path) -> None:
    async def first(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        await start_shop(meshing, blocks)
        await tell(meshing, silent=was_silent)

    async def second(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        await asyncio.sleep(1)
        assert blocks.held == ({SHOP} if was_silent else set())
        meshing.take(pb.Mesh(way="wireguard", ranges=said().ranges))  # a new leader greets
        await asyncio.sleep(1)
        await tell(meshing, silent=True)
        assert effects(blocks, mesh) == ({SHOP}, (NEW_BLOCK,))

    play(first, MeshStore(tmp_path, "c"))
    play(second, MeshStore(tmp_path, "c"), known=BLOCKS)


@pytest.mark.parametrize("restarts", [True, False])
def test_a_subnet_is_held_if_it_was_freed_at_the_start_of_a_session(restarts, tmp_path) -> None:
    async def first(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        await start_shop(meshing, blocks)
        meshing.begin()
        await asyncio.sleep(10 * NOTICED_SECONDS)
        if not restarts:
            await second(meshing, blocks, mesh)

    async def second(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        blocks.zones.keep([])
        await tell(meshing)  # a new leader has not missed the other agent yet
        await tell(meshing, silent=True)
        assert blocks.held == {SHOP}

    play(first, MeshStore(tmp_path, "c"))
    if restarts:
        play(second, MeshStore(tmp_path, "c"))


def test_nothing_is_held_while_the_machine_is_off() -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        await start_shop(meshing, blocks)
        mesh.state = replace(mesh.state, peers=(replace(mesh.state.peers[0], answers=False),))
        await tell(meshing, silent=True)
        assert blocks.held == set()
        await tell(meshing, silent=True)  # it answers again
        assert blocks.held == {SHOP}

    play(story)


def test_nothing_is_held_for_a_machine_on_which_another_agent_answers() -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        await start_shop(meshing, blocks)
        await tell(meshing, pb.MeshNode(name="n3", part=pb.MeshPart(machine="other")), silent=True)
        assert blocks.held == set()

    play(story)


@pytest.mark.parametrize("text", ["", "7", '[[["n2"], ["no block"], []]]'])
def test_a_damaged_file_is_ignored(text: str, tmp_path: Path) -> None:
    (tmp_path / "nodes-c.json").write_text(text)
    assert MeshStore(tmp_path, "c").load_addresses() == {}


def test_the_addresses_are_saved_once_the_disk_works_again(tmp_path: Path) -> None:
    obstacle = tmp_path / "nodes-c.partial"
    obstacle.mkdir()

    async def story(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        await start_shop(meshing, blocks)
        await tell(meshing, silent=True)
        obstacle.rmdir()
        await asyncio.sleep(LOOK_SECONDS + 1)

    play(story, MeshStore(tmp_path, "c"))
    saved = MeshStore(tmp_path, "c").load_addresses()
    assert {name: one.subnets for name, one in saved.items()} == {"": {SHOP}, "n2": {SHOP}}
