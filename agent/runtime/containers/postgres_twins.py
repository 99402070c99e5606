"""Tells what a start script of PostgreSQL will do, from a container that already runs it.

A twin is the same service, of any app, with the same command and settings. A backup or a standby
differs in one of these, also if its image has one command for all roles. Replicas of one service
have one role, so they stay twins while a release changes their settings.
"""

import contextlib
import filecmp
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from agent.runtime.containers.anonymous_volumes import Container
from agent.runtime.containers.body import LABEL_REPLICA
from orb.placeholders import OF_TASKS, with_values
from orb.spec import ContainerSpec
from orb.trust import normal

_PORT: Final = "5432/tcp"
_PROGRAMS: Final = frozenset({b"postgres\n", b"postmaster\n"})
_CONTAINER: Final = re.compile(rb"[0-9a-f]{64}")
_NO_ROLE: Final = re.compile(r"PASSWORD|VERSION")
"""Variables whose values do not choose a role or a folder."""
_TAKES_TURNS: Final = re.compile(r"flock|postmaster\.pid")
_SECRETS: Final = "/run/secrets/"


def server_processes(proc: Path) -> Mapping[tuple[str, str], Path]:
    """A process of each server that runs now, by its container and its data folder there. A server
    has several processes in it; a single one, as of `initdb`, may work anywhere. None of these
    reads waits for the engine or a file server."""
    found: dict[tuple[str, str], list[Path]] = {}
    for path in proc.glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if (path / "comm").read_bytes() in _PROGRAMS:
                for identity in _CONTAINER.findall((path / "cgroup").read_bytes())[-1:]:
                    key = identity.decode(), str((path / "cwd").readlink())
                    found.setdefault(key, []).append(path)
    return {key: paths[0] for key, paths in found.items() if len(paths) > 1}


def running_servers(proc: Path = Path("/proc")) -> Mapping[str, set[str]]:
    """The data folders of the servers that run now, by container and as paths in it."""
    found: dict[str, set[str]] = {}
    for container, folder in server_processes(proc):
        found.setdefault(container, set()).add(folder)
    return found


def variables_of(config: Container) -> Mapping[str, str]:
    """The environment of an inspected container."""
    pairs = (str(one).partition("=") for one in config.get("Env") or ())
    return {name: value for name, _, value in pairs}


def may_be_server(config: Container) -> bool:
    """Whether a container has the marks of an image of PostgreSQL, and may not wait by itself."""
    line = " ".join((*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ())))
    has_marks = _PORT in (config.get("ExposedPorts") or ()) or "PGDATA" in variables_of(config)
    return has_marks and not _TAKES_TURNS.search(line)


def likely_folders(config: Container) -> list[str]:
    """Where a container says that it has its data."""
    named = variables_of(config).get("PGDATA")
    return [normal(one) for one in ([named] if named else config.get("Volumes") or ())]


def service_of(labels: Mapping[str, str] | None) -> str:
    """The name of a task's service, without its app; empty: it is no task."""
    return "".join((labels or {}).get(LABEL_REPLICA, "").split("/")[2:3])


def is_uniform(written: ContainerSpec) -> bool:
    """Whether all replicas on a node get the same variables and mounts."""
    settings = replace(written, hostname="")
    of_task = {name: "" for name in OF_TASKS if name.startswith("Task.")}
    return with_values(settings, of_task) == settings


def are_replicas(ours: Container, theirs: Container) -> bool:
    """Whether two inspected containers belong to one service, and agree on `PGDATA`."""
    first, second = (
        (
            (config.get("Labels") or {}).get(LABEL_REPLICA, "").rpartition("/")[0],
            variables_of(config).get("PGDATA"),
        )
        for config in (ours["Config"], theirs["Config"])
    )
    return first == second


def are_alike(ours: Container, theirs: Container) -> bool:
    """Whether two inspected containers are twins, if they also have the same files."""
    return _settings(ours) == _settings(theirs)


def _settings(found: Container) -> tuple[object, ...]:
    config = found["Config"]
    return (
        service_of(config.get("Labels")),
        [config.get(key) or None for key in ("Entrypoint", "Cmd", "User", "WorkingDir")],
        {k: bool(v) if _NO_ROLE.search(k) else v for k, v in variables_of(config).items()},
        {normal(one["Destination"]) for one in found.get("Mounts") or ()},
    )


def bound_paths(found: Container) -> Mapping[str, str]:
    """The paths on the node that may have settings of a container, by their targets."""
    binds = (one for one in found.get("Mounts") or () if one["Type"] == "bind")
    paths = {normal(one["Destination"]): one["Source"] for one in binds}
    return {target: path for target, path in paths.items() if not target.startswith(_SECRETS)}


def have_same_content(ours: str, theirs: str) -> bool:
    """Whether two paths are the same one, or equal files. Raises OSError."""
    return Path(ours).samefile(theirs) or filecmp.cmp(ours, theirs, shallow=False)


def is_personal(folder: str, found: Container, twin: Container) -> bool:
    """Whether a folder below a mount has the host name of a container, its number or its address.
    Its twin then chooses another one."""
    host = found["Config"].get("Hostname") or ""
    if host == twin["Config"].get("Hostname"):
        host = ""
    networks = (found["NetworkSettings"].get("Networks") or {}).values()
    names = (host, *(one.get("IPAddress") for one in networks))
    has_number = host.rpartition("-")[2] in re.findall(r"\d+", folder)
    return has_number or any(name and name in folder for name in names)
