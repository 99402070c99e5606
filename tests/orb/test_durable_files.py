"""Files that nobody writes again are on the disk before their writer goes on."""

import os
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from agent import cluster, previous_runtime
from agent.facts import machine_identity
from agent.runtime.former_volumes import FormerVolumes
from cli import contexts, devplan
from orb.durable_files import write_durably

WRITERS: dict[str, Callable[[Path], object]] = {
    "lost volumes": lambda at: FormerVolumes(at).add(["default.shop.data"]),
    "lost folders": lambda at: FormerVolumes(at).add(["/srv/db"], is_reinstalled=True),
    "node": lambda at: cluster.check_node(at, "n1"),
    "authority": lambda at: cluster.check_authority(at, "abc", uses_docker=True),
    "machine": machine_identity,
    "runtime": lambda at: previous_runtime.remember(at, "docker"),
    "plan of dev": lambda at: devplan.save(
        devplan.Plan(
            directory=at,
            context="dev",
            runtime="fake",
            reason="",
            docker_host="",
            servers=(),
            nodes=(),
        )
    ),
    "context": lambda at: contexts.use("prod", {"XDG_CONFIG_HOME": str(at.parent)}),
}


@pytest.mark.parametrize("name", WRITERS)
def test_a_power_failure_takes_neither_content_nor_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    if name == "context":
        tmp_path /= "orb"
        monkeypatch.setattr(contexts, "load", lambda *_: None)
    synced: dict[int, object] = {}

    def fsync(descriptor: int) -> None:
        found = os.fstat(descriptor)
        is_folder = stat.S_ISDIR(found.st_mode)
        synced[found.st_ino] = sorted(os.listdir(descriptor)) if is_folder else found.st_size

    monkeypatch.setattr(os, "fsync", fsync)

    WRITERS[name](tmp_path)

    written = [
        one for one in (tmp_path, *tmp_path.rglob("*")) if one.stat().st_size or one.is_dir()
    ]
    assert len(written) > 1
    assert synced == {
        one.stat().st_ino: sorted(each.name for each in one.iterdir())
        if one.is_dir()
        else one.stat().st_size
        for one in written
    }


def test_a_full_disk_leaves_the_former_content(tmp_path: Path) -> None:
    write_durably(tmp_path / "name", b"old")
    (tmp_path / "name.partial").symlink_to("/dev/full")

    with pytest.raises(OSError, match="No space left"):
        write_durably(tmp_path / "name", b"new")

    assert (tmp_path / "name").read_bytes() == b"old"


def test_a_former_runtime_is_not_remembered_if_the_new_one_cannot_be_written(
    tmp_path: Path,
) -> None:
    previous_runtime.remember(tmp_path, "docker")
    (tmp_path / f"{previous_runtime.FILE}.partial").symlink_to("/dev/full")

    previous_runtime.remember(tmp_path, "process")

    assert previous_runtime.remembered(tmp_path) == ""
