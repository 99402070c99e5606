"""What `drain` does if other nodes lack the images of replicas that stop first."""

import asyncio
import io
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import cast
from unittest.mock import AsyncMock, Mock

import pytest

from cli import nodes, scope
from cli.fetching import MOVED_DOWN, fetch_for_drain
from cli.nodes import _fetch_first
from cli.queries import Failed
from cli.safe_output import HarmlessStream
from orb.errors import Unavailable
from orb.lifecycle import Availability
from orb.v1 import control_pb2 as pb
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_node_view
from tests.virtual_time import run

LACKING = pb.FetchImagesReply(missing=[pb.MissingImage(node="n2", image="db:2")])


@pytest.fixture(autouse=True)
def with_engine(cluster: FakeCluster) -> None:
    cluster.nodes = [a_node_view("n1", runtime="docker"), a_node_view("n2")]
    cluster.interrupted_at = "Watch"


def changes(cluster: FakeCluster) -> list[int]:
    asked = cast("list[pb.SetAvailabilityRequest]", cluster.asked("SetAvailability"))
    return [one.availability for one in asked]


def a_client(*states: str, error: Exception | None = None, seconds: float = 0) -> Mock:
    """Its servers say that an image is on its way; n1 has the *states* in turn."""

    async def stream(*_: object) -> AsyncIterator[pb.FetchImagesReply]:
        yield LACKING
        await asyncio.sleep(seconds)
        if error:
            raise error

    views = [[a_node_view("n1", runtime="docker", availability=one)] for one in states]
    client = Mock(nodes=AsyncMock(side_effect=views), set_availability=AsyncMock())
    client.channels.stream = stream
    client.get = AsyncMock(return_value=())
    return client


@pytest.mark.parametrize(
    ("options", "fetches"),
    [
        ("", 1),
        ("-y --fetch", 1),
        ("-d --fetch", 1),
        ("-y", 0),
        ("-d", 0),
        ("--no-fetch", 0),
        ("--timeout=0s", 0),
    ],
)
def test_scripts_and_urgent_drains_fetch_only_if_asked(
    orbctl: Orbctl,
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    options: str,
    fetches: int,
) -> None:
    monkeypatch.setattr(scope, "sys", Mock(stdin=Mock(isatty=lambda: True)))
    cluster.fetches = [pb.FetchImagesReply(done=True)]
    orbctl("drain", "n1", *options.split(), given="y\n")
    assert len(cluster.asked("FetchImages")) == fetches
    assert changes(cluster) == [Availability.DRAINING]


@pytest.mark.parametrize(("waited", "left_ms"), [(20, 40_000), (90, 0)])
def test_the_wait_counts_towards_the_time_of_jobs(
    orbctl: Orbctl,
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    waited: float,
    left_ms: int,
) -> None:
    servers = tuple(replace(one, version="0.2.0") for one in cluster.status.servers)
    cluster.status = replace(cluster.status, servers=servers)
    monkeypatch.setattr(nodes, "fetch_for_drain", AsyncMock(return_value=waited))
    orbctl("drain", "n1", "-y", "-d", "--fetch", "--job-timeout", "1m")
    asked = cast("list[pb.SetAvailabilityRequest]", cluster.asked("SetAvailability"))
    assert [one.job_timeout_ms for one in asked] == [left_ms]


def test_older_servers_are_named_and_drain(orbctl: Orbctl, cluster: FakeCluster) -> None:
    assert f"{MOVED_DOWN}: the servers are too old" in orbctl("drain", "n1", "-y", "--fetch").stderr
    assert changes(cluster) == [Availability.DRAINING]


def test_a_missing_image_is_named_and_the_drain_begins(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.fetches = [pb.FetchImagesReply(missing=LACKING.missing, done=True)]
    assert f"{MOVED_DOWN}:\n  db:2 on n2\n" in orbctl("drain", "n1", "-y", "--fetch").stderr
    assert changes(cluster) == [Availability.DRAINING]


def test_ctrl_c_says_that_nothing_is_drained(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.fetches, cluster.interrupted_at = [LACKING], "FetchImages"
    result = orbctl("drain", "n1", "-y", "--fetch")
    assert (result.exit_code, changes(cluster)) == (130, [])
    assert "The drain has not begun. `orbctl drain n1 --no-fetch`" in result.stderr


@pytest.mark.parametrize(
    ("error", "seconds", "why"),
    [(None, 999, "the wait for them ends after 1m"), (Unavailable("no leader"), 0, "no leader")],
)
def test_a_wait_that_fails_is_a_warning(
    capsys: pytest.CaptureFixture[str], error: Exception | None, seconds: float, why: str
) -> None:
    client = a_client(error=error, seconds=seconds)
    run(fetch_for_drain(client, ("n1",), 60, AsyncMock(), asyncio.Event()))
    assert f"warning: {MOVED_DOWN}: {why}" in capsys.readouterr().err


def test_the_node_is_cordoned_during_the_wait() -> None:
    client = a_client("active", "active", "cordoned")
    run(_fetch_first(client, ("n1",), 60, asyncio.Event()))
    client.set_availability.assert_awaited_once_with("n1", Availability.CORDONED)


def test_uncordon_during_the_wait_calls_the_drain_off() -> None:
    with pytest.raises(Failed, match="another command has uncordoned n1"):
        run(_fetch_first(a_client("active", "active", "active"), ("n1",), 60, asyncio.Event()))


def test_a_silent_node_does_not_wait_for_the_images_of_another(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.nodes[1:] = [a_node_view("n2", state="suspect", tasks=1), a_node_view("n3")]
    cluster.fetches = [LACKING]
    orbctl("drain", "n1", "n2", "-y", "--fetch")
    assert (cluster.asked("FetchImages"), changes(cluster)[-1]) == ([], Availability.DRAINING)


ENDED_IN_WAIT = """
import asyncio, os, signal, sys
from cli import channels, main
from orb.v1 import control_pb2 as pb

async def stream(*_):
    yield pb.FetchImagesReply(missing=[pb.MissingImage(node="n2", image="db:2")])
    os.kill(os.getpid(), number)
    await asyncio.Event().wait()

number = int(sys.argv[1])
signal.signal(number, signal.SIG_DFL)
channels.Channels.stream = stream
main.main(["drain", "n1", "-y", "--fetch"])
"""


@pytest.mark.usefixtures("orbctl")
@pytest.mark.parametrize(("number", "lost"), [(signal.SIGTERM, "nothing"), (signal.SIGHUP, "pipe")])
def test_the_drain_begins_if_orbctl_is_ended_during_the_wait(
    cluster: FakeCluster, number: int, lost: str
) -> None:
    cluster.nodes[0] = a_node_view("n1", runtime="docker", availability="cordoned")
    reader, writer = os.pipe()
    os.close(reader)
    words = [sys.executable, "-c", ENDED_IN_WAIT, str(int(number))]
    stderr = writer if lost == "pipe" else subprocess.PIPE
    result = subprocess.run(words, stderr=stderr, check=False, timeout=60)
    os.close(writer)
    assert result.returncode == -number
    assert changes(cluster) == [Availability.DRAINING]
    assert lost == "pipe" or b"the drain has just begun" in result.stderr


def test_a_closed_terminal_does_not_end_the_wait() -> None:
    outer, inner = os.openpty()
    with io.TextIOWrapper(io.FileIO(inner, "w"), encoding="utf-8") as terminal:
        stream = HarmlessStream(terminal)
        stream.needs_reader = False
        os.close(outer)
        print("fetching", file=stream, flush=True)
