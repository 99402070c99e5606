"""Searching files of output: what is found, in which order, and within which limits."""

import asyncio
import gzip
import json
import os
import re
import select
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from unittest.mock import Mock

import pytest

from agent.runtime import log_patterns, log_search
from agent.runtime.base import LogFile
from agent.runtime.fake import FakeRuntime
from agent.runtime.log_patterns import fixed, stored
from agent.runtime.log_search import Request, search
from agent.search import search_logs
from orb.clock import SystemClock
from orb.ids import TaskId
from orb.system_calls import pidfd_open
from orb.v1 import agent_pb2 as pb
from tests.agent.fake_link import FakeExchange


def of_docker(*lines: tuple[int, str]) -> bytes:
    """As the engine writes it; the first is the second of the day."""
    return b"".join(
        json.dumps(
            {"log": f"{text}\n", "stream": "stderr", "time": f"2024-05-01T12:00:{second:02}.5Z"},
            separators=(",", ":"),
            ensure_ascii=False,
        ).encode()
        + b"\n"
        for second, text in lines
    )


def of_supervisor(*lines: tuple[int, str]) -> bytes:
    return "".join(f"{at} o {text}\n" for at, text in lines).encode()


def wanted(*paths: Path, pattern: str = "x", is_json: bool = False, **fields: int) -> Request:
    return {
        "pattern": pattern,
        "ignore_case": False,
        "since": 0,
        "limit": 1_000,
        "files": [
            {"task": number, "path": str(path), "is_json": is_json}
            for number, path in enumerate(paths, start=1)
        ],
        **fields,
    }  # type: ignore[typeddict-item]


def texts(request: Request) -> Sequence[str]:
    return [line.text for line in search(request)]


def test_lines_of_several_tasks_come_in_the_order_of_time(tmp_path: Path) -> None:
    first, second = tmp_path / "a", tmp_path / "b"
    first.write_bytes(of_supervisor((1, "x1"), (3, "x3"), (3, "x3 again"), (4, "other")))
    second.write_bytes(of_supervisor((2, "x2"), (5, "x5")))

    found = search(wanted(first, second))

    assert [(line.task, line.at, line.stream, line.text) for line in found] == [
        (1, 1, "stdout", "x1"),
        (2, 2, "stdout", "x2"),
        (1, 3, "stdout", "x3"),
        (1, 3, "stdout", "x3 again"),
        (2, 5, "stdout", "x5"),
    ]


def test_older_files_are_searched_too_also_compressed_ones(tmp_path: Path) -> None:
    (tmp_path / "log").write_bytes(of_docker((30, "newest <x>")))
    (tmp_path / "log.1").write_bytes(of_docker((20, "older x")))
    (tmp_path / "log.2.gz").write_bytes(gzip.compress(of_docker((10, 'oldest "x"'), (11, "é x"))))

    found = search(wanted(tmp_path / "log", is_json=True))

    assert [line.text for line in found] == ['oldest "x"', "é x", "older x", "newest <x>"]
    assert (found[0].at % 60_000, found[0].stream) == (10_500, "stderr")


def test_only_the_newest_lines_are_kept(tmp_path: Path) -> None:
    (tmp_path / "log").write_bytes(of_supervisor(*((at, f"x{at}") for at in range(50, 100))))
    (tmp_path / "log.1").write_bytes(of_supervisor(*((at, f"x{at}") for at in range(50))))

    assert texts(wanted(tmp_path / "log", limit=3)) == ["x97", "x98", "x99"]
    assert texts(wanted(tmp_path / "log", since=98)) == ["x98", "x99"]
    assert len(texts(wanted(tmp_path / "log"))) == 100


def test_lines_across_the_borders_of_blocks_are_whole(tmp_path: Path) -> None:
    lines = [(at, f"x{at} " + "y" * (at % 97)) for at in range(40_000)]
    content = of_supervisor(*lines)[:-1]  # the last one is being written
    (tmp_path / "log").write_bytes(content)

    assert len(content) > 2 * log_search.BLOCK_BYTES
    for pattern in ("x", "[x]"):
        found = texts(wanted(tmp_path / "log", pattern=pattern, limit=len(lines)))
        assert found == [text for _, text in lines]


def test_damaged_lines_and_missing_files_are_passed_over(tmp_path: Path) -> None:
    (tmp_path / "log").write_bytes(b"x\n{x}\n" + of_docker((1, "x")) + b"\0x\n")

    assert texts(wanted(tmp_path / "log", tmp_path / "gone", is_json=True)) == ["x"]


@pytest.mark.parametrize(
    ("pattern", "texts"),
    [
        ("ERROR", ["ERROR"]),
        (r"status=5\d\d", ["status=5"]),
        (r"a\.b", ["a.b"]),
        ("tim(e)? out", [" out"]),
        ("(?i)Foo", ["foo"]),
        ("ab*cde", ["cde"]),
        ("[abc]hello", ["hello"]),
        ("foo|barbar", ["foo", "barbar"]),
        ("foo|[0-9]", []),
        (r"\x41BC", []),
        ('say "hi', ["say "]),
        ("(?x) a b", []),
        (".*", []),
    ],
)
def test_the_texts_of_which_every_match_has_one_are_found(pattern: str, texts: list[str]) -> None:
    assert fixed(re.compile(pattern)) == tuple(text.encode() for text in texts)


TEXTS = [
    'said "no": C:\\new\\table <b>&amp;</b>',
    "took 1234 ms, status=503",
    "took 12 ms, status=200",
    "blåbærsyltetøy 日本語 \u2028 \ufffd \x1b[31mred\x1b[0m",
    "tab\there  and  there",
    "ERROR Error error",
    "aab aaab ab b",
    "10.0.0.1 - - [01/May/2024] GET /a?b=c#d 200",
    "{}()[]*+?^$|",
    "",
]
PATTERNS = [
    *(r"\d{4}", r"\d\d\d ms", r"took [1-9]\d{3,} ms", r"5\d\d$", "^took", r"\bno\b", r"\Aa+b\Z"),
    *('"no"', r"C:\\new", r"[\\]t", "<b>", "[<]/b", "&amp", r"<\w>&\w+;<", r'[^ ]"', r'"[^"]*"'),
    *(
        "bl.b.rsyltet.y",
        "blå",
        "ø+y",
        "BLÅ",
        r"\w{14}",
        "日.語",
        "\u2028",
        "\ufffd",
        ". .+red",
        "[^a]{3}m",
    ),
    *(r"tab\there", r"tab\shere", r"tab.here", r"\s\s+and", r"here\W+there", r"\S{10}", r"\t"),
    *("(?i)error$", "(ERR|err)or", "(?:Err|FOO)(?P<or>or) ", "error|took", "(?=E)ERR", r"(.)\1b"),
    *(
        "a{2}b",
        "a{3,}b",
        "a{,1}b",
        "^a*?b",
        "^(a|b)+ ",
        "a++b",
        "(aa)+b",
        "(a{1,2}){2}b",
        "x?ab",
        "b{}",
    ),
    *(
        r"\d+\.\d+\.\d+\.\d+",
        r"\[.*\] [A-Z]+ /",
        r"[]\[]{2}",
        r"[^]]\]",
        r"\{\}",
        r"[*+?]{3}",
        r"\$\|",
    ),
    *(
        "",
        "x*",
        "a|",
        "(?x) took \\ ",
        "[[:a]",
        r"[\w.]+\?b=",
        r"[-a-c]{3}",
        r"\x61ab",
        "(?s).took",
    ),
]


@pytest.mark.parametrize("library", [log_patterns.LIBRARY, "there-is-none.so"])
@pytest.mark.parametrize("ignore_case", [False, True])
@pytest.mark.parametrize("is_json", [False, True])
@pytest.mark.filterwarnings("ignore:Possible nested set")
def test_exactly_the_lines_are_found_that_match(
    tmp_path: Path, *, is_json: bool, ignore_case: bool, library: str
) -> None:
    path = tmp_path / "log"
    numbered = list(enumerate(TEXTS))
    path.write_bytes(as_go_writes(numbered) if is_json else of_supervisor(*numbered))
    flags = re.IGNORECASE if ignore_case else 0

    for pattern in PATTERNS:
        request = wanted(path, pattern=pattern, is_json=is_json, ignore_case=ignore_case)
        found = [line.text for line in search(request, library)]
        assert (pattern, found) == (
            pattern,
            [text for text in TEXTS if re.search(pattern, text, flags)],
        )


def as_go_writes(lines: Sequence[tuple[int, str]]) -> bytes:
    """Like the engine, which writes more characters by their codes than Python does."""
    codes = {"<": "003c", ">": "003e", "&": "0026", "\u2028": "2028", "\ufffd": "fffd"}
    stored = of_docker(*lines).decode()
    return "".join(rf"\u{codes[one]}" if one in codes else one for one in stored).encode()


@pytest.mark.filterwarnings("ignore:Possible nested set")
def test_patterns_for_which_every_line_has_to_be_read_are_few() -> None:
    unclear = [pattern for pattern in PATTERNS if stored(re.compile(pattern)) is None]

    assert unclear == [
        *("\u2028", "\ufffd", "(?=E)ERR", r"(.)\1b", "b{}", "(?x) took \\ ", r"\x61ab"),
    ]


def test_escapes_of_newer_pythons_are_not_taken_for_characters() -> None:
    """Python 3.14 knows the first, and none the second yet."""
    assert stored(Mock(pattern=r"failed\z", flags=0)) == re.compile(b"failed")
    assert stored(Mock(pattern=r"failed\y", flags=0)) is None


def test_processes_share_the_files(tmp_path: Path) -> None:
    paths = [tmp_path / str(number) for number in range(7)]
    for number, path in enumerate(paths):
        path.write_bytes(of_supervisor((number, f"x{number}"), (number + 10, f"x{number + 10}")))
    request = wanted(*paths, limit=9)

    program = (  # a process without threads, as in the agent
        "import json, sys; from agent.runtime.log_search import search_together;"
        "json.dump(search_together(json.load(sys.stdin), processors=3), sys.stdout)"
    )
    found = subprocess.check_output(
        [sys.executable, "-c", program], input=json.dumps(request), text=True
    )
    assert json.loads(found) == [list(line) for line in search(request)]


def found_in(files: Sequence[LogFile], pattern: str) -> list[str]:
    request: Request = {
        "pattern": pattern,
        "ignore_case": False,
        "since": 0,
        "limit": 10,
        "files": [{"task": one.task, "path": one.path, "is_json": one.is_json} for one in files],
    }
    return [f"{line.stream} {line.text}" for line in search(request)]


# --- the agent's side -----------------------------------------------------------------------------


class OnDisk(FakeRuntime):
    """Has one file."""

    def __init__(self, path: Path) -> None:
        super().__init__(SystemClock())
        self._path = path

    async def log_files(self, tasks: Sequence[TaskId]) -> tuple[Sequence[LogFile], Sequence[str]]:
        return [LogFile(task, str(self._path), is_json=False) for task in tasks], []


def answer(runtime: FakeRuntime, **fields: object) -> list[pb.LogChunk]:
    """What the agent sends for a search."""

    async def story() -> list[pb.LogChunk]:
        exchange: FakeExchange[pb.LogChunk, pb.SendLogsReply] = FakeExchange()
        request = pb.StartSearch(stream=1, tasks=[7], limit=100, **fields)  # type: ignore[arg-type]
        async with asyncio.TaskGroup() as group:
            group.create_task(search_logs(runtime, exchange, request))
            while not exchange.finished:  # noqa: ASYNC110 - a real process answers
                await asyncio.sleep(0.01)
            exchange.said.put_nowait(pb.SendLogsReply())
        return exchange.sent

    return asyncio.run(story())


def test_an_agent_answers_with_lines_and_their_tasks(tmp_path: Path) -> None:
    (tmp_path / "log").write_bytes(of_supervisor((1, "one"), (2, "Two"), (3, "two")))

    assert answer(OnDisk(tmp_path / "log"), pattern="two", ignore_case=True) == [
        pb.LogChunk(
            lines=[
                pb.OutputLine(task=7, at=2, stream="stdout", text="Two"),
                pb.OutputLine(task=7, at=3, stream="stdout", text="two"),
            ]
        )
    ]


def test_an_agent_sends_the_newest_of_too_large_matches_without_a_gap_and_says_so(
    tmp_path: Path,
) -> None:
    large = ((at, "x" * 1_000_000) for at in range(2, 22))
    (tmp_path / "log").write_bytes(of_supervisor((1, "x"), *large))

    sent = answer(OnDisk(tmp_path / "log"), pattern="x")

    assert [line.at for chunk in sent for line in chunk.lines] == list(range(5, 22))
    assert sent[-1].error == "only its newest 16 MiB of matches are shown; there may be more"


def test_an_agent_says_why_it_cannot_search(tmp_path: Path) -> None:
    (tmp_path / "log").write_bytes(of_supervisor((1, "one")))

    [wrong] = answer(OnDisk(tmp_path / "log"), pattern="(")
    [without_files] = answer(FakeRuntime(SystemClock()), pattern="x")

    assert wrong.error.startswith("the pattern is wrong: ")
    assert without_files.error == "the fake runtime keeps no files that can be searched"


def has_ended(process: int) -> bool:
    """Whether a process has ended or does so now: the end takes a moment after its signal."""
    try:
        end = pidfd_open(process)
    except ProcessLookupError:
        return True
    try:
        return select.select([end], [], [], 10)[0] == [end]
    finally:
        os.close(end)


def test_no_process_searches_on_if_the_first_one_has_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "log").write_bytes(b"")
    other = "sleep 600 </dev/null >/dev/null 2>&1 &"
    tells = f"{other} echo '[1, 0, 7, \"stdout\", \"'$!'\"]'; exit 1"
    monkeypatch.setattr(log_search, "PROGRAM", ("sh", "-c", tells))

    found, _ = answer(OnDisk(tmp_path / "log"), pattern="x")
    assert has_ended(int(found.lines[0].text))


def test_a_carriage_return_ends_no_line(tmp_path: Path) -> None:
    (tmp_path / "a").write_bytes(of_supervisor((1, "10 %\r20 %\r30 %"), (2, "done")))
    assert texts(wanted(tmp_path / "a", pattern=".")) == ["10 %\r20 %\r30 %", "done"]


def test_a_long_line_is_found_as_a_whole(tmp_path: Path) -> None:
    """The engine stores it in pieces; a word may lie across their borders."""
    pieces = [json.dumps(text).encode() for text in ("a" * 16_382 + "ti", "meout " * 2_700, "b\n")]
    about = b',"stream":"stdout","time":"2024-05-01T12:00:20.5Z"}\n'
    long = b"".join(b'{"log":' + piece + about for piece in pieces)
    other = of_docker((10, "x" * 100)) * (log_search.BLOCK_BYTES // 170)
    text = "a" * 16_382 + "ti" + "meout " * 2_700 + "b"
    for before in (0, 1, len(long) // 3, len(long) // 2, len(long) + 10):
        after = of_docker((30, "y" * (log_search.BLOCK_BYTES - before)))
        (tmp_path / "log").write_bytes(other + long + after)
        assert texts(wanted(tmp_path / "log", pattern="timeout m", is_json=True)) == [text]
