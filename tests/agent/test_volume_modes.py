"""Users of containers can enter a new volume, whatever the umask of the agent."""

import os

import pytest

from agent.runtime.containers.volume_folders import is_made


@pytest.mark.parametrize(("mask", "mode"), [(0o002, 0o775), (0o027, 0o755), (0o077, 0o755)])
def test_a_new_volume_is_open_to_read_and_an_old_one_keeps_its_mode(tmp_path, mask, mode):
    new, old = tmp_path / "new", tmp_path / "old"
    old.mkdir(0o700)
    before = os.umask(mask)
    try:
        found = [(is_made(one), one.stat().st_mode & 0o777) for one in (new, old)]
    finally:
        os.umask(before)

    assert found == [(True, mode), (False, 0o700)]
