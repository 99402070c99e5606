"""Who gets an image from whom, when many need it: in virtual time, with transfers of a second."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from controlplane.dispatcher import images as broker
from controlplane.dispatcher.image_transfers import (
    PREPARING_S_MAX,
    STALLED_S_MAX,
    SourceFailed,
    Told,
)
from controlplane.dispatcher.images import Images
from controlplane.dispatcher.relays import Relays
from controlplane.state.tables import State
from orb.errors import Unavailable
from orb.ids import NodeName
from orb.lifecycle import TaskState
from orb.v1 import agent_pb2 as pb
from tests.factories import (
    a_node,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
)
from tests.virtual_time import LoopClock, run

PIN = f"sha256:{'a' * 64}"
SECONDS = 1.0


class Bench(Images):
    """Transfers that take a while and are noted; agents that answer at once."""

    def __init__(self, state: State, *, having: set[str]) -> None:
        self.having = having
        self.told: list[tuple[str, pb.ServerMessage]] = []
        self.routes: list[tuple[float, str, str]] = []
        self.failing: set[str] = set()
        self.seconds = SECONDS
        self.bytes_per_try = 0
        names = [NodeName(name) for name in state.nodes]
        super().__init__(state, Relays(self.tell), self.tell, lambda: names, LoopClock())

    def tell(self, node: NodeName, message: pb.ServerMessage) -> None:
        self.told.append((node, message))
        if message.HasField("ask_image"):
            asked = message.ask_image
            pin = asked.pin if node in self.having else ""
            found = pb.ImageFound(question=asked.question, pin=pin)
            loop = asyncio.get_running_loop()
            answer = pb.AgentMessage(image_found=found)
            loop.call_soon(lambda: self.heard(node, answer))

    async def bring(
        self,
        pin: str,
        image: str,  # noqa: ARG002 - as it is called
        ends: tuple[NodeName, NodeName],
        told: Told,
    ) -> None:
        source, sink = ends
        self.routes.append((LoopClock().monotonic(), source, sink))
        await asyncio.sleep(self.seconds)
        told(self.bytes_per_try * len(self.routes))
        if source in self.failing:
            self.having.discard(source)
            raise SourceFailed("its engine is gone")
        self.having.add(sink)
        self.hold(pin, sink)

    def need(self, number: int) -> None:
        need = pb.NeedImage(pin=PIN, task=number)
        self.heard(NodeName(f"n{number}"), pb.AgentMessage(need_image=need))

    def refused(self) -> list[str]:
        return [node for node, message in self.told if message.HasField("no_image")]


def a_cluster(count: int, *, running: int = 0) -> State:
    """As many nodes, each with a task of the image; the first ones run theirs."""
    spec = a_task_spec(image="app:v1")
    spec = replace(spec, container=replace(spec.container, image_digest=PIN))
    nodes = [a_node(f"n{number}") for number in range(1, count + 1)]
    tasks = [
        a_task(
            number,
            f"web/{number}",
            node=f"n{number}",
            state=TaskState.RUNNING if number <= running else TaskState.PREPARING,
        )
        for number in range(1, count + 1)
    ]
    state = a_state_with(a_service(spec=a_service_spec(task=spec)), *nodes, *tasks)
    for number in range(1, running + 1):
        task = state.tasks[tasks[number - 1].id]
        state.tasks[task.id] = replace(task, image_id=PIN)
    return state


def story(bench: Bench, tell: Callable[[Bench], Awaitable[None]]) -> None:
    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            running = group.create_task(bench.run())
            await tell(bench)
            running.cancel()

    run(main())


def test_who_has_received_it_sends_it_on() -> None:
    bench = Bench(a_cluster(30, running=1), having={"n1"})

    async def tell(bench: Bench) -> None:
        for number in range(2, 31):
            bench.need(number)
        await asyncio.sleep(60)

    story(bench, tell)
    assert {sink for _, _, sink in bench.routes} == {f"n{number}" for number in range(2, 31)}
    assert len(bench.routes) == 29
    begun = sorted(at for at, _, _ in bench.routes)
    per_round = [begun.count(at) for at in dict.fromkeys(begun)]
    assert per_round == [2, 6, broker.TRANSFERS_MAX, 5]
    for at in dict.fromkeys(begun):
        sources = [source for when, source, _ in bench.routes if when == at]
        assert max(sources.count(each) for each in sources) <= broker.SENDS_PER_NODE_MAX


def test_a_new_leader_asks_who_has_it() -> None:
    bench = Bench(a_cluster(3), having={"n3"})

    async def tell(bench: Bench) -> None:
        bench.need(1)
        await asyncio.sleep(5)

    story(bench, tell)
    assert [(source, sink) for _, source, sink in bench.routes] == [("n3", "n1")]


def test_each_node_of_a_large_cluster_is_asked() -> None:
    bench = Bench(a_cluster(1_100), having={"n999"})  # the last by name

    async def tell(bench: Bench) -> None:
        bench.need(1)
        await asyncio.sleep(5)

    story(bench, tell)
    assert [(source, sink) for _, source, sink in bench.routes] == [("n999", "n1")]


def test_a_source_that_fails_is_given_up_for_another() -> None:
    bench = Bench(a_cluster(3), having={"n2", "n3"})
    bench.failing = {"n2"}

    async def tell(bench: Bench) -> None:
        bench.need(1)
        await asyncio.sleep(10)

    story(bench, tell)
    assert [(source, sink) for _, source, sink in bench.routes] == [("n2", "n1"), ("n3", "n1")]


def test_a_node_that_runs_an_image_and_cannot_send_it_does_not_hold_up_the_others() -> None:
    bench = Bench(a_cluster(3, running=2), having={"n1", "n2"})
    bench.failing = {"n1"}

    async def tell(bench: Bench) -> None:
        bench.need(3)
        await asyncio.sleep(10)

    story(bench, tell)
    assert [(source, sink) for _, source, sink in bench.routes] == [("n1", "n3"), ("n2", "n3")]


def test_the_only_holder_may_fail_for_a_while_and_is_given_up_at_last() -> None:
    bench = Bench(a_cluster(2, running=1), having={"n1"})
    bench.failing = {"n1"}

    async def tell(bench: Bench) -> None:
        bench.need(2)
        await asyncio.sleep(broker.FAILING_S_MAX - 10)
        assert bench.refused() == []
        await asyncio.sleep(20)
        assert bench.refused() == ["n2"]

    story(bench, tell)


def test_the_first_failure_of_a_long_transfer_does_not_end_its_request() -> None:
    bench = Bench(a_cluster(3, running=2), having={"n1", "n2"})
    bench.seconds, bench.failing = broker.FAILING_S_MAX + 10, {"n1"}

    async def tell(bench: Bench) -> None:
        bench.need(3)
        await asyncio.sleep(3 * bench.seconds)

    story(bench, tell)
    assert (bench.having, bench.refused()) == ({"n2", "n3"}, [])


def test_a_transfer_that_gets_further_with_each_try_is_not_given_up() -> None:
    bench = Bench(a_cluster(2, running=1), having={"n1"})
    bench.seconds, bench.failing, bench.bytes_per_try = 100, {"n1"}, 1_000

    async def tell(bench: Bench) -> None:
        bench.need(2)
        await asyncio.sleep(2 * broker.FAILING_S_MAX)
        assert bench.refused() == []
        bench.bytes_per_try = 0
        await asyncio.sleep(2 * broker.FAILING_S_MAX)
        assert bench.refused() == ["n2"]

    story(bench, tell)


def test_what_nobody_has_for_a_while_cannot_be_had_and_may_come_back() -> None:
    bench = Bench(a_cluster(3), having=set())

    async def tell(bench: Bench) -> None:
        bench.need(1)
        await asyncio.sleep(broker.NOBODY_AFTER_S - 1)
        assert bench.refused() == []
        await asyncio.sleep(3)
        assert bench.refused() == ["n1"]
        bench.having.add("n2")
        bench.need(1)
        await asyncio.sleep(5)

    story(bench, tell)
    assert [(source, sink) for _, source, sink in bench.routes] == [("n2", "n1")]


@pytest.mark.parametrize("has_begun", [False, True])
def test_an_image_that_had_to_wait_for_two_others_is_searched_for(*, has_begun: bool) -> None:
    pins = {name: f"sha256:{name * 64}" for name in "abc"}
    services = []
    for name, pin in pins.items():
        spec = a_task_spec(image=f"{name}:v1")
        spec = replace(spec, container=replace(spec.container, image_digest=pin))
        services.append(a_service(name, spec=a_service_spec(name, task=spec)))
    tasks = [
        a_task(number, f"{name}/1", node="n1", state=TaskState.PREPARING)
        for number, name in enumerate(pins, 1)
    ]
    bench = Bench(a_state_with(*services, a_node("n1"), a_node("n2"), *tasks), having={"n2"})
    bench.seconds = 2 * broker.NOBODY_AFTER_S

    async def tell(bench: Bench) -> None:
        if has_begun:  # its holder had not connected yet
            bench.having = set()
            need = pb.NeedImage(pin=pins["c"], task=3)
            bench.heard(NodeName("n1"), pb.AgentMessage(need_image=need))
            await asyncio.sleep(0.5)
            bench.having = {"n2"}
        for number, pin in enumerate(pins.values(), 1):
            need = pb.NeedImage(pin=pin, task=number)
            bench.heard(NodeName("n1"), pb.AgentMessage(need_image=need))
            await asyncio.sleep(1)
        await asyncio.sleep(3 * bench.seconds)

    story(bench, tell)
    routes = [(source, sink) for _, source, sink in bench.routes]
    assert (routes, bench.refused()) == ([("n2", "n1")] * 3, [])


def test_nodes_that_wait_for_their_turn_also_wait_for_a_holder_that_restarts() -> None:
    bench = Bench(a_cluster(4), having={"n1"})
    bench.seconds, bench.failing = 2 * broker.NOBODY_AFTER_S, {"n1"}

    async def tell(bench: Bench) -> None:
        for number in (2, 3, 4):
            bench.need(number)
        await asyncio.sleep(bench.seconds + 5)
        bench.having, bench.failing = {"n1"}, set()
        await asyncio.sleep(3 * bench.seconds)

    story(bench, tell)
    assert (bench.having, bench.refused()) == ({"n1", "n2", "n3", "n4"}, [])


def test_a_node_that_leaves_needs_nothing() -> None:
    bench = Bench(a_cluster(3), having={"n2"})

    async def tell(bench: Bench) -> None:
        bench.need(1)
        bench.node_left(NodeName("n1"))
        await asyncio.sleep(5)

    story(bench, tell)
    assert bench.routes == []


def test_what_a_task_does_not_use_is_not_given_out() -> None:
    bench = Bench(a_cluster(3), having={"n2"})

    async def tell(bench: Bench) -> None:
        other = pb.NeedImage(pin=f"sha256:{'b' * 64}", task=1)
        bench.heard(NodeName("n1"), pb.AgentMessage(need_image=other))
        anothers = pb.NeedImage(pin=PIN, task=2)
        bench.heard(NodeName("n1"), pb.AgentMessage(need_image=anothers))
        await asyncio.sleep(20)

    story(bench, tell)
    assert (bench.routes, bench.refused()) == ([], [])


def test_a_node_that_is_removed_while_it_waits_costs_no_other_its_image() -> None:
    state = a_cluster(3)
    bench = Bench(state, having=set())

    async def tell(bench: Bench) -> None:
        bench.need(1)
        bench.need(3)
        await asyncio.sleep(1)
        del state.nodes[NodeName("n1")]  # it is silent, and its session not over yet
        bench.hold(PIN, NodeName("n2"))
        await asyncio.sleep(5)

    story(bench, tell)
    assert [(source, sink) for _, source, sink in bench.routes] == [("n2", "n3")]


@pytest.mark.parametrize("seconds", [STALLED_S_MAX, PREPARING_S_MAX])
def test_senders_that_hang_in_turn_do_not_hide_one_that_works(seconds: float) -> None:
    bench = Bench(a_cluster(4, running=3), having={"n1", "n2", "n3"})
    bench.seconds, bench.failing = seconds, {"n1", "n2"}

    async def tell(bench: Bench) -> None:
        bench.need(4)
        await asyncio.sleep(4 * seconds)

    story(bench, tell)
    assert ([source for _, source, _ in bench.routes], bench.refused()) == (["n1", "n2", "n3"], [])


def test_other_holders_are_searched_for_when_the_known_one_cannot_send() -> None:
    """A new leader knows only the nodes that run the image."""
    bench = Bench(a_cluster(3, running=1), having={"n1", "n2"})
    bench.failing = {"n1"}

    async def tell(bench: Bench) -> None:
        bench.need(3)
        await asyncio.sleep(10)

    story(bench, tell)
    assert (bench.routes[-1][1:], bench.having) == (("n2", "n3"), {"n2", "n3"})


@pytest.mark.parametrize("running", [1, 2])
def test_another_holder_is_tried_after_the_receiver_has_rejected_the_data(running: int) -> None:
    class Damaged(Bench):
        async def bring(
            self, pin: str, image: str, ends: tuple[NodeName, NodeName], told: Told
        ) -> None:
            if ends[0] == "n1":
                raise Unavailable("the engine has rejected a layer")
            await super().bring(pin, image, ends, told)

    bench = Damaged(a_cluster(3, running=running), having={"n1", "n2"})

    async def tell(bench: Bench) -> None:
        for _ in range(3):  # its agent repeats the request
            bench.need(3)
            await asyncio.sleep(20)

    story(bench, tell)
    assert (bench.having, bench.refused()) == ({"n1", "n2", "n3"}, [])
