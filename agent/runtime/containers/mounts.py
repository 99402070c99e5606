"""Builds the mounts of a container in the format of the Docker Engine.

Configs and secrets already exist as files on this machine. Each is bound read-only, so that the
engine knows only its path.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from shlex import quote
from typing import Final, cast

import docker.errors

from agent.runtime.base import RuntimeFailure, missing_path
from agent.runtime.containers.engine import (
    MAKES_PATHS,
    READ_ONLY_RECURSIVE,
    SUBPATH,
    Engine,
    at_least,
)
from agent.runtime.former_volumes import BEFORE_A_COPY, NOT_HERE, FormerVolumes
from agent.runtime.task_files import Places, is_needless
from orb.host_paths import is_a_file
from orb.spec import Mount, MountKind, VolumeSpec
from orb.volumes import is_on_one_node
from orb.work import Assignment

_NO_SOURCE: Final = "bind source path does not exist:"
"""The engine's message before the missing path."""
NO_IMAGE: Final = f"sha256:{'0' * 64}"
_RECURSIVE: Final[Mapping[str, str]] = {
    "disabled": "NonRecursive",
    "writable": "ReadOnlyNonRecursive",
    "readonly": "ReadOnlyForceRecursive",
}


@dataclass(frozen=True, slots=True)
class OwnVolumes:
    """The names and labels of an app's volumes on this node."""

    name: Callable[[str], str]
    labels: Callable[[str], Mapping[str, str]]

    def called(self, mount: Mount) -> str:
        """The engine's name for the volume of a mount."""
        volume = mount.volume or VolumeSpec(name=mount.source)
        if volume.outside_name:
            return volume.outside_name
        return volume.name if volume.external else self.name(volume.name)


def only_found(assignment: Assignment) -> Assignment:
    """The task with the creation of missing paths disabled, unless the server requests it and the
    path can be a folder. Time zone files that this machine lacks are removed."""
    container = assignment.spec.container
    if not any(mount.create_host_path for mount in container.mounts):
        return assignment
    mounts = tuple(
        replace(mount, create_host_path=False)
        if is_a_file(mount.source) or not assignment.may_make(mount.source)
        else mount
        for mount in container.mounts
        if not is_needless(mount)
    )
    spec = replace(assignment.spec, container=replace(container, mounts=mounts))
    return replace(assignment, spec=spec)


def may_need_server(assignment: Assignment) -> bool:
    """Whether the engine may have to reach a file server to mount a volume of the task."""
    volumes = (mount.volume for mount in assignment.spec.container.mounts if mount.volume)
    return any(one.external or not is_on_one_node(one.driver, one.driver_opts) for one in volumes)


def explain_missing_path(failure: RuntimeFailure) -> RuntimeFailure:
    """The same failure, with a clear message if a path is missing."""
    path = str(failure).partition(_NO_SOURCE)[2].strip()
    if not path:
        return failure
    return missing_path(path)


async def check_paths(engine: Engine, mounts: tuple[Mount, ...], places: Places | None) -> None:
    """Raise RuntimeFailure if a path is missing that the node had with data, or that must not be
    created. The engine would create that if its mount needs the `Binds` format."""
    api = await engine.connect()
    old = (mount for mount in mounts if _is_old(mount, api.api_version))
    await _must_exist(engine, [mount for mount in old if not mount.create_host_path])
    former = FormerVolumes(places.volumes.parent if places and places.volumes else None)
    for mount in mounts:
        for folder in former.at_or_above(mount.source) if mount.create_host_path else ():
            await _check_not_lost(engine, replace(mount, source=folder))
            former.discard(folder)


async def _check_not_lost(engine: Engine, mount: Mount) -> None:
    try:
        await _must_exist(engine, [mount])
    except RuntimeFailure as failure:
        if not failure.path_missing:
            raise
        command = f"mkdir -p {quote(mount.source)}"
        why = f"{mount.source} {NOT_HERE}; `{command}` there lets it start empty. {BEFORE_A_COPY}"
        raise RuntimeFailure(why, temporary=True) from None


async def _must_exist(engine: Engine, mounts: Sequence[Mount]) -> None:
    """The agent may not see the paths of the engine. So it requests a container with these paths
    and an image that does not exist: the engine checks the paths first, and creates nothing."""
    api = await engine.connect()
    asked = [{"Type": "bind", "Source": one.source, "Target": one.target} for one in mounts]
    if not asked:
        return
    body = {"Image": NO_IMAGE, "HostConfig": {"Mounts": asked}}
    try:
        await engine.change(api.create_container_from_config, body)
    except docker.errors.NotFound:
        return
    except RuntimeFailure as failure:  # the real request reports other objections
        if failure.temporary or _NO_SOURCE in str(failure):
            raise explain_missing_path(failure) from None


def binds(api_version: str, mounts: tuple[Mount, ...]) -> list[str]:
    """The mounts that need the older `Binds` format on this engine: with relabelling or path
    creation."""
    return [_bind_text(mount) for mount in mounts if _is_old(mount, api_version)]


def mount_bodies(
    api_version: str, mounts: tuple[Mount, ...], volumes: OwnVolumes
) -> list[Mapping[str, object]]:
    """All other mounts. Raises RuntimeFailure for options that an old engine would ignore
    silently."""
    for mount in mounts:
        if mount.subpath and mount.kind is MountKind.VOLUME:
            _require(api_version, SUBPATH, "subpath")
        if mount.recursive == "readonly":
            _require(api_version, READ_ONLY_RECURSIVE, "recursive: readonly")
    return [_body(mount, volumes) for mount in mounts if not _is_old(mount, api_version)]


def _require(api_version: str, needed: str, key: str) -> None:
    if not at_least(api_version, needed):
        raise RuntimeFailure(
            f"the Docker Engine of this node is too old for `{key}`: it has no API {needed}"
        )


def _is_old(mount: Mount, api_version: str) -> bool:
    # The format separates its fields with colons, and has none for `recursive`.
    fits = ":" not in mount.source + mount.target and not mount.recursive
    needs_old = fits and mount.create_host_path and not at_least(api_version, MAKES_PATHS)
    return mount.kind is MountKind.BIND and bool(needs_old or mount.selinux)


def _bind_text(mount: Mount) -> str:
    options = ["ro" if mount.read_only else "rw", mount.selinux, mount.propagation]
    return f"{mount.source}:{mount.target}:{','.join(filter(None, options))}"


def _body(mount: Mount, volumes: OwnVolumes) -> Mapping[str, object]:
    body: dict[str, object] = {"Target": mount.target, "ReadOnly": mount.read_only}
    match mount.kind:
        case MountKind.VOLUME:
            options = _volume_options(mount, volumes)
            return {
                **body,
                "Type": "volume",
                "Source": volumes.called(mount),
                "VolumeOptions": options,
            }
        case MountKind.ANONYMOUS:
            return {**body, "Type": "volume", "VolumeOptions": {"NoCopy": mount.no_copy}}
        case MountKind.BIND:
            # The default is rprivate, but rslave for paths that contain the engine's own files,
            # such as `/`.
            bind: dict[str, object] = {}
            if mount.propagation:
                bind["Propagation"] = mount.propagation
            if mount.create_host_path:
                bind["CreateMountpoint"] = True
            if mount.recursive:
                bind[_RECURSIVE[mount.recursive]] = True
            return {**body, "Type": "bind", "Source": mount.source, "BindOptions": bind}
        case MountKind.TMPFS:
            memory = {"SizeBytes": mount.size_bytes or None, "Mode": mount.mode or None}
            said = {key: value for key, value in memory.items() if value}
            return {**body, "Type": "tmpfs", "TmpfsOptions": said}


def _volume_options(mount: Mount, volumes: OwnVolumes) -> Mapping[str, object]:
    volume = mount.volume or VolumeSpec(name=mount.source)
    options: dict[str, object] = {"NoCopy": mount.no_copy}
    if not volume.external:
        options["Labels"] = {**volume.labels, **volumes.labels(volume.name)}
    if volume.driver or volume.driver_opts:
        driver = volume.driver or "local"
        options["DriverConfig"] = {"Name": driver, "Options": dict(volume.driver_opts)}
    if mount.subpath:
        options["Subpath"] = mount.subpath
    return options


def with_files(
    api_version: str, body: Mapping[str, object], assignment: Assignment, places: Places | None
) -> Mapping[str, object]:
    """The body of `POST /containers/create` with the config and secret files. Raises
    RuntimeFailure."""
    grants = assignment.spec.container.files
    if not grants:
        return body
    if places is None:
        raise RuntimeFailure("this agent has no folder for configs and secrets")
    host = cast("Mapping[str, object]", body["HostConfig"])
    mounts = cast("list[object]", host.get("Mounts") or [])
    bind: dict[str, object] = {"Type": "bind", "ReadOnly": True}
    if at_least(api_version, READ_ONLY_RECURSIVE):
        # A recursive read-only mount keeps the `noexec` of /run, so that no script could run.
        bind["BindOptions"] = {_RECURSIVE["writable"]: True}
    files: list[object] = [
        {**bind, "Source": str(path), "Target": grant.target}
        for grant, path in places.files(assignment.task, grants)
    ]
    return {**body, "HostConfig": {**host, "Mounts": [*mounts, *files]}}
