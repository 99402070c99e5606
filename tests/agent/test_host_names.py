"""Programs that write the host name into their data have the same one in the next task."""

from dataclasses import replace
from typing import Any

import pytest

from agent.runtime.containers.attachments import Attachment
from agent.runtime.containers.body import Owner, container_body
from agent.runtime.names import lasting_name
from orb.container import Endpoint, Networking, Security
from orb.ids import ReplicaKey
from orb.spec import ContainerSpec, Mount, MountKind, TaskSpec
from tests.agent.builders import an_assignment

VOLUME = Mount(kind=MountKind.VOLUME, source="data", target="/home/me/profile")
LASTING = "mq-2-3477d867"


def bind(source: str, target: str) -> Mount:
    return Mount(kind=MountKind.BIND, source=source, target=target)


def name_with(*mounts: Mount, network: str = "back", image: str = "app:v1", **said: Any) -> object:
    spec = TaskSpec(container=ContainerSpec(image=image, mounts=mounts, **said))
    task = replace(an_assignment(7, spec=spec), replica=ReplicaKey("prod", "shop", "mq", 2))
    on = (Attachment("1a", network, Endpoint(network=network), ()),)
    return container_body("1.41", Owner("cluster", "n1"), task, "127.0.0.1", on).get("Hostname")


@pytest.mark.parametrize(
    ("mount", "image", "expected"),
    [
        (VOLUME, "app:v1", LASTING),
        (replace(VOLUME, read_only=True), "app:v1", None),
        (bind("/srv/mq", "/var/lib/rabbitmq"), "app:v1", LASTING),
        (bind("/srv/mq", "/bitnami/rabbitmq/mnesia"), "app:v1", LASTING),
        (bind("/srv/db", "/var/lib/mysql"), "app:v1", LASTING),
        (bind("/srv/db", "/data/db"), "mongo:8", LASTING),
        (bind("/srv/uploads", "/data"), "app:v1", None),
        (Mount(kind=MountKind.ANONYMOUS, target="/app/node_modules"), "app:v1", None),
        (Mount(kind=MountKind.TMPFS, target="/var/lib/mysql"), "mysql:8", None),
    ],
)
def test_a_container_with_data_of_its_own_gets_the_name_of_its_replica(
    mount: Mount, image: str, expected: str | None
) -> None:
    assert name_with(mount, image=image) == expected


def test_the_name_in_the_manifest_stays() -> None:
    assert name_with(VOLUME, hostname="rabbit") == "rabbit"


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
    assert name_with(VOLUME, **said) is None


@pytest.mark.parametrize(
    ("path", "said", "expected"),
    [
        ("/var/run/docker.sock", {}, None),
        ("/var/run", {}, None),
        ("/run/user/1000/docker.sock", {}, None),
        ("/var/www", {"environment": {"DOCKER_HOST": "tcp://proxy:80"}}, None),
        ("/var/www", {"command": ("-endpoint", "tcp://socket-proxy:2375")}, None),
        ("/var/www", {"entrypoint": ("gen", "-endpoint", "tcp://socket-proxy:2375")}, None),
        ("/var/www", {"environment": {"DOCKER_HOST": "", "ETCD": "http://kv:2379"}}, LASTING),
    ],
)
def test_a_program_that_uses_the_engine_keeps_the_id_of_its_container(
    path: str, said: dict[str, Any], expected: str | None
) -> None:
    assert name_with(VOLUME, bind(path, "/mnt"), **said) == expected


def test_the_names_never_change_and_differ_between_apps_and_environments() -> None:
    replicas = [
        ReplicaKey("prod", "shop", "mq", 2),
        ReplicaKey("test", "shop", "mq", 2),
        ReplicaKey("prod", "my_shop", "mq", 2),
        ReplicaKey("prod", "shop", "Queue_of_the_orders_and_bills", 12),
    ]
    assert [lasting_name(each) for each in replicas] == [
        LASTING,
        "mq-2-20e4c30b",
        "mq-2-5a4d245e",
        "queue-of-the-orders-12-e8a3ac8d",
    ]


@pytest.mark.parametrize(
    ("mount", "image"),
    [
        (replace(VOLUME, target="/var/lib/rabbitmq"), "app:v1"),
        (replace(VOLUME, target="/bitnami/rabbitmq/mnesia"), "app:v1"),
        (replace(VOLUME, target="/data/db"), "mongo:8"),
        (bind("/srv/db", "/var/lib/mysql"), "app:v1"),
    ],
)
def test_a_database_keeps_its_name_with_the_variables_of_other_services(
    mount: Mount, image: str
) -> None:
    shared = {"DOCKER_HOST": "tcp://socket-proxy:2375"}
    assert name_with(mount, image=image, environment=shared) == LASTING
