"""No container is created on a volume that the engine may still be filling."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import own_volumes
from agent.runtime.containers.creations import FILE, Creations
from orb.ids import TaskId
from orb.spec import Mount, MountKind, VolumeSpec
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_docker_volumes import OWNER
from tests.factories import a_task_spec, a_volume
from tests.virtual_time import run

DATA = a_volume("data")
SHARE = replace(a_volume("share"), volume=VolumeSpec(name="share", driver_opts={"type": "nfs"}))
HANGING = Mount(kind=MountKind.BIND, source="/hangs", target="/files")


def task(number: int, *mounts: Mount) -> Assignment:
    return replace(an_assignment(spec=a_task_spec(mounts=mounts)), task=TaskId(number))


def created(*networks: str, mode: str = "shop") -> dict[str, Any]:
    """An inspected container that has never run."""
    return {
        "State": {"Status": "created"},
        "HostConfig": {"NetworkMode": mode},
        "NetworkSettings": {"Networks": {name: {} for name in networks}},
    }


FIRST = OWNER.container(task(1).replica, TaskId(1))
WAITS = (
    "waiting for the Docker Engine to mount a volume or to fill it from the image, for the "
    f"container {FIRST}"
)


class SlowEngine:
    """The creation of the first container outlasts its call."""

    def __init__(self) -> None:
        self.taken: set[str] = set()
        self.made: set[str] = set()
        self.connect = AsyncMock()

    async def read(self, _call: object, name: str) -> object:
        if name not in self.made:
            raise docker.errors.NotFound("no such container")
        return created("shop")

    async def change(self, _call: object, body: Any, name: str, _platform: None) -> Any:
        if name in self.taken:
            raise RuntimeFailure("the name is in use", status=409)
        if "HostConfig" in body:
            raise RuntimeFailure("no such container", status=400)
        self.taken.add(name)
        if name == FIRST or HANGING in body["Mounts"]:
            await asyncio.sleep(60)
            raise RuntimeFailure("timed out", temporary=True)
        return {"Id": "created", "Warnings": None}

    mount = change


def an_agent(engine: Any, folder: Path) -> Creations:
    return Creations(engine, OWNER, AsyncMock(), folder / "volumes.json")


async def attempt(agent: Creations, wanted: Assignment, after: int = 0) -> str:
    await asyncio.sleep(after)
    body = {"Mounts": wanted.spec.container.mounts}
    try:
        await agent.refuse_repetition(wanted)
        return await agent.create(wanted, body, own_volumes(OWNER, wanted.replica.owner.owner))
    except RuntimeFailure as failure:
        return str(failure) if failure.temporary else "failed"


@pytest.mark.parametrize("after", [11, 600])
@pytest.mark.parametrize(
    ("first", "second", "result"),
    [
        ([DATA], [DATA], WAITS),
        ([DATA], [replace(DATA, no_copy=True)], WAITS),
        ([DATA, SHARE], [DATA, SHARE], WAITS),
        ([DATA], [a_volume("other")], "created"),
        ([replace(DATA, no_copy=True)], [DATA], "created"),
        ([DATA, SHARE], [DATA], "created"),
        ([DATA, HANGING], [DATA], "created"),
    ],
)
def test_a_task_waits_for_a_copy_but_not_for_the_file_server_of_another(
    tmp_path: Path, first: list[Mount], second: list[Mount], result: str, after: int
) -> None:
    agent = an_agent(SlowEngine(), tmp_path)

    async def story() -> list[str]:
        both = attempt(agent, task(1, *first)), attempt(agent, task(2, *second), after)
        return [*await asyncio.gather(*both)]

    assert run(story()) == ["timed out", result]


@pytest.mark.parametrize("succeeds", [True, False])
def test_the_next_agent_waits_until_the_engine_is_done(tmp_path: Path, *, succeeds: bool) -> None:
    engine = SlowEngine()

    async def next_agent() -> list[str]:
        await asyncio.sleep(5)
        agent = an_agent(engine, tmp_path)
        during = [await attempt(agent, task(number, DATA)) for number in (1, 2)]
        (engine.made.add if succeeds else engine.taken.remove)(FIRST)
        return [*during, await attempt(agent, task(2, DATA)), (tmp_path / FILE).read_text()]

    async def story() -> list[str]:
        first = attempt(an_agent(engine, tmp_path), task(1, DATA))
        return (await asyncio.gather(first, next_agent()))[1]

    assert run(story()) == [WAITS, WAITS, "created", "{}"]


def test_a_damaged_list_delays_nobody(tmp_path: Path) -> None:
    (tmp_path / FILE).write_bytes(b"\0")

    assert run(attempt(an_agent(SlowEngine(), tmp_path), task(2, DATA))) == "created"


@pytest.mark.parametrize(("is_removed", "result"), [(False, WAITS), (True, "failed")])
def test_a_task_without_volumes_waits_for_its_own_slow_creation(
    tmp_path: Path, result: str, *, is_removed: bool
) -> None:
    """A second request fails, because the first one has the name."""
    agent = an_agent(SlowEngine(), tmp_path)
    first = run(attempt(agent, task(1)))
    agent.forget(TaskId(1 if is_removed else 17), has_container=False)

    assert [first, run(attempt(agent, task(1)))] == ["timed out", result]


def test_a_task_waits_for_the_container_that_an_older_agent_has_given_a_longer_name(
    tmp_path: Path,
) -> None:
    engine, wanted = SlowEngine(), task(2, DATA)
    wanted = replace(wanted, replica=wanted.replica._replace(app="a" * 50))
    former = f"orb-{OWNER.cluster[:6]}-default-{'a' * 50}-web-1-2"
    agent = an_agent(engine, tmp_path)
    engine.taken.add(former)
    during = run(attempt(agent, wanted))
    engine.taken.remove(former)

    assert [during, run(attempt(agent, wanted))] == [WAITS.replace(FIRST, former), "created"]


def test_a_discarded_limit_is_known_until_its_task_is_removed(tmp_path: Path) -> None:
    lost = "Your kernel does not support memory limit capabilities. Limitation discarded."
    engine = SlowEngine()
    engine.change = AsyncMock(return_value={"Id": "made", "Warnings": ["No swap.", lost]})
    agent = an_agent(engine, tmp_path)

    assert run(attempt(agent, task(2))) == "made"
    assert agent.discarded == {2: f"the engine has ignored a setting: {lost}"}
    agent.forget(TaskId(2), has_container=True)
    assert agent.discarded == {}
