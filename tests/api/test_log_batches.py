"""Log lines that are ready travel together, if the client asks for that."""

from types import SimpleNamespace
from typing import Any

import pytest

from controlplane.api.logs import LogReader
from controlplane.api.merge import BATCH_CHARACTERS_MAX, BATCH_LINES_MAX, Merge
from orb.cluster import LogLine
from orb.errors import InvalidInput
from orb.ids import Millis
from orb.log_batches import BATCH, packed, unpacked
from orb.v1 import control_pb2 as pb
from tests.api.test_following import CRASHED, Written
from tests.virtual_time import LoopClock, run


def a_line(text: str, stream: str = "stdout") -> LogLine:
    return LogLine(replica="web/1", task="1", node="n1", time=Millis(2), stream=stream, text=text)


async def sent(request: pb.LogsRequest) -> list[LogLine]:
    lines: list[LogLine] = []

    async def write(line: LogLine) -> None:
        lines.append(line)

    agents: Any = Written(*CRASHED)
    parts: Any = SimpleNamespace(clock=LoopClock(), dispatcher=SimpleNamespace(relays=agents))
    await LogReader(parts, agents, request).write_to(write)
    return lines


def test_a_batch_has_the_lines_that_an_older_client_gets_one_by_one() -> None:
    batches = run(sent(pb.LogsRequest(name="web", with_batches=True)))

    assert [*map(unpacked, batches)] == [run(sent(pb.LogsRequest(name="web")))]


def test_batches_are_small_and_a_long_line_goes_alone() -> None:
    async def sizes() -> list[int]:
        merge = Merge(LoopClock(), follow=False)
        source = merge.source()
        for text in [*"a" * (BATCH_LINES_MAX + 3), "b" * BATCH_CHARACTERS_MAX, "c", "d"]:
            await source.put(a_line(text))
        source.end()
        merge.finish()
        return [len(merge.batch(line)) async for line in merge.lines()]

    assert run(sizes()) == [BATCH_LINES_MAX, 3, 1, 2]


def test_the_format_of_a_batch() -> None:
    one = r'{"replica":"web/1","task":"1","node":"n1","time":2,"stream":"stdout","text":"é\u0000"}'
    now = one[:-1] + ',"environment":""}'

    assert packed([a_line("é\0")] * 2).text == f"[{now},{now}]"
    assert unpacked(a_line(f"[{one}]", BATCH)) == [a_line("é\0")]
    with pytest.raises(InvalidInput):
        unpacked(a_line(one, BATCH))
