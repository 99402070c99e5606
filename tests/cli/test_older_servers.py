"""A field that the server sends counts; words are read only where an older server sends none."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from cli import older_servers
from cli.client import Client
from cli.contexts import Context
from orb.cluster import ReleaseView, ReplicaView, RolloutView
from orb.errors import Conflict, Outdated
from orb.ids import Millis
from orb.manifest import load
from orb.spec import DEFAULT_RESERVATION
from orb.tls import Credentials
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, Loopback, a_node_view

RELEASE = ReleaseView(
    environment="default",
    app="shop",
    number=2,
    author="ann",
    time=Millis(0),
    reason="",
    status="paused",
)
REPLICA = ReplicaView(
    environment="default",
    app="shop",
    service="web",
    replica=1,
    name="web/1",
    state="failed",
    ready=False,
    node="n1",
    task="7",
    container_id="",
)
ROLLOUT = RolloutView(
    environment="default",
    app="shop",
    service="web",
    release=2,
    status="rolling",
    phase="all updated, watched for another 3 s",
    desired=1,
    updated=1,
    old=0,
)


def test_who_has_paused_a_release() -> None:
    old = replace(RELEASE, message="by ann")
    assert older_servers.paused_by(old) == "ann"
    assert older_servers.paused_by(replace(old, failed_replica="", paused_by="bob")) == "bob"
    assert older_servers.paused_by(replace(old, failed_replica="")) == ""


def test_which_replica_has_failed() -> None:
    old = replace(RELEASE, status="failed", message="it came no further: web/1 is not ready")
    assert older_servers.failed_replica(old) == "web/1"
    assert older_servers.failed_replica(replace(old, failed_replica="")) == ""
    assert older_servers.failed_replica(replace(old, failed_replica="db/1")) == "db/1"


def test_whether_a_release_only_scaled() -> None:
    old = replace(RELEASE, changes=("web: replicas 1 -> 3",))
    assert older_servers.is_scaled(old)
    assert not older_servers.is_scaled(RELEASE)
    assert not older_servers.is_scaled(replace(old, scaled=False))


def test_whether_a_service_is_watched() -> None:
    assert older_servers.is_watched(ROLLOUT)
    assert not older_servers.is_watched(replace(ROLLOUT, watched=False))


@pytest.mark.parametrize(
    ("message", "cause"),
    [
        ("exit code 1; next try in 4 s", "exit code 1"),
        ("as last heard 7 s ago, node n1 is suspect", "as last heard, node n1 is suspect"),
        ("it waits for the scheduler", ""),
    ],
)
def test_why_a_replica_is_not_ready(message: str, cause: str) -> None:
    old = replace(REPLICA, message=message)
    assert older_servers.cause_of(old) == cause
    assert older_servers.cause_of(replace(old, cause="port 80 is taken")) == "port 80 is taken"


def test_whether_another_release_was_faster() -> None:
    assert older_servers.is_outdated(Outdated("somebody was faster"))
    assert older_servers.is_outdated(Conflict("shop is at release 3, not 2"))
    assert not older_servers.is_outdated(Conflict("web uses port 80 already"))


def test_which_parts_a_release_has_changed() -> None:
    lines = ("web: image a -> b", "web: replicas 1 -> 2", "volume data: added")
    told = replace(RELEASE, changes=lines)
    assert older_servers.changed_parts(told) == {"web", "volume data"}
    incomplete = (*lines, "… and 7 more changes")
    assert older_servers.changed_parts(replace(told, changes=incomplete)) == frozenset()
    assert older_servers.changed_parts(replace(told, changes=incomplete, parts=("db",))) == {"db"}


@pytest.mark.parametrize(
    "words", [("logs", "web", "--previous"), ("drain", "n1", "-y", "--job-timeout=1h")]
)
def test_an_option_that_the_leader_would_ignore_is_refused(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...]
) -> None:
    cluster.nodes = [a_node_view("n1")]
    result = orbctl(*words)
    option = words[-1].partition("=")[0]
    assert (result.exit_code, result.stderr) == (
        1,
        (
            f"error: the server s1 is older than this orbctl and does not support {option}\n"
            "  → upgrade the servers, or remove the option\n"
        ),
    )
    assert cluster.asked("Logs") + cluster.asked("SetAvailability") == []


UNRESERVED = """
name: shop
services:
  db: {image: db, secrets: [key]}
  checked: {image: db, healthcheck: {interval: 3s}}
  small: {image: db}
  web: {image: "web:1"}
secrets: {key: {external: true}}
"""


def test_unchanged_services_keep_the_reservation_of_the_first_release(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    """Its servers would replace their tasks for the new default."""
    manifest = home / "project" / "compose.yaml"
    manifest.write_text(UNRESERVED)
    stored = to_message(load([manifest], environment={}).app, types_pb2.AppSpec)
    stored.secrets[0].digest = stored.services[1].task.container.files[0].digest = "a" * 64
    for one in stored.services:
        one.task.reservations.milli_cpus = DEFAULT_RESERVATION.milli_cpus
        one.task.ClearField("healthcheck_times")
    cluster.description.spec.CopyFrom(stored)
    reserving = "small: {deploy: {resources: {reservations: {cpus: 0.01}}}, "
    manifest.write_text(UNRESERVED.replace("web:1", "web:2").replace("small: {", reserving))

    orbctl("plan")
    orbctl("apply", "-d")

    for request in (cluster.asked("Plan")[-1].apply, cluster.asked("Apply")[-1]):
        reserved = {one.name: one.task.reservations.milli_cpus for one in request.spec.services}
        assert reserved == {"checked": 100, "db": 100, "small": 10, "web": 10}


@pytest.mark.usefixtures("patience")
def test_a_program_keeps_the_reservation_of_the_first_release_too(
    server: Loopback, cluster: FakeCluster, certificates: dict[str, Credentials], tmp_path: Path
) -> None:
    manifest = tmp_path / "compose.yaml"
    manifest.write_text("name: shop\nservices: {db: {image: db}, web: {image: 'web:1'}}")
    stored = to_message(load([manifest], environment={}).app, types_pb2.AppSpec)
    for one in stored.services:
        one.task.reservations.milli_cpus = DEFAULT_RESERVATION.milli_cpus
    cluster.description.spec.CopyFrom(stored)
    manifest.write_text(manifest.read_text().replace("web:1", "web:2"))

    async def program() -> None:
        folder = certificates["user"].ca.parent
        client = Client(Context(name="test", servers=(server.address,), certificates=folder))
        await client.apply("default", load([manifest], environment={}).app)
        await client.close()

    asyncio.run(program())

    sent = cluster.asked("Apply")[-1].spec.services
    assert {one.name: one.task.reservations.milli_cpus for one in sent} == {"db": 100, "web": 10}


@pytest.mark.parametrize("command", ["apply", "plan"])
def test_an_image_that_the_leader_would_take_for_a_mistake_is_not_sent(
    orbctl: Orbctl, cluster: FakeCluster, tmp_path: Path, command: str
) -> None:
    (tmp_path / "compose.yaml").write_text("services: {web: {image: '[2001:db8::1]:5000/web'}}")
    result = orbctl(command, "-f", str(tmp_path), "-p", "shop")
    assert (result.exit_code, result.stderr.splitlines()) == (
        1,
        [
            (
                "error: the server s1 is older than this orbctl and does not support an IPv6 "
                "address in the name of an image"
            ),
            "  → upgrade the servers, or use a host name for the registry",
        ],
    )
    assert cluster.asked("Apply") + cluster.asked("Plan") == []
