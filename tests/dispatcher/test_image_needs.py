"""Which images nodes may remove: those that no kept release and no spec refers to."""

import asyncio
from collections.abc import ValuesView
from dataclasses import replace

import pytest

from controlplane.dispatcher.image_questions import KNOWN_FOR_S, ImageNeeds
from controlplane.dispatcher.recent_images import recent_pins
from controlplane.state.apply import apply
from controlplane.state.commands import ApplyApp, Entry
from controlplane.state.tables import SpecKey, State
from orb.ids import NodeName
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec, TaskSpec
from orb.v1 import agent_pb2 as pb
from tests.factories import NOW, a_service_spec, a_task_spec, an_app_spec
from tests.state.test_rollouts import SHOP, declare
from tests.virtual_time import LoopClock, run

N1 = NodeName("n1")


def pin(digit: str) -> str:
    return f"sha256:{digit * 64}"


def with_image(digit: str) -> AppSpec:
    task = a_task_spec(image="app:v1")
    task = replace(task, container=replace(task.container, image_digest=pin(digit)))
    return an_app_spec(a_service_spec(task=task))


def test_a_kept_release_needs_its_image_and_a_new_one_counts_after_a_while() -> None:
    state = State()
    told: list[tuple[str, list[str]]] = []

    def tell(node: NodeName, message: pb.ServerMessage) -> None:
        told.append((node, list(message.unneeded_images.pins)))

    def release(index: int, digit: str) -> None:
        command = ApplyApp(environment="default", spec=with_image(digit))
        apply(state, Entry(command=command, now=NOW), index)

    async def story() -> None:
        needs = ImageNeeds(state, tell, LoopClock())
        working = asyncio.ensure_future(needs.run())
        release(1, "a")
        release(2, "b")
        needs.ask(N1, [pin("a"), pin("b"), pin("c")])
        await asyncio.sleep(1)
        release(3, "c")
        await asyncio.sleep(KNOWN_FOR_S)
        needs.ask(N1, [pin("b"), pin("c"), pin("d")])
        await asyncio.sleep(1)
        working.cancel()

    run(story())
    assert told == [(N1, [pin("c")]), (N1, [pin("d")])]


def test_an_old_image_that_a_new_release_uses_again_is_needed_at_once() -> None:
    state = State()
    told: list[list[str]] = []

    async def story() -> None:
        needs = ImageNeeds(
            state, lambda _, message: told.append(list(message.unneeded_images.pins)), LoopClock()
        )
        working = asyncio.ensure_future(needs.run())
        needs.ask(N1, [pin("a")])
        await asyncio.sleep(1)
        command = ApplyApp(environment="default", spec=with_image("a"))
        apply(state, Entry(command=command, now=NOW), 1)
        needs.ask(N1, [pin("a")])
        await asyncio.sleep(1)
        working.cancel()

    run(story())
    assert told == [[pin("a")], []]


class Specs(dict[SpecKey, TaskSpec]):
    """Counts how often somebody looks at all of them."""

    looks = 0

    def values(self) -> ValuesView[TaskSpec]:  # type: ignore[override]
        self.looks += 1
        return super().values()


def test_many_nodes_that_ask_at_once_cost_one_look_at_what_runs() -> None:
    specs = Specs()
    told: list[NodeName] = []

    async def story() -> None:
        needs = ImageNeeds(State(specs=specs), lambda node, _: told.append(node), LoopClock())
        working = asyncio.ensure_future(needs.run())
        for number in range(100):
            needs.ask(NodeName(f"n{number}"), [pin("a")])
        await asyncio.sleep(1)
        working.cancel()

    run(story())
    assert (len(told), specs.looks) == (100, 2)


@pytest.mark.parametrize(
    ("history", "later", "spare"),
    [
        ("a b c d e", "", "ab"),
        ("a b c d d d", "", "a"),
        ("a b c! d e", "", "ac"),
        ("a b c d! e f! 1!", "", "a"),
        ("a! b! c! d!", "", ""),
        ("a b c d e", "a", "b"),
    ],
)
def test_only_images_beyond_the_last_good_ones_are_spare(history, later, spare):
    """`!` marks a release that has failed. The *later* one comes after the list was made."""
    state, told = State(), []
    for word in history.split():
        status = ReleaseStatus.FAILED if "!" in word else ReleaseStatus.DONE
        spec = with_image(word[0])
        counted = replace(spec.services[0], replicas=len(state.releases.get(SHOP, ())) + 1)
        declare(state, replace(spec, services=(counted,)), status=status)

    async def story() -> None:
        needs = ImageNeeds(state, lambda _, message: told.append(message), LoopClock())
        working = asyncio.ensure_future(needs.run())
        for digit in ("", later):
            if digit:
                declare(state, with_image(digit))
            needs.ask(N1, map(pin, "abcdef1"))
            await asyncio.sleep(1)
        working.cancel()

    run(story())
    assert told[-1].unneeded_images.spare == [*map(pin, spare)]


def test_the_image_to_which_an_untried_service_returns_is_recent():
    state = State()
    for digit in "abcde":
        declare(state, with_image(digit))
    assert recent_pins(state.releases[SHOP], ways_back={1}) == {*map(pin, "acde")}
