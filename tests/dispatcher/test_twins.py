"""Machines that were cloned from one template share a certificate: the first one keeps the name."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from controlplane.dispatcher.callers import Claim
from controlplane.dispatcher.sessions import Session
from controlplane.state import indexes
from controlplane.state.tables import State
from orb.errors import Denied
from tests.dispatcher.test_dispatcher import N1, Scene
from tests.factories import a_node, a_state_with, some_facts
from tests.virtual_time import LoopClock, run

FIRST, CLONE = Claim("aaaa-1111", "10.0.0.5"), Claim("bbbb-1111", "10.0.0.7")


async def connect(scene: Scene, claim: Claim) -> Session:
    facts = replace(some_facts("n1"), machine=claim.machine)
    return await scene.dispatcher.enter(facts, [], None, claim.address)


def in_a_scene(story: Callable[[Scene], Awaitable[None]], state: State | None = None) -> None:
    async def main() -> None:
        await story(Scene(state))

    run(main())


async def live(scene: Scene, session: Session, seconds: float) -> None:
    """Its agent says something every second."""
    for _ in range(round(seconds)):
        await LoopClock().sleep(1)
        scene.dispatcher.heard(session, None)


def test_a_clone_is_refused_and_both_are_named() -> None:
    async def story(scene: Scene) -> None:
        first = await connect(scene, FIRST)
        await live(scene, first, 2)
        for _ in range(3):
            with pytest.raises(Denied, match=r"another machine is n1: 10\.0\.0\.5 \(machine aaaa"):
                await connect(scene, CLONE)
        assert first.ended is None
        assert scene.dispatcher.names.twins == (), "the first may be gone"
        await live(scene, first, 1)
        (twins,) = scene.dispatcher.names.twins
        assert (twins.node, twins.first, twins.refused) == (N1, FIRST, CLONE)
        await live(scene, first, 61)
        assert scene.dispatcher.names.twins == ()

    in_a_scene(story)


@pytest.mark.parametrize(
    "again",
    [FIRST, replace(FIRST, machine="")],
    ids=["started again", "older agent of the same machine"],
)
def test_an_agent_that_is_started_again_takes_its_place_at_once(again: Claim) -> None:
    async def story(scene: Scene) -> None:
        first = await connect(scene, FIRST)
        second = await connect(scene, again)
        assert (first.ended is not None, second.ended) == (True, None)

    in_a_scene(story)


def test_a_machine_that_has_moved_to_another_address_was_silent_before() -> None:
    async def story(scene: Scene) -> None:
        await connect(scene, FIRST)
        await LoopClock().sleep(3)
        assert (await connect(scene, replace(FIRST, address="10.0.0.9"))).ended is None

    in_a_scene(story)


def test_a_new_machine_takes_the_name_of_one_that_is_gone() -> None:
    async def story(scene: Scene) -> None:
        first = await connect(scene, FIRST)
        scene.dispatcher.sessions.leave(first)
        with pytest.raises(Denied):  # its connection may only have been cut
            await connect(scene, CLONE)
        await LoopClock().sleep(5)
        assert (await connect(scene, CLONE)).ended is None
        assert scene.dispatcher.names.twins == ()

    in_a_scene(story)


async def silent_beside(scene: Scene, *clones: Claim) -> None:
    """The first machine answers while the *clones* are refused, and then no longer."""
    first = await connect(scene, FIRST)
    for clone in clones:
        with pytest.raises(Denied):
            await connect(scene, clone)
    await live(scene, first, 1)
    scene.dispatcher.sessions.leave(first)


@pytest.mark.parametrize(
    "again", [FIRST, replace(FIRST, machine="cccc-1111")], ids=["its agent", "the machine"]
)
def test_no_clone_takes_the_name_while_the_first_starts_again(again: Claim) -> None:
    clones = CLONE, Claim("dddd-1111", "10.0.0.8")

    async def story(scene: Scene) -> None:
        await silent_beside(scene, *clones)
        for _ in range(5):
            await LoopClock().sleep(60)
            for clone in clones:
                with pytest.raises(Denied, match="once the other has been silent for 10 minutes"):
                    await connect(scene, clone)
        assert (await connect(scene, again)).ended is None

    in_a_scene(story, a_state_with(a_node("n1")))


@pytest.mark.parametrize(
    ("silent_s", "successor"),
    [(600, CLONE), (5, replace(CLONE, machine="eeee-1111"))],
    ids=["later", "after its reboot"],
)
def test_a_successor_that_was_started_too_early_gets_the_name(
    silent_s: float, successor: Claim
) -> None:
    async def story(scene: Scene) -> None:
        await silent_beside(scene, CLONE)
        await LoopClock().sleep(silent_s)
        assert (await connect(scene, successor)).ended is None

    in_a_scene(story, a_state_with(a_node("n1")))


@pytest.mark.parametrize("back_after_s", [30, 3_600])
@pytest.mark.parametrize("is_early", [True, False], ids=["started too early", "started in time"])
def test_a_replaced_machine_does_not_take_the_name_while_its_successor_starts_again(
    back_after_s: float, *, is_early: bool
) -> None:
    replaced = replace(FIRST, machine="cccc-1111")

    async def story(scene: Scene) -> None:
        await silent_beside(scene, *([CLONE] if is_early else []))
        await LoopClock().sleep(600)
        await silent_after_refusal(scene, replaced, back_after_s)
        with pytest.raises(Denied):
            await connect(scene, replaced)
        assert (await connect(scene, CLONE)).ended is None

    in_a_scene(story, a_state_with(a_node("n1")))


async def silent_after_refusal(scene: Scene, back: Claim, later_s: float) -> None:
    """The clone has the name when the first machine is *back* later. Then it falls silent."""
    clone = await connect(scene, CLONE)
    await live(scene, clone, later_s)
    with pytest.raises(Denied):
        await connect(scene, back)
    await live(scene, clone, 1)
    scene.dispatcher.sessions.leave(clone)
    await LoopClock().sleep(5)


@pytest.mark.parametrize(
    ("later_s", "machine"), [(595, "cccc-1111"), (0, "eeee-1111")], ids=["waits", "reboots"]
)
def test_a_machine_whose_clone_has_started_first_is_named_and_gets_its_name_back(
    later_s: float, machine: str
) -> None:
    back = replace(FIRST, machine="cccc-1111")

    async def story(scene: Scene) -> None:
        await silent_beside(scene)
        await LoopClock().sleep(3_600)
        await silent_after_refusal(scene, back, 30)
        with pytest.raises(Denied, match="or after a reboot of this one"):
            await connect(scene, back)
        (twins,) = scene.dispatcher.names.twins
        assert (twins.first, twins.refused, twins.waits) == (CLONE, back, True)
        await LoopClock().sleep(later_s)
        assert (await connect(scene, replace(back, machine=machine))).ended is None

    in_a_scene(story, a_state_with(a_node("n1")))


def test_a_clone_behind_the_same_nat_waits_too() -> None:
    clone = replace(CLONE, address=FIRST.address)

    async def story(scene: Scene) -> None:
        await silent_beside(scene, clone)
        await LoopClock().sleep(60)
        with pytest.raises(Denied):
            await connect(scene, clone)
        assert (await connect(scene, replace(FIRST, machine="cccc-1111"))).ended is None

    in_a_scene(story, a_state_with(a_node("n1")))


def test_an_agent_with_a_new_data_folder_is_of_the_same_machine() -> None:
    async def story(scene: Scene) -> None:
        scene.dispatcher.sessions.leave(await connect(scene, FIRST))
        assert (await connect(scene, replace(FIRST, machine="aaaa-2222"))).ended is None

    in_a_scene(story)


def test_a_new_leader_knows_whose_the_name_is() -> None:
    state = a_state_with(a_node("n1"))
    node = state.nodes[N1]
    facts = replace(node.facts, machine=FIRST.machine, address=FIRST.address)
    indexes.put_node(state, replace(node, facts=facts))

    async def story(scene: Scene) -> None:
        with pytest.raises(Denied):
            await connect(scene, CLONE)
        assert (await connect(scene, FIRST)).ended is None

    in_a_scene(story, state)


def test_older_agents_are_told_apart_by_their_addresses() -> None:
    async def story(scene: Scene) -> None:
        await connect(scene, replace(FIRST, machine=""))
        with pytest.raises(Denied, match="machine unknown"):
            await connect(scene, replace(CLONE, machine=""))

    in_a_scene(story)


def test_a_node_that_boots_with_its_server_is_not_reported_as_a_clone(
    caplog: pytest.LogCaptureFixture,
) -> None:
    node = a_node("n1")
    facts = replace(node.facts, machine=FIRST.machine, address=FIRST.address)
    rebooted = replace(FIRST, machine="cccc-1111")

    async def story(scene: Scene) -> None:
        scene.dispatcher.names.begin()
        with pytest.raises(Denied, match="this machine was n1 before its reboot, or is a clone"):
            await connect(scene, rebooted)
        assert caplog.messages == []
        for other in (CLONE, replace(FIRST, machine="cccc-2222")):
            with pytest.raises(Denied, match="another machine is n1"):
                await connect(scene, other)
        await LoopClock().sleep(5)
        assert (await connect(scene, rebooted)).ended is None

    in_a_scene(story, a_state_with(replace(node, facts=facts)))
