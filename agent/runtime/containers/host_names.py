"""Gives a lasting host name to programs that name their files after it.

The engine's default is the ID of the container. Compose starts the same container again after a
crash or a reboot, but each task has a new one: RabbitMQ would start empty, and a replica of MySQL
would miss its relay log. Other programs keep the default, because some use it to ask the engine
about their own container.
"""

from collections.abc import Iterable
from typing import Final

from orb.ids import ReplicaKey
from orb.work import Assignment

_NAMED_AFTER_HOST: Final = ("/var/lib/rabbitmq/", "/var/lib/mysql/")
"""The data folders of such programs."""
_OWN_NETWORK: Final = frozenset({"", "bridge", "default", "none"})
"""The network modes in which a container does not get the host name of another or of its node."""
HOST_NAME_MAX: Final = 63
"""The characters of a label in DNS. A longer name loses its beginning."""


def compose_name(replica: ReplicaKey) -> str:
    """The name that Docker Compose gives to the container of a replica."""
    return f"{replica.app}-{replica.service}-{replica.number}"


def host_name(assignment: Assignment, networks: Iterable[str]) -> str:
    """That of a task on the *networks* of these names; empty: the engine chooses. Data depend on
    the result, so it must stay the same in later versions."""
    container = assignment.spec.container
    has_own = container.networking.mode in _OWN_NETWORK and "host" not in networks
    if container.hostname or container.security.uts or not has_own:
        return container.hostname
    if any(f"{mount.target}/".startswith(_NAMED_AFTER_HOST) for mount in container.mounts):
        return compose_name(assignment.replica)[-HOST_NAME_MAX:].lstrip("-_")
    return ""
