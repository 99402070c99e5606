"""Which of the engine's two formats a bound folder gets."""

from dataclasses import replace

import pytest

from agent.runtime.containers.mounts import OwnVolumes, binds, mount_bodies, with_files
from agent.runtime.task_files import Places
from orb.contents import FileKind
from orb.spec import Mount, MountKind
from tests.agent.builders import an_assignment
from tests.factories import a_grant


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


@pytest.mark.parametrize(
    ("api", "options"), [("1.43", None), ("1.44", {"ReadOnlyNonRecursive": True})]
)
def test_a_script_among_the_secrets_does_not_inherit_noexec(tmp_path, api, options):
    made, grant = an_assignment(), a_grant("entry", b"", kind=FileKind.SECRET)
    container = replace(made.spec.container, files=(grant,))
    assignment = replace(made, spec=replace(made.spec, container=container))
    body = with_files(api, {"HostConfig": {}}, assignment, Places(tmp_path, tmp_path))
    mounts = body["HostConfig"]["Mounts"]
    assert [(one["ReadOnly"], one.get("BindOptions")) for one in mounts] == [(True, options)]
