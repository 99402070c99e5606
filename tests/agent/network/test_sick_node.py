"""The proxy goes on while the agent's disk hangs, or the agent has no file descriptors left."""

import asyncio
import errno
import os
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.network.base import ProxyFailure
from agent.network.proxy.haproxy import Haproxy
from agent.network.proxy.own_messages import LOG_BYTES_MAX, LOG_FILE, OwnMessages
from agent.network.proxy.process import HaproxyProcess
from agent.network.proxy.socket import MasterSocket
from orb.clock import SystemClock
from tests.agent.network.proxy_bench import Bench, needs_haproxy, with_bench


def test_an_unchanged_configuration_writes_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    process, written = HaproxyProcess(tmp_path / "proxy"), []
    process.use("text")
    process.is_good("text")
    for name in ("chmod", "touch", "write_text", "mkdir", "unlink"):
        monkeypatch.setattr(Path, name, lambda path, *_, **__: written.append(path))

    process.use("text")
    process.is_good("text")

    assert written == []


@needs_haproxy
def test_its_messages_are_in_memory_and_name_why_it_does_not_start(tmp_path: Path) -> None:
    folder, memory = tmp_path / "proxy", tmp_path / "memory"
    process = Haproxy(folder, SystemClock(), certificates=str(memory))._process
    process.use("nonsense\n")

    with pytest.raises(ProxyFailure, match=r"does not start: .*found in configuration file"):
        asyncio.run(process.start())

    assert [(one / LOG_FILE).exists() for one in (folder, memory)] == [False, True]


def test_the_messages_of_a_running_one_are_read_although_their_file_is_deleted(
    tmp_path: Path,
) -> None:
    messages = OwnMessages(tmp_path, str(tmp_path / "memory"))
    with (
        messages.open() as log,
        subprocess.Popen(["cat"], stdin=subprocess.PIPE, stderr=log) as one,
    ):
        os.write(log.fileno(), b"no port")
        (tmp_path / "memory" / LOG_FILE).unlink()

        assert messages.end(one.pid) == "no port"


@pytest.mark.parametrize("memory", ["usable", "unusable", "full"])
def test_its_messages_have_a_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, memory: str
) -> None:
    if memory == "unusable":
        (tmp_path / "memory").touch()
    if memory == "full":
        monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=0))
    messages, ends = OwnMessages(tmp_path, str(tmp_path / "memory")), []
    with messages.open() as log:
        for size in (LOG_BYTES_MAX, 1):
            os.write(log.fileno(), b"x" * size)
            messages.trim(0)
            ends.append(messages.end(0)[:1])

    assert (ends, (tmp_path / LOG_FILE).exists()) == (["x", ""], memory != "usable")


@pytest.mark.parametrize(
    ("code", "is_spared"), [(errno.EMFILE, True), (errno.ENFILE, True), (errno.ECONNREFUSED, False)]
)
def test_a_proxy_that_cannot_be_asked_is_not_silent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int, *, is_spared: bool
) -> None:
    async def fail(_: MasterSocket) -> None:
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(MasterSocket, "_open", fail)

    assert asyncio.run(MasterSocket(tmp_path / "master.sock").answers()) is is_spared


@pytest.mark.slow
@needs_haproxy
def test_the_file_of_the_running_proxy_counts_although_it_is_deleted(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        with (path := tmp_path / "keys" / LOG_FILE).open("ab", buffering=0) as log:
            path.unlink()
            log.write(b"x" * LOG_BYTES_MAX + b"\n[ALERT] (1) : no port\n")
            assert bench.process.last_alert() == "no port"
            await bench.proxy._look_again()
            assert os.fstat(log.fileno()).st_size < LOG_BYTES_MAX

    with_bench(tmp_path, story)
