"""Which of the engine's two formats a bound folder gets."""

import pytest

from agent.runtime.containers.mounts import OwnVolumes, binds, mount_bodies
from orb.spec import Mount, MountKind


def options_and_binds(api: str, recursive: str = "") -> tuple[list[object], list[str]]:
    mount = Mount(
        kind=MountKind.BIND, source="/x", target="/y", create_host_path=True, recursive=recursive
    )
    bodies = mount_bodies(api, (mount,), OwnVolumes(name=str, labels=lambda _: {}))
    return [body["BindOptions"] for body in bodies], binds(api, (mount,))


@pytest.mark.parametrize("api", ["1.41", "1.42", "1.43", "1.44"])
def test_engines_before_26_create_a_folder_only_in_the_older_format(api: str) -> None:
    assert options_and_binds(api) == ([], ["/x:/y:rw"])


def test_later_engines_create_it_in_the_newer_format() -> None:
    assert options_and_binds("1.45") == ([{"CreateMountpoint": True}], [])


@pytest.mark.parametrize("api", ["1.41", "1.44", "1.45"])
def test_recursive_is_not_lost_in_the_older_format(api: str) -> None:
    options = {"CreateMountpoint": True, "NonRecursive": True}
    assert options_and_binds(api, "disabled") == ([options], [])
