"""No task starts on a volume whose copy from the image was cut short."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import refusal
from agent.runtime.containers.partial_copies import NOTES
from orb.ids import TaskId
from orb.spec import Mount, VolumeSpec
from tests.agent.test_creations import DATA, FIRST, SHARE, an_agent, attempt, created, task
from tests.agent.test_docker_volumes import OWNER

NAME = OWNER.volume("default", "shop", "data")
FULL = "failed to copy files: no space left on device"


class Filling:
    """It copies one file into its only volume, and then fails with *error*, once."""

    def __init__(self, folder: Path, error: str = FULL) -> None:
        folder.mkdir()
        self.folder, self.error, self.files = folder, error, ["first"]
        self.volume = {"Driver": "local", "Mountpoint": str(folder), "Options": None}
        self.users: list[str] = []
        """The states of the containers that have the volume."""
        self.connect = AsyncMock()

    async def read(self, _call: object, _name: str = "", filters: Any = None) -> object:
        if filters and filters["volume"] == NAME:
            return [one for one in self.users if one in filters.get("status", ["running"])]
        return self.volume

    async def change(self, *_: object) -> Any:
        for file in self.files:
            (self.folder / file).touch()
        error, self.error = self.error, ""
        if error:
            raise refusal(error, 500)
        return {"Id": "created", "Warnings": None}

    mount = change


def waits(data: Path, *, is_saved: bool = True) -> str:
    way_on = f"run `rm {data / NOTES / NAME}`" if is_saved else "restart the agent"
    return (
        f"the volume {NAME} may have only a part of the image's files, because a full disk or "
        "the Docker Engine broke off their copy. If it has data that you need, such as a restored "
        f"backup, {way_on} on "
        "this node: tasks then start on it as it is. Otherwise make room and move all files out of "
        f"{data}/volume, to have it filled again"
    )


def of_new_agent(engine: Filling, mount: Mount = DATA) -> str:
    return asyncio.run(attempt(an_agent(engine, engine.folder.parent), task(2, mount)))


@pytest.mark.parametrize("kind", ["of the engine", "of the agent", "of the manifest"])
def test_later_tasks_wait_and_no_file_is_deleted(tmp_path: Path, kind: str) -> None:
    engine, mount = Filling(tmp_path / "volume"), DATA
    options = {"type": "none", "o": "bind", "device": str(engine.folder)}
    if kind == "of the agent":
        engine.volume |= {"Mountpoint": "/nowhere", "Options": options}
    elif kind == "of the manifest":
        engine.volume = {}
        mount = replace(DATA, volume=VolumeSpec(name="data", driver_opts=options))

    results = [of_new_agent(engine, one) for one in (mount, mount, replace(mount, no_copy=True))]

    assert results == ["failed", waits(tmp_path), waits(tmp_path)]
    assert [file.name for file in engine.folder.iterdir()] == ["first"]


@pytest.mark.parametrize("removed", ["volume/first", f"{NOTES}/{NAME}"])
def test_tasks_start_once_the_folder_is_empty_or_the_note_is_gone(
    tmp_path: Path, removed: str
) -> None:
    engine = Filling(tmp_path / "volume")
    of_new_agent(engine)

    (tmp_path / removed).unlink()

    assert [of_new_agent(engine), of_new_agent(engine)] == ["created", "created"]


@pytest.mark.parametrize(
    "change",
    [
        lambda engine: (engine.folder / "rows").touch(),
        lambda engine: engine.files.clear(),
        lambda engine: setattr(engine, "error", "cannot mount another volume"),
        lambda engine: engine.volume.update(Mountpoint="/nowhere"),
        lambda engine: engine.users.append("running"),
    ],
    ids=["it had data", "nothing was copied", "another error", "the folder is not seen", "in use"],
)
def test_other_failures_keep_no_task_waiting(
    tmp_path: Path, change: Callable[[Filling], None]
) -> None:
    engine = Filling(tmp_path / "volume")
    change(engine)

    assert [of_new_agent(engine), of_new_agent(engine)] == ["failed", "created"]


def test_a_note_is_written_as_soon_as_that_is_possible(tmp_path: Path) -> None:
    agent = an_agent(Filling(tmp_path / "volume"), tmp_path)
    (tmp_path / NOTES).touch()

    before = [asyncio.run(attempt(agent, task(number, DATA))) for number in (1, 2)]
    (tmp_path / NOTES).unlink()

    assert before == ["failed", waits(tmp_path, is_saved=False)]
    assert asyncio.run(attempt(agent, task(2, DATA))) == waits(tmp_path)


class Crashing(Filling):
    """It copies one file and gives no answer. Afterwards it has the container *left*."""

    def __init__(self, folder: Path, left: object = None) -> None:
        super().__init__(folder)
        self.left = left

    async def read(self, _call: object, _name: str = "", filters: object = None) -> object:
        if _name == FIRST and self.left is None:
            raise docker.errors.NotFound("no such container")
        return self.left if _name == FIRST else await super().read(_call, _name, filters)

    async def change(self, *call: Any) -> Any:
        if "HostConfig" in call[1]:
            raise refusal("no such container", 400)
        try:
            return await super().change()
        except RuntimeFailure:
            raise RuntimeFailure("no answer", temporary=True) from None

    mount = change


@pytest.mark.parametrize("number", [1, 2], ids=["the same task", "the next task"])
@pytest.mark.parametrize(
    ("left", "finishes"),
    [
        (None, False),
        (created(), False),
        (created("shop"), True),
        (created(mode="container:1"), True),
    ],
)
def test_tasks_wait_after_a_copy_without_an_answer_unless_it_was_finished(
    tmp_path: Path, number: int, left: object, *, finishes: bool
) -> None:
    engine = Crashing(tmp_path / "volume", left)

    results = [
        asyncio.run(attempt(an_agent(engine, tmp_path), task(one, DATA))) for one in (1, number)
    ]

    assert results == ["no answer", "created" if finishes else waits(tmp_path)]


@pytest.mark.parametrize("has_container", [False, True])
def test_the_removal_of_a_task_does_not_change_what_counts_as_finished(
    tmp_path: Path, *, has_container: bool
) -> None:
    engine = Crashing(tmp_path / "volume")
    agent = an_agent(engine, tmp_path)
    asyncio.run(attempt(agent, task(1, DATA)))

    agent.forget(TaskId(1), has_container=has_container)

    assert of_new_agent(engine) == ("created" if has_container else waits(tmp_path))


def test_files_of_a_task_that_went_ahead_do_not_count_as_a_part_of_a_copy(tmp_path: Path) -> None:
    engine = Crashing(tmp_path / "volume")
    agent = an_agent(engine, tmp_path)
    tasks = task(1, DATA, SHARE), task(2, DATA), task(3, DATA, SHARE)

    assert [asyncio.run(attempt(agent, one)) for one in tasks] == ["no answer", *["created"] * 2]


@pytest.mark.parametrize("state", ["created", "running", "paused", "exited"])
def test_files_of_an_earlier_container_do_not_count_as_a_part_of_a_copy(
    tmp_path: Path, state: str
) -> None:
    """The next creation may come weeks later, when an update has stopped that container."""
    engine = Crashing(tmp_path / "volume")
    engine.users = [state]
    asyncio.run(attempt(an_agent(engine, tmp_path), task(1, DATA)))

    engine.users = ["exited"]

    assert of_new_agent(engine) == (waits(tmp_path) if state == "exited" else "created")


def test_a_volume_whose_users_the_engine_does_not_name_may_have_one(tmp_path: Path) -> None:
    class Silent(Crashing):
        async def read(self, _call: object, _name: str = "", filters: object = None) -> object:
            if filters and self.users == ["running"]:
                raise RuntimeFailure("no answer", temporary=True)
            return await super().read(_call, _name, filters)

    engine = Silent(tmp_path / "volume")
    engine.users = ["running"]
    asyncio.run(attempt(an_agent(engine, tmp_path), task(1, DATA)))

    engine.users = ["exited"]

    assert of_new_agent(engine) == "created"
