"""Lists settings of a service that have no effect on processes, which have no namespaces."""

from collections.abc import Iterator, Sequence
from dataclasses import fields
from typing import Final

from orb.container import Kernel, Logging, Networking, Security
from orb.contents import FOLDER_OPTIONS, Grant
from orb.spec import ContainerSpec, Mount

NAMES: Final = {
    "device_requests": "gpus",
    "shm_size_bytes": "shm_size",
    "memswap_limit_bytes": "memswap_limit",
    "cpu_period_us": "cpu_period",
    "cpu_quota_us": "cpu_quota",
    "cpu_rt_period_us": "cpu_rt_period",
    "cpu_rt_runtime_us": "cpu_rt_runtime",
    "blkio": "blkio_config",
    "mode": "network_mode",
    "endpoints": "networks",
    "size_bytes": "tmpfs",
}
"""Compose keys whose fields have other names."""
_OF_CONTAINER: Final = (
    "hostname", "tty", "stdin_open", "read_only", "annotations", "networks", "post_start",
    "pre_stop",
)  # fmt: skip
_OF_MOUNTS: Final = ("read_only", "size_bytes", "no_copy", "subpath", "propagation", "selinux")


def lacking(container: ContainerSpec) -> tuple[str, ...]:
    """The Compose keys that have no effect on a process, in alphabetical order."""
    return tuple(sorted(set(_lacking(container))))


def remark(container: ContainerSpec) -> str:
    """A remark that names the ignored settings of a running process; empty if there are none."""
    keys = lacking(container)
    return f"runs as a process, without {', '.join(keys)}" if keys else ""


def clashes(variables: Sequence[tuple[str, str]]) -> Iterator[str]:
    """A remark for each variable of mounts that would need several values."""
    last = dict(variables)
    for name in sorted({name for name, path in variables if path != last[name]}):
        yield (
            f"several mounts have the variable {name}, which names only the last one: use their "
            "other variables, or give them other targets"
        )


def file_clashes(variables: Sequence[tuple[str, Grant]]) -> Iterator[str]:
    """A remark for each variable that several configs or secrets would need."""
    last = dict(variables)
    for name in sorted({name for name, grant in variables if grant.name != last[name].name}):
        yield (
            f"several {last[name].kind.name.lower()}s have the variable {name}, which names only "
            "the last one: rename one of them"
        )


def _lacking(container: ContainerSpec) -> Iterator[str]:
    yield from (name for name in _OF_CONTAINER if getattr(container, name))
    if {*container.tmpfs.values()} - {FOLDER_OPTIONS}:
        yield "tmpfs"
    for record, plain in (
        (container.security, Security()),
        (container.kernel, Kernel()),
        (container.logging, Logging()),
        (container.networking, Networking()),
    ):
        changed = [
            f.name for f in fields(plain) if getattr(record, f.name) != getattr(plain, f.name)
        ]
        if isinstance(plain, Logging):
            changed = ["logging"] if changed else []
        yield from (NAMES.get(name, name) for name in changed)
    for mount in container.mounts:
        yield from _of_mount(mount)


def _of_mount(mount: Mount) -> Iterator[str]:
    for name in _OF_MOUNTS:
        if getattr(mount, name):
            yield f"`{NAMES.get(name, name)}` of {mount.target}"
    if (volume := mount.volume) is not None:
        places = {
            "driver": mount.is_of_plugin,
            "driver_opts": volume.driver_opts,
            "external": volume.external,
            "name": volume.outside_name,
        }
        yield from (f"`{key}` of the volume {volume.name}" for key in places if places[key])
