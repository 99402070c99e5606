"""Keeps a second server of PostgreSQL away from the folder of a running one.

Its lock file holds only inside of one container, so both would run and lose committed rows. The
plan cannot rule that out: only a node knows where links and volumes lead.

A wrong guess would keep a database down for its backup. So only containers count whose command
plainly starts the server, and only the folder that they name.
"""

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Sequence
from os.path import realpath
from posixpath import basename
from typing import Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.anonymous_volumes import Container
from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.engine import Engine
from agent.runtime.lookups import SECONDS_MAX, Lookups
from orb.trust import normal
from orb.work import Assignment

REFUSED_MAX: Final = 1_000
"""Waiting containers that are remembered; the oldest is dropped first."""

_ENTRYPOINT: Final = "docker-entrypoint.sh"
"""That of the official image. It starts the server if its arguments are options."""
_SHELLS: Final = frozenset({"sh", "bash"})
_IN_SCRIPT: Final = re.compile(rf"(exec|{re.escape(_ENTRYPOINT)}) +postgres(?!\S)")
_UNCLEAR: Final = re.compile(r"PGDATA=|data.directory|\b(flock|if|until|while)\b")
"""The data may be elsewhere, or the script may wait for its turn."""
_OWN_SETTINGS: Final = re.compile(r"config.file")
_SETTINGS: Final = "/etc"
"""A folder of `-D` there has only the settings, which servers may share."""
_OPTION: Final = re.compile(r"\s-D\s*([^\s;]+)")
_PLAIN_PATH: Final = re.compile(r"/[\w./-]+")
"""Variables in a script may give each container another one."""


class PostgresFolders:
    """The folders in which the containers of an engine run PostgreSQL."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._links: Lookups[str] = Lookups()
        self._starting: dict[str, Container] = {}
        """By folder. The engine does not list them as running yet."""
        self._refused: dict[str, str] = {}
        """The folders of containers that met a running server at their last attempt."""

    @contextlib.asynccontextmanager
    async def alone(self, identity: str, assignment: Assignment) -> AsyncIterator[None]:
        """Surround the start of a container. Raises RuntimeFailure if it is a second server."""
        container = assignment.spec.container
        ours = await self._server(identity) if container.mounts or container.volumes_from else None
        if ours is None:
            yield
            return
        folder, inspected = ours
        if folder in self._starting:
            raise _refusal(self._starting[folder], folder)
        self._starting[folder] = inspected
        try:
            await self._refuse(identity, folder)
            if self._refused.pop(identity, None):  # it would keep the one that returns down
                why = f"waiting a moment: the PostgreSQL that ran in {folder} may be restarting"
                raise RuntimeFailure(why, temporary=True)
            yield
        finally:
            del self._starting[folder]

    async def _refuse(self, identity: str, folder: str) -> None:
        """The listing rules out most containers: the engine may hang or fail for a single one."""
        api = await self._engine.connect()
        servers = [
            one
            for one in await self._engine.read(api.containers)
            if one["Id"] != identity and _is_server(one["Command"].replace("'", " ").split())
        ]
        mounts = [(one["Id"], m) for one in servers for m in one.get("Mounts") or () if m["RW"]]
        places = await asyncio.gather(*(self._likely_place(mount) for _, mount in mounts))
        near = {key for (key, _), at in zip(mounts, places, strict=True) if _is_in(folder, at)}
        for listed in (one for one in servers if one["Id"] in near):
            try:
                theirs = await self._server(listed["Id"])
            except docker.errors.NotFound:  # it has just been removed
                continue
            except RuntimeFailure as failure:
                why = f"the container {listed['Id'][:12]} may run PostgreSQL in {folder}: {failure}"
                raise RuntimeFailure(why, temporary=True) from failure
            if theirs and theirs[0] == folder:
                self._refused[identity] = folder
                if len(self._refused) > REFUSED_MAX:
                    del self._refused[next(iter(self._refused))]
                raise _refusal(theirs[1], folder)

    async def _server(self, identity: str) -> tuple[str, Container] | None:
        """The folder on the node and the inspected container, if that is a server with a mount."""
        api = await self._engine.connect()
        found = await self._engine.read(api.inspect_container, identity)
        if not _PLAIN_PATH.fullmatch(named := _data_folder(found["Config"])):
            return None
        data = normal(named)
        mounts = {normal(one["Destination"]): one for one in found.get("Mounts") or ()}
        targets = (*mounts, *map(normal, found["HostConfig"].get("Tmpfs") or ()))
        target = max((t for t in targets if _is_in(data, t)), key=len, default="")
        mount = mounts.get(target)
        if mount is None or not mount["RW"] or mount["Type"] not in {"bind", "volume"}:
            return None
        below = f"{subpath_of(found, target)}/{data.removeprefix(target)}"
        return normal(f"{await self._place(mount)}/{below}"), found

    async def _likely_place(self, mount: Container) -> str:
        """The place of another container's mount, whose file server may be away."""
        with contextlib.suppress(TimeoutError, RuntimeFailure, docker.errors.NotFound):
            async with asyncio.timeout(SECONDS_MAX):
                return await self._place(mount)
        return normal(mount.get("Source") or "")

    async def _place(self, mount: Container) -> str:
        """The path of a mount without links; for a volume of a plugin, its name."""
        path = str(mount.get("Source") or "/")
        if mount["Type"] == "volume":
            if mount.get("Driver") not in {None, "", "local"}:  # a plugin may not answer
                return normal(mount["Name"])
            api = await self._engine.connect()
            volume = await self._engine.read(api.inspect_volume, mount["Name"])
            options = volume.get("Options") or {}
            is_bound = not {"bind", "rbind"}.isdisjoint(options.get("o", "").split(","))
            path = (is_bound and options.get("device")) or volume["Mountpoint"]
        with contextlib.suppress(TimeoutError, OSError):
            return await self._links.result(path, lambda: realpath(path))
        return normal(path)


def _is_in(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder}/")


def _is_server(words: Sequence[str]) -> bool:
    """Whether the entrypoint and the command of a container plainly start the server."""
    first, second, *_ = (*words, "", "")
    is_wrapped, line = basename(first) == _ENTRYPOINT, " ".join(words)
    program = basename(second if is_wrapped else first)
    if _UNCLEAR.search(line):
        return False
    if program in _SHELLS:
        return bool(_IN_SCRIPT.search(line))
    return program == "postgres" or (is_wrapped and second.startswith("-"))


def _data_folder(config: Container) -> str:
    """Where the server has its files in a container; empty: it is no server, or that is unclear."""
    words = [*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ())]
    if not _is_server(words):
        return ""
    line = " ".join(words)
    call = _IN_SCRIPT.search(line)
    option = _OPTION.search(line, call.end() if call else 0)
    if option and not _is_in(option[1], _SETTINGS):
        return "" if _OWN_SETTINGS.search(line) else option[1]
    if (option or _OWN_SETTINGS.search(line)) and _ENTRYPOINT not in line:
        return ""  # only the entrypoint needs the data in PGDATA, whatever the settings say
    variables = (str(one).partition("=") for one in config.get("Env") or ())
    return next((value for name, _, value in variables if name == "PGDATA"), "")


def subpath_of(other: Container, target: str) -> str:
    """The folder within the volume that an inspected container has at *target*."""
    asked = (one for one in other["HostConfig"].get("Mounts") or () if one["Target"] == target)
    return normal(next(((one.get("VolumeOptions") or {}).get("Subpath", "") for one in asked), ""))


def _refusal(other: Container, folder: str) -> RuntimeFailure:
    replica = (other["Config"].get("Labels") or {}).get(LABEL_REPLICA)
    name = replica or f"the container {other['Name'].removeprefix('/')}"
    return RuntimeFailure(
        f"{name} runs PostgreSQL in {folder} on this node, and two would damage the data: run "
        "one replica in each folder, or stop that one first (a service: apply it with "
        "`replicas: 0`)",
        temporary=True,
    )
