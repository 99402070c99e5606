"""The plan of a local cluster: names, ports and folders, chosen once and stored in a file.

Each cluster has its own part of the default networks, also if other users started clusters on this
machine.
"""

import dataclasses
import json
import os
import shlex
import socket
import stat
import time
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path
from typing import Final, Literal

from orb.durable_files import write_durably
from orb.errors import Conflict, InvalidInput, NotFound
from orb.routes import SERVICE_NETWORK

PLAN_VERSION: Final = 1
LOOPBACK: Final = "127.0.0.1"
PORTS: Final = (10_000, 30_000)
ZONES: Final = ("a", "b", "c")
SERVER_COUNTS: Final = (1, 3, 5)
NODES_MAX: Final = 50
"""Agents on one machine; each takes about 70 MiB."""
DEFAULT_DIRECTORY: Final = Path(".orb/dev")
PARTS: Final = 16
"""Local clusters on one machine that have separate addresses for services and containers."""

OWN: Final = frozenset(
    {"cluster.json", "processes.json", "lock", "certs", "config", "logs", "data", ".gitignore"}
)
"""All files and folders of a local cluster in its folder."""
IGNORE_ALL: Final = "*\n"
"""The content of its `.gitignore`, which is written first."""

Runtime = Literal["docker", "process", "fake"]
RUNTIMES: Final = ("docker", "process", "fake")

KEPT: Final = "part.json"
"""The file with the last part of the networks, in the folder of the configurations."""
WAIT_SECONDS: Final = 2.0
"""How long to wait for a previous process of this cluster that still has the part."""
_LOCK: Final = "\0orb-dev-part-{}"


@dataclass(frozen=True, slots=True, kw_only=True)
class DevServer:
    """A server with its addresses for clients and for other servers."""

    name: str
    client_port: int
    peer_port: int

    @property
    def address(self) -> str:
        """The address for orbctl."""
        return f"{LOOPBACK}:{self.client_port}"


@dataclass(frozen=True, slots=True, kw_only=True)
class DevNode:
    """A node with its zone."""

    name: str
    zone: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """A local cluster in *directory* (absolute)."""

    directory: Path
    context: str
    runtime: Runtime
    reason: str
    """The reason for the choice of the runtime."""
    docker_host: str
    servers: tuple[DevServer, ...]
    nodes: tuple[DevNode, ...]

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses of the servers for orbctl."""
        return tuple(server.address for server in self.servers)

    @property
    def part(self) -> int:
        """The preferred one of the `PARTS` of the default networks, by the number in the name
        (`dev`, `dev-2`, …), because local clusters share this machine."""
        number = self.context.rpartition("-")[2]
        return (int(number) - 1 if number.isdecimal() else 0) % PARTS

    @property
    def service_network(self) -> str:
        """The service network in the preferred part."""
        return part_of(SERVICE_NETWORK, self.part)

    @property
    def certificates(self) -> Path:
        """The folder of the CA and all certificates."""
        return self.directory / "certs"

    @property
    def logs(self) -> Path:
        """The folder with a log for each process."""
        return self.directory / "logs"

    def data(self, name: str) -> Path:
        """The data folder of a server or node."""
        return self.directory / "data" / name


def part_of(network: str, part: int) -> str:
    """One of the parts of a network, counted from 0."""
    return str(list(IPv4Network(network).subnets(PARTS.bit_length() - 1))[part])


def directory_of(given: Path | None, standing_in: Path) -> Path:
    """The folder of the local cluster: *given*, the nearest in a parent folder, else `.orb/dev`."""
    if given is not None:
        return given.absolute()
    for folder in (standing_in, *standing_in.parents):
        if holds_local_cluster(folder / DEFAULT_DIRECTORY) and not _is_foreign(folder, standing_in):
            return folder / DEFAULT_DIRECTORY
    return (standing_in / DEFAULT_DIRECTORY).absolute()


def _is_foreign(folder: Path, standing_in: Path) -> bool:
    """Whether nothing is known about the `.orb` in *folder*, which is public like `/tmp`. Any other
    folder may be a project, where a forgotten `sudo` must not lead to another cluster."""
    try:
        found, owners = folder.stat(), {os.geteuid(), standing_in.stat().st_uid}
    except OSError:
        return False
    is_public = bool(found.st_mode & stat.S_ISVTX and found.st_mode & stat.S_IWOTH)
    return is_public and found.st_uid not in owners and is_hidden(folder / DEFAULT_DIRECTORY)


def is_hidden(directory: Path) -> bool:
    """Whether this user cannot even see if the folder of a local cluster exists."""
    return not os.access(directory.parent, os.X_OK)


def holds_local_cluster(directory: Path) -> bool:
    """Whether the folder contains the plan of a local cluster. A `.orb/dev` that this user cannot
    enter counts as one."""
    if directory.parts[-2:] == DEFAULT_DIRECTORY.parts and _is_closed(directory):
        return True
    return os.path.isfile(_file(directory))  # noqa: PTH113 - it never raises


def is_of_another_user(directory: Path) -> bool:
    """Whether another user has created the local cluster in this folder."""
    return _is_closed(directory) or directory.stat().st_uid != os.geteuid()


def _is_closed(directory: Path) -> bool:
    """Whether this user cannot enter the folder or its parent."""
    folders = filter(os.path.isdir, (directory, directory.parent))
    return not all(os.access(folder, os.X_OK) for folder in folders)


def check_folder(directory: Path) -> None:
    """Raises InvalidInput if a new cluster would share its folder with other files: wiping it
    deletes its own files, and a .gitignore covers the folder."""
    if holds_local_cluster(directory) or not directory.is_dir():
        return
    mark = directory / ".gitignore"
    was_begun = mark.is_file() and mark.read_bytes() == IGNORE_ALL.encode()
    names = sorted(each.name for each in directory.iterdir())
    others = [name for name in names if not (was_begun and is_own(name))]
    if others:
        raise InvalidInput(
            f"{directory} contains {others[0]}, which does not belong to a local cluster",
            remedy="give the cluster a folder of its own: --dir "
            f"{shlex.quote(str(directory / DEFAULT_DIRECTORY))}",
        )


def is_own(name: str) -> bool:
    """Whether a local cluster uses a file or folder with that name."""
    return name.removesuffix(".partial") in OWN


def load(directory: Path) -> Plan:
    """The plan in *directory*. Raises NotFound, InvalidInput."""
    path = _file(directory)
    try:
        kept = json.loads(path.read_text(encoding="utf-8"))
        if kept["version"] != PLAN_VERSION:
            raise InvalidInput(
                f"{path} was written by another version of Orb",
                remedy="stop that cluster with the other version, or remove its folder",
            )
        return Plan(
            directory=directory,
            context=kept["context"],
            runtime=kept["runtime"],
            reason=kept["reason"],
            docker_host=kept["docker_host"],
            servers=tuple(DevServer(**server) for server in kept["servers"]),
            nodes=tuple(DevNode(**node) for node in kept["nodes"]),
        )
    except FileNotFoundError:
        raise NotFound(
            f"there is no local cluster in {directory}", remedy="start one with `orbctl dev`"
        ) from None
    except PermissionError as error:
        raise InvalidInput(
            f"{path} cannot be read: {error.strerror}",
            remedy="if you have started this cluster with `sudo`, use that for each command",
        ) from None
    except (ValueError, KeyError, TypeError) as error:
        raise InvalidInput(
            f"{path} cannot be read: {error}", remedy="remove the folder and start again"
        ) from None


def make_folder(path: Path, mode: int = 0o755) -> None:
    """Create a folder and those above it. Whatever the umask, others cannot change them: an agent
    would refuse to write configs below."""
    if not path.parent.exists():
        make_folder(path.parent)
    path.mkdir(mode, exist_ok=True)


def save(plan: Plan) -> None:
    """Save the plan in its folder."""
    fields = dataclasses.asdict(plan)
    del fields["directory"]
    plan.directory.mkdir(parents=True, exist_ok=True)
    text = json.dumps({"version": PLAN_VERSION, **fields}, indent=2)
    write_durably(_file(plan.directory), text.encode())


def new_servers(count: int, directory: Path) -> tuple[DevServer, ...]:
    """Servers with free ports. Raises InvalidInput for an invalid count."""
    if count not in SERVER_COUNTS:
        raise InvalidInput(f"a cluster cannot have {count} servers", remedy="use 1, 3 or 5")
    ports = _free_ports(2 * count, directory)
    return tuple(
        DevServer(name=f"s{n + 1}", client_port=ports[2 * n], peer_port=ports[2 * n + 1])
        for n in range(count)
    )


def new_nodes(count: int) -> tuple[DevNode, ...]:
    """Nodes, distributed over the zones a, b and c. Raises InvalidInput."""
    if not 1 <= count <= NODES_MAX:
        raise InvalidInput(
            f"a local cluster cannot have {count} nodes", remedy=f"use 1 to {NODES_MAX}"
        )
    return tuple(DevNode(name=f"n{n + 1}", zone=ZONES[n % len(ZONES)]) for n in range(count))


def check_ports(servers: Sequence[DevServer]) -> None:
    """Raises Conflict if another program has taken a port meanwhile."""
    for server in servers:
        for port in (server.client_port, server.peer_port):
            if not _is_free(port):
                raise Conflict(
                    f"port {port} of the server {server.name} is taken by another program",
                    remedy=(
                        "stop that program, or delete the cluster with `orbctl dev stop --wipe`"
                    ),
                )


def python_path() -> dict[str, str]:
    """The environment in which `python -P -m controlplane.main` finds the packages."""
    root = Path(__file__).parents[1]
    if "site-packages" in root.parts:
        return {}
    outer = os.environ.get("PYTHONPATH")
    return {"PYTHONPATH": os.pathsep.join([str(root), *([outer] if outer else [])])}


def _free_ports(count: int, directory: Path) -> list[int]:
    """Free ports below the kernel's dynamic range. The folder's name determines where the search
    starts, so that two stopped local clusters do not choose the same ones."""
    first, last = PORTS
    start = zlib.crc32(str(directory).encode()) % (last - first)
    found: list[int] = []
    for step in range(last - first):
        port = first + (start + step) % (last - first)
        if _is_free(port):
            found.append(port)
        if len(found) == count:
            return found
    raise Conflict(f"no {count} free ports between {first} and {last}")


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((LOOPBACK, port))
        except OSError:
            return False
        return True


def _file(directory: Path) -> Path:
    return directory / "cluster.json"


def claim(plan: Plan) -> tuple[int, socket.socket | None]:
    """Reserve a part of the networks: the last one, else the preferred one, else the next free one.
    The reservation ends with the socket or this process; None if all parts are taken."""
    path = plan.directory / "config" / KEPT
    had = _read(path)
    first = plan.part if had is None else had
    until = time.monotonic() + (0 if had is None else WAIT_SECONDS)
    lock = _lock(first)
    while lock is None and time.monotonic() < until:
        time.sleep(0.1)
        lock = _lock(first)
    part = first
    for step in range(1, PARTS):
        if lock is not None:
            break
        part = (first + step) % PARTS
        lock = _lock(part)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(part), encoding="utf-8")
    return part, lock


def _read(path: Path) -> int | None:
    try:
        part = json.loads(path.read_text(encoding="utf-8"))
    except OSError, ValueError:
        return None
    return part if isinstance(part, int) and 0 <= part < PARTS else None


def _lock(part: int) -> socket.socket | None:
    """An abstract socket belongs to the network namespace, as the addresses do."""
    lock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    try:
        lock.bind(_LOCK.format(part))
    except OSError:
        lock.close()
        return None
    return lock
