"""Plans how a task runs as a process: command, environment, folder, user and ports."""

import grp
import os
import pwd
import re
import signal
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random
from shlex import quote
from typing import Final, NotRequired, TypedDict

import msgspec

from agent.runtime.base import STOP_GRACE_MS, RuntimeFailure, missing_path
from agent.runtime.former_volumes import BEFORE_A_COPY, NOT_HERE, FormerVolumes
from agent.runtime.names import NO_ADDRESSES, Addresses
from agent.runtime.processes.ports import bind, port_variables
from agent.runtime.processes.unsupported import clashes, file_clashes, remark
from agent.runtime.task_files import Places, is_needless
from orb.contents import Grant
from orb.host_paths import is_a_file
from orb.ids import ServiceKey
from orb.spec import ContainerSpec, Mount, MountKind
from orb.volumes import keeps_data, nameless
from orb.work import Assignment, BoundPort

PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
FILES_REMARK: Final = (
    "runs as a process: ORB_CONFIG_… and ORB_SECRET_… name the paths of its configs and secrets"
)
"""A remark on tasks with files, which cannot be mounted."""
CLOSED: Final = (
    "its user cannot reach HOME and volumes, because the agent may not mount them for it: give the "
    "agent the capability SYS_ADMIN, or keep the data in a bind that this user owns"
)
MOUNT_PREFIX: Final = "ORB_MOUNT_"
"""Begins the names of the variables with the paths of mounts."""
MARK: Final = "ORB_TASK_FOLDER"
"""An environment variable of all processes of a task, by which leftover ones are found."""

User = tuple[int, int, list[int]]
"""The IDs of the user, the group, and the supplementary groups."""


class Task(TypedDict):
    """The part of a Plan that the supervisor reads."""

    command: list[str]
    environment: dict[str, str]
    directory: str
    user: User | None
    cgroups: list[str]
    folders: NotRequired[list[str]]
    stop_grace_ms: NotRequired[int]


class Plan(msgspec.Struct):
    """The supervisor's instructions: the content of task.json."""

    command: list[str]
    environment: dict[str, str]
    directory: str
    user: User | None
    cgroups: list[str]
    image: str
    ports: list[BoundPort]
    remark: str = ""
    keeps: list[str] | None = None
    """Folders with data in anonymous volumes; None: an older agent has planned the task."""
    stop_grace_ms: int = STOP_GRACE_MS
    stop_signal: str = "SIGTERM"
    folders: list[str] = []
    """Folders of the agent that belong to the task, and that its user must reach."""
    service: ServiceKey | None = None
    """None: an older agent has planned the task."""
    network: str = ""
    """The network of the services in its variables; empty: it has none of these."""
    given: dict[str, str] = {}
    """The variables with addresses of services that Orb has set; empty from an older agent."""


@dataclass(frozen=True, slots=True)
class Place:
    """The folders and addresses for a node's processes."""

    data: Path
    address: str
    """The address at which other machines reach this one."""
    chance: Random
    files: Places | None = None
    """The folders of configs and secrets; None: tasks that have any are rejected."""
    services: Addresses = NO_ADDRESSES
    can_mount: bool = False
    """Whether the agent is known to be able to mount the folders of a task for its user."""

    def folder(self, task: int) -> Path:
        """The folder of one task."""
        return self.data / "tasks" / str(task)

    @property
    def volumes(self) -> Path:
        """The folder that contains one folder for each named volume: `environment.app.volume`."""
        return self.data / "volumes"

    def is_closed_to(self, user: User | None) -> bool:
        """Whether the user cannot reach these folders by their paths."""
        if user is None or user[0] == 0 or self.can_mount:
            return False
        found = (path.stat() for path in (self.data, *self.data.parents) if path.exists())
        return any(each.st_uid != user[0] and not each.st_mode & 0o011 for each in found)

    def lost(self, folder: Path) -> Path | None:
        """The volume or bound folder, at or above this one, that the node had and is missing."""
        book = None if self.files is None else self.files.volumes
        former = FormerVolumes(None if book is None else book.parent)
        for name in former.at_or_above(str(folder)):
            if not Path(name).exists():
                return Path(name)
            former.discard(name)
        is_former = folder.parent == self.volumes and folder.name in former.names()
        return folder if is_former and not folder.exists() else None


def check(assignment: Assignment, place: Place) -> None:
    """Raise RuntimeFailure if the task can never run as a process on this machine."""
    container = assignment.spec.container
    _command(container)
    is_closed = place.is_closed_to(user_of(container.user))
    has_data = any(mount.kind is MountKind.VOLUME or _is_kept(mount) for mount in container.mounts)
    if is_closed and has_data and not container.working_dir:  # older agents run those with one
        raise RuntimeFailure(CLOSED)
    signal_number(container.stop_signal)
    for mount in container.mounts:
        if mount.kind is MountKind.BIND and not _has_path(mount, assignment):
            raise missing_path(mount.source)
        if _is_provided(mount) and not (path := _mount_path(assignment, mount, place)).is_dir():
            raise RuntimeFailure(
                f"the volume {mount.source} is not on this node, and processes cannot use the "
                f"volumes of file servers, plugins or an engine: mount or create it at {path}",
                path_missing=True,
            )
    if container.working_dir and not Path(container.working_dir).is_dir():
        raise RuntimeFailure(
            f"the working directory {container.working_dir} does not exist on this machine: "
            "the process runtime has no images"
        )


def volume_folders(assignment: Assignment, place: Place) -> list[Path]:
    """The folders of a task that outlive it, apart from bound ones."""
    mounts = assignment.spec.container.mounts
    kept = (one for one in mounts if one.kind is MountKind.VOLUME or _is_kept(one))
    return [_mount_path(assignment, one, place) for one in kept]


def _is_provided(mount: Mount) -> bool:
    """Whether it is a volume with data from elsewhere, which an empty folder must not replace."""
    volume = mount.volume if mount.kind is MountKind.VOLUME else None
    return volume is not None and (volume.external or not mount.is_local)


def _has_path(mount: Mount, assignment: Assignment) -> bool:
    """Whether a bound path exists or should be created."""
    is_allowed = mount.create_host_path and assignment.may_make(mount.source)
    may_make = is_allowed and not is_a_file(mount.source)
    return may_make or is_needless(mount) or Path(mount.source).exists()


def plan(
    assignment: Assignment, place: Place, cgroups: Sequence[Path], given: Iterable[int] = ()
) -> Plan:
    """Plan a task and create its folders. *given* are the ports of other tasks, which may not have
    opened them yet. Raises RuntimeFailure."""
    container = assignment.spec.container
    folder = place.folder(assignment.task)
    work = folder / "work"
    user = user_of(container.user)
    _make_folder(work, user)
    if place.is_closed_to(user):
        folder.parent.chmod(0o700)  # relative paths would lead to other tasks and all volumes
        folder.chmod(0o755)  # the user must pass it, whatever the umask
    ports = list(bind(assignment.spec.ports, place.address, place.chance, set(given)))
    mounts = list(_mount_variables(assignment, place, user))
    remarks = (
        CLOSED if place.is_closed_to(user) else "",
        FILES_REMARK if container.files else "",
        remark(container),
        *clashes(mounts),
        *file_clashes([(_variable_of(grant), grant) for grant in container.files]),
    )
    services = place.services.variables(assignment.replica.owner.owner)
    return Plan(
        command=_command(container),
        environment={
            "PATH": PATH,
            "HOME": str(work),
            "LANG": "C.UTF-8",
            **services,
            **dict(mounts),
            **_file_variables(assignment, place, user),
            **container.environment,
            **port_variables(ports),
            MARK: str(folder),
        },
        directory=container.working_dir or str(work),
        user=user,
        cgroups=[str(group) for group in cgroups],
        image=container.image,
        ports=ports,
        remark="; ".join(filter(None, remarks)),
        keeps=sorted(mount.target for mount in container.mounts if _is_kept(mount)),
        stop_grace_ms=container.stop_grace_period_ms,
        stop_signal=container.stop_signal,
        folders=sorted({str(path) for path in (work, *_own_folders(assignment, place))}),
        service=assignment.replica.owner,
        network=place.services.network() if services else "",
        given={
            name: value
            for name, value in services.items()
            if name.endswith("_HOST") and name not in container.environment
        },
    )


def _own_folders(assignment: Assignment, place: Place) -> Iterator[Path]:
    """The folders of its volumes, configs and secrets. Bound paths are not the agent's to open."""
    container = assignment.spec.container
    for mount in container.mounts:
        if mount.kind is not MountKind.BIND:
            yield _mount_path(assignment, mount, place)
    if place.files is not None:
        yield from (path.parent for _, path in place.files.files(assignment.task, container.files))


def signal_number(name: str) -> int:
    """The number of a signal, given by name or number: SIGTERM, term, 15, SIGRTMIN+3.

    Raises RuntimeFailure.
    """
    base, sign, offset = name.upper().partition("-" if "-" in name else "+")
    base = base if base.startswith("SIG") else f"SIG{base}"
    found = getattr(signal, base, None)
    if name.isdigit():
        number = int(name)
    elif isinstance(found, signal.Signals) and (not offset or offset.isdigit()):
        number = found + int(sign + (offset or "0"))
    else:
        raise RuntimeFailure(f"there is no signal {name!r}")
    if number not in signal.valid_signals():
        raise RuntimeFailure(f"there is no signal {name!r}")
    return number


def _command(container: ContainerSpec) -> list[str]:
    command = [*(container.entrypoint or ()), *(container.command or ())]
    if not command:
        raise RuntimeFailure(
            "the process runtime has no images: start Docker on this node and restart its agent, "
            "or give the service a command"
        )
    return command


def user_of(text: str) -> User | None:
    """Parse `user[:group]`, names or IDs; None for the agent's own user."""
    if not text:
        return None
    name, _, group_name = text.partition(":")
    try:
        entry = pwd.getpwuid(int(name)) if name.isdigit() else pwd.getpwnam(name)
        user, group = entry.pw_uid, entry.pw_gid
        groups = os.getgrouplist(entry.pw_name, group)
    except KeyError:
        if not name.isdigit():
            raise RuntimeFailure(f"the user {name} does not exist on this machine") from None
        user, group, groups = int(name), int(name), []
    if group_name:
        group = _group(group_name)
        groups = [group]
    if os.geteuid() != 0 and user != os.geteuid():
        raise RuntimeFailure(f"the agent may not run a process as {name}: it is not root")
    return None if os.geteuid() != 0 else (user, group, groups)


def _group(name: str) -> int:
    try:
        return int(name) if name.isdigit() else grp.getgrnam(name).gr_gid
    except KeyError:
        raise RuntimeFailure(f"the group {name} does not exist on this machine") from None


def _mount_variables(
    assignment: Assignment, place: Place, user: User | None
) -> Iterator[tuple[str, str]]:
    """Variables with the actual paths of mounts: processes have no mount namespace."""
    for mount in assignment.spec.container.mounts:
        if is_needless(mount):
            continue
        path = _mount_path(assignment, mount, place)
        _check_new(path, place, user)
        if mount.kind is not MountKind.BIND or not path.exists():
            _make_folder(path, user)
        if mount.kind is MountKind.VOLUME:
            yield f"ORB_VOLUME_{_variable(mount.source)}", str(path)
        yield f"{MOUNT_PREFIX}{_variable(mount.target)}", str(path)


def _check_new(folder: Path, place: Place, user: User | None) -> None:
    """Raise RuntimeFailure if the data that belongs there is on another machine."""
    if (path := place.lost(folder)) is None:
        return
    owner = "" if user is None else f" -o {user[0]} -g {user[1]}"
    what = f"the volume {path.name}" if path.parent == place.volumes else path
    raise RuntimeFailure(
        f"{what} {NOT_HERE}; `install -d{owner} {quote(str(path))}` there lets it start empty"
        f". {BEFORE_A_COPY}",
        temporary=True,
    )


def _file_variables(assignment: Assignment, place: Place, user: User | None) -> dict[str, str]:
    """Variables with the actual paths of configs and secrets; the process's user gets access to
    their folders."""
    grants = assignment.spec.container.files
    if not grants:
        return {}
    if place.files is None:
        raise RuntimeFailure("this agent has no folder for configs and secrets")
    variables = {}
    for grant, path in place.files.files(assignment.task, grants):
        if user is not None:
            os.chown(path.parent, user[0], user[1])
        variables[_variable_of(grant)] = str(path)
    return variables


def _variable_of(grant: Grant) -> str:
    return f"ORB_{grant.kind.name}_{_variable(grant.name)}"


def _mount_path(assignment: Assignment, mount: Mount, place: Place) -> Path:
    replica = assignment.replica
    match mount.kind:
        case MountKind.BIND:
            return Path(mount.source)
        case MountKind.VOLUME:
            return place.volumes / f"{replica.environment}.{replica.app}.{mount.source}"
        case MountKind.ANONYMOUS if _is_kept(mount):
            name = nameless(replica, mount.target)
            return place.volumes / f"{replica.environment}.{replica.app}.{name}"
        case MountKind.TMPFS | MountKind.ANONYMOUS:
            return place.folder(assignment.task) / "mounts" / _variable(mount.target).lower()


def _is_kept(mount: Mount) -> bool:
    """Whether it is an anonymous volume whose data stays with the replica."""
    return mount.kind is MountKind.ANONYMOUS and keeps_data(mount.target)


def _variable(text: str) -> str:
    return re.sub(r"[^A-Za-z0-9]+", "_", text).strip("_").upper()


def _make_folder(path: Path, user: User | None) -> None:
    if not path.is_dir():
        path.mkdir(parents=True)
        if user is not None:
            os.chown(path, user[0], user[1])
