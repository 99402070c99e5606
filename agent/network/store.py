"""Saves the last known routes and container network for the next start of the agent."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path
from typing import Final, Protocol

from google.protobuf.message import DecodeError

from agent.network.route_table import RoutesIntake, Table, as_message
from orb.errors import InvalidInput
from orb.logs import Logger
from orb.v1 import agent_pb2 as pb

log = Logger("routes")

FILE: Final = "nodes-{}.pb"
"""The name contains the fingerprint of the cluster."""

mesh_log = Logger("mesh")


class RoutesStore(Protocol):
    """Saves the routes."""

    def load(self) -> Table | None:
        """The saved routes; None: nothing readable."""
        ...

    def keep(self, table: Table) -> None:
        """Replace the saved routes."""
        ...


class MemoryRoutes:
    """Keeps the routes in memory."""

    def __init__(self) -> None:
        self._table: Table | None = None

    def load(self) -> Table | None:
        """The saved routes."""
        return self._table

    def keep(self, table: Table) -> None:
        """Replace the saved routes."""
        self._table = table


class DiskRoutes:
    """Saves the routes in a file at *path*, without fsync: after a power failure the servers send
    them again."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._failing = False

    def load(self) -> Table | None:
        """The saved routes; None also if the file is unreadable."""
        try:
            return RoutesIntake().take(pb.Routes.FromString(self._path.read_bytes()))
        except FileNotFoundError:
            return None
        except (OSError, DecodeError, InvalidInput) as error:
            log.warning("the stored routes cannot be read", path=self._path, why=error)
            return None

    def keep(self, table: Table) -> None:
        """Replace the saved routes; if the disk fails, log it once."""
        partial = self._path.with_suffix(".partial")
        try:
            self._path.parent.mkdir(mode=0o711, parents=True, exist_ok=True)
            partial.write_bytes(as_message(table).SerializeToString())
            partial.replace(self._path)
        except OSError as error:
            if not self._failing:
                log.warning("cannot store the routes on disk", path=self._path, why=error)
            self._failing = True
        else:
            self._failing = False


@dataclass(frozen=True, slots=True)
class OwnAddresses:
    """The addresses of this node at one time."""

    blocks: frozenset[IPv4Network]
    subnets: frozenset[IPv4Network]


KnownAddresses = Mapping[str, OwnAddresses]
"""What each silent node knows, by its name. The empty name stands for all other nodes."""


class MeshStore:
    """Saves the container network in a folder that only root reads. The nodes include this one."""

    def __init__(self, folder: Path, cluster: str) -> None:
        self._path = folder / FILE.format(cluster)
        self._addresses = self._path.with_suffix(".json")
        self._saved: KnownAddresses = {}
        self._failing = False

    def load(self) -> pb.Mesh | None:
        """The saved state; None: nothing readable."""
        try:
            return pb.Mesh.FromString(self._path.read_bytes())
        except FileNotFoundError:
            return None
        except (OSError, DecodeError) as error:
            mesh_log.warning("the nodes that were kept cannot be read", path=self._path, why=error)
            return None

    def keep(self, message: pb.Mesh) -> None:
        """Replace the saved state; if the disk fails, log it once."""
        self._write(self._path, message.SerializeToString())

    def load_addresses(self) -> KnownAddresses:
        """The saved addresses; empty: nothing readable."""
        found: dict[str, OwnAddresses] = {}
        try:
            for names, *lists in json.loads(self._addresses.read_bytes()):
                blocks, subnets = (frozenset(map(IPv4Network, each)) for each in lists)
                found |= dict.fromkeys(names, OwnAddresses(blocks, subnets))
        except FileNotFoundError:
            pass
        except (OSError, ValueError, TypeError) as error:
            mesh_log.warning("the kept addresses cannot be read", path=self._addresses, why=error)
        return found

    def keep_addresses(self, known: KnownAddresses) -> None:
        """Replace the saved addresses if they differ. Nodes that know the same ones share a row."""
        if known == self._saved:
            return
        names: dict[OwnAddresses, list[str]] = {}
        for name, one in known.items():
            names.setdefault(one, []).append(name)
        rows = [(each, sorted(one.blocks), sorted(one.subnets)) for one, each in names.items()]
        self._write(self._addresses, json.dumps(rows, default=str).encode())
        if not self._failing:
            self._saved = known

    def _write(self, path: Path, data: bytes) -> None:
        partial = path.with_suffix(".partial")
        try:
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            partial.write_bytes(data)
            partial.replace(path)
        except OSError as error:
            if not self._failing:
                mesh_log.warning("cannot keep the nodes on disk", path=path, why=error)
            self._failing = True
        else:
            self._failing = False
