"""Tasks that share a volume start at the same time."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

from agent.runtime.containers.volumes import Volumes
from orb.volumes import VOLUMES_FOLDER
from tests.agent.builders import an_assignment
from tests.agent.test_docker_volumes import OWNER, Pruned
from tests.factories import a_task_spec, a_volume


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
