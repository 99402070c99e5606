"""The proxy goes on while the agent's disk hangs, or the agent has no file descriptors left."""

import asyncio
import errno
import os
from pathlib import Path

import pytest

from agent.network.base import ProxyFailure
from agent.network.proxy.haproxy import Haproxy
from agent.network.proxy.own_messages import LOG_BYTES_MAX, LOG_FILE, OwnMessages
from agent.network.proxy.process import HaproxyProcess
from agent.network.proxy.socket import MasterSocket
from orb.clock import SystemClock
from tests.agent.network.proxy_bench import needs_haproxy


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


@pytest.mark.parametrize("has_memory", [False, True])
def test_its_messages_have_a_limit(tmp_path: Path, *, has_memory: bool) -> None:
    if not has_memory:
        (tmp_path / "memory").touch()
    messages, ends = OwnMessages(tmp_path, str(tmp_path / "memory")), []
    with messages.open() as log:
        for size in (LOG_BYTES_MAX, 1):
            os.write(log.fileno(), b"x" * size)
            messages.trim()
            ends.append(messages.end()[:1])

    assert (ends, (tmp_path / LOG_FILE).exists()) == (["x", ""], not has_memory)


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
