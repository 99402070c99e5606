"""Reads the networks of a container from the engine's answer."""

from collections.abc import Mapping
from typing import Any


def networks_of(container: Mapping[str, Any]) -> Mapping[str, Any]:
    """The endpoints of a listed or inspected container, by the name of their network. The engine's
    API allows `null` for a container without networks."""
    return (container.get("NetworkSettings") or {}).get("Networks") or {}
