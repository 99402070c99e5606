"""A file server at `orb-volumes` that hangs holds up only the tasks with data there."""

import asyncio
import os
import threading
from asyncio import run
from collections.abc import Callable, Hashable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.volume_folders import NoAnswer, look_at
from agent.runtime.containers.volumes import Volumes
from orb import lookups
from orb.lookups import Lookups
from orb.volumes import VOLUMES_FOLDER
from tests import virtual_time
from tests.agent.builders import an_assignment
from tests.agent.test_docker_volumes import OWNER, Left, Pruned, Relocated
from tests.factories import a_task_spec, a_volume

NAME = OWNER.volume("default", "shop", "data")
TASK = an_assignment(spec=a_task_spec(mounts=(a_volume(),)))


def watch(patch: pytest.MonkeyPatch, error: type[OSError] | None = None) -> None:
    """Fail if the event loop touches a volume's folder. Lookups that do end with *error*."""
    touched, answering = [], Lookups.result

    def call(real: Callable[..., Any], path: object, *given: Any, **more: Any) -> Any:
        if f"/{VOLUMES_FOLDER}" in str(path):
            assert threading.current_thread() is not threading.main_thread(), path
            touched.append(path)
        return real(path, *given, **more)

    async def result(self: Lookups[Any], key: Hashable, work: Callable[[], Any]) -> Any:
        touched.clear()
        found = await answering(self, key, work)
        if touched and error:
            raise error
        return found

    for name in ("stat", "lstat", "listdir", "scandir", "mkdir"):
        patch.setattr(os, name, partial(call, getattr(os, name)))
    patch.setattr(Lookups, "result", result)


@pytest.mark.parametrize("place", ["", "new", "old"])
def test_a_task_waits_until_its_folder_answers(tmp_path: Path, place: str) -> None:
    root = tmp_path / "new"
    folder = root / VOLUMES_FOLDER / NAME
    folder.mkdir(parents=True)
    engine = Relocated(root, tmp_path / place / VOLUMES_FOLDER, 0) if place else Left(root)
    volumes = Volumes(engine, OWNER, tmp_path / "volumes.json")

    with pytest.MonkeyPatch.context() as patch:
        watch(patch, TimeoutError)
        assert run(volumes.here()) == ["default.shop.data"]
        with pytest.raises(RuntimeFailure) as caught:
            run(volumes.have(TASK))
    told = f"{folder} does not answer: check its file server or disk"
    assert (str(caught.value), caught.value.temporary) == (told, True)

    with pytest.MonkeyPatch.context() as patch:
        watch(patch)
        assert run(volumes.have(TASK)) == TASK


def test_data_that_the_engine_stores_does_not_wait(tmp_path: Path) -> None:
    engine = Pruned(tmp_path)
    (engine.there[NAME] / "rows").mkdir(parents=True)

    with pytest.MonkeyPatch.context() as patch:
        watch(patch, TimeoutError)
        assert run(Volumes(engine, OWNER, tmp_path / "volumes.json").have(TASK)) == TASK


@pytest.mark.parametrize("error", [TimeoutError, OSError])
def test_a_pruned_volume_is_reported_until_it_is_seen_to_be_deleted(
    tmp_path: Path, error: type[OSError]
) -> None:
    (tmp_path / VOLUMES_FOLDER / "kept").mkdir(parents=True)
    book = tmp_path / "volumes.json"
    book.write_text('{"kept":"a.b.kept","gone":"a.b.gone"}')
    engine = Left(tmp_path)
    engine.volumes = []
    volumes, told = Volumes(engine, OWNER, book), []

    for each in (error, None, error):
        with pytest.MonkeyPatch.context() as patch:
            watch(patch, each)
            told.append(run(volumes.here()))

    assert told == [["a.b.gone", "a.b.kept"], ["a.b.kept"], ["a.b.kept"]]


def test_only_the_first_try_waits_for_a_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story() -> None:
        loop = asyncio.get_running_loop()
        answer = loop.create_future()
        monkeypatch.setattr(lookups, "_in_thread", lambda _: answer)
        for _ in range(3):
            with pytest.raises(NoAnswer):
                await look_at("/nas", str)
        assert loop.time() == lookups.SECONDS_MAX

        answer.set_result("rows")
        await asyncio.sleep(1)
        assert await look_at("/nas", str) == "rows"

    virtual_time.run(story())
