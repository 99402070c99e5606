"""Commands that wait outlast an outage, also if it begins between two answers of their watch."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from cli.app_commands import _until_gone
from cli.down_nodes import warning_of_unreached_nodes
from cli.nodes import _until_empty
from cli.queries import AppliedRelease, StillGoing, Unreachable
from cli.release_output import printing_releases
from cli.scope import finish
from orb.errors import NoQuorum
from tests.cli.fake_control import a_node_view, a_replica_view, a_status
from tests.virtual_time import run

DRAIN = [(a_node_view("n1", tasks=tasks, availability="draining"),) for tasks in (1, 0)]
DOWN = [(a_replica_view(),), ()]


async def outcome(work):
    """The first words of the error, and the seconds until the end."""
    now = asyncio.get_running_loop().time
    start, said = now(), ""
    try:
        await work
    except StillGoing as error:
        said = error.message.partition(",")[0]
    return said, int(now() - start)


@pytest.mark.parametrize(
    ("wait", "names", "looks"),
    [(_until_empty, [("n1",)], DRAIN), (_until_gone, ["default", "shop"], DOWN)],
)
@pytest.mark.parametrize(
    ("failures", "expected"), [(101, ("", 30)), (999, ("the servers no longer answer", 60))]
)
@pytest.mark.parametrize("error", [Unreachable("no server"), NoQuorum("no majority")])
def test_the_servers_get_a_minute_to_return(wait, names, looks, failures, expected, error):
    async def watch(_):
        for views in looks:
            yield views

    away = [error] * failures
    status, services = (AsyncMock(side_effect=[*away, last]) for last in (a_status(), ()))
    client = Mock(watch=watch, status=status, services=services)
    assert run(outcome(finish(wait(client, *names), 600, "work"))) == expected


@pytest.mark.parametrize(
    ("around", "arguments"),
    [
        (warning_of_unreached_nodes, [["shop"], 1]),
        (printing_releases, [[AppliedRelease(app="shop", release=2, changed=True)], "json"]),
    ],
)
def test_a_slow_last_question_does_not_add_a_minute_to_the_timeout(around, arguments):
    async def work():
        async with around(Mock(get=lambda _: asyncio.sleep(60, ())), "default", *arguments):
            await finish(asyncio.Event().wait(), 1, "work")

    assert run(outcome(work())) == ("timed out after 1s", 11)
