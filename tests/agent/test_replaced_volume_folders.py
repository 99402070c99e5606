"""A task does not start on another folder than the one that has the data of its volume."""

import os
from pathlib import Path

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.volume_places import check_not_replaced
from tests.agent.test_data_disks import Machine, bind


@pytest.mark.parametrize("name", ["outdated", "new", "."])
def test_a_volume_waits_for_its_disk(tmp_path: Path, name: str) -> None:
    machine = Machine(tmp_path)
    folder = machine.point / name
    (machine.point / "outdated").mkdir()
    (machine.point / "outdated" / "rows").touch()
    machine.disks().check_volume(folder, tmp_path)
    os.utime(machine.note, (later := machine.note.stat().st_mtime + 1, later))
    machine.mounts = {}

    with pytest.raises(RuntimeFailure) as failure:
        machine.disks().check_volume(folder, tmp_path)
    assert (str(failure.value), failure.value.temporary) == (machine.message(folder), True)

    machine.note.unlink()
    machine.disks().check_volume(folder, tmp_path)


@pytest.mark.parametrize("below", [".", "docker"])
def test_the_disk_of_the_engine_is_neither_noted_nor_awaited(tmp_path: Path, below: str) -> None:
    machine = Machine(tmp_path)
    engine = machine.point / below
    machine.disks().check_volume(engine / "orb-volumes" / "db", engine)
    assert not machine.note.exists()

    assert machine.lacks(bind(machine.point / "logs")) == ""
    machine.mounts = {}
    machine.disks().check_volume(engine / "orb-volumes" / "db", engine)


def test_a_volume_waits_while_its_former_folder_is_mounted(tmp_path: Path) -> None:
    folder, point = tmp_path / "orb-volumes" / "db", tmp_path / "_data"
    volume = {"Name": "db", "Mountpoint": str(point), "Options": {"device": str(folder)}}
    table = f"1 1 8:1 / {point} rw - ext4 disk rw\n"
    folder.parent.mkdir()
    point.mkdir()
    folder.symlink_to(point)
    check_not_replaced(volume, lambda: table)

    folder.unlink()
    folder.mkdir()
    with pytest.raises(RuntimeFailure) as failure:
        check_not_replaced(volume, lambda: table)
    assert failure.value.temporary
    assert str(failure.value) == (
        f"{folder} was replaced, but the Docker Engine still uses the former folder: stop all that "
        "`docker ps -f volume=db` lists. If it lists nothing, restart the agent, and if that does "
        "not help, the engine"
    )

    check_not_replaced(volume, lambda: "")
    check_not_replaced(volume, iter([table, ""]).__next__)
    check_not_replaced({**volume, "Options": {"device": str(tmp_path)}}, lambda: table)
