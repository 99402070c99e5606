"""A disk may be mounted at the data folder after a server has started on the empty one below."""

from collections.abc import Mapping
from pathlib import Path

from controlplane.raft.disk import FolderDisk
from controlplane.raft.segments import HardState
from controlplane.raft.storage import Storage
from tests.raft.test_storage import CONFIG, SALT, entries


def run_on(folder: Path, disk_to_mount: Path | None = None) -> None:
    """Write a log, and replace it by a snapshot."""
    disk = FolderDisk(folder)
    storage = Storage(disk, 4096, lambda: SALT)
    storage.load()
    storage.append([HardState(3, "s2"), *entries(2, 9)])
    if disk_to_mount is not None:
        folder.rename(folder.with_name("below"))
        disk_to_mount.rename(folder)
        end = storage.begin_file()
        storage.snapshots.write(end, 1, CONFIG, [b"state"])
        storage.drop_to(end)
    disk.close()


def files(folder: Path) -> Mapping[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def test_the_server_leaves_the_files_of_that_disk_alone(tmp_path: Path) -> None:
    run_on(tmp_path / "disk")
    before = files(tmp_path / "disk")
    run_on(tmp_path / "data", disk_to_mount=tmp_path / "disk")
    assert files(tmp_path / "data") == before

    below = FolderDisk(tmp_path / "below")
    snapshot = Storage(below, 4096, lambda: SALT).load().snapshot
    below.close()
    assert snapshot is not None
    assert snapshot.config == CONFIG


def test_a_server_notices_that_it_writes_to_a_folder_that_has_left_its_path(tmp_path: Path) -> None:
    folder, link, former = tmp_path / "data", tmp_path / "link", tmp_path / "former"
    folder.mkdir()
    link.symlink_to(folder)
    disk = FolderDisk(link)
    disk.create("log")

    def is_displaced() -> bool:
        disk.sync("log")
        return disk.is_displaced

    assert not is_displaced()
    folder.rename(former)
    assert is_displaced()
    folder.mkdir()
    assert is_displaced()
    former.replace(folder)
    assert not is_displaced()
    disk.close()
