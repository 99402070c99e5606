from collections.abc import Sequence
from dataclasses import replace

from controlplane.reconcilers.hopeless_tasks import HOPELESS_AFTER_MS, RETURN_SETTLE_MS
from controlplane.reconcilers.surplus_tasks import handover
from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.state.commands import Single, StopTasks
from controlplane.state.tables import Node, Release, Service, Task
from orb.ids import AppKey, Millis, TaskId
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus
from orb.spec import Port
from tests.factories import (
    NOW,
    a_node,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    an_app_spec,
)
from tests.reconcilers.seeing import LATER, seen_by

TWO_NODES = (a_node("n1"), a_node("n2"))
ONE = a_service(replicas=1)
UPDATED = a_service(replicas=1, release=2, revision=2)


def stopped(
    *tasks: Task, service: Service = ONE, nodes: Sequence[Node] = TWO_NODES, failed: bool = False
) -> list[Single]:
    releases = [_failed_release(service)] if failed else []
    return seen_by(handover, a_state_with(service, *nodes, *tasks, *releases))


def _failed_release(service: Service) -> Release:
    return Release(
        app=AppKey("default", "shop"),
        number=service.release,
        spec=an_app_spec(a_service_spec()),
        author="test",
        at=NOW,
        reason="",
        status=ReleaseStatus.FAILED,
        status_since=NOW,
    )


def stop(task: int, why: str, successor: int = 0) -> list[Single]:
    return [StopTasks(tasks=(TaskId(task),), reason=why, successor=successor)]


def test_a_single_task_stays() -> None:
    assert stopped(a_task(1, node="n1")) == []


def test_of_two_equal_copies_the_one_that_is_ready_longest_stays() -> None:
    younger, older = a_task(1, node="n1", since=Millis(NOW + 1)), a_task(2, node="n2", since=NOW)
    assert stopped(younger, older) == stop(1, "another copy of the replica serves")


def test_of_two_equal_copies_the_one_with_fewer_of_its_service_around_it_stays() -> None:
    older, younger = a_task(1, node="n1"), a_task(2, node="n2", since=Millis(NOW + 1))
    other = a_task(3, "web/2", node="n1")
    assert stopped(older, younger, other, service=a_service(replicas=2)) == stop(
        1, "another copy of the replica serves"
    )


def test_a_copy_that_does_not_serve_yet_is_superfluous_too() -> None:
    assert stopped(a_task(1, node="n1"), a_task(2)) == stop(2, "another copy of the replica serves")


def test_copies_wait_until_the_node_that_came_back_has_answered_for_a_while() -> None:
    for since, decided in (
        (LATER - RETURN_SETTLE_MS + 1, []),
        (LATER - RETURN_SETTLE_MS, stop(2, "another copy of the replica serves")),
    ):
        nodes = (a_node("n1", status_since=Millis(since)), a_node("n2"))
        tasks = (a_task(1, node="n1", since=NOW), a_task(2, node="n2", since=Millis(NOW + 1)))
        assert stopped(*tasks, nodes=nodes) == decided


def test_a_copy_on_a_suspect_node_is_kept_for_its_return() -> None:
    nodes = (a_node("n1", status=NodeStatus.SUSPECT), a_node("n2"))
    assert stopped(a_task(1, node="n1"), a_task(2, node="n2"), nodes=nodes) == []


def test_while_none_serves_all_are_kept() -> None:
    assert stopped(a_task(1, node="n1", ready=False), a_task(2)) == []


def test_of_copies_that_never_serve_one_is_enough_after_a_while() -> None:
    first = a_task(1, node="n1", ready=False, since=NOW)
    for since, decided in (
        (Millis(LATER - HOPELESS_AFTER_MS + 1), []),
        (Millis(LATER - HOPELESS_AFTER_MS), stop(2, "another copy of the replica is no worse")),
    ):
        assert stopped(first, a_task(2, node="n2", ready=False, since=since)) == decided


def test_that_also_holds_while_an_older_revision_serves() -> None:
    nodes = (a_node("n1", availability=Availability.DRAINING), a_node("n2"))
    old, new = a_task(1, node="n2"), a_task(2, node="n1", revision=2, ready=False, since=NOW)
    for since, decided in (
        (Millis(LATER - HOPELESS_AFTER_MS + 1), []),
        (Millis(LATER - HOPELESS_AFTER_MS), stop(2, "another copy of the replica is no worse")),
    ):
        moved = a_task(3, node="n2", revision=2, ready=False, since=since)
        assert stopped(old, new, moved, service=UPDATED, nodes=nodes) == decided


def test_a_copy_that_has_just_become_ready_is_better_than_one_that_never_does() -> None:
    slow = replace(a_task(2, node="n2", since=NOW), ready_since=Millis(LATER - 100))
    spec = a_service_spec(task=replace(a_task_spec(), ports=(Port(target=80),)))
    never = a_task(1, node="n1", ready=False, since=NOW)
    assert stopped(never, slow, service=a_service(spec=spec)) == stop(
        1, "another copy of the replica is no worse"
    )


def test_what_has_no_node_yet_gives_way_to_a_newer_revision() -> None:
    old, new = a_task(1), a_task(2, revision=2)
    assert stopped(old, new, service=UPDATED) == stop(1, "update to release 2", successor=2)
    assert stopped(old, new, service=UPDATED, failed=True) == []


def test_a_task_made_after_the_release_stays_though_the_clock_went_back_since() -> None:
    """Else `drain` would make it again at once, and again."""
    ahead = Millis(LATER + 60_000)
    service = replace(UPDATED, since=ahead, created_at=Millis(NOW - 1))
    release = replace(_failed_release(UPDATED), status=ReleaseStatus.ROLLING, at=ahead)
    serving = replace(a_task(1, node="n1", since=ahead), served_since=ahead)
    new = a_task(2, revision=2, created_at=ahead)
    before, after = a_task(0, created_at=NOW), a_task(3, created_at=NOW)
    state = a_state_with(service, release, *TWO_NODES, before, serving, new, after)
    assert seen_by(handover, state) == stop(0, "update to release 2", successor=2)


def test_what_does_not_serve_gives_way_to_its_own_revision_only() -> None:
    old, new = a_task(1, node="n1", ready=False), a_task(2, node="n2", ready=False, revision=2)
    assert stopped(old, new, service=UPDATED) == []


def test_an_old_task_stops_when_the_new_one_serves() -> None:
    old, new = a_task(1, node="n1"), a_task(2, node="n2", revision=2)
    assert stopped(old, new, service=UPDATED) == stop(1, "update to release 2", successor=2)


def test_an_old_task_serves_until_the_new_one_is_proven() -> None:
    old = a_task(1, node="n1")
    starting = a_task(2, node="n2", revision=2, ready=False)
    assert stopped(old, starting, service=UPDATED) == []
    unproven = a_task(2, node="n2", revision=2, since=Millis(LATER - PROVE_MS + 1))
    assert stopped(old, unproven, service=UPDATED) == []
    proven = a_task(2, node="n2", revision=2, since=Millis(LATER - PROVE_MS))
    assert stopped(old, proven, service=UPDATED) == stop(1, "update to release 2", successor=2)


def test_a_port_that_answers_for_a_moment_proves_no_new_revision() -> None:
    spec = a_service_spec(task=replace(a_task_spec(), ports=(Port(target=80),)))
    service = a_service(spec=spec, release=2, revision=2)
    old, other = a_task(1, node="n1"), a_task(3, "web/2", node="n2", revision=2)
    answering = a_task(2, node="n2", revision=2, since=Millis(LATER - 100))
    assert stopped(old, answering, service=service) == []
    assert stopped(old, answering, other, service=service) == stop(
        1, "update to release 2", successor=2
    )


def test_when_the_release_has_failed_the_old_task_stays_and_the_new_one_goes() -> None:
    old, new = a_task(1, node="n1"), a_task(2, node="n2", revision=2, ready=False)
    assert stopped(old, new, service=UPDATED, failed=True) == stop(2, "release 2 has failed")


def test_a_release_that_somebody_has_replaced_is_not_said_to_have_failed() -> None:
    old, new = a_task(1, node="n1"), a_task(2, node="n2", revision=2, ready=False)
    replaced = replace(_failed_release(UPDATED), status=ReleaseStatus.SUPERSEDED)
    newest = replace(UPDATED, release=3, revision=3, opened=1)
    failed = _failed_release(newest)
    state = a_state_with(newest, *TWO_NODES, old, new, replaced, failed)
    assert seen_by(handover, state) == stop(2, "release 2 was replaced")


def test_a_task_on_a_draining_node_stops_when_its_replacement_serves() -> None:
    nodes = (a_node("n1", availability=Availability.DRAINING), a_node("n2"))
    waiting = a_task(2, node="n2", ready=False)
    assert stopped(a_task(1, node="n1"), waiting, nodes=nodes) == []
    assert stopped(a_task(1, node="n1"), a_task(2, node="n2"), nodes=nodes) == stop(
        1, "moved off n1"
    )


def test_the_new_revision_on_a_draining_node_is_better_than_the_old_one_elsewhere() -> None:
    nodes = (a_node("n1", availability=Availability.DRAINING), a_node("n2"))
    new, old = a_task(1, node="n1", revision=2), a_task(2, node="n2")
    assert stopped(new, old, service=UPDATED, nodes=nodes) == stop(
        2, "update to release 2", successor=2
    )
