"""What tasks write goes to a collector: all of it, and by name."""

import asyncio
import json
import os
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import grpc
import pytest

from agent.log_forwarding import (
    MESSAGE_BYTES,
    REFUSALS_MAX,
    ROTATED,
    SKIPPED,
    TOLD_FOR_S,
    TOLD_MAX,
    Forwarding,
    forward_to,
)
from agent.log_tail import READ_BYTES, START, Place, Tail
from agent.runtime.base import LogFile
from agent.runtime.fake import FakeRuntime
from orb.clock import SystemClock
from orb.concurrency import run_until_first_ends
from orb.errors import InvalidInput, Unavailable
from orb.ids import Millis, NodeName, ReplicaKey, TaskId
from orb.otlp import Attributes, Exhausted, Failed, Written
from tests.factories import a_replica_key
from tests.receiver import Receiver, pairs, receiving
from tests.serving import until
from tests.virtual_time import LoopClock, run

WEB, DB = TaskId(1), TaskId(2)
TASKS = {WEB: a_replica_key("web/1"), DB: a_replica_key("db/1")}


def stored(*texts: str) -> str:
    return "".join(f"{number} o {text}\n" for number, text in enumerate(texts))


def texts(lines: Sequence[Written]) -> list[str]:
    return [line.text for line in lines]


Make = Callable[..., Tail]


@pytest.fixture
def a_tail() -> Iterator[Make]:
    with ExitStack() as tails:

        def make(path: Path, place: Place | None = START, *, is_json: bool = False) -> Tail:
            tail = Tail(LogFile(WEB, str(path), is_json=is_json), place)
            tails.callback(tail.close)
            return tail

        yield make


def test_a_line_is_read_once_and_whole(tmp_path: Path, a_tail: Make) -> None:
    path = tmp_path / "output.log"
    tail = a_tail(path)
    assert tail.read() == []
    path.write_text("5 e a\rb\n7 o half")
    assert tail.read() == [Written(Millis(5), "stderr", "a\rb")]
    with path.open("a") as file:
        file.write(" a line\n")
    assert tail.read() == [Written(Millis(7), "stdout", "half a line")]
    assert tail.read() == []


def test_nothing_is_lost_when_files_are_renamed_or_removed(tmp_path: Path, a_tail: Make) -> None:
    path, older = tmp_path / "output.log", tmp_path / "output.log.1"
    path.write_text(stored("a"))
    tail = a_tail(path)
    assert texts(tail.read()) == ["a"]
    with path.open("a") as file:
        file.write(stored("b"))
    path.rename(older)
    path.write_text(stored("c"))
    assert [texts(tail.read()), texts(tail.read())] == [["b"], ["c"]]
    with path.open("a") as file:
        file.write(stored("d"))
    path.unlink()
    assert [texts(tail.read()), texts(tail.read())] == [["d"], []]


def test_files_that_were_begun_and_renamed_since_the_last_look_are_read_too(
    tmp_path: Path, a_tail: Make
) -> None:
    path = tmp_path / "output.log"
    path.write_text(stored("a"))
    tail = a_tail(path)
    assert texts(tail.read()) == ["a"]
    for text in ("b", "c", "d"):
        turn(path)
        path.write_text(stored(text))
    assert [texts(tail.read()) for _ in range(4)] == [["b"], ["c"], ["d"], []]
    assert [texts(a_tail(path).read()), texts(a_tail(path, Place(1, 2)).read())] == [["a"], ["a"]]


def turn(path: Path) -> None:
    """Rename the files of an output as their writer does."""
    for number in (2, 1):
        older = path.with_name(f"{path.name}.{number}")
        if older.exists():
            older.rename(path.with_name(f"{path.name}.{number + 1}"))
    path.rename(path.with_name(f"{path.name}.1"))


def test_reading_goes_on_where_it_ended_also_in_the_older_file(
    tmp_path: Path, a_tail: Make
) -> None:
    path, older = tmp_path / "output.log", tmp_path / "output.log.1"
    path.write_text(stored("a", "b"))
    place = Place(path.stat().st_ino, len(stored("a")))
    path.rename(older)
    path.write_text(stored("c"))
    tail = a_tail(path, place)
    assert [texts(tail.read()), texts(tail.read())] == [["b"], ["c"]]
    assert texts(a_tail(path, tail.place).read()) == []
    latest = a_tail(path, None)
    with path.open("a") as file:
        file.write(stored("d"))
    assert texts(latest.read()) == ["d"]


def test_files_of_an_engine_are_read_and_endless_lines_are_passed_over(
    tmp_path: Path, a_tail: Make
) -> None:
    path = tmp_path / "container-json.log"
    entry = {"log": "hello\n", "stream": "stdout", "time": "1970-01-01T00:00:01.5Z"}
    path.write_text("x" * READ_BYTES + "\n" + json.dumps(entry) + "\n")
    tail = a_tail(path, is_json=True)
    assert tail.read() == [Written(Millis(1_500), "stdout", "hello")]
    assert tail.read() == []


def test_lines_after_a_very_long_one_are_read_also_in_an_older_file(
    tmp_path: Path, a_tail: Make
) -> None:
    path = tmp_path / "output.log"
    path.write_text(stored("x" * 3 * READ_BYTES, "after"))
    turn(path)
    path.write_text(stored("newer"))
    tail = a_tail(path)
    assert [text[:5] for _ in range(6) for text in texts(tail.read())] == [
        "xxxxx",
        "after",
        "newer",
    ]


@pytest.mark.parametrize("rest", ["x", "5 e looks like a line", "x" * 2 * READ_BYTES], ids=len)
def test_a_line_that_is_cut_says_so_and_its_rest_is_no_line(
    tmp_path: Path, a_tail: Make, rest: str
) -> None:
    path, kept = tmp_path / "output.log", "x" * (READ_BYTES - len("0 o "))
    path.write_text(stored(kept + rest, "after"))
    tail = a_tail(path)
    assert [text.removeprefix(kept) for text in texts(tail.read())] == [
        " [cut: the line is longer than 256 KiB]"
    ]
    assert [texts(a_tail(path, tail.place).read()), texts(tail.read())] == [["after"]] * 2


class Files(FakeRuntime):
    """A runtime with files in a folder."""

    def __init__(self, folder: Path) -> None:
        super().__init__(SystemClock())
        self.folder = folder

    def path(self, task: TaskId) -> Path:
        return self.folder / f"{task}.log"

    async def log_files(self, tasks: Sequence[TaskId]) -> tuple[Sequence[LogFile], Sequence[str]]:
        found = [task for task in tasks if self.path(task).exists()]
        return [LogFile(task, str(self.path(task)), is_json=False) for task in found], []


class Kept:
    """A collector that keeps what it takes; first it answers with *errors*."""

    waited_s = 0.0

    def __init__(self, *errors: Exception) -> None:
        self.errors = list(errors)
        self.lines: dict[str, list[str]] = {}
        self.sources: list[Attributes] = []

    async def logs(self, written: Sequence[tuple[Attributes, Sequence[Written]]]) -> None:
        if self.errors:
            raise self.errors.pop(0)
        for source, lines in written:
            self.sources.append(source)
            self.lines.setdefault(source["service.name"], []).extend(texts(lines))

    async def metrics(self, *_: object) -> None:
        raise AssertionError("nobody sends metrics here")

    async def close(self) -> None:
        return None


class Quick(SystemClock):
    """It does not wait long."""

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(min(seconds, 0.01))

    def monotonic(self) -> float:
        return super().monotonic() * 1_000


def forwarded(
    folder: Path,
    collector: Kept,
    story: Callable[[dict[TaskId, ReplicaKey]], Awaitable[None]],
    tasks: Mapping[TaskId, ReplicaKey] = TASKS,
) -> None:
    """Run *story* beside an agent that sends the output of *tasks*."""

    async def run() -> None:
        here = dict(tasks)
        sending = Forwarding(collector, Files(folder), NodeName("n1"), folder, Quick())
        running = asyncio.ensure_future(sending.run(lambda: here))
        try:
            await story(here)
        finally:
            running.cancel()
            await asyncio.wait([running])
        assert running.cancelled()

    asyncio.run(run())


def test_output_has_the_names_of_who_wrote_it(tmp_path: Path) -> None:
    collector = Kept()

    async def story(here: dict[TaskId, ReplicaKey]) -> None:
        await until((tmp_path / "forwarded.json").exists)
        here.update(TASKS)
        (tmp_path / "1.log").write_text(stored("a"))
        (tmp_path / "2.log").write_text(stored("b"))
        await until(lambda: collector.lines == {"web": ["a"], "db": ["b"]})

    forwarded(tmp_path, collector, story, {})
    assert collector.sources[0] == {
        "service.name": "web",
        "service.namespace": "shop",
        "service.instance.id": "web/1",
        "deployment.environment.name": "default",
        "host.name": "n1",
    }


def test_a_message_fits_a_collector_also_if_characters_take_several_bytes(tmp_path: Path) -> None:
    line, sizes = "\N{ROCKET}" * 1_000, []
    tasks = {TaskId(number): a_replica_key(f"web/{number}") for number in range(1, 21)}
    for task in tasks:
        (tmp_path / f"{task}.log").write_text(stored(*[line] * 60))
    (tmp_path / "forwarded.json").write_text("{}")

    class Measuring(Kept):
        async def logs(self, written: Sequence[tuple[Attributes, Sequence[Written]]]) -> None:
            sizes.append(sum(len(one.text.encode()) for _, lines in written for one in lines))

    async def story(_: object) -> None:
        await until(lambda: sum(sizes) == len(tasks) * 60 * len(line.encode()))

    forwarded(tmp_path, Measuring(), story, tasks)
    assert max(sizes) <= MESSAGE_BYTES + READ_BYTES


def test_the_first_time_only_what_is_to_come_is_sent_and_then_everything(tmp_path: Path) -> None:
    path, collector = tmp_path / "1.log", Kept()
    path.write_text(stored("old"))

    async def first(_: object) -> None:
        await until((tmp_path / "forwarded.json").exists)
        await until(lambda: "1" in json.loads((tmp_path / "forwarded.json").read_text()))
        with path.open("a") as file:
            file.write(stored("new"))
        await until(lambda: "web" in collector.lines)
        await until(lambda: str(path.stat().st_size) in (tmp_path / "forwarded.json").read_text())

    forwarded(tmp_path, collector, first)
    assert collector.lines == {"web": ["new"]}
    with path.open("a") as file:
        file.write(stored("meanwhile"))

    async def again(_: object) -> None:
        await until(lambda: "meanwhile" in collector.lines["web"])

    forwarded(tmp_path, collector, again)
    assert collector.lines == {"web": ["new", "meanwhile"]}


@pytest.mark.parametrize(
    ("errors", "expected"),
    [
        ([Unavailable("it is away")] * 3, ["a", "b"]),
        ([InvalidInput("it does not take that")], ["b"]),
        ([Unavailable("it is away")] * (REFUSALS_MAX + 1), ["a", "b"]),
        ([Failed("it has a fault")] * (REFUSALS_MAX - 1), ["a", "b"]),
        ([Exhausted("the line is too large")] * REFUSALS_MAX, ["b"]),
    ],
)
def test_what_the_collector_does_not_take_waits_unless_it_never_will(
    tmp_path: Path, errors: list[Exception], expected: list[str]
) -> None:
    (tmp_path / "forwarded.json").write_text("{}")
    path, collector = tmp_path / "1.log", Kept(*errors)
    path.write_text(stored("a"))

    async def story(_: object) -> None:
        await until(lambda: not collector.errors)
        with path.open("a") as file:
            file.write(stored("b"))
        await until(lambda: "b" in collector.lines.get("web", ()))

    forwarded(tmp_path, collector, story)
    assert collector.lines == {"web": expected}


async def test_a_backlog_reaches_a_collector_that_takes_only_small_messages(tmp_path: Path) -> None:
    lines = [f"{number:01000}" for number in range(200)]
    (tmp_path / "forwarded.json").write_text("{}")
    for task in TASKS:
        (tmp_path / f"{task}.log").write_text(stored(*lines))

    def arrived() -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        for group in (group for request in receiver.logs for group in request.resource_logs):
            found.setdefault(pairs(group.resource)["service.name"], []).extend(
                record.body.string_value for record in group.scope_logs[0].log_records
            )
        return found

    async with receiving(bytes_max=100_000) as receiver:
        sending = (receiver.address, Files(tmp_path), NodeName("n1"), tmp_path, Quick())
        await run_until_first_ends(
            forward_to(*sending, lambda: TASKS),
            until(lambda: arrived() == {"web": lines, "db": lines}),
        )


async def test_a_backlog_reaches_a_collector_that_is_too_slow_for_all_of_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "forwarded.json").write_text("{}")
    (tmp_path / "1.log").write_text(stored(*"abcd"))
    take, arrived = Receiver.take_logs, list[str]()

    async def slowly(receiver: Receiver, request: Any, context: Any) -> Any:
        first, *others = request.resource_logs[0].scope_logs[0].log_records
        if others:
            await context.abort(grpc.StatusCode.DEADLINE_EXCEEDED, "too late")
        arrived.append(first.body.string_value)
        return await take(receiver, request, context)

    monkeypatch.setattr(Receiver, "take_logs", slowly)
    async with receiving() as receiver:
        sending = (receiver.address, Files(tmp_path), NodeName("n1"), tmp_path, Quick())
        await run_until_first_ends(
            forward_to(*sending, lambda: TASKS), until(lambda: arrived == [*"abcd"])
        )
    warnings = [one.message for one in caplog.records if one.levelname == "WARNING"]
    assert warnings == ["the output of tasks waits for the collector"] * 2


def test_a_collector_that_fails_for_a_while_costs_one_message(tmp_path: Path) -> None:
    (tmp_path / "forwarded.json").write_text("{}")
    path, collector = tmp_path / "1.log", Kept(*[Failed("it has a fault")] * 3 * REFUSALS_MAX)
    path.write_text(stored("a"))

    async def story(_: object) -> None:
        await until(lambda: len(collector.errors) < 3 * REFUSALS_MAX)
        with path.open("a") as file:
            file.write(stored("b"))
        await until(lambda: not collector.errors and bool(collector.lines))

    forwarded(tmp_path, collector, story)
    assert collector.lines == {"web": ["b"]}


async def test_two_lines_in_a_row_that_always_fail_do_not_hold_back_the_others_for_good(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "forwarded.json").write_text("{}")
    (tmp_path / "1.log").write_text(stored("long 1", "long 2", "good"))
    take, arrived = Receiver.take_logs, list[str]()

    async def choosy(receiver: Receiver, request: Any, context: Any) -> Any:
        text = request.resource_logs[0].scope_logs[0].log_records[0].body.string_value
        if text.startswith("long"):
            await context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "too large")
        arrived.append(text)
        return await take(receiver, request, context)

    monkeypatch.setattr(Receiver, "take_logs", choosy)
    monkeypatch.setattr("agent.log_forwarding.REFUSALS_AFTER_SKIP_MAX", REFUSALS_MAX + 1)
    async with receiving() as receiver:
        sending = (receiver.address, Files(tmp_path), NodeName("n1"), tmp_path, Quick())
        await run_until_first_ends(
            forward_to(*sending, lambda: TASKS), until(lambda: bool(arrived))
        )
    assert arrived == ["good"]


async def test_a_message_that_always_fails_does_not_hold_back_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "forwarded.json").write_text("{}")
    path, take, arrived = tmp_path / "1.log", Receiver.take_logs, list[str]()
    path.write_text(stored("bad"))

    async def choosy(receiver: Receiver, request: Any, context: Any) -> Any:
        text = request.resource_logs[0].scope_logs[0].log_records[0].body.string_value
        if text == "bad":
            path.write_text(stored("bad", "good"))
            await context.abort(grpc.StatusCode.INTERNAL, "permanent error")
        arrived.append(text)
        return await take(receiver, request, context)

    monkeypatch.setattr(Receiver, "take_logs", choosy)
    async with receiving() as receiver:
        sending = (receiver.address, Files(tmp_path), NodeName("n1"), tmp_path, Quick())
        await run_until_first_ends(
            forward_to(*sending, lambda: TASKS), until(lambda: arrived == ["good"])
        )
    warnings = [one.message for one in caplog.records if one.levelname == "WARNING"]
    assert warnings == ["the output of tasks waits for the collector", SKIPPED]


@pytest.mark.parametrize(("turns", "has_gap"), [(1, False), (3, False), (5, True)])
def test_files_that_were_deleted_before_they_were_read_are_noticed(
    tmp_path: Path, a_tail: Make, turns: int, *, has_gap: bool
) -> None:
    path = tmp_path / "output.log"
    path.write_text(stored("a"))
    tail = a_tail(path)
    tail.read()
    os.utime(path, ns=(0, 0))
    for _ in range(turns):
        turn(path)
        path.write_text(stored("b"))
    restarted = a_tail(path, tail.place)

    assert [texts(tail.read()), texts(restarted.read())] == [["b"], ["b"]]
    assert [tail.has_gap, restarted.has_gap] == [has_gap, has_gap]


def test_a_file_that_was_compressed_while_it_was_open_is_no_gap(
    tmp_path: Path, a_tail: Make
) -> None:
    path = tmp_path / "output.log"
    path.write_text(stored("a"))
    tail = a_tail(path)
    tail.read()
    os.utime(path, ns=(0, 0))
    path.unlink()
    path.write_text(stored("b"))

    assert (texts(tail.read()), tail.has_gap) == (["b"], False)


def test_the_long_wait_after_a_skipped_message_ends_when_one_is_accepted(tmp_path: Path) -> None:
    (tmp_path / "forwarded.json").write_text("{}")
    path, collector = tmp_path / "1.log", Kept()

    async def story(_: object) -> None:
        for good in ("a", "b"):
            collector.errors = [Failed("it has a fault")] * REFUSALS_MAX
            with path.open("a") as file:
                file.write(stored("bad"))
            await until(lambda: not collector.errors)
            with path.open("a") as file:
                file.write(stored(good))
            await until(lambda good=good: good in collector.lines.get("web", ()))

    forwarded(tmp_path, collector, story)
    assert collector.lines == {"web": ["a", "b"]}


def test_lost_output_is_said_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "forwarded.json").write_text(json.dumps({"1": [1, 5]}))
    path, collector = tmp_path / "1.log", Kept()
    path.write_text(stored("a"))
    (tmp_path / "2.log").write_text(stored("c"))

    async def story(_: object) -> None:
        await until(lambda: "web" in collector.lines)
        with path.open("a") as file:
            file.write(stored("b"))
        await until(lambda: collector.lines == {"web": ["a", "b"], "db": ["c"]})

    forwarded(tmp_path, collector, story)
    assert caplog.messages == [ROTATED]


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_task_that_comes_and_goes_during_an_outage_is_named(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, *, is_removed: bool
) -> None:
    (tmp_path / "forwarded.json").write_text("{}")
    (tmp_path / "1.log").write_text(stored("a"))
    collector = Kept(*[Unavailable("it is away")] * 100_000)

    async def retried() -> None:
        left = len(collector.errors)
        await until(lambda: len(collector.errors) < left)

    async def story(here: dict[TaskId, ReplicaKey]) -> None:
        await retried()
        here[DB] = TASKS[DB]
        await retried()
        if is_removed:
            here.clear()
        collector.errors.clear()
        await until(lambda: collector.lines == {"web": ["a"]})

    with caplog.at_level("WARNING", "orb"):
        forwarded(tmp_path, collector, story, {WEB: TASKS[WEB]})
    lost = "the output of a task may be lost: it was removed while the collector was away"
    assert caplog.messages == ["the output of tasks waits for the collector", *[lost] * is_removed]


def test_a_collector_that_is_overloaded_gets_each_line_once(tmp_path: Path) -> None:
    (tmp_path / "forwarded.json").write_text("{}")
    (tmp_path / "1.log").write_text(stored(*"abcde"))
    collector = Kept(*[Exhausted("too many requests")] * 10)

    async def story(_: object) -> None:
        await until(lambda: "e" in collector.lines.get("web", ()))

    forwarded(tmp_path, collector, story)
    assert collector.lines == {"web": [*"abcde"]}


def test_why_a_collector_refuses_all_output_is_said_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "forwarded.json").write_text("{}")
    path, collector = tmp_path / "1.log", Kept(*[InvalidInput("it only takes traces")] * 3)
    path.write_text(stored("a"))

    async def story(_: object) -> None:
        for left in (2, 1, 0):
            await until(lambda left=left: len(collector.errors) == left)
            with path.open("a") as file:
                file.write(stored("b"))
        await until(lambda: collector.lines == {"web": ["b"]})

    forwarded(tmp_path, collector, story)
    assert caplog.messages == ["the collector rejects some output of tasks: it is skipped"]


def test_the_limit_of_warnings_holds_for_a_day(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        clock, days = LoopClock(), range(2)
        errors = [InvalidInput(f"{day} {one}") for day in days for one in range(TOLD_MAX + 1)]
        forwarding = Forwarding(Kept(*errors), FakeRuntime(clock), NodeName("n1"), tmp_path, clock)
        for _ in days:
            for _ in range(TOLD_MAX + 1):
                await forwarding._send([])
            await clock.sleep(TOLD_FOR_S)

    run(main())
    assert len(caplog.messages) == 2 * TOLD_MAX


@pytest.mark.parametrize("sent", [(), ("sent",)])
def test_a_newer_file_with_the_same_inode_does_not_hide_older_ones(
    tmp_path: Path, a_tail: Make, sent: tuple[str, ...]
) -> None:
    path = tmp_path / "output.log"
    path.write_text(stored(*sent))
    tail = a_tail(path)
    tail.read()
    (tmp_path / "output.log.1").write_text(stored("older"))
    path.write_text(stored("newer", "newest"))

    again = a_tail(path, tail.place)

    assert (texts([*again.read(), *again.read()]), again.has_gap) == (
        ["older", "newer", "newest"],
        True,
    )


def test_the_last_words_of_a_task_that_is_removed_are_sent(tmp_path: Path) -> None:
    (tmp_path / "forwarded.json").write_text("{}")
    path, collector = tmp_path / "1.log", Kept()
    path.write_text(stored("a"))

    async def story(here: dict[TaskId, ReplicaKey]) -> None:
        await until(lambda: collector.lines == {"web": ["a"]})
        with path.open("a") as file:
            file.write(stored("bye"))
        path.unlink()
        here.clear()
        await until(lambda: "bye" in collector.lines["web"])
        await until(lambda: (tmp_path / "forwarded.json").read_text() == "{}")

    forwarded(tmp_path, collector, story)
    assert collector.lines == {"web": ["a", "bye"]}


def test_how_far_a_task_was_sent_is_not_forgotten_while_its_file_is_not_shown(
    tmp_path: Path,
) -> None:
    path, away, collector = tmp_path / "1.log", tmp_path / "away", Kept()
    path.write_text(stored("sent"))
    place = [path.stat().st_ino, path.stat().st_size]
    (tmp_path / "forwarded.json").write_text(json.dumps({"1": place}))
    path.rename(away)
    (tmp_path / "2.log").write_text(stored("b"))

    async def engine_is_away(_: object) -> None:
        await until(lambda: "2" in json.loads((tmp_path / "forwarded.json").read_text()))

    forwarded(tmp_path, collector, engine_is_away)
    away.rename(path)
    with path.open("a") as file:
        file.write(stored("new"))

    async def engine_is_back(_: object) -> None:
        await until(lambda: "web" in collector.lines)

    forwarded(tmp_path, collector, engine_is_back)
    assert collector.lines == {"db": ["b"], "web": ["new"]}


@pytest.mark.parametrize(("errors", "looks"), [([], 30), (["its driver keeps no files"], 5)])
def test_a_task_that_waits_for_its_start_is_looked_for_often(tmp_path, errors, looks):
    runtime = Files(tmp_path)
    runtime.log_files = AsyncMock(return_value=([], errors))

    async def minute():
        sending = Forwarding(Kept(), runtime, NodeName("n1"), tmp_path, LoopClock())
        for _ in range(60):
            await sending._find(TASKS)
            await asyncio.sleep(1)

    run(minute())
    assert runtime.log_files.await_count == looks
