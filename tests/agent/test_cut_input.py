"""A command whose input is cut off does not live to see its end. The processes are real."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, cast

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers import cut_input, engine, shells, streams

RESTORE = "cat | { read -r _; echo begun; cat; echo committed; }; echo next"
DYING_AGENT = """
import os, signal, sys
from agent.runtime.containers.cut_input import DeadMansSwitch
switch = DeadMansSwitch(1)
switch.aim(int(sys.argv[1]))
if sys.argv[2] == "closed":
    switch.close()
os.kill(os.getpid(), signal.SIGKILL)
"""


class Engine:
    """Runs the command as that process."""

    def __init__(self, pid: int) -> None:
        self._pid = pid

    async def connect(self) -> Any:
        return self

    def exec_inspect(self, _: str) -> dict[str, object]:
        return {"Running": True, "Pid": self._pid, "ContainerID": "c"}

    async def read(self, question: Any, identity: str) -> object:
        return question(identity)


@contextmanager
def begun(script: str) -> Iterator[subprocess.Popen[bytes]]:
    """A shell that has got a first line, and has answered it."""
    command = ["env", "--default-signal", "sh", "-c", script]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, start_new_session=True) as shell:
        assert shell.stdin is not None
        assert shell.stdout is not None
        os.write(shell.stdin.fileno(), b"half a dump\n")
        assert shell.stdout.readline() == b"begun\n"
        try:
            yield shell
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)


@pytest.mark.parametrize(
    ("script", "data", "rest"),
    [
        (RESTORE, b"more", b""),
        (RESTORE, b"", b"committed\n"),
        ("nohup sh -c 'read -r _; echo begun; cat; echo job'; echo next", b"more", b"job\n"),
    ],
    ids=["input", "no input", "nohup"],
)
def test_an_interrupted_command_with_input_is_killed_with_its_children(
    monkeypatch: pytest.MonkeyPatch, script: str, data: bytes, rest: bytes
) -> None:
    async def interrupt(pid: int) -> None:
        ours, theirs = socket.socketpair()
        with theirs:
            connection = await asyncio.open_connection(sock=ours)
            command = streams.Relayed(cast("Any", Engine(pid)), "e", connection, tty=False)
            await command.write(data)
            await command.close()

    monkeypatch.setattr(streams, "belongs", lambda *_: True)
    monkeypatch.setattr(shells, "_is_beside_postgres", lambda _: False)
    with begun(script) as shell:
        asyncio.run(interrupt(shell.pid))
        assert shell.communicate()[0] == rest


def test_a_command_with_a_part_of_its_input_is_killed_without_the_engine() -> None:
    class Silent(Engine):
        answers = True

        def exec_inspect(self, _: str) -> dict[str, object]:
            if not self.answers:
                raise RuntimeFailure("no answer", temporary=True)
            return {"Running": True, "Pid": self._pid, "ContainerID": "/"}  # in every cgroup

    async def interrupt(silent: Any) -> None:
        ours, theirs = socket.socketpair()
        with theirs:
            connection = await asyncio.open_connection(sock=ours)
            command = streams.Relayed(silent, "e", connection, tty=False)
            await command.write(b"more")
            await asyncio.sleep(0)
            silent.answers = False
            await command.close()

    with begun(RESTORE) as shell:
        asyncio.run(interrupt(Silent(shell.pid)))
        assert shell.communicate()[0] == b""


def test_closing_does_not_wait_for_a_command_to_read_its_input(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def interrupt() -> None:
        ours, theirs = socket.socketpair()
        with theirs:
            reader, writer = await asyncio.open_connection(sock=ours)
            writer.write(bytes(10_000_000))
            command = streams.Relayed(cast("Any", Engine(1)), "e", (reader, writer), tty=False)
            await asyncio.wait_for(command.close(), 10)
            writer.transport.abort()

    monkeypatch.setattr(engine, "CLOSE_SECONDS_MAX", 0)
    asyncio.run(interrupt())


@pytest.mark.parametrize(
    ("before", "is_killed"), [("", True), ("(trap '' HUP; sleep 600 &);", False)]
)
def test_a_job_whose_parent_has_ended_does_not_die_with_the_agent(
    monkeypatch: pytest.MonkeyPatch, before: str, *, is_killed: bool
) -> None:
    monkeypatch.setattr(shells, "_is_beside_postgres", lambda _: False)
    with begun(before + RESTORE) as shell:
        assert cut_input.must_end(shell.pid)
        assert cut_input.group_to_end(shell.pid) == (shell.pid if is_killed else 0)


def test_a_command_that_has_all_its_input_may_run_on(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shells, "_is_beside_postgres", lambda _: False)
    with begun("echo begun; sleep 600") as shell:
        before = cut_input.must_end(shell.pid)
        cast("Any", shell.stdin).close()
        assert (before, cut_input.must_end(shell.pid)) == (True, False)


@pytest.mark.parametrize(
    ("script", "is_killed"), [(RESTORE, False), ("exec sed -u 's/.*/begun/'", True)]
)
def test_postgres_gets_no_killed_orphans(
    monkeypatch: pytest.MonkeyPatch, *, script: str, is_killed: bool
) -> None:
    monkeypatch.setattr(shells, "_is_beside_postgres", lambda _: True)
    with begun(script) as shell:
        assert cut_input.must_end(shell.pid) == is_killed


@pytest.mark.parametrize(("switch", "rest"), [("open", b""), ("closed", b"committed\nnext\n")])
def test_a_command_dies_with_the_agent_before_its_input_ends(switch: str, rest: bytes) -> None:
    with begun(RESTORE) as shell:
        agent = [sys.executable, "-c", DYING_AGENT, str(shell.pid), switch]
        with subprocess.Popen(agent, stdout=shell.stdin):
            cast("Any", shell.stdin).close()
            assert cast("Any", shell.stdout).read() == rest
