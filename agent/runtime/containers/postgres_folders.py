"""Keeps a second server of PostgreSQL away from the folder of a running one.

Its lock file holds only inside of one container, so both would run and lose committed rows. The
plan cannot rule that out: only a node knows where links and volumes lead.

A wrong guess would keep a database down for its backup. So only containers count whose command
plainly starts the server, and only the folder that they name.
"""

import contextlib
import re
from collections.abc import AsyncIterator
from os.path import realpath
from posixpath import basename
from typing import Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.anonymous_volumes import Container
from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.engine import Engine
from agent.runtime.lookups import Lookups
from orb.trust import normal
from orb.work import Assignment

_ENTRYPOINT: Final = "docker-entrypoint.sh"
"""That of the official image. It starts the server if its arguments are options."""
_SHELLS: Final = frozenset({"sh", "bash"})
_IN_SCRIPT: Final = re.compile(rf"(exec|{re.escape(_ENTRYPOINT)}) +postgres(?!\S)")
_UNCLEAR: Final = re.compile(r"PGDATA=|data.directory|config.file|\b(flock|if|until|while)\b")
"""The data may be elsewhere, or the script may wait for its turn."""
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
            yield
        finally:
            del self._starting[folder]

    async def _refuse(self, identity: str, folder: str) -> None:
        api = await self._engine.connect()
        for listed in await self._engine.read(api.containers):
            if listed["Id"] != identity and any(one["RW"] for one in listed.get("Mounts") or ()):
                with contextlib.suppress(docker.errors.NotFound):  # it has just been removed
                    theirs = await self._server(listed["Id"])
                    if theirs and theirs[0] == folder:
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
        target = max((t for t in targets if f"{data}/".startswith(f"{t}/")), key=len, default="")
        mount = mounts.get(target)
        if mount is None or not mount["RW"] or mount["Type"] not in {"bind", "volume"}:
            return None
        below = f"{subpath_of(found, target)}/{data.removeprefix(target)}"
        return normal(f"{await self._place(mount)}/{below}"), found

    async def _place(self, mount: Container) -> str:
        """The path of a mount without links; for a volume of a plugin, its name."""
        path = str(mount["Source"])
        if mount["Type"] == "volume":
            if mount["Driver"] != "local":  # a plugin may not answer
                return str(mount["Name"])
            api = await self._engine.connect()
            options = (await self._engine.read(api.inspect_volume, mount["Name"]))["Options"] or {}
            if not {"bind", "rbind"}.isdisjoint(options.get("o", "").split(",")):
                path = options["device"]
        with contextlib.suppress(TimeoutError, OSError):
            return await self._links.result(path, lambda: realpath(path))
        return path


def _data_folder(config: Container) -> str:
    """Where the server has its files in a container; empty: it is no server, or that is unclear."""
    words = [*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ())]
    first, second, *_ = (*words, "", "")
    is_wrapped, line = basename(first) == _ENTRYPOINT, " ".join(words)
    program = basename(second if is_wrapped else first)
    is_implied = is_wrapped and second.startswith("-")
    call = _IN_SCRIPT.search(line) if program in _SHELLS else None
    if not (program == "postgres" or is_implied or call) or _UNCLEAR.search(line):
        return ""
    if option := _OPTION.search(line, call.end() if call else 0):
        return option[1]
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
        f"{name} runs PostgreSQL in {folder} on this node, and two would damage the data: give "
        "each its own folder, or stop that one first (a service: apply it with `replicas: 0`)",
        temporary=True,
    )
