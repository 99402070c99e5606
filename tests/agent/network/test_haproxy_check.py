"""The process that checks a configuration."""

import asyncio
import os
from pathlib import Path

import pytest

from agent.network.proxy.process import HaproxyProcess, state_of
from tests.cluster.harness import patiently


async def test_a_check_that_is_cancelled_leaves_no_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program, told = tmp_path / "haproxy", tmp_path / "pid"
    program.write_text(f"#!/bin/sh\necho $$ > {told}\nexec sleep 30\n")
    program.chmod(0o755)
    told.touch()
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    checking = asyncio.ensure_future(HaproxyProcess(tmp_path / "proxy").check(""))

    async def its_number() -> str:
        return told.read_text()

    process = int(await patiently(its_number, pause=0.01))
    checking.cancel()
    await asyncio.wait([checking])
    assert (checking.cancelled(), state_of(process)) == (True, "")
