"""Agents of another cluster are refused and named; their own cluster welcomes them."""

import asyncio
from dataclasses import replace

import pytest

from controlplane.dispatcher.callers import Certified
from controlplane.dispatcher.foreign_agents import REMEMBERED_S, Belonging, Forgotten
from controlplane.dispatcher.messages import Encoder
from controlplane.dispatcher.sessions import Session
from controlplane.dispatcher.unknown_tasks import WAIT_S_MAX
from controlplane.state.apply import apply
from controlplane.state.commands import Entry, RemoveNode
from controlplane.state.tables import RULES, State
from orb.certificates import DAY_MS
from orb.errors import Conflict, Unavailable
from orb.ids import Millis, NodeName
from orb.lifecycle import NodeStatus
from orb.tls import LEAF_DAYS
from tests.dispatcher.test_dispatcher import N1, Scene
from tests.factories import a_node, some_facts
from tests.virtual_time import LoopClock, run


def test_an_agent_of_another_cluster_is_refused_and_named_for_a_while() -> None:
    async def story() -> None:
        scene = Scene(State(cluster="two"))
        with pytest.raises(Conflict, match="n1 belongs to the cluster one, but this is two"):
            await scene.dispatcher.enter(some_facts("n1", volumes=("a.b.c",)), [], "one")
        assert scene.dispatcher.belonging.others == (N1,)
        assert scene.dispatcher.belonging.volumes == {"a.b.c": N1}
        assert len(scene.dispatcher.sessions) == 0
        await LoopClock().sleep(REMEMBERED_S + 1)
        assert scene.dispatcher.belonging.others == ()
        assert scene.dispatcher.belonging.volumes == {}

    run(story())


def test_an_agent_of_a_later_recovery_is_named_until_this_cluster_is_recovered_too() -> None:
    async def story() -> None:
        state = State(cluster="one")
        dispatcher = Scene(state).dispatcher
        with pytest.raises(Conflict, match="from before an `orb-server recover` that n1 knows"):
            await dispatcher.check_recoveries(N1, "one", ["a"])
        assert (dispatcher.belonging.recovered, dispatcher.belonging.others) == ((N1,), ())
        await dispatcher.check_recoveries(N1, "another", ["a"])

        state.recoveries = ("b",)
        await dispatcher.check_recoveries(N1, "one", ["a"])
        await dispatcher.enter(some_facts("n1"), [], "one")
        assert (dispatcher.belonging.recovered, len(dispatcher.sessions)) == ((), 1)

    run(story())


def test_a_recovered_server_is_not_left_over_before_it_has_recorded_its_recovery() -> None:
    async def story() -> None:
        state = State(cluster="one")
        belonging = Belonging(state, LoopClock())
        belonging.own_recovery = "b"
        with pytest.raises(Unavailable, match="has not recorded its recovery yet"):
            belonging.check_recoveries(N1, ["a"])
        assert belonging.recovered == ()

        state.recoveries = ("b",)
        belonging.check_recoveries(N1, ["a"])
        with pytest.raises(Conflict):
            belonging.check_recoveries(N1, ["b", "c"])

    run(story())


def test_a_node_that_changed_its_cluster_is_no_stranger() -> None:
    async def story() -> None:
        belonging = Belonging(State(cluster="two"), LoopClock())
        with pytest.raises(Conflict):
            belonging.check(NodeName("n1"), "one")
        belonging.check(NodeName("n1"), "")
        assert belonging.others == ()

    run(story())


def test_a_cluster_without_an_identity_takes_no_agent_that_has_one() -> None:
    async def story() -> None:
        with pytest.raises(Unavailable, match="no identity yet"):
            Belonging(State(), LoopClock()).check(NodeName("n1"), "one")

    run(story())


@pytest.mark.parametrize(
    ("recovery", "node", "known", "chosen"),
    [
        ("r", "n1", "one", ("one", 0)),
        ("r", "n1", "", ("new", WAIT_S_MAX)),
        ("r", "stranger", "one", ("new", WAIT_S_MAX)),
        ("", "n1", "one", ("new", 0)),
    ],
)
def test_only_recovered_data_takes_an_identity_and_only_from_its_own_nodes(
    recovery: str, node: str, known: str, chosen: tuple[str, float]
) -> None:
    async def story() -> tuple[str, float]:
        state, clock = State(), LoopClock()
        state.nodes[N1] = a_node("n1")
        belonging, began = Belonging(state, clock), clock.monotonic()
        belonging.own_recovery = recovery

        async def name() -> float:
            state.cluster = await belonging.identity("new")
            return round(clock.monotonic() - began)

        took, _ = await asyncio.gather(name(), belonging.learn(NodeName(node), known))
        return state.cluster, took

    assert run(story()) == chosen


def test_a_server_that_has_joined_recovered_data_takes_the_identity_of_its_nodes_too() -> None:
    async def story() -> str:
        state = State(recoveries=("r",))
        state.nodes[N1] = a_node("n1")
        belonging = Belonging(state, LoopClock())
        chosen, _ = await asyncio.gather(belonging.identity("new"), belonging.learn(N1, "one"))
        return chosen

    assert run(story()) == "one"


@pytest.mark.parametrize("later_s", [0, 7_200])
@pytest.mark.parametrize("has_returned", [False, True])
def test_the_last_certificate_of_a_removed_node_is_refused_whatever_its_date(
    later_s: int, *, has_returned: bool
) -> None:
    """The clock of the machine with the CA was an hour ahead."""

    def created(at: int) -> Certified:
        return Certified(Millis(at), Millis(at + LEAF_DAYS * DAY_MS))

    async def story() -> None:
        scene = Scene()
        state, now = scene.dispatcher.state, LoopClock().now()
        old = created(now + 3_600_000)
        state.rules = RULES
        state.nodes[N1] = replace(a_node("n1"), status=NodeStatus.DOWN, certificate_ends=old.ends)
        apply(state, Entry(now=now, command=RemoveNode(node=N1)), 1)
        if has_returned:
            state.nodes[N1] = a_node("n1")
        await asyncio.sleep(later_s)

        with pytest.raises(Forgotten):
            await scene.dispatcher.enter(some_facts("n1"), [], certified=old)
        await scene.dispatcher.enter(some_facts("n1"), [], certified=created(now + 1_000))

    run(story())


def test_an_agent_that_knows_of_identities_hears_of_it_first_and_when_it_is_given() -> None:
    state, encoder = State(), Encoder()
    session = Session(N1, [])
    session.welcome.is_expected = True

    first = [message.WhichOneof("message") for message in session.messages(state, encoder)]
    assert first == ["welcome", "assignments"]

    state.cluster = "one"
    assert session.welcome.is_due(state)
    (told,) = session.messages(state, encoder)
    assert told.welcome.cluster == "one"
    assert not session.welcome.is_due(state)


def test_an_agent_of_the_first_release_hears_nothing_that_it_does_not_know() -> None:
    messages = Session(N1, []).messages(State(cluster="one"), Encoder())
    assert [message.WhichOneof("message") for message in messages] == ["assignments"]


def test_the_only_server_takes_no_agent_before_it_has_recorded_its_recovery() -> None:
    async def story() -> None:
        scene = Scene()
        scene.dispatcher.belonging.own_recovery = "a"
        await scene.dispatcher.check_recoveries(N1, "", [])  # the other servers may be of 0.1

        scene.log.become(members=scene.log.now.members[:1])
        with pytest.raises(Unavailable, match="has not recorded its recovery yet"):
            await scene.dispatcher.check_recoveries(N1, "", [])

        scene.dispatcher.state.recoveries = ("a",)
        await scene.dispatcher.check_recoveries(N1, "", [])

    run(story())
