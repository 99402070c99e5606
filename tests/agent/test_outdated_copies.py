"""Containers that have kept running while the engine's data was copied to another disk."""

from asyncio import run
from pathlib import Path

import pytest

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.outdated_copies import OutdatedCopies
from agent.runtime.containers.volume_places import NOT_PRUNED, Volume, remove_former
from orb.ids import TaskId

WRITES = {"Name": "db", "RW": True}
WARNING = (
    "containers still write to the former folders of volumes, and would start again with an older "
    "copy: do not delete the engine's former data. Scale their services to 0, and replace the "
    "copies by the former folders; if those are deleted, first make dumps while the containers "
    "run. The volumes: db"
)


def trouble_of(top: Path, used: str, volume: Volume, mount: Volume = WRITES, end: str = "") -> str:
    """The warning if a container has the folder *used* at /data, and the engine is in `new`."""
    for folder in (used, "new/volumes/db/_data", "new/orb-volumes/db", "proc/7/root", "proc/5"):
        (top / folder).mkdir(parents=True, exist_ok=True)
    (top / "proc/7/root/data").symlink_to(top / used)
    (top / "proc/7/status").write_text("Name:\tdb\nPid:\t7\nPPid:\t5\n")
    if not (top / "proc/5/root").exists():
        (top / "proc/5/root").symlink_to("/")
    line = f"9 8 254:0 /{used}{end} /data rw,relatime master:4 - ext4 /dev/vda rw\n"
    (top / "proc/7/mountinfo").write_text(line)
    listed = {"Name": "db", "Driver": "local", "Mountpoint": f"{top}/new/volumes/db/_data"}
    copies = OutdatedCopies(top / "proc")
    copies.keep([{"Id": "c", "Mounts": [mount]}, {"Id": "ended", "Mounts": [mount]}])
    shown = {
        key: Running(task=TaskId(pid), container_id=key, started=True, running=True, pid=pid)
        for key, pid in (("c", 7), ("ended", 6))
    }

    async def check() -> None:
        while copies.trouble == "unknown":  # a look may take longer than a check waits
            await copies.check([{**listed, **volume}, {"Name": "hangs"}], shown)

    copies.trouble = "unknown"
    run(check())
    return copies.trouble


@pytest.mark.parametrize("options", [None, NOT_PRUNED])
@pytest.mark.parametrize("end", ["", "//deleted"])
def test_a_writer_to_the_former_folder_of_the_engine_is_named(
    tmp_path: Path, options: Volume | None, end: str
) -> None:
    assert trouble_of(tmp_path, "old/volumes/db/_data", {"Options": options}, end=end) == WARNING


@pytest.mark.parametrize(
    ("used", "device", "told"),
    [
        pytest.param("aside", "old", WARNING, id="the former folder was renamed"),
        pytest.param("hidden", "new", WARNING, id="the new disk has the former path"),
        pytest.param("old", "old", "", id="the volume still leads there"),
        pytest.param("new", "old", "", id="moved within one disk"),
        pytest.param("new", "new", "", id="not moved"),
    ],
)
def test_a_folder_of_ours_is_compared_with_what_the_next_task_gets(
    tmp_path: Path, used: str, device: str, told: str
) -> None:
    volume = {"Options": {"device": f"{tmp_path}/{device}/orb-volumes/db"}}
    assert trouble_of(tmp_path, f"{used}/orb-volumes/db", volume) == told


def test_a_new_disk_that_the_agent_does_not_see_is_no_danger(tmp_path: Path) -> None:
    for_engine = tmp_path / f"proc/5/root{tmp_path}/new"
    for_engine.parent.mkdir(parents=True)
    for_engine.symlink_to(tmp_path / "disk")

    assert trouble_of(tmp_path, "disk/volumes/db/_data", {}) == ""


@pytest.mark.parametrize(
    ("used", "volume", "mount"),
    [
        pytest.param("new/volumes/db/_data", {}, WRITES, id="not moved"),
        pytest.param("new/volumes/db/_data/inner", {}, WRITES, id="a subpath"),
        pytest.param("new/volumes/db/_data/db", {}, WRITES, id="a subpath with its name"),
        pytest.param("srv/db", {}, WRITES, id="a bound folder with its name"),
        pytest.param("old/volumes/db/_data", {}, {**WRITES, "RW": False}, id="a reader"),
        pytest.param("old/volumes/db/_data", {}, {"RW": True}, id="bound on purpose"),
        pytest.param("old/volumes/db/_data", {"Driver": "cloud"}, WRITES, id="a plugin"),
        pytest.param("old/volumes/db/_data", {"Options": {"type": "nfs"}}, WRITES, id="a server"),
        pytest.param("old/volumes/db/_data", {"Mountpoint": "/no/db/_data"}, WRITES, id="unseen"),
    ],
)
def test_other_mounts_are_no_danger(
    tmp_path: Path, used: str, volume: Volume, mount: Volume
) -> None:
    assert trouble_of(tmp_path, used, volume, mount) == ""


async def test_a_task_waits_if_the_engine_keeps_the_volume_of_the_former_folder() -> None:
    def remove(name: str) -> None:
        raise RuntimeFailure(f"remove {name}: volume has active mounts", status=500)

    engine = Engine("unix:///nowhere")
    with pytest.raises(RuntimeFailure) as failure:
        await remove_former(engine, remove, "db")
    await engine.close()

    assert (str(failure.value), failure.value.temporary) == (
        "remove db: volume has active mounts; if that lasts, restart the Docker Engine",
        True,
    )
