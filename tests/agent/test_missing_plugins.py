"""A task waits for a volume plugin that may be starting, but not for one that never comes."""

import asyncio

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.missing_plugins import WAITS_S, MissingPlugins
from agent.runtime.containers.refusals import FORGETS_S
from orb.spec import ContainerSpec, Mount, MountKind, TaskSpec, VolumeSpec
from tests.agent.builders import an_assignment
from tests.virtual_time import run

NOT_FOUND = 'create data: error looking up volume plugin disk: plugin "disk" not found'
FINAL = (
    "the volume plugin disk is not on this node: install it there, or correct the `driver` of "
    "the volume"
)


class Containers:
    def __init__(self, *drivers):
        self._drivers = drivers

    async def listed(self):
        return {1: {"Mounts": None}, 2: {"Mounts": [{"Driver": one} for one in self._drivers]}}


def failures(containers, message, *pauses):
    """How the start of a task fails after each pause."""
    volume = VolumeSpec(name="data", driver="disk")
    mount = Mount(kind=MountKind.VOLUME, source="data", target="/data", volume=volume)
    task = an_assignment(spec=TaskSpec(container=ContainerSpec(image="i", mounts=(mount,))))
    plugins = MissingPlugins(containers)

    async def after(pause):
        await asyncio.sleep(pause)
        with pytest.raises(RuntimeFailure) as caught:
            async with plugins.awaited(task):
                raise RuntimeFailure(message, temporary=True)
        return str(caught.value), caught.value.temporary

    async def in_turn():
        return [await after(pause) for pause in pauses]

    return run(in_turn())


def test_tasks_fail_once_the_first_one_has_waited() -> None:
    assert failures(Containers("local"), NOT_FOUND, 0, WAITS_S - 1, 2, 15) == [
        (NOT_FOUND, True),
        (NOT_FOUND, True),
        (FINAL, False),
        (FINAL, False),
    ]


def test_a_much_later_task_waits_again() -> None:
    assert failures(Containers(), NOT_FOUND, 0, FORGETS_S + 1) == [(NOT_FOUND, True)] * 2


@pytest.mark.parametrize("driver", ["disk", "disk:latest"])
def test_a_node_that_has_used_the_plugin_keeps_waiting(driver: str) -> None:
    assert failures(Containers(driver), NOT_FOUND, 0, WAITS_S + 1) == [(NOT_FOUND, True)] * 2


def test_an_engine_that_does_not_answer_is_no_missing_plugin() -> None:
    assert failures(Containers(), "no answer", 0, WAITS_S + 1) == [("no answer", True)] * 2
