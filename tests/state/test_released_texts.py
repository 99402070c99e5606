"""What the first release told in words only is read back into fields."""

from dataclasses import replace

import pytest

from controlplane.state import snapshots
from controlplane.state.apply import apply
from controlplane.state.codec import decode_entry, encode_entry
from controlplane.state.commands import (
    CreateTasks,
    Entry,
    RollBack,
    SetReleaseStatus,
    Single,
    Steering,
    SteerRollout,
    StopTasks,
)
from controlplane.state.first_release import cause_of, failed_replica
from controlplane.state.records import Cause
from controlplane.state.tables import State
from controlplane.state.vocabulary import FIRST, Speaker, lacking
from orb.ids import AppKey, TaskId
from orb.lifecycle import ReleaseStatus
from tests.factories import NOW, a_node, a_service, a_service_key, a_state_with, a_task

SHOP = AppKey("default", "shop")


@pytest.mark.parametrize(
    ("reason", "cause"),
    [
        ("new", Cause.NEW),
        ("new on n1", Cause.NEW),
        ("restart", Cause.RESTART),
        ("lost with n1", Cause.RESTART),
        ("update to release 3", Cause.UPDATE),
        ("stays at release 2", Cause.UPDATE),
        ("stand-in for n1, n2", Cause.STAND_IN),
        ("drain of n1", Cause.DRAIN),
        ("rebalance: n3 has none of web, n1 has 2", Cause.REBALANCE),
        ("follows db/1", Cause.FOLLOW),
        ("because", Cause.UNKNOWN),
    ],
)
def test_the_reasons_of_the_first_release_say_the_cause(reason: str, cause: Cause) -> None:
    assert cause_of(reason) is cause


@pytest.mark.parametrize(
    ("message", "replica"),
    [
        ("web/1 failed 3 times, last on n2: exit code 1", "web/1"),
        ("it came no further: web/12 is not ready", "web/12"),
        ("going back has failed too: web/1 failed on n1: exit code 3", "web/1"),
        ("it came no further: no node takes web/1", ""),
        ("web: 5 % of its answers are errors", ""),
        ("by ann", ""),
    ],
)
def test_the_messages_of_the_first_release_name_who_failed(message: str, replica: str) -> None:
    assert failed_replica(message) == replica


def a_state() -> State:
    """Two nodes, a service with a task, and one that needs its room."""
    return a_state_with(a_node(), a_service(replicas=2), a_task(1, node="n1"), a_task(2))


COMMANDS: tuple[Single, ...] = (
    CreateTasks(
        service=a_service_key(),
        revision=1,
        numbers=(2,),
        copies=2,
        cause=Cause.REBALANCE,
        reason="rebalance: n3 has none of web",
    ),
    StopTasks(
        tasks=(TaskId(1),),
        reason="preempted by shop.web/1 (task 2)",
        makes_room_for=TaskId(2),
    ),
    SetReleaseStatus(
        app=SHOP,
        number=1,
        status=ReleaseStatus.FAILED,
        message="web/1 failed on n1: exit code 1",
        failed_replica="web/1",
    ),
    SetReleaseStatus(
        app=SHOP,
        number=1,
        status=ReleaseStatus.PAUSED,
        message="web/1 failed on n1: exit code 1",
        failed_replica="web/1",
    ),
    RollBack(app=SHOP, number=1, cause="web/1 failed on n1: x", failed_replica="web/1"),
    SteerRollout(app=SHOP, wish=Steering.PAUSE),
)


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: type(command).__name__)
def test_during_an_upgrade_the_words_say_the_same_as_the_fields(command: Single) -> None:
    """The leader leaves the fields out, an older server writes a snapshot without them, and the
    state is the same as if all servers were new."""
    entry = Entry(command=command, now=NOW, author="ann")
    state, mixed = a_state(), a_state()
    mixed.words = frozenset()
    assert not lacking(command, FIRST)
    apply(state, entry, 5)
    apply(mixed, decode_entry(encode_entry(entry, Speaker(FIRST))), 5)
    assert (mixed.tasks, mixed.releases) == (state.tasks, state.releases)
    assert state.tasks != a_state().tasks or state.releases != a_state().releases
    back = snapshots.restored(snapshots.chunks(mixed))
    assert (back.tasks, back.releases) == (state.tasks, state.releases)


def test_what_this_release_says_in_a_field_is_not_read_from_words() -> None:
    told = SetReleaseStatus(
        app=SHOP,
        number=1,
        status=ReleaseStatus.FAILED,
        message="web/9 was never made",
        failed_replica="",
    )
    state = a_state()
    apply(state, Entry(command=told, now=NOW), 5)
    back = snapshots.restored(snapshots.chunks(state))
    assert back.releases == state.releases
    assert [one.failed_replica for one in state.releases[SHOP].values()] == [""]


def test_a_task_of_an_older_snapshot_gets_its_fields() -> None:
    state = a_state()
    old = replace(
        state.tasks[TaskId(1)],
        cause=Cause.UNKNOWN,
        reason="drain of n2",
        stop_reason="preempted by shop.web/1 (task 2)",
    )
    state.tasks[old.id] = old
    back = snapshots.restored(snapshots.chunks(state))
    assert back.tasks[old.id] == replace(old, cause=Cause.DRAIN, makes_room_for=TaskId(2))


@pytest.mark.parametrize(
    ("reason", "is_marked", "expected"),
    [("drain of n1", False, True), ("it leaves", True, True), ("scaled down", False, False)],
)
def test_a_drain_is_known_by_its_field_or_by_the_text_of_the_first_release(
    reason: str, *, is_marked: bool, expected: bool
) -> None:
    state, first = a_state(), TaskId(1)
    stop = StopTasks(tasks=(first,), reason=reason, drained=is_marked)
    apply(state, Entry(command=stop, now=NOW), 5)
    assert (state.tasks[first].drained, list(lacking(stop, FIRST))) == (expected, [])
    state.tasks[first] = replace(state.tasks[first], drained=is_marked)
    assert snapshots.restored(snapshots.chunks(state)).tasks[first].drained is expected
