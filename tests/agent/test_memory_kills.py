"""Processes in a container that were killed for want of memory."""

import asyncio
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, cast

import pytest

from agent.runtime.base import Running
from agent.runtime.containers.event_lines import has_run_out
from agent.runtime.containers.observed import kills, remark_on_kills, with_cause
from orb.ids import Millis, TaskId
from tests.agent.test_stopped_from_outside import EngineWithEvents, events

if TYPE_CHECKING:
    from agent.runtime.containers.engine import Engine


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Control groups in which every group is that of this process."""
    own = Path("/proc/self/cgroup").read_text().splitlines()
    for line in own:
        _, controllers, path = line.split(":", 2)
        if controllers in {"", "memory"}:
            (tmp_path / controllers / path.lstrip("/")).mkdir(parents=True, exist_ok=True)
    return tmp_path


def told(root: Path, count: int) -> str:
    for folder in (root, *root.rglob("*")):
        if folder.is_dir():
            (folder / "memory.events").write_text(f"low 0\noom 9\noom_kill {count}\n")
    inspected = {"Id": "", "State": {"Pid": os.getpid()}, "HostConfig": {"Memory": 64 << 20}}
    return remark_on_kills(inspected, root)


def test_their_number_is_told(root: Path) -> None:
    limit = "killed for using more memory than its limit of 64M"
    assert told(root, 0) == ""
    assert told(root, 1) == f"1 process in it was {limit}"
    assert told(root, 3) == f"3 processes in it were {limit}"
    assert told(root, 57) == f"more than 49 processes in it were {limit}"


def test_kills_count_in_the_whole_container_if_its_first_process_has_a_subgroup(
    tmp_path: Path,
) -> None:
    """systemd and Docker in a container move it to one."""
    container = tmp_path / "system.slice" / "docker-abc.scope"
    for group, count in ((container, 2), (container / "init.scope", 0)):
        group.mkdir(parents=True)
        (group / "memory.events").write_text(f"oom_kill {count}\n")
    (tmp_path / "7").mkdir()
    (tmp_path / "7" / "cgroup").write_text("0::/system.slice/docker-abc.scope/init.scope\n")
    assert kills(7, "abc", tmp_path, tmp_path) == 2


def test_a_container_that_is_gone_has_none(tmp_path: Path) -> None:
    assert kills(os.getpid(), "another container", tmp_path, tmp_path) == 0


@pytest.mark.parametrize(
    ("actions", "expected"),
    [
        ("oom die", True),
        ("kill-15 oom die", True),
        ("die oom", True),  # the engine hears of it late
        ("oom kill-9 die", False),
        ("kill-9 die", False),
        ("die", False),
        ("", True),  # the engine has forgotten what was: its flag counts
    ],
)
def test_who_killed_a_container_is_known_from_the_events(actions: str, *, expected: bool) -> None:
    def line(action: str) -> str:
        name, _, signal = action.partition("-")
        return json.dumps({"Action": name, "Actor": {"Attributes": {"signal": signal}}})

    assert has_run_out("\n".join(map(line, actions.split())) + "\ncut o") is expected


class LateEngine(EngineWithEvents):
    """It sends only the events of the time that was asked for; each starts with its second."""

    async def open(
        self, method: str, path: str, query: Mapping[str, str], body: object
    ) -> tuple[asyncio.StreamReader, EngineWithEvents]:
        asked = range(int(query["since"]), int(float(query["until"])) + 1)
        told = (each.partition(" ") for each in self.everything.splitlines())
        self.own = events(*(event for second, _, event in told if int(second) in asked))
        return await super().open(method, path, query, body)


@pytest.mark.parametrize(
    ("told", "is_flagged", "is_out"),
    [
        ("90 oom\n100 die", True, True),  # it needed long to free its memory
        ("20 oom\n100 die", True, False),
        ("100 die\n101 oom", False, True),  # the flag was not set yet
        ("99 oom\n99 kill 9\n100 die", False, False),
        ("100 die", False, False),
    ],
)
def test_a_busy_machine_does_not_hide_that_memory_ran_out(
    told: str, *, is_flagged: bool, is_out: bool
) -> None:
    ended = Running(
        task=TaskId(1),
        container_id="c",
        started=True,
        running=False,
        exit_code=137,
        oom_killed=is_flagged,
        finished_at=Millis(100_000),
    )
    engine = cast("Engine", LateEngine("", told))
    assert asyncio.run(with_cause(engine, ended, is_limited=True)).oom_killed is is_out
