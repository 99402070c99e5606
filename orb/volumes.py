"""Where the data of volumes is, and the names of anonymous volumes.

A volume is anonymous if a manifest mounts it without a source, or if an image declares it. Its
content counts as data and stays with the replica, unless the folder is for temporary files.
"""

import re
from collections.abc import Mapping
from hashlib import sha256
from typing import TYPE_CHECKING, Final

from orb.host_paths import is_a_file
from orb.ids import ReplicaKey

if TYPE_CHECKING:
    from orb.spec import ServiceSpec

OF_THE_SYSTEM: Final = ("/dev/", "/etc/", "/proc/", "/run/", "/sys/", "/tmp/", "/var/run/")  # noqa: S108 - compared
"""System paths with clocks, sockets and devices, which many services mount without writing."""
_OF_THE_KERNEL: Final = ("/dev/", "/proc/", "/sys/")
_SOCKETS: Final = re.compile("(/var)?/run/(postgresql|mysqld|mariadb|mongodb|redis|valkey)")
"""The folders in which databases have their sockets. Clients mount them at any path."""
DATABASE: Final = re.compile(
    "postgres|postgis|pgvector|timescale|mysql|mariadb|percona|mssql|mongo|redis|valkey|etcd|"
    "elasticsearch|opensearch|clickhouse|cassandra|cockroach|couchdb|influxdb|neo4j|rabbitmq|kafka"
)
"""Parts of the names of images and folders of programs that must have their files alone."""
_SCRATCH: Final = ("/tmp", "/var/tmp", "/run", "/var/run", "/var/cache", "/var/log", "/dev")  # noqa: S108 - of containers
"""Folders for temporary files, by the Filesystem Hierarchy Standard."""
_SCRATCH_PARTS: Final = frozenset({"cache", ".cache", "tmp", "node_modules"})
"""Names of folders with content that can be recreated, at any path."""
WORDS_KEPT: Final = 40
_NAMELESS: Final = re.compile(r"[.][0-9]+[.][A-Za-z0-9-]*-[0-9a-f]{8}$")
VOLUMES_FOLDER: Final = "orb-volumes"
"""In the root folder of a container engine: contains one folder for the data of each volume."""

_NETWORK_TYPES: Final = frozenset(
    {"9p", "ceph", "cifs", "gfs2", "glusterfs", "lustre", "nfs", "nfs4", "ocfs2", "smb3", "smbfs"}
)
"""File systems that several nodes can mount at the same time."""


def is_on_one_node(driver: str, options: Mapping[str, str]) -> bool:
    """Whether the data of a named volume is on one node: in a folder or on a disk. A network file
    system or the plugin of another driver may show the same data on all nodes."""
    return driver in {"", "local"} and options.get("type", "").lower() not in _NETWORK_TYPES


def is_in_folder(driver: str, options: Mapping[str, str]) -> bool:
    """Whether a named volume is a folder of the node or memory, and not a disk."""
    return not driver and options.get("type", "none") in {"", "none", "tmpfs"}


def keeps_data(folder: str) -> bool:
    """Whether the content of an anonymous volume at this path must be kept."""
    is_scratch = any(folder == each or folder.startswith(f"{each}/") for each in _SCRATCH)
    return not is_scratch and _SCRATCH_PARTS.isdisjoint(folder.split("/"))


def is_for_database(path: str) -> bool:
    """Whether the path is like `/data/db`, `/var/lib/mysql` or `/var/lib/postgresql/data`."""
    *above, name = path.split("/")
    is_usual = name == "db" or path == "/bitnami"  # above `/bitnami/kafka` and the like
    is_named = is_usual or name.endswith("data") or bool(DATABASE.search(name))
    return is_named and "etc" not in above and keeps_data(path)


def binds_data(source: str, target: str) -> bool:
    """Whether a writable bind may have data. Projects also lie below `/tmp`, `/etc` and
    `/run/media`: there, the path in the container decides."""
    if not f"{source}/".startswith(OF_THE_SYSTEM):
        return True
    is_for_data = "data" in target or target.startswith(("/bitnami/", "/var/lib/"))
    if _SOCKETS.fullmatch(source) and not is_for_data:
        return False
    is_folder = not (f"{source}/".startswith(_OF_THE_KERNEL) or is_a_file(source))
    return is_folder and is_for_database(target)


def list_of_folders(owner: str) -> str:
    """The file in VOLUMES_FOLDER that tells which volumes the folders of a node are. *owner* is the
    label of its containers and volumes."""
    return f".orb-{sha256(owner.encode()).hexdigest()[:16]}.json"


def is_nameless(volume: str) -> bool:
    """Whether the name is, or ends with, one that Orb gives to an anonymous volume."""
    return bool(_NAMELESS.search(volume))


def nameless(replica: ReplicaKey, folder: str) -> str:
    """Orb's name for the anonymous volume of a replica at this path: `db.1.var-lib-db-1a2b3c4d`."""
    words = re.sub("[^A-Za-z0-9]+", "-", folder).strip("-")[:WORDS_KEPT]
    mark = sha256(folder.encode()).hexdigest()[:8]
    return f"{replica.service}.{replica.number}.{words}-{mark}"


def own_data(service: "ServiceSpec") -> str:
    """A message that replicas of the service write to different volumes of one name; empty if none
    does."""
    mounts = service.task.container.mounts
    written = dict.fromkeys(one.source for one in mounts if one.is_local and not one.read_only)
    if not written:
        return ""
    return (
        f"replicas of {service.name} on different nodes do not share the data in "
        f"{', '.join(written)}: each node has its own volume, and replicas on one node share it"
    )
