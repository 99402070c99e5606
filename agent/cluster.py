"""Remembers the cluster that this machine belongs to, so that another cluster, or servers from
before a recovery, cannot end its tasks."""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

from orb.durable_files import write_durably
from orb.errors import Conflict
from orb.logs import Logger
from orb.recoveries import LeftOver, is_left_over

FILE: Final = "cluster"
"""The file with the identity of the cluster, and a line for each of its recoveries."""
NODE_FILE: Final = "node"
"""The file that keeps the name of the node."""
AUTHORITY_FILE: Final = "authority"
"""The file that keeps the mark of the CA."""
REMEDY: Final = (
    "if this cluster replaces the other one, run `orb-agent change-cluster` on this machine"
)

log = Logger("cluster")


class Cluster(Protocol):
    """Remembers the identity of a cluster."""

    index: int
    """Where the log was at the last assignments; 0: unknown. It is not stored."""

    def known(self) -> str:
        """The identity of the remembered cluster; empty: none yet."""
        ...

    def recoveries(self) -> tuple[str, ...]:
        """Those of the last leader that the agent has obeyed."""
        ...

    def remember(self, identity: str, recoveries: Sequence[str] = ()) -> None:
        """Remember this cluster."""
        ...


class MemoryCluster:
    """Remembers the identity in memory."""

    def __init__(self, identity: str = "") -> None:
        self.index = 0
        self._identity = identity
        self._recoveries: tuple[str, ...] = ()

    def known(self) -> str:
        """The identity of the remembered cluster; empty: none yet."""
        return self._identity

    def recoveries(self) -> tuple[str, ...]:
        """Those of the last leader that the agent has obeyed."""
        return self._recoveries

    def remember(self, identity: str, recoveries: Sequence[str] = ()) -> None:
        """Remember this cluster."""
        self._identity, self._recoveries = identity, tuple(recoveries)


class DiskCluster:
    """Remembers the identity in a file of *directory*, which a person may have deleted."""

    def __init__(self, directory: Path) -> None:
        self.index = 0
        self._path = directory / FILE
        self._unsaved: list[str] = []

    def known(self) -> str:
        """The identity of the remembered cluster; empty: none yet. Raises Conflict if it cannot be
        read."""
        return next(iter(self._lines()), "")

    def recoveries(self) -> tuple[str, ...]:
        """Those of the last leader that the agent has obeyed. Raises Conflict like `known`."""
        return tuple(self._lines()[1:])

    def _lines(self) -> list[str]:
        try:
            return self._path.read_text().split()
        except FileNotFoundError:
            return self._unsaved
        except (OSError, UnicodeDecodeError) as error:
            raise Conflict(
                f"{self._path}, which names the cluster of this machine, cannot be read: {error}",
                remedy="correct it, or remove the file",
            ) from error

    def remember(self, identity: str, recoveries: Sequence[str] = ()) -> None:
        """Remember this cluster durably (fsync)."""
        lines = [identity, *recoveries]
        try:
            write_durably(self._path, "".join(f"{line}\n" for line in lines).encode())
        except OSError as error:
            self._unsaved = lines
            log.warning("cannot store the identity of the cluster", why=str(error))
        else:
            self._unsaved = []


def forget(directory: Path) -> str:
    """Forget the cluster and return its identity; the next one is accepted. Raises OSError."""
    path = directory / FILE
    was = path.read_text(errors="replace").strip() if path.exists() else ""
    path.unlink(missing_ok=True)
    return was.partition("\n")[0]


def check_node(directory: Path, name: str) -> None:
    """Remember that the folder belongs to the node *name*. Raises Conflict if it belongs to another
    one: containers and volumes have its name, and nobody would end them."""
    path = directory / NODE_FILE
    with suppress(OSError):  # a full disk must not keep the agent from starting
        line = path.read_text(errors="replace") if path.exists() else ""
        if not line.endswith("\n"):
            write_durably(path, f"{name}\n".encode())
        elif line.strip() != name:
            raise Conflict(
                f"{directory} belongs to the node {line.strip()}, whose containers and volumes "
                f"{name} would not know",
                remedy=(
                    f"keep the name {line.strip()}, or end its tasks with `orb-agent leave --name "
                    f"{line.strip()}` and start again; if it has data, first see `Add and remove "
                    "nodes` in docs/install.md"
                ),
            )


def check_authority(directory: Path, mark: str, *, uses_docker: bool) -> None:
    """Remember the *mark* of the CA. Raises Conflict if a member of a cluster had another one: its
    containers and volumes are named by it, so replicas would start again with empty volumes."""
    path = directory / AUTHORITY_FILE
    with suppress(OSError):  # a full disk must not keep the agent from starting
        line = path.read_text(errors="replace") if path.exists() else ""
        if line == f"{mark}\n":
            return
        if line.endswith("\n") and uses_docker and (directory / FILE).exists():
            raise Conflict(
                "the certificates of this node are signed by another CA than before: the agent "
                "would not know its containers, and replicas would start with empty volumes",
                remedy=(
                    "copy certificates of the former CA back; to change the CA, see `Renew "
                    "certificates` in docs/install.md"
                ),
            )
        path.unlink(missing_ok=True)  # a former mark must not stay if the write fails
        write_durably(path, f"{mark}\n".encode())


def accept(cluster: Cluster, said: str, recoveries: Sequence[str]) -> None:
    """Remember the cluster that a leader has *said*, with its *recoveries*; empty: not given.
    Raises Conflict if it is not the known *cluster*, LeftOver if it is from before a recovery."""
    known, before = cluster.known(), cluster.recoveries()
    if known and known != said:
        other = f"the cluster {said}" if said else "a cluster without an identity"
        raise Conflict(
            f"this is {other}, but this machine belongs to {known}: its tasks are not "
            f"changed; {REMEDY}"
        )
    if is_left_over(recoveries, before):
        raise LeftOver(
            "this server is from before an `orb-server recover` that this machine has followed: "
            "its tasks are not changed; stop the former servers, or to return to them, run "
            "`orb-agent change-cluster` on this machine"
        )
    if said and not known:
        log.info("this machine belongs to a cluster now", cluster=said)
    if said and (said, tuple(recoveries)) != (known, before):
        cluster.index = 0  # it is of another log
        cluster.remember(said, recoveries)
