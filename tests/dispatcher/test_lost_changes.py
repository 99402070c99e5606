"""Servers that have returned to a snapshot change no tasks, and other servers are not suspected."""

import pytest

from controlplane.dispatcher.foreign_agents import REMEMBERED_S
from controlplane.dispatcher.lost_changes import Obeyed
from controlplane.state.tables import State
from orb.errors import Unavailable
from tests.dispatcher.test_dispatcher import N1, FakeLog, Scene
from tests.factories import some_facts
from tests.virtual_time import LoopClock, run

AHEAD = Obeyed("one", (), 70)


def test_no_agent_is_served_while_one_has_obeyed_lost_changes() -> None:
    async def story() -> None:
        state = State(cluster="one", index=50)
        dispatcher = Scene(state).dispatcher
        early = await dispatcher.enter(some_facts("n2"), [], "one")
        for node, obeyed in (("n1", AHEAD), ("n2", Obeyed()), ("n1", AHEAD)):
            with pytest.raises(Unavailable, match="older than what nodes have obeyed"):
                await dispatcher.enter(some_facts(node), [], "one", obeyed=obeyed)
            state.index = 90  # other changes do not bring the lost ones back
        assert (dispatcher.lost.nodes, type(early.ended)) == ((N1,), Unavailable)

    run(story())


@pytest.mark.parametrize("agent", ["restarted", "change-cluster", "stopped"])
def test_agents_are_served_again_once_none_is_ahead(agent: str) -> None:
    async def story() -> None:
        dispatcher = Scene(State(cluster="one", index=50)).dispatcher
        with pytest.raises(Unavailable):
            await dispatcher.enter(some_facts("n1"), [], "one", obeyed=AHEAD)
        if agent == "restarted":
            await dispatcher.enter(some_facts("n1"), [], "one", obeyed=Obeyed("one"))
        elif agent == "change-cluster":
            await dispatcher.enter(some_facts("n1"), [], "", obeyed=AHEAD._replace(cluster=""))
        else:
            await LoopClock().sleep(REMEMBERED_S + 1)
        session = await dispatcher.enter(some_facts("n2"), [], "one")
        assert (dispatcher.lost.nodes, session.ended) == ((), None)

    run(story())


@pytest.mark.parametrize(
    ("state", "own_recovery", "obeyed"),
    [
        pytest.param(State(cluster="one", index=70), "", AHEAD, id="the same entry"),
        pytest.param(State(cluster="one", recoveries=("a",)), "", AHEAD, id="recovered"),
        pytest.param(State(cluster="one"), "a", AHEAD, id="recovered, not recorded yet"),
        pytest.param(State(cluster="two"), "", Obeyed("", (), 70), id="change-cluster"),
        pytest.param(State(), "", Obeyed("", (), 70), id="no identity"),
    ],
)
def test_servers_that_have_lost_nothing_or_were_recovered_serve(
    state: State, own_recovery: str, obeyed: Obeyed
) -> None:
    async def story() -> None:
        dispatcher = Scene(state).dispatcher
        dispatcher.belonging.own_recovery = own_recovery
        session = await dispatcher.enter(some_facts("n1"), [], obeyed.cluster, obeyed=obeyed)
        assert (dispatcher.lost.nodes, session.ended) == ((), None)

    run(story())


def test_a_server_that_only_lags_is_not_suspected(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story() -> None:
        state = State(cluster="one", index=50)
        dispatcher = Scene(state).dispatcher
        early = await dispatcher.enter(some_facts("n2"), [], "one")

        async def catch_up(_log: FakeLog) -> None:
            state.index = 70

        monkeypatch.setattr(FakeLog, "barrier", catch_up)
        await dispatcher.enter(some_facts("n1"), [], "one", obeyed=AHEAD)
        assert (dispatcher.lost.nodes, early.ended) == ((), None)

    run(story())
