"""`logs -f` after a change of the leader: each line once, whatever the servers say in between."""

from dataclasses import replace
from itertools import product

import pytest

from cli.received_log import ENDS_MAX, TASKS_MAX, ReceivedLog
from orb.cluster import LogLine
from tests.cli.fake_control import a_log_line


def shown(received: ReceivedLog, *lines: LogLine) -> list[str]:
    return [line.text for line in lines if received.is_new(line)]


def of_orb(text: str, second: int, stream: str = "orb") -> LogLine:
    return replace(a_log_line(text, second=second), stream=stream)


def test_a_word_of_the_servers_does_not_bring_the_last_line_again() -> None:
    received = ReceivedLog(None)
    last, away = a_log_line("last", second=1), of_orb("the agent is not connected", 9)
    assert shown(received, a_log_line("first"), last) == ["first", "last"]
    received.resume()
    assert shown(received, away, last, a_log_line("next", second=2)) == [away.text, "next"]
    assert received.since == a_log_line("next", second=2).time


def test_the_end_of_a_task_is_shown_once_and_hides_no_line_of_others() -> None:
    received = ReceivedLog(None)
    end = of_orb("--- the task on n1 has ended ---", 9, "end")
    assert shown(received, a_log_line("bye", second=1), end) == ["bye", end.text]
    received.resume()
    assert received.since == a_log_line("bye", second=1).time
    assert shown(received, end, a_log_line("other", second=2)) == ["other"]


def test_only_the_newest_ends_are_remembered() -> None:
    received = ReceivedLog(None)
    ends = [of_orb("end", second, "end") for second in range(ENDS_MAX + 1)]
    shown(received, *ends)
    assert shown(received, ends[-1], ends[0]) == ["end"]


def of_task(task: str, second: int) -> LogLine:
    return replace(a_log_line(f"{task}{second}", second=second), task=task)


def resumed(received: ReceivedLog, *stored: LogLine) -> list[str]:
    """What is shown of a new stream from nodes that have *stored* these lines."""
    received.resume()
    since = received.since or 0
    return shown(received, *(line for line in stored if line.time >= since))


def test_a_task_whose_clock_or_output_lags_loses_no_line() -> None:
    received = ReceivedLog(None)
    before = [of_task("a", 29), of_task("a", 30), of_task("b", 1)]
    shown(received, *before)
    stored = [*before, of_task("b", 2), of_task("a", 31)]
    assert resumed(received, *stored) == ["b2", "a31"]
    assert resumed(received, *stored, of_task("b", 3)) == ["b3"]


def test_a_task_that_has_long_been_silent_does_not_bring_all_output_again() -> None:
    received = ReceivedLog(None)
    shown(received, of_task("b", 0), of_task("a", 3_600))
    assert received.since == of_task("a", 3_480).time


def test_lines_are_shown_if_a_clock_is_set_back_after_the_interruption() -> None:
    received = ReceivedLog(None)
    shown(received, of_task("a", 30))
    assert resumed(received, of_task("a", 30), of_task("a", 31)) == ["a31"]
    assert shown(received, of_task("a", 5)) == ["a5"]


def test_lines_go_on_if_a_clock_was_set_back_before_the_interruption() -> None:
    received = ReceivedLog(None)
    before = [of_task("a", second) for second in (4, 6, 3_600, 5)]
    shown(received, *before)
    assert resumed(received, *before, of_task("a", 7)) == ["a7"]
    assert resumed(received, *before, of_task("a", 7), of_task("a", 8)) == ["a8"]


@pytest.mark.parametrize("seconds", [(1_000,), (3_500, 3_700, 1_000)])
def test_a_task_that_has_long_been_silent_goes_on_too(seconds: tuple[int, ...]) -> None:
    received = ReceivedLog(None)
    before = [*(of_task("a", second) for second in seconds), of_task("b", 3_600)]
    shown(received, *before)
    assert resumed(received, *before) == []
    assert shown(received, of_task("a", 900), of_task("a", 3_650)) == ["a900", "a3650"]


@pytest.mark.parametrize("is_older_server", [False, True])
def test_each_line_comes_once_whatever_the_clocks_of_nodes_say(*, is_older_server: bool) -> None:
    for behind_s, cut in product((0, 1, 119, 600), range(2, 8)):
        clocks = {"a": 1_000, "b": 1_000 - behind_s}
        lines = [of_task(task, clocks[task] + second) for second in range(4) for task in "ab"]
        received = ReceivedLog(None)
        shown(received, *lines[:cut])
        received.resume()
        since, own = received.since or 0, {} if is_older_server else received.task_since
        again = [line for line in lines if line.time >= own.get(line.task, since)]
        expected = [line for line in lines[cut:] if line in again or not is_older_server]
        assert shown(received, *again) == [line.text for line in expected]


def test_a_task_whose_clock_was_set_back_far_does_not_bring_all_its_output_again() -> None:
    received = ReceivedLog(None)
    shown(received, of_task("a", 3_000), of_task("a", 5), of_task("b", 3_600), of_task("c", 7))
    assert received.task_since == {"c": of_task("c", 7).time}


def test_a_forgotten_task_is_not_read_from_its_first_line_again() -> None:
    received = ReceivedLog(None)
    shown(received, of_orb("", 0, "origin"), *(of_task(str(n), n) for n in range(TASKS_MAX)))
    before = received.origin
    shown(received, of_task("one more", TASKS_MAX))
    assert (before is None, received.origin is None) == (False, True)
