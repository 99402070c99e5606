"""A stream that broke goes on: each line once, also equal ones of one moment."""

from itertools import product

from orb.resumable_stream import ReceivedLines


def read(had: ReceivedLines[str], *lines: tuple[int, str]) -> list[tuple[int, str]]:
    return [(at, text) for at, text in lines if had.is_new(text, at)]


def test_equal_lines_of_one_moment_are_as_many_as_were_written() -> None:
    lines = ((1, "tick"), (1, "tick"), (1, "tick"), (2, "tick"))
    assert read(ReceivedLines(), *lines) == list(lines)


def test_what_comes_again_after_a_break_is_left_out_and_nothing_else() -> None:
    had: ReceivedLines[str] = ReceivedLines()
    read(had, (1, "a"), (2, "tick"), (2, "tick"))
    assert had.since == 2
    had.resume()
    again = ((2, "tick"), (2, "tick"), (2, "tick"), (2, "b"), (3, "tick"))
    assert read(had, *again) == [(2, "tick"), (2, "b"), (3, "tick")]
    had.resume()
    assert read(had, (3, "tick"), (4, "tick")) == [(4, "tick")]


def test_a_second_break_before_all_has_come_again_costs_and_doubles_nothing() -> None:
    had: ReceivedLines[str] = ReceivedLines()
    read(had, (1, "a"), (1, "b"))
    had.resume()
    assert read(had, (1, "a")) == []
    had.resume()
    assert read(had, (1, "a"), (1, "b"), (1, "c")) == [(1, "c")]


def test_lines_that_come_again_late_are_left_out_too() -> None:
    had: ReceivedLines[str] = ReceivedLines()
    read(had, (1, "a"), (2, "b"))
    had.resume()
    assert read(had, (3, "c"), (2, "b"), (2, "d")) == [(3, "c"), (2, "d")]


def test_in_any_order_of_times_it_gets_the_rest_of_the_new_stream() -> None:
    for times, cut in product(product(range(3), repeat=5), range(1, 6)):
        lines = [(at, str(number)) for number, at in enumerate(times)]
        had: ReceivedLines[str] = ReceivedLines()
        read(had, *lines[:cut])
        had.resume()
        again = [line for line in lines if line[0] >= times[cut - 1]]
        assert read(had, *again) == [line for line in again if line in lines[cut:]]


def test_also_if_the_stream_has_all_lines_after_its_first() -> None:
    """Newer Docker Engines only look for the first line that is not before the start."""
    for times, cut in product(product(range(3), repeat=5), range(1, 6)):
        lines = [(at, str(number)) for number, at in enumerate(times)]
        had: ReceivedLines[str] = ReceivedLines()
        read(had, *lines[:cut])
        had.resume()
        first = next(number for number, at in enumerate(times) if at >= times[cut - 1])
        assert read(had, *lines[first:]) == lines[cut:]


def test_an_earlier_line_is_new_if_nothing_was_repeated_before_it() -> None:
    had: ReceivedLines[str] = ReceivedLines()
    read(had, (9, "a"))
    had.resume()
    assert read(had, (1, "b"), (9, "c")) == [(1, "b"), (9, "c")]
