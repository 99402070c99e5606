"""Data that moves to another disk is on that disk before its source may be deleted."""

import asyncio
import os
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.moving import moved
from tests.agent.test_strict_paths import break_path


def test_a_copy_counts_only_when_the_disk_has_written_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sync, folder = tmp_path / "sync", tmp_path / "volumes" / "data"
    sync.write_text("#!/bin/sh\necho 'Input/output error' >&2\nexit 1\n")
    sync.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    with TemporaryDirectory(dir="/dev/shm") as data:
        Path(data, "rows").write_text("kept")
        with pytest.raises(RuntimeFailure) as caught:
            asyncio.run(moved(Path(data), folder))
        why = f"cannot copy {data} to {folder}: Input/output error"
        assert (str(caught.value), caught.value.temporary) == (why, True)
        assert list(folder.parent.iterdir()) == []

        sync.unlink()
        assert asyncio.run(moved(Path(data), folder))

    assert (folder / "rows").read_text() == "kept"


def test_data_that_cannot_be_reached_is_not_taken_for_gone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    break_path(monkeypatch, tmp_path / "data")
    with pytest.raises(OSError, match="Stale file handle"):
        asyncio.run(moved(tmp_path / "data", tmp_path / "folder"))
