"""What the name of a bound path says about it."""

import pytest

from orb.host_paths import is_everywhere


@pytest.mark.parametrize("path", ["/", "/dev", "/dev/dri", "/proc", "/sys/fs", "/lib/modules"])
def test_paths_of_the_system_are_on_all_nodes(path: str) -> None:
    assert is_everywhere(path)


@pytest.mark.parametrize("path", ["/development/db", "/processed", "/system/data", "/runner"])
def test_folders_whose_names_only_begin_like_them_are_not(path: str) -> None:
    assert not is_everywhere(path)
