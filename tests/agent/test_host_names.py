"""Programs that name their files after the host find them again in the next task."""

from dataclasses import replace
from typing import Any

import pytest

from agent.runtime.containers.attachments import Attachment
from agent.runtime.containers.body import Owner, container_body
from orb.container import Endpoint, Networking, Security
from orb.ids import ReplicaKey
from orb.spec import ContainerSpec, Mount, MountKind, TaskSpec
from tests.agent.builders import an_assignment


def name_with(
    folder: str = "/var/lib/rabbitmq", *, app: str = "shop", network: str = "back", **said: Any
) -> object:
    mounts = (Mount(kind=MountKind.VOLUME, source="data", target=folder),)
    spec = TaskSpec(container=ContainerSpec(image="app:v1", mounts=mounts, **said))
    task = replace(an_assignment(7, spec=spec), replica=ReplicaKey("prod", app, "mq", 2))
    on = (Attachment("1a", network, Endpoint(network=network), ()),)
    return container_body("1.41", Owner("cluster", "n1"), task, "127.0.0.1", on).get("Hostname")


@pytest.mark.parametrize(
    ("folder", "expected"),
    [
        ("/var/lib/rabbitmq", "shop-mq-2"),
        ("/var/lib/rabbitmq/mnesia", "shop-mq-2"),
        ("/var/lib/mysql", "shop-mq-2"),
        ("/var/lib/mysql-files", None),
        ("/data", None),
    ],
)
def test_only_these_programs_get_the_name_of_their_replica(
    folder: str, expected: str | None
) -> None:
    assert name_with(folder) == expected


def test_the_name_in_the_manifest_stays() -> None:
    assert name_with(hostname="rabbit") == "rabbit"


@pytest.mark.parametrize(
    "said",
    [
        {"networking": Networking(mode="host")},
        {"networking": Networking(mode="container:vpn")},
        {"security": Security(uts="host")},
        {"network": "host"},
    ],
)
def test_the_name_of_the_node_or_of_another_container_stays(said: dict[str, Any]) -> None:
    assert name_with(**said) is None


def test_a_long_name_keeps_its_end() -> None:
    assert name_with(app=f"the-{'a' * 57}") == f"{'a' * 57}-mq-2"
