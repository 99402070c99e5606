"""Tasks that share a volume start at the same time."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.joined import destinations
from agent.runtime.containers.volume_turns import VolumeTurns
from agent.runtime.containers.volumes import Volumes
from orb.volumes import VOLUMES_FOLDER
from tests.agent.builders import an_assignment
from tests.agent.test_docker_volumes import OWNER, Pruned, Relocated
from tests.factories import a_task_spec, a_volume
from tests.virtual_time import run


class Recording(Pruned):
    """It lists its changes."""

    changes: tuple[str, ...] = ()

    async def change(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        self.changes += (call.__name__,)
        return await super().change(call, *given, **more)


def test_only_one_replaces_an_empty_volume_that_hides_data(tmp_path: Path) -> None:
    engine = Recording(tmp_path)
    ((name, empty),) = engine.there.items()
    empty.mkdir(parents=True)
    (tmp_path / VOLUMES_FOLDER / name / "rows").mkdir(parents=True)
    volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")
    task = an_assignment(spec=a_task_spec(mounts=(a_volume(),)))

    async def story() -> None:
        await asyncio.gather(*(volumes.have(task) for _ in range(3)))

    asyncio.run(story())

    assert engine.changes == ("remove_volume", "create_volume")


@pytest.mark.parametrize(
    ("takes", "cancelled_at", "begins"),
    [(2, None, [0, 2, 3, 0]), (60, None, [0, 10, 10, 0]), (60, 4, [0, 4, 5, 0])],
)
def test_containers_of_one_volume_are_created_in_turn_unless_the_first_hangs(
    takes: int, cancelled_at: int | None, begins: list[int]
) -> None:
    turns = VolumeTurns(OWNER)

    async def create(*volumes: str, seconds: int = 1, limit: int | None = None) -> float:
        task = an_assignment(spec=a_task_spec(mounts=tuple(map(a_volume, volumes))))
        began = -1.0
        with suppress(TimeoutError):
            async with asyncio.timeout(limit), turns.turn(task):
                began = asyncio.get_running_loop().time()
                await asyncio.sleep(seconds)
        return began

    async def story() -> list[float]:
        first = create("a", "b", seconds=takes, limit=cancelled_at)
        return [*await asyncio.gather(first, create("b", "a"), create("a"), create("c"))]

    assert run(story()) == begins


class RemovedMeanwhile(Relocated):
    """The ended container goes with its own task."""

    async def change(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        answer = await super().change(call, *given, **more)
        if call.__name__ == "remove_container":
            raise docker.errors.NotFound("no such container")
        return answer


def test_a_volume_follows_its_data_while_its_last_task_is_removed(tmp_path: Path) -> None:
    name = OWNER.volume("default", "shop", "data")
    former, new = (tmp_path / disk / VOLUMES_FOLDER for disk in ("old", "new"))
    for root in (former, new):
        (root / name / "rows").mkdir(parents=True)
    engine = RemovedMeanwhile(new.parent, former, ended_at=0)
    task = an_assignment(spec=a_task_spec(mounts=(a_volume(),)))

    asyncio.run(Volumes(engine, OWNER, tmp_path / "volumes.json").have(task))

    assert engine.there == {name: new / name}


class BeingRemoved(Relocated):
    """The removal of the ended container takes a while."""

    async def change(self, call: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if self.containers:
            self.containers = []
            raise RuntimeFailure("removal already in progress", status=409)
        return await super().change(call, *given, **more)


@pytest.mark.parametrize("status", ["exited", "removing"])
def test_a_volume_follows_its_data_after_a_removal_in_progress(tmp_path: Path, status: str) -> None:
    name = OWNER.volume("default", "shop", "data")
    former, new = (tmp_path / disk / VOLUMES_FOLDER for disk in ("old", "new"))
    for root in (former, new):
        (root / name / "rows").mkdir(parents=True)
    engine = BeingRemoved(new.parent, former, ended_at=0)
    engine.ended["Status"] = status
    volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")
    task = an_assignment(spec=a_task_spec(mounts=(a_volume(),)))

    asyncio.run(volumes.have(task))

    assert engine.there == {name: new / name}


def test_a_task_waits_for_the_mounts_of_a_container_whose_volume_is_being_filled() -> None:
    engine = AsyncMock(read=AsyncMock(side_effect=docker.errors.NotFound("no such container")))

    with pytest.raises(RuntimeFailure) as failure:
        run(destinations(engine, ["listed"]))

    why = "waiting for a container that it joins, which is being created or removed"
    assert (str(failure.value), failure.value.temporary) == (why, True)
