"""A path on a broken file system does not count as missing, on any version of Python."""

import errno
import os
from pathlib import Path

import pytest

from agent.runtime.strict_paths import exists, is_dir
from agent.task_reports import has_files


def break_path(monkeypatch: pytest.MonkeyPatch, broken: Path) -> None:
    """Make the path fail as a link to a lost file server does."""
    stat = os.stat

    def failing(path, **more):
        if str(path) == str(broken):
            raise OSError(errno.ESTALE, "Stale file handle")
        return stat(path, **more)

    monkeypatch.setattr(os, "stat", failing)


def test_what_is_there_and_what_is_not(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    paths = [tmp_path / name for name in (".", "file", "none", "file/below", "loop", "a\0b")]
    found = [(exists(path), is_dir(path)) for path in paths]
    assert found == [(True, True), (True, False), *[(False, False)] * 4]


def test_a_link_to_a_lost_file_server_may_have_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    break_path(monkeypatch, tmp_path / "data")
    assert has_files([str(tmp_path / "data")])
