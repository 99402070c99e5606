"""Where configs and secrets are put, with which owner and permissions, and how they go."""

import grp
import os
import resource
from dataclasses import replace
from pathlib import Path

import pytest

from agent.files import DiskFiles
from agent.runtime.base import RuntimeFailure
from agent.runtime.task_files import Places, is_in_memory, memory_folder
from orb.contents import FileKind, Grant, digest_of
from orb.errors import InvalidInput
from orb.ids import TaskId
from orb.spec import ContainerSpec, TaskSpec
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.factories import a_grant

ONE, TWO = digest_of(b"one"), digest_of(b"two")
CONTENTS = {ONE: b"one", TWO: b"two"}
CONFIG = a_grant("site", b"one")
SECRET = a_grant("pass", b"two", kind=FileKind.SECRET, mode=0o400)
ROOT = os.geteuid() == 0


def task(*grants: Grant, number: int = 1) -> Assignment:
    container = ContainerSpec(image="app:v1", files=grants)
    return an_assignment(number, spec=TaskSpec(container=container))


def a_store(tmp_path: Path) -> tuple[DiskFiles, Places]:
    places = Places(tmp_path / "data" / "configs", tmp_path / "memory" / "n1" / "secrets")
    return DiskFiles(places), places


async def test_files_are_where_the_places_say_whole_and_with_their_permissions(
    tmp_path: Path,
) -> None:
    store, places = a_store(tmp_path)
    assignment = task(CONFIG, SECRET)
    assert store.missing(assignment) == [ONE, TWO]
    await store.put(assignment, CONTENTS)
    assert store.missing(assignment) == []
    found = dict(places.files(TaskId(1), assignment.spec.container.files))
    assert {grant.name: path.read_bytes() for grant, path in found.items()} == {
        "site": b"one",
        "pass": b"two",
    }
    assert found[SECRET] == tmp_path / "memory" / "n1" / "secrets" / "1" / "1-pass"
    assert {path.stat().st_mode & 0o7777 for path in found.values()} == {0o444, 0o400}
    folders = [path.parent for path in found.values()]
    assert [folder.stat().st_mode & 0o777 for folder in folders] == [0o700, 0o700]
    assert [folder.parent.stat().st_mode & 0o777 for folder in folders] == [0o711, 0o711]
    assert sorted(path.name for folder in folders for path in folder.iterdir()) == [
        "0-site",
        "1-pass",
    ]


@pytest.mark.skipif(not ROOT, reason="only root may give files away")
async def test_a_file_has_the_owner_that_it_should(tmp_path: Path) -> None:
    store, places = a_store(tmp_path)
    grant = Grant(kind=FileKind.CONFIG, name="a", digest=ONE, target="/a", uid=33, gid=34)
    await store.put(task(grant), CONTENTS)
    ((_, path),) = places.files(TaskId(1), [grant])
    assert (path.stat().st_uid, path.stat().st_gid) == (33, 34)


async def test_what_is_there_is_not_asked_for_again_and_what_was_lost_is(tmp_path: Path) -> None:
    store, places = a_store(tmp_path)
    assignment = task(CONFIG, SECRET)
    await store.put(assignment, CONTENTS)
    again = DiskFiles(places)
    assert again.missing(assignment) == []
    places.files(TaskId(1), assignment.spec.container.files)[1][1].unlink()
    assert again.missing(assignment) == [TWO]
    await again.put(assignment, {TWO: b"two"})
    assert again.missing(assignment) == []


async def test_a_file_that_a_power_failure_has_emptied_is_written_again(tmp_path: Path) -> None:
    store, places = a_store(tmp_path)
    assignment = task(CONFIG)
    await store.put(assignment, CONTENTS)
    ((_, path),) = places.files(TaskId(1), assignment.spec.container.files)
    path.unlink()
    path.touch()

    assert store.missing(assignment) == [ONE]
    await store.put(assignment, CONTENTS)
    assert path.read_bytes() == b"one"


async def test_another_node_may_write_what_this_disk_does_not_take(tmp_path: Path) -> None:
    store, _ = a_store(tmp_path)
    (tmp_path / "data").write_text("no folder can be made here")
    with pytest.raises(RuntimeFailure, match="cannot write its configs and secrets") as caught:
        await store.put(task(CONFIG), CONTENTS)
    assert caught.value.path_missing


async def test_a_write_that_fails_names_the_folder(tmp_path: Path) -> None:
    store, places = a_store(tmp_path)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1, limits[1]))
    try:
        with pytest.raises(RuntimeFailure) as caught:
            await store.put(task(CONFIG), CONTENTS)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert str(caught.value) == (
        f"cannot write its configs and secrets: [Errno 27] File too large: '{places.configs}'"
    )


async def test_tasks_that_start_together_create_the_same_folders(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, _ = a_store(tmp_path)
    create = Path.mkdir

    def mkdir(path: Path, mode: int, *, exist_ok: bool = False) -> None:
        if not path.name.isdigit():
            create(path, mode)  # by another task, after this one has looked
        create(path, mode, exist_ok=exist_ok)

    monkeypatch.setattr(Path, "mkdir", mkdir)
    await store.put(task(CONFIG, SECRET), CONTENTS)
    assert store.missing(task(CONFIG, SECRET)) == []
    assert store.tasks() == [1]


async def test_the_files_go_with_their_task_and_with_no_other(tmp_path: Path) -> None:
    store, _ = a_store(tmp_path)
    for number in (1, 2, 3):
        await store.put(task(CONFIG, SECRET, number=number), CONTENTS)
    assert store.tasks() == [1, 2, 3]
    await store.remove(TaskId(2))
    await store.remove(TaskId(9))
    assert store.tasks() == [1, 3]


async def test_without_a_folder_in_memory_secrets_are_refused_and_configs_are_not(
    tmp_path: Path,
) -> None:
    store = DiskFiles(Places(tmp_path / "configs", None))
    await store.put(task(CONFIG), CONTENTS)
    with pytest.raises(RuntimeFailure, match="no folder in memory for secrets"):
        await store.put(task(SECRET, number=2), CONTENTS)
    assert store.missing(task(SECRET, number=2)) == [TWO]
    assert store.tasks() == [1]


async def test_an_agent_that_is_not_root_says_how_to_do_without_an_owner(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    store, _ = a_store(tmp_path)
    with pytest.raises(RuntimeFailure) as raised:
        await store.put(task(replace(CONFIG, uid=33)), CONTENTS)
    assert str(raised.value) == (
        "the agent is not root: it cannot give site to 33:0; "
        "run the agent as root, or remove `uid`, `gid` and `mode`"
    )


async def test_a_way_that_others_can_change_is_refused(tmp_path: Path) -> None:
    store, _ = a_store(tmp_path)
    (tmp_path / "memory").mkdir()
    (tmp_path / "memory").chmod(0o777)
    with pytest.raises(RuntimeFailure, match="other users can change"):
        await store.put(task(SECRET), CONTENTS)


async def test_a_folder_that_others_can_change_is_named_while_tasks_have_configs_below_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grp, "getgrgid", lambda gid: grp.struct_group(("staff", "x", gid, ["b"])))
    data = tmp_path / "data"
    places = Places(data / "configs", None)
    store = DiskFiles(places)
    await store.put(task(CONFIG), CONTENTS)
    assert places.trouble() == ""
    data.chmod(0o775)
    assert places.trouble() == (
        f"tasks with configs cannot start again: other users can change {data}; "
        f"if only the agent uses it, run `chmod go-w {data}`, "
        "else give the agent a folder outside of it"
    )
    await store.remove(task(CONFIG).task)
    assert places.trouble() == ""


SHM = "/dev/shm"  # noqa: S108 - nothing is written there
MOUNTS = """\
21 1 254:0 / / rw,relatime - ext4 /dev/vda rw
22 21 0:20 / /dev/shm rw - tmpfs tmpfs rw
23 21 0:21 / /mnt/with\\040space rw shared:1 - tmpfs none rw
24 22 0:22 / /dev/shm/disk rw - ext4 /dev/vdb rw
"""


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (SHM, True),
        (f"{SHM}/orb/n1", True),
        ("/mnt/with space/orb", True),
        (f"{SHM}/disk/orb", False),
        ("/mnt/with", False),
        ("/", False),
    ],
)
def test_what_is_in_memory_is_known_by_its_mount(path: str, expected: bool) -> None:  # noqa: FBT001 - a parameter
    assert is_in_memory(Path(path), MOUNTS) is expected


def test_the_folder_is_the_first_that_is_in_memory_or_the_one_that_was_named() -> None:
    found = memory_folder("", MOUNTS)
    assert found is not None
    assert found.parent == Path(SHM)
    assert memory_folder("/mnt/with space", MOUNTS) == Path("/mnt/with space")
    assert memory_folder("", "") is None
    with pytest.raises(InvalidInput, match="which is not in memory"):
        memory_folder("/var/lib", MOUNTS)


def test_a_user_without_a_session_gets_the_shared_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 4_000_123)
    mounts = "1 1 0:1 / / rw - tmpfs tmpfs rw\n"

    assert memory_folder("", mounts) == Path(SHM, "orb-4000123")


def test_the_folder_stays_when_the_user_gets_a_session(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folders, mounts = (
        (tmp_path / "session", tmp_path / "shared"),
        "1 1 0:1 / / rw - tmpfs tmpfs rw\n",
    )
    monkeypatch.setattr("agent.runtime.task_files.memory_folders", lambda _: folders)
    first = memory_folder("", mounts)
    folders[1].mkdir()

    assert (first, memory_folder("", mounts)) == folders
    monkeypatch.setattr(os, "geteuid", lambda: 4_000_123)
    assert memory_folder("", mounts) == first, "another user has created it"


def test_files_have_absolute_paths_although_the_folders_of_the_agent_are_relative() -> None:
    """The engine binds no others, and processes have another working directory."""
    places = Places(Path("data/configs"), Path("memory/secrets"))

    assert places.files(TaskId(1), (CONFIG, SECRET)) == [
        (CONFIG, Path.cwd() / "data/configs/1/0-site"),
        (SECRET, Path.cwd() / "memory/secrets/1/1-pass"),
    ]
