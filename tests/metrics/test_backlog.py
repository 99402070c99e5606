"""Of an empty queue nobody can tell how many replicas keep it empty."""

from controlplane.metrics.backlog import FORGET_MS, KEPT_UP_MS, Backlog
from orb.ids import Millis


def test_fewer_replicas_are_tried_in_smaller_steps_above_those_that_were_not_enough() -> None:
    backlog, now = Backlog(), Millis(10 * FORGET_MS)
    assert backlog.least(now, amount=900, target=100, replicas=2) == 0
    assert [backlog.least(now, 0, 100, count) for count in (9, 6, 4, 3)] == [6, 4, 3, 3]

    later = Millis(now + FORGET_MS + 1)
    assert [backlog.least(later, 0, 100, count) for count in (3, 2)] == [2, 2]
    assert backlog.least(Millis(later + FORGET_MS + 1), 0, 100, 2) == 0


def test_replicas_that_came_for_another_reason_say_nothing_of_the_queue() -> None:
    backlog = Backlog()
    backlog.least(Millis(0), amount=100, target=100, replicas=2)

    assert backlog.least(Millis(1), amount=0, target=100, replicas=9) == 0


def kept_after(*amounts: int, pause_ms: int) -> int:
    """How many of 12 replicas stay, after 2 were too few and 4 have met these *amounts*."""
    backlog, now = Backlog(), Millis(10 * FORGET_MS)
    backlog.least(now, amount=900, target=100, replicas=2)
    backlog.least(now, amount=0, target=100, replicas=4)
    for amount in amounts:
        backlog.least(Millis(now + pause_ms), amount, target=100, replicas=4)
    return backlog.least(Millis(now + pause_ms), amount=0, target=100, replicas=12)


def test_a_batch_does_not_prove_that_replicas_which_have_kept_up_are_too_few() -> None:
    assert [
        kept_after(0, 2_000, pause_ms=KEPT_UP_MS),
        kept_after(0, 2_000, 1_900, pause_ms=KEPT_UP_MS),
        kept_after(300, 380, 460, pause_ms=KEPT_UP_MS),  # a queue that grows steadily
        kept_after(0, 2_000, pause_ms=10_000),  # these replicas have never kept up
    ] == [7, 7, 8, 8]
