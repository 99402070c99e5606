"""What processes and their commands leave behind, and what must stay."""

import asyncio
import contextlib
import gc
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.cgroups import Cgroups
from agent.runtime.containers.streams import tcp_answers
from agent.runtime.processes.folder import Folder
from agent.runtime.processes.runtime import ProcessRuntime
from agent.runtime.processes.terminal import run_in_terminal, run_piped
from orb.ids import Millis
from orb.spec import Mount, MountKind, Port
from tests.agent.test_process_runtime import (
    OWNER,
    ROOT,
    TASK,
    ended,
    shell,
    until,
    until_gone,
    waits_for,
    with_runtime,
)

pytestmark = pytest.mark.slow

REMOVE = """
import pathlib, sys
from agent.runtime.processes.folder import Folder
Folder(pathlib.Path(sys.argv[1])).remove()
"""
SHELL = ("env", "--default-signal", "sh", "-c")
RESTORE = "read line; echo $$; cat >/dev/null; touch $0/committed"
DYING_AGENT = """
import asyncio, os, signal, sys
from agent.runtime.processes.terminal import run_piped
async def main():
    command = await run_piped(sys.argv[2:], stdin=True)
    await command.write(b"row\\n")
    os.write(1, (await anext(command.output()))[1])
    if sys.argv[1] == "whole":
        await command.write(b"")
    os.kill(os.getpid(), signal.SIGKILL)
asyncio.run(main())
"""


def below(folder: Path) -> list[str]:
    return sorted(str(path.relative_to(folder)) for path in folder.rglob("*"))


def descriptors() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


@contextlib.contextmanager
def free_descriptors(count: int) -> Iterator[None]:
    gc.collect()
    limits, first_free = resource.getrlimit(resource.RLIMIT_NOFILE), os.dup(0)
    os.close(first_free)
    resource.setrlimit(resource.RLIMIT_NOFILE, (first_free + count, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def remove_after(script: str, folder: Path, *before: str) -> None:
    line = f'(cd "$0" && {script}) && exec "$@"'
    removal = (sys.executable, "-c", REMOVE, str(folder / "1"))
    subprocess.run([*before, "sh", "-c", line, str(folder), *removal], check=True)


@pytest.mark.skipif(not ROOT, reason="only root mounts")
def test_what_a_task_has_mounted_in_its_folder_keeps_its_data(tmp_path: Path) -> None:
    script = "mkdir -p v '1/work/a b' && touch v/rows 1/state.json && mount --bind v '1/work/a b'"
    remove_after(script, tmp_path, "unshare", "--mount")

    assert below(tmp_path) == ["1", "1/work", "1/work/a b", "v", "v/rows"]


def test_read_only_folders_are_removed_without_the_rights_of_root(tmp_path: Path) -> None:
    script = "mkdir -p v 1/work/go/mod && ln -s $PWD/v 1/work/go/link && chmod 555 v 1/work/go"
    remove_after(script, tmp_path, *(("setpriv", "--bounding-set=-dac_override") if ROOT else ()))

    assert (below(tmp_path), (tmp_path / "v").stat().st_mode & 0o777) == (["v"], 0o555)


def test_a_task_with_very_deep_folders_is_forgotten(tmp_path: Path) -> None:
    try:
        remove_after(f"mkdir -p 1/work/{'a/' * 1500} && touch 1/state.json", tmp_path)
        assert not (tmp_path / "1" / "state.json").exists()
    finally:
        subprocess.run(["rm", "-rf", str(tmp_path / "1")], check=True)


def test_a_task_that_could_not_be_planned_leaves_nothing(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        bind = Mount(kind=MountKind.BIND, source="/proc/no/x", target="/x", create_host_path=True)
        task = shell("true", mounts=(bind,))
        groups = Cgroups(OWNER).make(str(TASK), task.spec)
        with pytest.raises(RuntimeFailure):
            await runtime.start(task)
        await runtime.remove(TASK)
        assert (below(tmp_path), [group for group in groups if group.exists()]) == (["tasks"], [])

    with_runtime(tmp_path, story)


@pytest.mark.parametrize(
    ("test", "free"), [(("CMD", "true"), 2), (("CMD", "true"), 0), (("TCP", "80"), 0)]
)
def test_an_agent_without_descriptors_does_not_blame_its_tasks(
    tmp_path: Path, test: tuple[str, str], free: int
) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("sleep 60", ports=(Port(target=80),)))
        with pytest.raises(RuntimeFailure) as failure, free_descriptors(free):
            await runtime.probe(TASK, test, Millis(10_000))
        assert failure.value.temporary

    with_runtime(tmp_path, story)


async def test_a_job_of_an_abandoned_command_finishes_and_no_pipe_stays(tmp_path: Path) -> None:
    async def is_over() -> bool:
        return descriptors() <= before and below(tmp_path) == ["done"]

    before, job = descriptors(), "(trap '' HUP; head -c 9000000 /dev/zero && touch $0/done) & wait"
    command = await run_piped(("sh", "-c", job, str(tmp_path)), stdin=True)
    await anext(output := command.output())
    await command.close()
    await asyncio.wait_for(until(is_over), 20)
    del output


async def test_a_terminal_is_not_watched_while_its_reader_pauses() -> None:
    master = os.dup(0)  # the next free number
    os.close(master)
    command = await run_in_terminal(("yes",))
    await anext(output := command.output())
    found = os.isatty(master), asyncio.get_running_loop().remove_reader(master)
    await command.close()
    del output

    assert found == (True, False)


@pytest.mark.parametrize(("sent", "left"), [("part", []), ("whole", ["committed"])])
async def test_the_death_of_the_agent_is_not_the_end_of_the_input(
    tmp_path: Path, sent: str, left: list[str]
) -> None:
    words = (sys.executable, "-c", DYING_AGENT, sent, *SHELL, RESTORE, str(tmp_path))
    _, pid = await (await run_piped(words, stdin=False)).answer(60, 100)
    await until_gone(int(pid))

    assert below(tmp_path) == left


async def test_children_in_other_groups_end_with_a_part_of_their_input(tmp_path: Path) -> None:
    words = ("setsid", "--wait", *SHELL, RESTORE, str(tmp_path))  # as `su -c` does
    command = await run_piped(words, stdin=True)
    await command.write(b"row\n")
    _, pid = await anext(command.output())
    await command.close()
    await asyncio.wait_for(until_gone(int(pid)), 20)

    assert below(tmp_path) == []


async def test_a_start_that_is_cancelled_closes_its_terminal() -> None:
    before = descriptors()
    async with asyncio.TaskGroup() as group:
        starting = group.create_task(run_in_terminal(("true",)))
        await asyncio.sleep(0)
        starting.cancel()

    assert (starting.cancelled(), descriptors() <= before) == (True, True)


@pytest.mark.parametrize("size", [1, 100_000, 3_000_000])
async def test_a_command_gets_all_of_its_input_and_the_end(size: int) -> None:
    command = await run_piped(("wc", "-c"), stdin=True)
    await command.write(bytes(size))
    await command.write(b"")
    answer = await command.answer(60, 100)
    await command.close()

    assert answer == (0, f"{size}\n".encode())


@pytest.mark.parametrize("wrapper", ["setsid --wait", "timeout 60"])
async def test_children_in_other_groups_die_with_the_agent(tmp_path: Path, wrapper: str) -> None:
    agent = """
import asyncio, os, signal, sys
from agent.runtime.processes.terminal import run_piped
async def main():
    command = await run_piped(sys.argv[1:], stdin=True)
    os.write(1, (await anext(command.output()))[1])
    await command.write(b"row")
    os.kill(os.getpid(), signal.SIGKILL)
asyncio.run(main())
"""
    restore = (*SHELL, RESTORE.removeprefix("read line; "), str(tmp_path))
    words = (sys.executable, "-c", agent, *SHELL, f'{wrapper} "$@"; true', "sh", *restore)
    _, pid = await (await run_piped(words, stdin=False)).answer(60, 100)
    await until_gone(int(pid))

    assert below(tmp_path) == []


def test_input_that_is_abandoned_is_no_error() -> None:
    agent = """
import asyncio, gc
from agent.runtime.processes.terminal import run_piped
async def main():
    command = await run_piped(("sleep", "60"), stdin=True)
    writing = asyncio.ensure_future(command.write(bytes(3_000_000)))
    await asyncio.sleep(0)
    writing.cancel()
    await command.close()
asyncio.run(main())
gc.collect()
"""
    done = subprocess.run([sys.executable, "-c", agent], capture_output=True, check=True)

    assert done.stderr == b""


async def test_an_agent_without_descriptors_does_not_blame_the_port_of_a_container() -> None:
    async with await asyncio.start_server(lambda _, to: to.close(), "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        with pytest.raises(RuntimeFailure) as failure, free_descriptors(0):
            await tcp_answers(["127.0.0.1"], port, Millis(10_000))

    why = "the agent cannot open a connection: Too many open files"
    assert (str(failure.value), failure.value.temporary) == (why, True)


def test_a_supervisor_that_cannot_be_looked_at_has_not_ended(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(shell("sleep 60"))
        before = descriptors()
        with pytest.raises(OSError, match="Too many open files"), free_descriptors(1):
            Folder(tmp_path / "tasks" / "1").open_supervisor()
        assert descriptors() <= before

    with_runtime(tmp_path, story)


@pytest.mark.skipif(not ROOT, reason="only root mounts")
def test_no_subfolder_is_deleted_while_the_mounts_are_unknown(tmp_path: Path) -> None:
    script = "mkdir -p v 1/work && touch v/rows && mount --bind v 1/work"
    remove_after(f"{script} && mount -t tmpfs none /proc", tmp_path, "unshare", "--mount")

    assert below(tmp_path) == ["1", "1/work", "v", "v/rows"]


@pytest.mark.parametrize(
    ("trap", "grace_ms", "end"),
    [("echo saved; exit", 50_000, (143, ["up", "saved"])), ("", 200, (137, ["up"]))],
)
@pytest.mark.parametrize("wrapper", ["", "setsid --wait", "flock lock setsid --wait"])
def test_the_program_of_a_shell_gets_the_stop_signal_and_the_grace_period(
    tmp_path: Path, wrapper: str, trap: str, grace_ms: int, end: tuple[int, list[str]]
) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        program = f"trap '{trap}' TERM; mkfifo f; exec 3<>f; echo up; read line <&3"
        await runtime.start(shell(f'{wrapper} sh -c "{program}"; echo next'))
        await waits_for("up", runtime)
        await runtime.stop(TASK, "SIGTERM", Millis(grace_ms))
        assert ((await ended(runtime)).exit_code, await waits_for("up", runtime)) == end

    with_runtime(tmp_path, story)


def test_a_helper_does_not_keep_a_task_running_after_a_signal_from_outside(tmp_path: Path) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        line = "nohup sh -c 'echo up; sleep 600' & wait"
        await runtime.start(shell(line, stop_grace_period_ms=100))
        await waits_for("up", runtime)
        state = Folder(tmp_path / "tasks" / "1").state()
        assert state is not None
        os.kill(state.supervisor, signal.SIGHUP)
        assert (await asyncio.wait_for(ended(runtime), 20)).exit_code == 137

    with_runtime(tmp_path, story)


@pytest.mark.parametrize("line", ["timeout 60 {} | {}", "{} | timeout 60 {}"])
async def test_no_group_sees_another_one_die_with_the_agent(tmp_path: Path, line: str) -> None:
    agents = """
import asyncio, os, signal, sys
from agent.runtime.processes.terminal import run_piped
async def main():
    command = await run_piped(sys.argv[1:], stdin=True)
    os.write(1, (await anext(command.output()))[1])
    await command.write(b"row")
    os.kill(os.getpid(), signal.SIGKILL)
for _ in range(40):  # it is a race
    os.wait() if os.fork() else asyncio.run(main())
"""
    line = line.format("sh -c 'echo; exec cat'", "sh -c 'read x; echo $$; read x; : >$0/done' $0")
    words = (sys.executable, "-c", agents, *SHELL, line, str(tmp_path))
    _, pids = await (await run_piped(words, stdin=False)).answer(60, 1000)
    for pid in pids.split():
        await asyncio.wait_for(until_gone(int(pid)), 20)

    assert (len(pids.split()), below(tmp_path)) == (40, [])


def test_a_repeated_stop_spares_the_helper_that_saves(tmp_path: Path) -> None:
    """An agent that is restarted during a stop sends the signal again."""

    async def story(runtime: ProcessRuntime) -> None:
        (tmp_path / "save").write_text(
            "trap 'echo killed; exit' TERM; trap 'echo saved; exit' PROF; echo saving; read x <&3"
        )
        (tmp_path / "program").write_text(
            f"trap 'trap : TERM PROF; sh {tmp_path}/save; exit' TERM\n"
            "mkfifo f; exec 3<>f; echo up; read x <&3"
        )
        await runtime.start(shell(f"sh {tmp_path}/program; echo next"))
        state = Folder(tmp_path / "tasks" / "1").state()
        assert state is not None
        for line in ("up", "saving"):
            await waits_for(line, runtime)
            os.kill(state.supervisor, signal.SIGTERM)
        os.kill(state.supervisor, signal.SIGPROF)  # a higher number is handled later
        end = (await ended(runtime)).exit_code, await waits_for("up", runtime)
        assert end == (143, ["up", "saving", "saved"])

    with_runtime(tmp_path, story)
