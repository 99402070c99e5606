"""Commands that change the firewall."""

import asyncio
import os
import time
from pathlib import Path

import pytest

from agent.network.proxy.process import state_of
from agent.runtime import firewall
from agent.runtime.base import RuntimeFailure
from agent.runtime.firewall import Firewall
from tests.serving import until


async def test_a_command_that_hangs_is_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program, pid = tmp_path / "iptables-save", tmp_path / "pid"
    program.write_text(f"#!/bin/sh\necho $$ >{pid}\nexec sleep 600\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(firewall, "SECONDS", 100.0)
    saving = asyncio.ensure_future(Firewall().saved())
    await until(lambda: pid.exists() and bool(pid.read_text()))
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: time.monotonic() + 100)
    with pytest.raises(RuntimeFailure, match="`iptables-save` did not end within 100 s") as raised:
        await saving
    assert raised.value.temporary
    assert state_of(int(pid.read_text())) == ""
