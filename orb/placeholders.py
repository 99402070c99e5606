"""Docker Swarm's placeholders, such as `{{.Task.Slot}}`, for values that differ between replicas.

Values that are the same for the whole service are inserted when its manifest is read, the others by
the agent. Other text in braces belongs to the app and stays.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final

from orb.spec import ContainerSpec, Mount

SLOT: Final = "Task.Slot"
SLOT_IN_NAMES: Final = "_orb-slot_"
"""Replaces the replica's number in DNS names, which cannot contain braces."""
OF_TASKS: Final = (
    SLOT, "Task.ID", "Task.Name", "Service.ID", "Node.ID", "Node.Hostname",
    "Node.Platform.OS", "Node.Platform.Architecture",
)  # fmt: skip
"""The placeholders that only the agent can fill in."""

_FORM: Final = re.compile(
    r"\{\{-?\s*(?:\.([A-Z]\w+(?:\.\w+){1,2})|index\s+\.Service\.Labels\s+[\"`]([^\"`]+)[\"`])"
    r"\s*-?\}\}"
)


def filled(text: str, values: Mapping[str, str]) -> str:
    """The text with all known placeholders filled in."""
    if "{{" not in text:
        return text
    return _FORM.sub(lambda found: values.get(_name(found), found[0]), text)


def of_service(name: str, labels: Mapping[str, str]) -> Mapping[str, str]:
    """The values that are the same for all tasks of a service."""
    known = {f"Service.Labels.{label}": value for label, value in labels.items()}
    return {**known, "Service.Name": name}


def like(text: str, value: str) -> str:
    """The text with *value* for each placeholder of the agent, to check its format."""
    return filled(text, dict.fromkeys(OF_TASKS, value))


def in_names(text: str) -> str:
    """A host name for DNS, with SLOT_IN_NAMES for the replica's number; empty if other parts differ
    between replicas."""
    name = filled(text, {SLOT: SLOT_IN_NAMES})
    return "" if "{{" in name else name


def has_common_host_name(container: ContainerSpec) -> bool:
    """Whether all replicas have the same `hostname`. The engine resolves it to their containers on
    the caller's node, so no proxy sees these requests."""
    return bool(container.hostname) and "{{" not in container.hostname


def with_values(container: ContainerSpec, values: Mapping[str, str]) -> ContainerSpec:
    """The container with its placeholders filled in where Swarm supports them: host name, variables
    and mounts."""

    def fill(text: str) -> str:
        return filled(text, values)

    variables = {name: fill(value) for name, value in container.environment.items()}
    mounts = tuple(_mount(mount, fill) for mount in container.mounts)
    hostname = fill(container.hostname)
    if (hostname, variables, mounts) == (
        container.hostname,
        container.environment,
        container.mounts,
    ):
        return container
    return replace(container, hostname=hostname, environment=variables, mounts=mounts)


def _mount(mount: Mount, fill: Callable[[str], str]) -> Mount:
    volume = mount.volume
    if volume is not None:
        options = {name: fill(value) for name, value in volume.driver_opts.items()}
        volume = replace(volume, outside_name=fill(volume.outside_name), driver_opts=options)
    return replace(
        mount,
        source=fill(mount.source),
        target=fill(mount.target),
        subpath=fill(mount.subpath),
        volume=volume,
    )


def _name(found: re.Match[str]) -> str:
    return found[1] or f"Service.Labels.{found[2]}"
