"""The last lines of the log of a process."""

import asyncio
from pathlib import Path

import pytest

from agent.runtime.processes.folder import END_BYTES, read_lines
from orb.ids import Millis


def last(folder: Path, tail: int, since: int = 0) -> list[int]:
    async def times() -> list[int]:
        lines = read_lines(folder, tail=tail, since=Millis(since), follow=False, lives=bool)
        return [line.at async for line in lines]

    return asyncio.run(times())


def written(times: range, width: int) -> str:
    return "".join(f"{at} o {'x' * width}\n" for at in times)


def test_a_short_tail_does_not_read_the_log_from_its_start(tmp_path: Path) -> None:
    (tmp_path / "output.log.1").mkdir()  # reading it would fail
    (tmp_path / "output.log").write_text(written(range(1_000), 100))
    assert last(tmp_path, 2) == [998, 999]


@pytest.mark.parametrize("width", [1, END_BYTES // 3, 2 * END_BYTES])
@pytest.mark.parametrize("newest", [0, 1, 6])
def test_a_tail_has_whole_lines_of_all_files(tmp_path: Path, width: int, newest: int) -> None:
    unfinished = f"10 o {'x' * width}"
    (tmp_path / "output.log.1").write_text(written(range(10 - newest), width))
    (tmp_path / "output.log").write_text(written(range(10 - newest, 10), width) + unfinished)
    for tail in range(12):
        for since in (0, 7):
            assert last(tmp_path, tail, since) == list(range(max(since, 10 - tail), 10))
