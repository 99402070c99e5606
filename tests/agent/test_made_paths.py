"""Agents tell a bound folder that they have created from one that they have found."""

import asyncio
import errno
import os
from dataclasses import replace
from pathlib import Path

import pytest

from agent.runtime.base import Running, RuntimeFailure, missing_path
from agent.runtime.containers.mounts import only_found
from agent.runtime.data_disks import DataDisks
from agent.runtime.fake import FakeRuntime
from agent.runtime.placeholders import with_placeholders
from agent.task_reports import Lacks
from orb.lifecycle import TaskState
from orb.lookups import Lookups
from orb.spec import Mount, MountKind
from orb.work import Assignment, Report
from tests.agent.builders import an_assignment
from tests.agent.test_worker import Bench
from tests.factories import a_task_spec
from tests.virtual_time import LoopClock


@pytest.mark.parametrize(
    ("bound", "created"),
    [
        (("logs",), ("logs",)),
        (("logs", "app.conf"), ("logs",)),
        (("logs", "/proc"), ("logs",)),
        (("site",), ()),
        (("logs", "site"), ("logs",)),
        (("app.conf",), ()),
        (("logs",), ()),  # the engine has other files than the agent
        (("x" * 300,), ()),
    ],
)
def test_a_task_reports_which_of_its_folders_are_new(
    tmp_path: Path, bound: tuple[str, ...], created: tuple[str, ...]
) -> None:
    (tmp_path / "site").mkdir()
    (tmp_path / "app.conf").touch()
    mounts = tuple(
        Mount(kind=MountKind.BIND, source=str(tmp_path / name), target=f"/{name}") for name in bound
    )
    spec = a_task_spec(mounts=tuple(replace(one, create_host_path=True) for one in mounts))

    class Creating(FakeRuntime):
        async def start(self, assignment: Assignment) -> Running:
            for name in created:
                (tmp_path / name).mkdir()
            return await super().start(assignment)

    async def reported() -> tuple[str, ...]:
        bench = Bench(Creating(LoopClock()))
        async with bench.working() as worker:
            worker.take([replace(an_assignment(spec=spec), make_paths=True)])
            while TaskState.RUNNING not in bench.reporter.states(1):
                await bench.reporter.wake.wait()
                bench.reporter.take()
            return bench.reporter.last(1).made_paths

    assert asyncio.run(reported()) == tuple(str(tmp_path / name) for name in created)


@pytest.mark.parametrize("has_files", [False, True])
def test_a_task_reports_that_it_starts_on_an_empty_folder(
    tmp_path: Path, *, has_files: bool
) -> None:
    if has_files:
        (tmp_path / "rows").touch()
    mount = Mount(kind=MountKind.BIND, source=str(tmp_path), target="/data")

    async def reported() -> bool:
        bench = Bench(FakeRuntime(LoopClock()))
        bench.store.disks = DataDisks(tmp_path / "disks", table=str)
        async with bench.working() as worker:
            worker.take([an_assignment(spec=a_task_spec(mounts=(mount,)))])
            while TaskState.RUNNING not in bench.reporter.states(1):
                await bench.reporter.wake.wait()
                bench.reporter.take()
            return bench.reporter.last(1).starts_empty

    assert asyncio.run(reported()) is not has_files


def binding(*paths: str, allowed: str) -> Assignment:
    mounts = tuple(
        Mount(kind=MountKind.BIND, source=path, target=path, create_host_path=True)
        for path in paths
    )
    return replace(an_assignment(spec=a_task_spec(mounts=mounts)), paths_to_make=(allowed,))


def test_a_failed_start_reports_what_the_node_has_and_lacks(tmp_path: Path) -> None:
    data, empty, logs, site = (str(tmp_path / name) for name in ("data", "empty", "logs", "site"))
    Path(data, "rows").mkdir(parents=True)
    Path(empty).mkdir()
    made = binding(data, empty, logs, site, allowed=logs)
    failed = Report(task=made.task, state=TaskState.FAILED)
    assert asyncio.run(Lacks().told(failed, missing_path(site), made)) == replace(
        failed, path_missing=True, missing_paths=(site,), found_paths=(data,)
    )


def test_a_path_that_does_not_answer_may_have_content_and_hides_no_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data, logs, hangs = (str(tmp_path / name) for name in ("data", "logs", "nfs"))
    Path(data, "rows").mkdir(parents=True)
    answering = Lookups.result

    async def result(self, key, look):
        if hangs in repr(key):
            raise TimeoutError
        return await answering(self, key, look)

    monkeypatch.setattr(Lookups, "result", result)
    made = binding(data, logs, hangs, allowed="/none")
    failed = Report(task=made.task, state=TaskState.FAILED)
    assert asyncio.run(Lacks().told(failed, missing_path(logs), made)) == replace(
        failed, path_missing=True, missing_paths=(logs,), found_paths=(data, hangs)
    )


@pytest.mark.parametrize(("hanging", "is_hidden"), [(31, False), (500, True)])
def test_only_so_many_paths_of_a_task_are_left_hanging(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hanging: int, *, is_hidden: bool
) -> None:
    """A path that was not looked at may have content, and is not called missing."""
    logs, silent = str(tmp_path / "z"), [str(tmp_path / f"nfs{n:03}") for n in range(hanging)]
    answering, threads = Lookups.result, set()

    async def result(self, key, look):
        if logs not in key:
            threads.add(key)
            raise TimeoutError
        return await answering(self, key, look)

    monkeypatch.setattr(Lookups, "result", result)
    made = binding(*silent, logs, allowed="/none")
    failed = Report(task=made.task, state=TaskState.FAILED)
    told = asyncio.run(Lacks().told(failed, missing_path(logs), made))
    assert (told.missing_paths, told.found_paths, len(threads)) == (
        ((), (*silent, logs), 64) if is_hidden else ((logs,), tuple(silent), 62)
    )


@pytest.mark.parametrize("make_paths", [True, False])
def test_only_the_named_paths_are_created(*, make_paths: bool) -> None:
    logs = "/srv/logs-{{.Task.Slot}}"
    made = replace(binding("/srv/data", logs, allowed=logs), make_paths=make_paths)
    mounts = only_found(with_placeholders(made, "n1")).spec.container.mounts
    assert [(one.source, one.create_host_path) for one in mounts] == [
        ("/srv/data", False),
        ("/srv/logs-1", True),
    ]


@pytest.mark.parametrize(
    ("number", "is_found"),
    [(errno.ESTALE, True), (errno.EIO, True), (errno.ENOTCONN, True), (errno.ENOTDIR, False)],
)
def test_a_path_on_a_broken_file_system_may_have_content(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, *, is_found: bool
) -> None:
    logs, data, lstat = str(tmp_path / "logs"), str(tmp_path / "nfs"), os.lstat

    def broken(path, **more):
        if path == data:
            raise OSError(number, os.strerror(number))
        return lstat(path, **more)

    monkeypatch.setattr(os, "lstat", broken)
    made = binding(logs, data, allowed="/none")
    failed = Report(task=made.task, state=TaskState.FAILED)
    assert asyncio.run(Lacks().told(failed, missing_path(logs), made)) == replace(
        failed, path_missing=True, missing_paths=(logs,), found_paths=(data,) if is_found else ()
    )


async def after_the_start(bench: Bench, folder: Path) -> tuple[TaskState, tuple[str, ...]]:
    async with bench.working() as worker:
        worker.take([binding(str(folder), allowed=str(folder))])
        while max(bench.reporter.states(1), default=TaskState.NEW) < TaskState.RUNNING:
            await bench.reporter.wake.wait()
            bench.reporter.take()
        return bench.reporter.last(1).state, bench.reporter.last(1).made_paths


@pytest.mark.parametrize(
    ("temporary", "end"), [(True, TaskState.RUNNING), (False, TaskState.FAILED)]
)
def test_a_folder_that_a_failed_start_has_created_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, end: TaskState, *, temporary: bool
) -> None:
    logs = tmp_path / "logs"
    monkeypatch.setattr("agent.runner.RETRY_FIRST_MS", 0)

    class FailsOnce(FakeRuntime):
        async def start(self, assignment: Assignment) -> Running:
            if not logs.exists():
                logs.mkdir()
                raise RuntimeFailure("the port is in use", temporary=temporary)
            return await super().start(assignment)

    async def reported() -> object:
        return await after_the_start(Bench(FailsOnce(LoopClock())), logs)

    assert asyncio.run(reported()) == (end, (str(logs),))


@pytest.mark.parametrize("has_container", [True, False])
def test_the_next_agent_reports_a_folder_that_an_interrupted_start_has_created(
    tmp_path: Path, *, has_container: bool
) -> None:
    """Without a container, somebody else has created it."""
    logs, is_there = tmp_path / "logs", asyncio.Event()

    class HangsOnce(FakeRuntime):
        async def start(self, assignment: Assignment) -> Running:
            if not is_there.is_set():
                if has_container:
                    await super().start(assignment)
                logs.mkdir()
                is_there.set()
                await asyncio.Event().wait()
            return await super().start(assignment)

    async def reported() -> object:
        first = Bench(HangsOnce(LoopClock()))
        async with first.working() as worker:
            worker.take([binding(str(logs), allowed=str(logs))])
            await is_there.wait()
        return await after_the_start(Bench(first.runtime, first.store), logs)

    assert asyncio.run(reported()) == (TaskState.RUNNING, (str(logs),) if has_container else ())
