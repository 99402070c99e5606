"""Standard streams: a terminal, a full disk, and those that Node.js has made non-blocking."""

import asyncio
import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import termios
import tty
from collections.abc import Iterator
from pathlib import Path
from threading import Event
from types import SimpleNamespace
from typing import cast

import pytest

from cli import terminal
from orb.errors import OrbError
from orb.v1 import control_pb2 as pb
from tests.cli.conftest import PATIENT_ORBCTL, Orbctl
from tests.cli.fake_control import FakeCluster

ORBCTL = (sys.executable, "-m", "cli.main")


def test_a_manifest_that_comes_in_parts_is_read_whole(tmp_path: Path) -> None:
    reading, writing = os.pipe()
    os.set_blocking(reading, False)
    environment = {**os.environ, "HOME": str(tmp_path)}
    with subprocess.Popen(
        [*ORBCTL, "config", "-f", "-", "-o", "json"],
        stdin=reading,
        stdout=subprocess.PIPE,
        env=environment,
    ) as running:
        os.write(writing, b"name: shop\nservices:\n  a: {image: a}\n")
        while not os.get_blocking(reading):  # until it has begun
            assert running.poll() is None
        os.write(writing, b"  b: {image: b}\n")
        os.close(writing)
        found = json.loads(running.communicate()[0])
    assert [service["name"] for service in found["services"]] == ["a", "b"]
    assert not os.get_blocking(reading), "the other program finds it as before"
    os.close(reading)


def test_long_output_is_complete() -> None:
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    with subprocess.Popen([*ORBCTL, "schema"], stdout=writing) as running:
        os.close(writing)
        with os.fdopen(reading, "rb") as pipe:
            found = json.load(pipe)
    assert (running.returncode, found["title"]) == (0, "Orb manifest")


def test_input_that_a_command_does_not_read_is_dropped_without_a_word() -> None:
    program = (
        "import asyncio, threading\n"
        "from cli import terminal\n"
        "async def main():\n"
        "    await anext(terminal.input_chunks())\n"
        "    reader = threading.enumerate()[1]\n"
        "    await asyncio.to_thread(reader.join, 0.2)\n"
        "    return reader\n"
        "asyncio.run(main()).join(0.2)\n"
    )
    with Path("/dev/zero").open("rb") as endless:
        ended = subprocess.run(
            [sys.executable, "-c", program], stdin=endless, capture_output=True, check=False
        )
    assert (ended.returncode, ended.stderr) == (0, b"")


async def _all_input() -> list[bytes]:
    return [chunk async for chunk in terminal.input_chunks()]


def test_input_that_breaks_off_has_not_ended(monkeypatch: pytest.MonkeyPatch) -> None:
    ours, theirs = socket.socketpair()
    with ours:
        ours.send(b"unread, so that closing resets the connection")
        with theirs:
            theirs.send(b"half a dump")
        monkeypatch.setattr(sys, "stdin", ours)
        with pytest.raises(OrbError, match="cannot read stdin: Connection reset by peer"):
            asyncio.run(_all_input())


def test_the_input_ends_if_a_terminal_cannot_be_read(monkeypatch: pytest.MonkeyPatch) -> None:
    ours, theirs = os.openpty()
    os.close(theirs)
    with os.fdopen(ours, "rb") as unreadable:
        monkeypatch.setattr(sys, "stdin", unreadable)
        assert asyncio.run(_all_input()) == []


def test_the_input_under_nohup_is_empty(monkeypatch: pytest.MonkeyPatch) -> None:
    with Path(os.devnull).open("wb") as unreadable:
        monkeypatch.setattr(sys, "stdin", unreadable)
        assert asyncio.run(_all_input()) == []


@pytest.mark.parametrize(
    ("pasted", "taken"),
    [
        (b"pass word\r", b"pass word"),
        (b"pass word\r\n", b"pass word"),
        (b"\rpass word\r", b"pass word"),
        (b"pass\x04 word\r", b"pass word"),
        (b"pass\x04\x04", b"pass"),
        (b"-----BEGIN KEY-----\rabc\r-----END KEY-----\r", None),
        (b"first\rlast without an end", None),
        (b"x" * 5000 + b"\r", None),
    ],
    ids=["line", "windows", "empty first", "^D", "^D twice", "key", "open end", "long"],
)
def test_a_pasted_secret_is_taken_whole_or_not_at_all(
    monkeypatch: pytest.MonkeyPatch, pasted: bytes, taken: bytes | None
) -> None:
    outer, inner = os.openpty()

    def paste_at_the_prompt(_stream: str, data: bytes) -> None:
        os.write(outer, pasted if data == b"Secret: " else b"")

    with os.fdopen(outer), os.fdopen(inner) as stdin:
        monkeypatch.setattr(sys, "stdin", stdin)
        monkeypatch.setattr(terminal, "write", paste_at_the_prompt)
        assert terminal.hidden_line("Secret: ") == taken


def test_the_end_of_a_dump_is_not_lost_silently_on_a_full_disk(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    written = bytearray()

    def write(data: bytes) -> int:
        if written:
            raise OSError("no space")
        written.extend(data[:2])
        return 2

    unbuffered = SimpleNamespace(buffer=SimpleNamespace(write=write, flush=lambda: None))
    monkeypatch.setattr(terminal, "sys", SimpleNamespace(stdout=unbuffered))
    with pytest.raises(OSError, match="no space"):
        terminal.write("stdout", b"dump")


def test_a_terminal_that_was_closed_is_not_restored(monkeypatch: pytest.MonkeyPatch) -> None:
    outer, inner = os.openpty()
    with os.fdopen(inner) as stdin:
        monkeypatch.setattr(sys, "stdin", stdin)
        with terminal.raw():
            os.close(outer)


@pytest.mark.usefixtures("orbctl")
def test_ctrl_c_works_while_a_command_has_a_terminal_but_no_input(cluster: FakeCluster) -> None:
    seen = Event()

    def replies() -> Iterator[pb.ExecOutput]:
        yield pb.ExecOutput(stdout=b"x")
        seen.wait()
        yield pb.ExecOutput(exit_code=0)

    cluster.exec_replies = cast("list[pb.ExecOutput]", replies())
    outer, inner = os.openpty()
    command = [*PATIENT_ORBCTL, "exec", "-t", "web/1", "top"]
    with subprocess.Popen(command, stdin=inner, stdout=subprocess.PIPE) as running:
        assert running.stdout is not None
        output = running.stdout.read(1)
        signals = termios.tcgetattr(inner)[tty.LFLAG] & termios.ISIG
        seen.set()
    os.close(outer)
    os.close(inner)
    assert (running.returncode, output, signals) == (0, b"x", termios.ISIG)


def test_a_very_wide_terminal_gets_the_size_that_servers_accept(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "32767")
    monkeypatch.setenv("LINES", "50")
    orbctl("exec", "web/1", "true")
    assert [(one.start.rows, one.start.columns) for one in cluster.asked("Exec")] == [(50, 10_000)]


@pytest.mark.usefixtures("orbctl")
@pytest.mark.parametrize("words", ["exec -it web/1 sh", "secret set pw", "registry login a.b -u a"])
def test_sigterm_restores_the_terminal(words: str) -> None:
    outer, inner = os.openpty()
    before, command = termios.tcgetattr(inner), [*PATIENT_ORBCTL, *words.split()]
    with os.fdopen(outer), os.fdopen(inner):
        with subprocess.Popen(command, stdin=inner, start_new_session=True) as running:
            while termios.tcgetattr(inner) == before:
                assert running.poll() is None
            running.terminate()
        assert (running.returncode, termios.tcgetattr(inner)) == (-signal.SIGTERM, before)


@pytest.mark.usefixtures("orbctl")
def test_a_closed_terminal_is_no_lost_connection(cluster: FakeCluster) -> None:
    cluster.exec_replies = []
    outer, inner = os.openpty()
    command, pipe = [*PATIENT_ORBCTL, "exec", "-it", "web/1", "sh"], subprocess.PIPE
    with subprocess.Popen(command, stdin=inner, stdout=pipe, stderr=pipe) as running:
        while termios.tcgetattr(inner)[tty.LFLAG] & termios.ISIG:
            assert running.poll() is None
        os.close(outer)
        os.close(inner)
        said = running.communicate()[1].splitlines()[0]
    assert (running.returncode, said) == (
        1,
        b"error: the terminal was closed before the command ended",
    )


CHANGED = (
    "warning: -t changes the output: it turns each line feed into CR LF, and mixes in stderr\n"
    "  → if this is a dump or other data, it is damaged: repeat the command without -t\n"
)


@pytest.mark.parametrize(("options", "said"), [("-t", CHANGED), ("-tT", ""), ("-T", "")])
def test_output_that_a_terminal_has_changed_is_not_saved_without_a_warning(
    orbctl: Orbctl, cluster: FakeCluster, options: str, said: str
) -> None:
    cluster.exec_replies = [pb.ExecOutput(stdout=b"dump"), pb.ExecOutput(exit_code=0)]
    result = orbctl("exec", options, "web/1", "pg_dump")
    assert (result.exit_code, result.stdout, result.stderr) == (0, "dump", said)


@pytest.mark.usefixtures("orbctl")
def test_output_for_a_terminal_needs_no_warning(cluster: FakeCluster) -> None:
    cluster.exec_replies = [pb.ExecOutput(exit_code=0)]
    outer, inner = os.openpty()
    command = [*PATIENT_ORBCTL, "exec", "-t", "web/1", "top"]
    with os.fdopen(outer), os.fdopen(inner):
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, stdout=inner, stderr=subprocess.PIPE, check=False
        )
    assert (done.returncode, done.stderr) == (0, b"")


@pytest.mark.parametrize(
    ("real", "variables", "expected"),
    [
        ((40, 132), {}, "(40, 132) (40, 132)"),
        ((40, 132), {"LINES": "50", "COLUMNS": "100"}, "(50, 100) (40, 132)"),
        ((40, 32767), {}, "(40, 10000) (40, 10000)"),
        ((0, 0), {}, "(24, 80) (24, 80)"),
    ],
)
def test_the_size_is_that_of_the_terminal_and_variables_count_only_until_it_changes(
    real: tuple[int, int], variables: dict[str, str], expected: str
) -> None:
    program = "from cli.terminal import size; print(size(), size(has_changed=True), end='')"
    others = {name: one for name, one in os.environ.items() if name not in {"LINES", "COLUMNS"}}
    outer, inner = os.openpty()
    with os.fdopen(outer), os.fdopen(inner):
        termios.tcsetwinsize(inner, real)
        command = [sys.executable, "-c", program]
        found = subprocess.check_output(command, stdin=inner, env=others | variables, text=True)
    assert found == expected


@pytest.mark.usefixtures("orbctl")
@pytest.mark.parametrize(("is_interrupt", "code"), [(True, 130), (False, 1)])
def test_ctrl_c_at_a_question_is_an_interruption_and_ctrl_d_is_not(
    *, is_interrupt: bool, code: int
) -> None:
    outer, inner = os.openpty()
    command = [*PATIENT_ORBCTL, "secret", "rm", "pw"]
    with (
        os.fdopen(outer),
        os.fdopen(inner),
        subprocess.Popen(command, stdin=inner, stdout=inner, stderr=inner) as running,
    ):
        asked = b""
        while not asked.endswith(b"[y/N]: "):
            asked += os.read(outer, 1)
        if is_interrupt:
            running.send_signal(signal.SIGINT)
            with contextlib.suppress(subprocess.TimeoutExpired):
                running.wait(5)  # else the end of input can overtake the signal
        os.write(outer, b"\x04")  # also ends a read that began just after the signal
    assert running.returncode == code
