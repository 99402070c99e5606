"""The identity of a cluster: given once, and kept."""

from controlplane.state.apply import apply
from controlplane.state.commands import Answer, Applied, Entry, Refused
from controlplane.state.own_commands import NameCluster, NoteRecovery
from controlplane.state.snapshots import chunks, restored
from controlplane.state.tables import State
from orb.recoveries import RECOVERIES_MAX
from tests.factories import NOW


def name(state: State, identity: str) -> Answer:
    return apply(state, Entry(command=NameCluster(identity=identity), now=NOW), 1)


def test_a_cluster_gets_its_identity_once() -> None:
    state = State()

    assert name(state, "") == Refused("an identity cannot be empty")
    assert name(state, "one") == Applied()
    assert name(state, "two") == Refused("the cluster has the identity one already")
    assert restored(chunks(state)).cluster == "one"


def recover(state: State, identity: str) -> Answer:
    return apply(state, Entry(command=NoteRecovery(identity=identity), now=NOW), 1)


def test_each_recovery_is_recorded_once() -> None:
    state = State()

    assert [recover(state, identity) for identity in ("", "a", "b", "a")] == [
        Refused("an identity cannot be empty"),
        Applied(),
        Applied(),
        Refused("the recovery a is known already"),
    ]
    assert restored(chunks(state)).recoveries == ("a", "b")


def test_the_oldest_recovery_is_dropped_at_the_limit() -> None:
    names = tuple(map(str, range(RECOVERIES_MAX)))
    state = State(recoveries=names)
    recover(state, "new")

    assert state.recoveries == (*names[1:], "new")


def test_events_after_a_restore_have_higher_numbers_than_the_lost_ones() -> None:
    """Else `events --watch` left them out."""
    state = State()
    name(state, "one")
    backup = list(chunks(state))
    for now in (NOW, NOW + 60_000):
        state = restored(backup)
        apply(state, Entry(command=NoteRecovery(identity="a"), now=now), 2)
        assert [event.sequence for event in state.events] == [1, now + 1]
