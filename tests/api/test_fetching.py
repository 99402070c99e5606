"""Which nodes get an image before a release, and when its absence stops `apply`."""

import asyncio
from collections import Counter
from dataclasses import replace

import pytest

from controlplane.api.fetching import PULLS_AT_ONCE, WITHIN_S, fetch_images
from controlplane.dispatcher.image_transfers import SourceFailed
from controlplane.dispatcher.images import Images
from controlplane.dispatcher.relays import Relays
from controlplane.state.tables import State
from orb.autoscale import Autoscale
from orb.errors import Unavailable
from orb.ids import NodeName
from orb.lifecycle import Availability, TaskState
from orb.spec import Mode, Placement, ServiceSpec, UpdateConfig, UpdateOrder
from orb.v1 import agent_pb2, types_pb2
from orb.v1 import control_pb2 as pb
from orb.wire import to_message
from tests.factories import (
    a_node,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_volume,
    an_app_spec,
    joining,
    some_resources,
)
from tests.virtual_time import LoopClock, run

PIN, BUILT = f"app@sha256:{'a' * 64}", f"sha256:{'b' * 64}"
STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)
DB = a_service_spec("db", replicas=1, mounts=(a_volume(),))
MOVABLE = a_service_spec("db", replicas=1, update=STOP_FIRST)
Result = list[tuple[str, str, bool]]


class Fleet(Images):
    """Agents that behave as their word says; the others pull in *seconds*."""

    def __init__(self, state: State, seconds: float = 20, **words: str) -> None:
        self.words, self.seconds, self.state = words, seconds, state
        self.having = {name for name, word in words.items() if word == "has"}
        self.pulls: list[tuple[float, str]] = []
        self.took_s = 0.0
        super().__init__(state, Relays(self.tell), self.tell, self.connected, LoopClock())

    def connected(self) -> list[NodeName]:
        return [name for name in self.state.nodes if self.words.get(name) != "away"]

    def tell(self, node: NodeName, message: agent_pb2.ServerMessage) -> None:
        asked, word, loop = message.ask_image, self.words.get(node, ""), asyncio.get_running_loop()
        if word == "away":
            raise Unavailable("not connected")
        found, seconds = agent_pb2.ImageFound(question=asked.question), 0.0
        if asked.fetch.image and word != "old":
            self.pulls.append((loop.time(), node))
            if word in {"cut off", "full"}:
                found.lack, found.why = agent_pb2.LACK_PULL_FAILED, word
            elif word == "stalls" or (word == "blip" and len(self.pulls) == 1):
                found.lack, found.why = agent_pb2.LACK_REGISTRY_AWAY, word
                seconds = 310 if word == "stalls" else 0
            else:
                self.having.add(node)
                seconds = self.seconds
        elif word != "old" and node not in self.having:
            found.lack = agent_pb2.LACK_MISSING
        if node in self.having:
            found.pin, found.identity = asked.pin, BUILT
        if word != "silent":
            loop.call_later(seconds, self.questions.answered, node, found)

    async def bring_early(self, pin: str, image: str, ends: tuple[NodeName, NodeName]) -> None:
        del pin, image
        if self.words.get(ends[1]) == "full":
            raise Unavailable("no room")
        if self.words.get(ends[1]) == "unlucky":
            raise SourceFailed("broke off")
        self.having.add(ends[1])

    def fetch(self, *services: ServiceSpec) -> Result:
        """What is missing in the end."""
        spec = to_message(an_app_spec(*services), types_pb2.AppSpec)
        for volume in {name for one in services for name in one.task.named_volumes}:
            spec.volumes.add(name=volume)
        return self.answer(pb.FetchImagesRequest(spec=spec))

    def answer(self, request: pb.FetchImagesRequest) -> Result:
        replies = [pb.FetchImagesReply()]

        async def write(reply: pb.FetchImagesReply) -> None:
            replies.append(reply)

        async def story() -> None:
            began_s = asyncio.get_running_loop().time()
            await fetch_images(self, self.state, request, write)
            self.took_s = asyncio.get_running_loop().time() - began_s

        run(story())
        missing = replies[-1].missing if replies[-1].done else ()
        return [(one.node, one.why, one.fails_release) for one in missing]


def new(spec: ServiceSpec, pin: str = PIN) -> ServiceSpec:
    container = replace(spec.task.container, image_digest=pin)
    return replace(spec, task=replace(spec.task, container=container))


def running(*specs: ServiceSpec, nodes: int = 2, replicas: int = 1) -> State:
    """Replica N of each service runs on node N."""
    places = [(one, number) for one in specs for number in range(1, replicas + 1)]
    state = a_state_with(
        *(a_node(f"n{number}") for number in range(1, nodes + 1)),
        *(a_service(one.name, spec=one) for one in specs),
        *(a_task(at, f"{one.name}/{n}", node=f"n{n}") for at, (one, n) in enumerate(places, 1)),
    )
    for name, node in state.nodes.items():
        state.nodes[name] = replace(node, facts=replace(node.facts, runtime="docker"))
    for key, replica in state.replicas.items():
        state.replicas[key] = replace(replica, home=NodeName(f"n{key.number}"))
    return state


@pytest.mark.parametrize(
    ("spec", "words", "having", "missing"),
    [
        (new(DB), {}, {"n1"}, []),
        (new(DB), {"n1": "blip", "n2": "cut off"}, {"n1"}, []),
        (new(DB), {"n1": "cut off"}, {"n1", "n2"}, []),
        (new(DB), {"n1": "old"}, set(), []),
        (new(DB, BUILT), {"n2": "has"}, {"n1", "n2"}, []),
        (new(DB, BUILT), {"n1": "unlucky", "n2": "has"}, {"n2"}, [("n1", "broke off", False)]),
        (new(DB), {"n1": "full"}, {"n2"}, [("n1", "full; no room", True)]),
        (new(MOVABLE), {"n1": "full"}, {"n2"}, [("n1", "full; no room", False)]),
        (new(MOVABLE), {"n1": "stalls", "n2": "stalls"}, set(), [("n1", "stalls", True)]),
        (
            new(DB),
            {"n1": "cut off", "n2": "cut off"},
            set(),
            [("n1", "cut off; no other node has it", True)],
        ),
        (
            new(replace(DB, update=UpdateConfig(max_failure_ratio=0.5))),
            {"n1": "full"},
            {"n2"},
            [("n1", "full; no room", False)],
        ),
        (
            new(DB),
            {"n1": "silent"},
            set(),
            [("n1", "the agent of n1 has not answered within 5 s", False)],
        ),
    ],
)
def test_only_an_image_without_which_the_release_fails_stops_it(
    spec: ServiceSpec, words: dict[str, str], having: set[str], missing: Result
) -> None:
    fleet = Fleet(running(new(spec, "")), 20, **words)
    assert (fleet.fetch(spec), fleet.having) == (missing, having)


@pytest.mark.parametrize("name", ["before", "later"])
@pytest.mark.parametrize("spec", [DB, MOVABLE])
def test_a_service_that_may_fail_does_not_speak_for_others_with_its_image(
    name: str, spec: ServiceSpec
) -> None:
    lenient = replace(spec, name=name, update=replace(spec.update, max_failure_ratio=0.5))
    specs = sorted((spec, lenient), key=lambda one: one.name)
    fleet = Fleet(running(*specs), n1="full", n2="full")
    assert fleet.fetch(*map(new, specs)) == [("n1", "full; no other node has it", True)]


def test_a_node_that_has_lost_the_image_is_no_source() -> None:
    fleet = Fleet(running(DB), n1="cut off")
    fleet.hold(PIN, NodeName("n2"), BUILT)
    assert (fleet.fetch(new(DB)), fleet.having) == ([], {"n1", "n2"})


def test_a_build_that_was_pruned_since_its_plan_stops_the_release() -> None:
    fleet = Fleet(running(DB))
    fleet.hold(BUILT, NodeName("n2"))
    assert fleet.fetch(new(DB, BUILT)) == [("n1", "no other node has it", True)]


def test_a_node_that_has_the_image_causes_no_wait() -> None:
    fleet = Fleet(running(DB), n1="has")
    assert (fleet.fetch(new(DB)), fleet.pulls, fleet.took_s) == ([], [], 0)


ELSEWHERE = replace(MOVABLE.task, placement=Placement(constraints=("node.name==n2",)))
ON_ARM = replace(MOVABLE.task, placement=Placement(platform="linux/arm64"))


@pytest.mark.parametrize(
    ("old", "spec"),
    [
        pytest.param(new(DB), DB, id="same image"),
        pytest.param(a_service_spec("db"), a_service_spec("db"), id="starts first"),
        pytest.param(MOVABLE, replace(MOVABLE, task=ELSEWHERE), id="moves"),
        pytest.param(MOVABLE, replace(MOVABLE, task=ON_ARM), id="other platform"),
        pytest.param(DB, replace(DB, replicas=0), id="scaled away"),
    ],
)
def test_a_release_that_loses_nothing_by_a_pull_asks_no_node(
    old: ServiceSpec, spec: ServiceSpec
) -> None:
    fleet = Fleet(running(old), n1="silent")
    assert (fleet.fetch(new(spec)), fleet.took_s) == ([], 0)


def test_a_replica_that_is_down_or_leaves_its_node_delays_no_release() -> None:
    down, leaving = running(DB), running(DB)
    down.tasks.update({key: replace(x, state=TaskState.FAILED) for key, x in down.tasks.items()})
    name = NodeName("n1")
    leaving.nodes[name] = replace(leaving.nodes[name], availability=Availability.DRAINING)
    assert [Fleet(one, n1="full").fetch(new(DB)) for one in (down, leaving)] == [[], []]


def test_a_repair_does_not_wait_until_the_failing_release_is_rolled_back() -> None:
    state = running(DB)
    state.tasks.update({key: replace(x, ready=False) for key, x in state.tasks.items()})
    fleet = Fleet(state)
    assert (fleet.fetch(new(DB)), fleet.took_s) == ([], 0)


def test_a_sidecar_stops_with_its_service() -> None:
    side = joining("side", "db", replicas=1)
    fleet = Fleet(running(DB, side))
    assert (fleet.fetch(DB, new(side)), fleet.having) == ([], {"n1"})


@pytest.mark.parametrize("why", ["constraint", "size", "cordon"])
def test_a_node_on_which_no_service_could_run_gets_no_image(why: str) -> None:
    placement = Placement(constraints=("node.name==n1",) if why == "constraint" else ())
    needs = some_resources(devices={"gpu": 1} if why == "size" else {})
    spec = replace(DB, task=replace(DB.task, placement=placement, reservations=needs))
    state, name = running(spec), NodeName("n2")
    if why == "cordon":
        state.nodes[name] = replace(state.nodes[name], availability=Availability.CORDONED)
    fleet = Fleet(state, n1="full")
    missing = [("n1", "full; no other node has it", True)]
    assert (fleet.fetch(new(spec)), fleet.having) == (missing, set())


@pytest.mark.parametrize("has_run", [False, True])
def test_the_only_node_with_access_to_the_registry_pulls_if_a_job_would(*, has_run: bool) -> None:
    there = Placement(constraints=("node.name==n6",))
    job = a_service_spec("migrate", replicas=1, mode=Mode.REPLICATED_JOB, placement=there)
    state = running(DB, nodes=6)
    if has_run:
        job = replace(job, task=replace(job.task, placement=Placement()))
        done = a_task(2, "migrate/1", node="n6", state=TaskState.STOPPED)
        services = (a_service(one.name, spec=one) for one in (DB, job))
        state = a_state_with(*state.nodes.values(), *services, *state.tasks.values(), done)
    fleet = Fleet(state, 20, **{f"n{number}": "cut off" for number in range(1, 6)})
    assert (fleet.fetch(new(DB), new(job)), fleet.having) == ([], {"n1", "n6"})


def test_a_node_receives_one_image_at_a_time() -> None:
    class Slow(Fleet):
        async def bring_early(self, pin: str, image: str, ends: tuple[NodeName, NodeName]) -> None:
            del pin, image, ends
            await asyncio.sleep(10)

    specs = [replace(MOVABLE, name=f"db{number}") for number in range(4)]
    fleet = Slow(running(*specs), n2="has")
    built = (new(one, f"sha256:{number:064}") for number, one in enumerate(specs))
    assert (fleet.fetch(*built), round(fleet.took_s)) == ([], 40)


def test_thousands_of_nodes_take_turns_for_a_limited_time() -> None:
    spec = a_service_spec("db", mode=Mode.GLOBAL, replicas=0, update=STOP_FIRST)
    fleet = Fleet(running(spec, nodes=5_000, replicas=5_000), seconds=70)
    missing = {(why, fails) for _, why, fails in fleet.fetch(new(spec))}
    at_once = max(Counter(round(at) for at, _ in fleet.pulls).values())
    assert (missing, at_once, round(fleet.took_s)) == (
        {("it has not arrived within 10 minutes", False)},
        PULLS_AT_ONCE,
        WITHIN_S,
    )


def test_a_replica_that_the_autoscaler_has_added_gets_the_image_too() -> None:
    spec = replace(MOVABLE, autoscale=Autoscale(most=2, requests=50.0))
    fleet = Fleet(running(spec, replicas=2))
    assert (fleet.fetch(new(spec)), fleet.having) == ([], {"n1", "n2"})


def test_a_replica_that_gives_up_its_volume_gets_the_image_before_it_stops() -> None:
    fleet = Fleet(running(DB))
    assert (fleet.fetch(new(a_service_spec("db", replicas=1))), fleet.having) == ([], {"n1"})
