"""Lines of a container's output, of the pieces that the engine sends."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import Any, cast

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.logs import INCOMPLETE, PIECE_BYTES, log_lines
from agent.runtime.log_search import CUT, LINE_BYTES_MAX, cut


class Engine:
    """Has lines of (nanosecond, stream, text) and answers as the Docker Engine does."""

    def __init__(self, *lines: tuple[int, str, str], tty: bool = False, end: str = "\n") -> None:
        self.tty = tty
        self.pieces: list[tuple[int, int, bytes]] = []
        for number, (at, stream, text) in enumerate(lines, 1):
            data = (text + (end if number == len(lines) else "\n")).encode()
            for start in range(0, len(data), PIECE_BYTES):
                piece = data[start : start + PIECE_BYTES]
                self.pieces.append((at, 1 if stream == "stdout" else 2, piece))

    async def open(self, _: str, path: str, query: dict[str, str], body: None) -> Any:
        del path, body
        pieces = self.pieces
        if query["tail"] != "all":
            pieces = pieces[len(pieces) - min(len(pieces), int(query["tail"])) :]
        since = query.get("since", "1767323045.000000000")
        seconds, _, fraction = since.partition(".")
        after = (int(seconds) - 1767323045) * 10**9 + int(fraction.ljust(9, "0"))
        reader = asyncio.StreamReader()
        for at, stream, piece in pieces:
            if at >= after:
                data = f"2026-01-02T03:04:05.{at:09}Z ".encode() + piece
                head = b"" if self.tty else bytes([stream, 0, 0, 0]) + len(data).to_bytes(4, "big")
                reader.feed_data(head + data)
        reader.feed_eof()
        return reader, Writer()


class Writer:
    def close(self) -> None:
        """Nothing is open."""

    async def wait_closed(self) -> None:
        """Nothing is open."""


def lines_of(
    engine: Engine, *, tail: int | None = None, since: int | None = None, follow: bool = False
) -> Sequence[tuple[str, str]]:
    async def read() -> Sequence[tuple[str, str]]:
        asked = {"tty": engine.tty, "tail": tail, "since": since, "follow": follow}
        lines: AsyncIterator[Any] = log_lines(cast("Any", engine), "id", **cast("Any", asked))
        return [(line.stream, line.text) async for line in lines]

    return asyncio.run(read())


LONG = "é" + "x" * (5 * PIECE_BYTES // 2)


@pytest.mark.parametrize("tty", [False, True])
@pytest.mark.parametrize("follow", [False, True])
def test_a_long_line_is_one_line_however_it_is_asked_for(*, tty: bool, follow: bool) -> None:
    exact = "y" * PIECE_BYTES
    engine = Engine((1, "stdout", "a"), (2, "stdout", LONG), (3, "stdout", exact), tty=tty)
    texts = [("stdout", text) for text in ("a", LONG, exact)]

    assert lines_of(engine, follow=follow) == texts
    for tail in (0, 1, 2, 3, 9):
        assert lines_of(engine, tail=tail, follow=follow) == texts[len(texts) - min(3, tail) :]


def test_lines_of_two_streams_do_not_mix() -> None:
    engine = Engine((1, "stdout", LONG), (2, "stderr", "oops"))
    first, *others = engine.pieces
    engine.pieces = [first, others.pop(), *others]

    assert lines_of(engine) == [("stderr", "oops"), ("stdout", LONG)]


def test_a_line_that_is_too_long_is_marked_as_cut() -> None:
    engine = Engine((1, "stdout", "z" * 3 * LINE_BYTES_MAX), (2, "stdout", "b"))

    assert lines_of(engine) == [("stdout", "z" * LINE_BYTES_MAX + CUT), ("stdout", "b")]


def test_equal_lines_all_come_also_those_of_one_nanosecond() -> None:
    engine = Engine(*((1, "stdout", "retry"),) * 5)

    assert [len(lines_of(engine, tail=tail)) for tail in (1, 3, 9)] == [1, 3, 5]


def test_the_last_lines_come_also_if_the_clock_was_set_back() -> None:
    times = {"a": 100, "b": 101, "c": 102, "d": 50, "e": 51}
    engine = Engine(*((at, "stdout", text) for text, at in times.items()))

    found = ["".join(text for _, text in lines_of(engine, tail=tail)) for tail in (1, 2, 3, 4, 5)]
    assert found == ["e", "de", "cde", "bcde", "abcde"]


def test_a_line_without_an_end_is_shown() -> None:
    assert lines_of(Engine((1, "stdout", "a"), (2, "stdout", "$ "), end=""), tail=1) == [
        ("stdout", "$ ")
    ]


@pytest.mark.parametrize("text", [LONG, "y" * PIECE_BYTES, "z" * 2 * LINE_BYTES_MAX], ids=len)
def test_a_long_line_of_the_driver_local_ends_without_its_line_break(text: str) -> None:
    engine = Engine((1, "stdout", text), (2, "stdout", "next"))
    at, stream, last = engine.pieces[-2]
    engine.pieces[-2] = (at, stream, last.removesuffix(b"\n"))

    texts = [("stdout", cut(text)), ("stdout", "next")]
    assert (lines_of(engine), lines_of(engine, tail=1)) == (texts, texts[1:])


@pytest.mark.parametrize("tty", [False, True])
@pytest.mark.parametrize("invalid", [1, 2, PIECE_BYTES])
def test_pieces_in_which_the_engine_has_replaced_bytes_are_joined(
    invalid: int, *, tty: bool
) -> None:
    piece = "x" * (PIECE_BYTES - invalid) + "\N{REPLACEMENT CHARACTER}" * invalid
    engine = Engine((1, "stdout", "end"), (2, "stdout", "next"), tty=tty)
    engine.pieces[:0] = [(1, 1, piece.encode())] * 5

    texts = [("stdout", piece * 5 + "end"), ("stdout", "next")]
    assert (lines_of(engine), lines_of(engine, tail=2)) == (texts, texts)


def test_pieces_of_a_terminal_may_have_their_own_times() -> None:
    engine = Engine((1, "stdout", LONG), tty=True)
    engine.pieces = [(at, 1, piece) for at, (_, _, piece) in enumerate(engine.pieces)]

    assert lines_of(engine) == [("stdout", LONG)]


class Stopping(Engine):
    """Only its first answer has the last line."""

    async def open(self, _: str, path: str, query: dict[str, str], body: None) -> Any:
        answer = await super().open(_, path, query, body)
        del self.pieces[1:]
        return answer


@pytest.mark.parametrize("tty", [False, True])
@pytest.mark.parametrize("tail", [None, 9])
def test_output_that_stops_early_is_a_failure(tail: int | None, *, tty: bool) -> None:
    with pytest.raises(RuntimeFailure, match=INCOMPLETE):
        lines_of(Stopping((1, "stdout", "a"), (2, "stdout", "b"), tty=tty), tail=tail)
