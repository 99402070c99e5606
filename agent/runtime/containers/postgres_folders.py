"""Keeps a second server of PostgreSQL away from the folder of a running one.

Its lock file holds only inside of one container, so both would run and lose committed rows. The
plan cannot rule that out: only a node knows where links and volumes lead.

A wrong guess would keep a database down for its backup. So a new container counts only if its
command plainly starts the server, or if a twin of it runs one (`postgres_twins.py`).
"""

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from functools import partial
from os.path import realpath
from posixpath import basename
from typing import Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers import postgres_twins as twins
from agent.runtime.containers.anonymous_volumes import Container
from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.observed import millis_of
from orb.clock import SystemClock
from orb.lookups import SECONDS_MAX, Lookups
from orb.spec import ContainerSpec
from orb.trust import normal

REFUSED_MAX: Final = 1_000
"""Waiting containers that are remembered; the oldest is dropped first."""
SCRIPT_SECONDS_MAX: Final = 120
"""A script that has not started a server by then counts as another program."""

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
        self._files: Lookups[bool] = Lookups()
        self._starting: dict[str, tuple[Container, str]] = {}
        """Containers that the engine does not list as running yet, with their plain folders."""
        self._refused: dict[str, tuple[str, bool]] = {}
        """Where waiting containers have met a server, and whether that folder was free since."""
        self._served: dict[str, set[str]] = {}
        """Where running containers last had servers. A script may stop its own for a while."""

    @contextlib.asynccontextmanager
    async def alone(self, identity: str, written: ContainerSpec) -> AsyncIterator[None]:
        """Surround the start of a container, which is *written* with its placeholders. Raises
        RuntimeFailure if it is a second server."""
        ours = await self._inspect(identity) if written.mounts or written.volumes_from else {}
        folder = await self._folder(ours, _data_folder(ours["Config"])) if ours else ""
        if not folder and not (ours and _has_script(ours["Config"])):
            yield
            return
        earlier = list(self._starting.values())
        self._starting[identity] = ours, folder
        try:
            for theirs, taken in earlier:
                if folder and folder == taken:
                    raise _refusal(theirs, folder)
            met, was_free = self._refused.get(identity, ("", True))
            if folder or met:  # a release may have changed the twin that a script has met
                await self._refuse(identity, folder or met)
            if not folder:
                starting = [theirs for theirs, _ in earlier]
                await self._refuse_twin(ours, starting, is_uniform=twins.is_uniform(written))
            if not was_free:  # it would keep the one that returns down
                self._refused[identity] = met, True
                why = f"waiting a moment: the PostgreSQL that ran in {met} may be restarting"
                raise RuntimeFailure(why, temporary=True)
            self._refused.pop(identity, None)
            yield
        finally:
            del self._starting[identity]

    async def _refuse(self, identity: str, folder: str) -> None:
        """The listing rules out most containers: the engine may hang or fail for a single one."""
        running = await asyncio.to_thread(twins.running_servers)
        servers = [
            one
            for one in await self._others(identity, running)
            if one["Id"] in running or _is_server(one["Command"].replace("'", " ").split())
        ]
        for listed in await self._near(servers, folder):
            if theirs := await self._inspect_other(listed["Id"], folder):
                for data in (_data_folder(theirs["Config"]), *running.get(listed["Id"], ())):
                    if await self._folder(theirs, data) == folder:
                        raise self._remember(identity, theirs, folder)

    async def _refuse_twin(
        self, ours: Container, starting: Sequence[Container], *, is_uniform: bool
    ) -> None:
        """Refuse a script whose twin runs a server in a folder of both, or may be about to."""
        service = twins.service_of(ours["Config"]["Labels"])
        others = await self._others(ours["Id"])
        namesakes = [one for one in others if twins.service_of(one.get("Labels")) == service]
        starting = [one for one in starting if twins.service_of(one["Config"]["Labels"]) == service]
        if not namesakes and not starting:
            return
        shares = partial(self._shares, ours, is_uniform=is_uniform)
        seen = await asyncio.to_thread(twins.running_servers)
        alive = {one["Id"] for one in others}
        self._served = served = {k: v for k, v in {**self._served, **seen}.items() if k in alive}
        for data in sorted({data for one in namesakes for data in served.get(one["Id"], ())}):
            folder = await self._folder(ours, data)
            there = [one for one in namesakes if folder and data in served.get(one["Id"], ())]
            for listed in await self._near(there, folder):
                theirs = await self._inspect_other(listed["Id"], folder)
                if theirs and await shares(theirs, data):
                    raise self._remember(ours["Id"], theirs, folder)
        undecided = [one for one in namesakes if one["Id"] not in served]
        for data in _likely_data(ours):
            if folder := await self._folder(ours, data):
                near = await self._near(undecided, folder), await self._near(starting, folder)
                if first := await self._young_twin(*near, partial(shares, data=data)):
                    why = f"waiting a moment: {_name(first)} may be starting PostgreSQL in {folder}"
                    raise RuntimeFailure(why, temporary=True)

    async def _young_twin(
        self,
        running: Sequence[Container],
        starting: Sequence[Container],
        is_twin: Callable[[Container], Awaitable[bool]],
    ) -> Container | None:
        """The oldest twin, if it has only just started. Younger ones have waited for it, so
        replicas of other programs do not wait one after the other."""
        first = None
        for listed in sorted(running, key=lambda one: one["Created"]):
            with contextlib.suppress(RuntimeFailure, docker.errors.NotFound):  # it is only a guess
                if await is_twin(theirs := await self._inspect(listed["Id"])):
                    age_ms = SystemClock().now() - (millis_of(theirs["State"]["StartedAt"]) or 0)
                    if not 0 <= age_ms < SCRIPT_SECONDS_MAX * 1_000:
                        return None
                    first = first or theirs
        for theirs in starting:
            if first is None and await is_twin(theirs):
                first = theirs
        return first

    async def _shares(
        self, ours: Container, theirs: Container, data: str, *, is_uniform: bool
    ) -> bool:
        """Whether two containers are twins that would use the same folder at *data*."""
        target = _target(theirs, data)
        if twins.is_personal(data.removeprefix(target), theirs, ours):
            return False
        are_twins = (is_uniform and twins.are_replicas(ours, theirs)) or (
            twins.are_alike(ours, theirs) and await self._have_same_files(ours, theirs, target)
        )
        return are_twins and await self._folder(ours, data) == await self._folder(theirs, data)

    async def _have_same_files(self, ours: Container, theirs: Container, but: str) -> bool:
        paths = twins.bound_paths(theirs)
        for at, path in twins.bound_paths(ours).items():
            if at != but and (other := paths.get(at, "")) != path:
                compare = partial(twins.have_same_content, path, other)
                try:
                    if not await self._files.result((path, other), compare):
                        return False
                except TimeoutError, OSError:
                    return False
        return True

    def _remember(self, identity: str, theirs: Container, folder: str) -> RuntimeFailure:
        self._refused[identity] = folder, False
        if len(self._refused) > REFUSED_MAX:
            del self._refused[next(iter(self._refused))]
        return _refusal(theirs, folder)

    async def _others(self, identity: str, serving: Collection[str] = ()) -> list[Container]:
        """The running containers. Those *serving* run even if the engine, on a full disk, could not
        store their start."""
        api = await self._engine.connect()
        listed = await self._engine.read(api.containers)
        if unlisted := {*serving} - {one["Id"] for one in listed}:
            wanted = {"id": sorted(unlisted)}
            listed = [*listed, *await self._engine.read(api.containers, all=True, filters=wanted)]
        return [one for one in listed if one["Id"] != identity]

    async def _near(self, listed: Sequence[Container], folder: str) -> list[Container]:
        """Those that write to a mount which holds the folder."""
        mounts = [(one["Id"], m) for one in listed for m in one.get("Mounts") or () if m["RW"]]
        places = await asyncio.gather(*(self._likely_place(mount) for _, mount in mounts))
        near = {key for (key, _), at in zip(mounts, places, strict=True) if _is_in(folder, at)}
        return [one for one in listed if one["Id"] in near]

    async def _inspect(self, identity: str) -> Container:
        api = await self._engine.connect()
        found: Container = await self._engine.read(api.inspect_container, identity)
        return found

    async def _inspect_other(self, identity: str, folder: str) -> Container | None:
        """None: it has just been removed, or has ended; a full disk keeps it in the list."""
        try:
            found = await self._inspect(identity)
        except docker.errors.NotFound:
            return None
        except RuntimeFailure as failure:
            why = f"the container {identity[:12]} may run PostgreSQL in {folder}: {failure}"
            raise RuntimeFailure(why, temporary=True) from failure
        return found if found["State"]["Running"] else None

    async def _folder(self, found: Container, named: str) -> str:
        """Where a folder of an inspected container is on the node; empty: in no writable mount."""
        if not named:
            return ""
        data = normal(named)
        target = _target(found, data)
        mount = {normal(one["Destination"]): one for one in found.get("Mounts") or ()}.get(target)
        if mount is None or not mount["RW"] or mount["Type"] not in {"bind", "volume"}:
            return ""
        below = f"{subpath_of(found, target)}/{data.removeprefix(target)}"
        return normal(f"{await self._place(mount)}/{below}")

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


def _target(found: Container, data: str) -> str:
    """That of the mount which holds a folder of an inspected container; empty: none does."""
    mounts = (one["Destination"] for one in found.get("Mounts") or ())
    targets = map(normal, (*mounts, *(found["HostConfig"].get("Tmpfs") or ())))
    return max((one for one in targets if _is_in(data, one)), key=len, default="")


def _has_script(config: Container) -> bool:
    """Whether only a twin can tell if a container runs a server, and where."""
    return twins.may_be_server(config) and not _data_folder(config)


def _likely_data(found: Container) -> list[str]:
    """The folders that a container declares for its data, and its mounts below them."""
    declared = twins.likely_folders(found["Config"])
    targets = (normal(one["Destination"]) for one in found.get("Mounts") or ())
    return sorted({*declared, *(t for t in targets if any(_is_in(t, one) for one in declared))})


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
    named = _named_folder(config)
    return named if _PLAIN_PATH.fullmatch(named) else ""


def _named_folder(config: Container) -> str:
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
    return twins.variables_of(config).get("PGDATA", "")


def subpath_of(other: Container, target: str) -> str:
    """The folder within the volume that an inspected container has at *target*."""
    asked = (one for one in other["HostConfig"].get("Mounts") or () if one["Target"] == target)
    return normal(next(((one.get("VolumeOptions") or {}).get("Subpath", "") for one in asked), ""))


def _name(other: Container) -> str:
    replica = (other["Config"].get("Labels") or {}).get(LABEL_REPLICA)
    return replica or f"the container {other['Name'].removeprefix('/')}"


def _refusal(other: Container, folder: str) -> RuntimeFailure:
    name = _name(other)
    return RuntimeFailure(
        f"{name} runs PostgreSQL in {folder} on this node, and two would damage the data: run "
        "one replica in each folder, or stop that one first (a service: apply it with "
        "`replicas: 0`)",
        temporary=True,
    )
