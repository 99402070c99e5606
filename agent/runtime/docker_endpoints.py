"""Reads the networks of a container from the engine's answer."""

from collections.abc import Mapping
from typing import Any, Final

NO_START: Final = "orb-never-starts-an-ended-task-again"
"""A network that does not exist. The engine names it when it refuses to start a container."""


def networks_of(container: Mapping[str, Any]) -> Mapping[str, Any]:
    """The endpoints of a listed or inspected container, by the name of their network."""
    return {name: one for name, one in _endpoints(container).items() if name != NO_START}


def gateway_rank(endpoint: Mapping[str, Any]) -> tuple[int, bool]:
    """What the engine compares before the names of networks; the lowest has the default route."""
    return -endpoint.get("GwPriority", 0), not endpoint.get("IPv6Gateway")


def is_barred(container: Mapping[str, Any]) -> bool:
    """Whether the container has the network that keeps it from starting."""
    return NO_START in _endpoints(container)


def _endpoints(container: Mapping[str, Any]) -> Mapping[str, Any]:
    """The engine's API allows `null` for a container without networks."""
    return (container.get("NetworkSettings") or {}).get("Networks") or {}
