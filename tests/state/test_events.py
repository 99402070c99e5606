"""What happened is remembered: what matters for longer than the chatter of tasks."""

from itertools import chain

import pytest

from controlplane.state import invariants, snapshots
from controlplane.state.apply import apply
from controlplane.state.commands import ApplyApp, Entry
from controlplane.state.events import happened
from controlplane.state.own_commands import Happened
from controlplane.state.stamp import Stamp
from controlplane.state.tables import EVENTS_LASTING_MAX, EVENTS_MAX, State
from tests.factories import NOW, a_service_spec, an_app_spec


def happens(state: State, kind: str, times: int = 1, app: str = "") -> None:
    command = Happened(kind=kind, message=kind, environment=app and "default", app=app)
    stamp = Stamp(index=1, now=NOW, author="leader")
    for _ in range(times):
        happened(state, stamp, command)


def remembered(state: State) -> list[int]:
    assert invariants.check(state) == []
    return [event.sequence for event in chain(state.lasting, state.events)]


def test_a_crash_loop_does_not_push_out_that_a_node_was_lost() -> None:
    state = State()
    happens(state, "task.failed", 10)
    happens(state, "node.down")
    happens(state, "task.failed", EVENTS_MAX + 50)
    first = 10 + 1 + 50 + 1
    assert remembered(state) == [11, *range(first, first + EVENTS_MAX)]
    restored = snapshots.restored(snapshots.chunks(state))
    assert (restored.lasting, restored.events) == (state.lasting, state.events)


def test_what_lasts_is_bounded_too() -> None:
    state = State()
    happens(state, "node.down", EVENTS_LASTING_MAX + EVENTS_MAX + 7)
    assert remembered(state) == list(range(8, EVENTS_LASTING_MAX + EVENTS_MAX + 8))


@pytest.mark.parametrize("rules", [2, 3])
def test_deleted_previews_do_not_push_out_the_events_of_nodes_and_other_apps(rules: int) -> None:
    state = State(rules=rules)
    command = ApplyApp(environment="default", spec=an_app_spec(a_service_spec()))
    apply(state, Entry(command=command, now=NOW, author="ann"), 1)
    happens(state, "node.down")
    kept = remembered(state) if rules == 3 else []

    happens(state, "app.deleted", EVENTS_LASTING_MAX + EVENTS_MAX, app="preview")

    end = state.events_seen + 1
    first = end - EVENTS_LASTING_MAX - EVENTS_MAX + len(kept)
    assert remembered(state) == [*kept, *range(first, end)]
    assert snapshots.restored(snapshots.chunks(state)).lasting == state.lasting


def test_a_recent_deletion_outlasts_old_events() -> None:
    state = State()
    happens(state, "node.down", EVENTS_LASTING_MAX)
    happens(state, "app.deleted", app="shop")
    happens(state, "node.down", EVENTS_MAX + 6)
    assert remembered(state) == list(range(8, EVENTS_LASTING_MAX + EVENTS_MAX + 8))
