"""A database does not start on the empty mount point or prepared folder of a reinstalled node."""

import asyncio
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote

import pytest

from agent.link import LinkBroken
from agent.runtime.base import RuntimeFailure
from agent.runtime.former_volumes import FormerVolumes
from agent.store import DiskStore
from orb.v1 import agent_pb2 as pb
from orb.work import Assignment
from tests.agent import test_session, test_worker
from tests.agent.test_data_disks import bind, task
from tests.virtual_time import run


def database(folder: Path, target: str = "/var/lib/postgresql/data") -> Assignment:
    return task(replace(bind(folder), target=target))


def why_it_waits(agent: Path, assignment: Assignment) -> str:
    try:
        asyncio.run(DiskStore(agent).disks.check(assignment, 100))
    except RuntimeFailure as failure:
        return str(failure) if failure.temporary else "it fails"
    return ""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """An empty one, in which the former machine had data."""
    made = tmp_path / "pg"
    made.mkdir()
    FormerVolumes(tmp_path).add([str(made)], is_reinstalled=True)
    return made


@pytest.mark.parametrize("remedy", ["mount", "rm"])
def test_it_waits_for_its_files_or_a_person(tmp_path: Path, folder: Path, remedy: str) -> None:
    note = tmp_path / "former-folders" / quote(str(folder), safe="")
    other = database(folder, "/backup")
    why = (
        f"{folder} is empty on this node, which was reinstalled or replaced: mount its disk, or "
        f"copy the files here while the database is scaled to 0. `rm {note}` on this node lets it "
        "start empty"
    )
    assert [why_it_waits(tmp_path, one) for one in (other, database(folder))] == ["", why]
    (folder / "PG_VERSION").touch() if remedy == "mount" else note.unlink()
    assert why_it_waits(tmp_path, database(folder)) == ""

    (folder / "PG_VERSION").unlink(missing_ok=True)
    assert why_it_waits(tmp_path, database(folder)) == ""


def test_a_missing_folder_needs_only_the_mkdir_that_the_runtime_asks_for(
    tmp_path: Path, folder: Path
) -> None:
    folder.rmdir()
    assert why_it_waits(tmp_path, database(folder)) == ""
    folder.mkdir()
    assert why_it_waits(tmp_path, database(folder)) == ""


def test_a_running_container_shows_that_only_the_folder_of_the_agent_is_new(
    tmp_path: Path, folder: Path
) -> None:
    """That of a cache may always be empty."""

    async def story() -> None:
        bench = test_worker.Bench()
        bench.store.disks = DiskStore(tmp_path).disks
        await bench.runtime.prepare(database(folder))
        await bench.runtime.start(database(folder))
        async with bench.working() as worker:
            worker.take([database(folder)])

    run(story())
    assert why_it_waits(tmp_path, database(folder)) == ""


def test_only_an_agent_with_a_new_folder_expects_files(tmp_path: Path) -> None:
    """Others also hear of bound folders if a person has deleted a volume."""
    volumes = FormerVolumes(tmp_path)

    async def story(bench: test_session.Bench) -> None:
        bench.session._parts = replace(bench.session._parts, former_volumes=volumes)
        for lost in (["a.b.data", "/first"], ["/later"]):
            bench.link.say(pb.ServerMessage(welcome=pb.Welcome(cluster="c", lost_volumes=lost)))
            bench.link.say(test_session.whole())
            await asyncio.sleep(1)
            bench.link.say(LinkBroken("gone"))
            await asyncio.sleep(10)

    test_session.with_bench(story)
    assert [one.name for one in volumes.notes_of(["a.b.data", "/first", "/later"])] == ["%2Ffirst"]


def test_files_are_expected_in_folders_with_long_paths(tmp_path: Path) -> None:
    first, second, other = (f"/srv/{'é' * 60}/{end}" for end in "123")
    former = FormerVolumes(tmp_path)
    former.add([first, second], is_reinstalled=True)
    assert [len(former.notes_of([one])) for one in (first, second, other)] == [1, 1, 0]
    former.expect_nothing([first])
    assert [len(former.notes_of([one])) for one in (first, second)] == [0, 1]
