"""Metrics that every server has: Raft, its disk and its certificates."""

import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from controlplane.api.certificates import first_to_expire, is_missing, trusted_until
from controlplane.api.look import Look
from controlplane.raft.log import LogStatus, Role
from orb.ids import Millis, NodeName
from orb.metric_tables import ONE, Family, Row, Table
from orb.tls_renewal import ends_soon
from orb.version import VERSION

LOG_FILES: Final = ("log-*", "snapshot-*")
"""The Raft files in the data folder (controlplane.raft.segments, snapshots)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DataDisk:
    """The disk under the data folder of this server, in bytes."""

    size: int
    free: int
    log: int
    """The size of the log and its snapshots."""


def read_disk(data: Path) -> DataDisk:
    """Measure the disk; this may block. Raises OSError."""
    usage = shutil.disk_usage(data)
    files = [path for pattern in LOG_FILES for path in data.glob(pattern)]
    sizes = [path.stat().st_size for path in files if path.exists()]
    return DataDisk(size=usage.total, free=usage.free, log=sum(sizes))


def is_led(status: LogStatus) -> bool:
    """Whether a leader with a majority exists, as far as this server knows."""
    return status.leader is not None and (status.role is not Role.LEADER or status.quorum)


def server_tables(look: Look, disk: DataDisk | None) -> Iterator[Table]:
    """The metric families of every server; without *disk* only those that are in memory."""
    yield Table(
        ["version"],
        [Family("orb_build_info", "The version of this server; always 1.")],
        [([VERSION], [1])],
    )
    yield from _agreement(look.agreement)
    yield _of_disk(disk)
    yield certificate_table(look)
    yield missing_certificates(look)


def _agreement(status: LogStatus) -> Iterator[Table]:
    values = {
        Family(
            "orb_raft_leader_known",
            "1: the cluster has a leader with a majority; 0: nothing can be changed.",
        ): is_led(status),
        Family("orb_raft_is_leader", "1: this server is the leader."): status.role is Role.LEADER,
        Family("orb_raft_term", "The Raft term."): status.term,
        Family(
            "orb_raft_committed_index", "The index of the newest committed entry."
        ): status.committed,
        Family("orb_raft_applied_index", "The index of the newest applied entry."): status.applied,
        Family(
            "orb_raft_silence_seconds",
            "Since this server heard from its leader, or as the leader from a majority.",
        ): status.silent_s,
        Family("orb_raft_disk_full", "1: the disk of this server takes no writes."): (
            status.disk_full
        ),
        Family("orb_raft_snapshot_failing", "1: no snapshot can be written, the log grows."): (
            bool(status.snapshot_trouble)
        ),
    }
    yield Table(ONE, list(values), [((), [+value for value in values.values()])])
    yield Table(
        ["leader"],
        [Family("orb_raft_leader_info", "The leader; always 1.")],
        [] if status.leader is None else [([status.leader], [1])],
    )
    yield Table(
        ["member"],
        [
            Family("orb_raft_member_up", "1: this server hears the member."),
            Family(
                "orb_raft_member_behind_entries",
                "Entries that the member lacks; only the leader reports it.",
            ),
            Family("orb_raft_member_votes", "1: the member has a vote; 0: it is still new."),
        ],
        [
            ([one.name], [int(one.healthy), one.behind, int(one.role is not Role.LEARNER)])
            for one in status.members
        ],
    )


def _of_disk(disk: DataDisk | None) -> Table:
    return Table(
        ONE,
        [
            Family("orb_server_disk_size_bytes", "The disk under the data folder of this server."),
            Family("orb_server_disk_free_bytes", "Its free space."),
            Family("orb_raft_log_bytes", "What the log and its snapshots take on the disk."),
        ],
        [] if disk is None else [((), [disk.size, disk.free, disk.log])],
    )


def certificate_table(look: Look) -> Table:
    """The certificates of this server and its CA. The leader adds those of nodes, people and host
    names: other servers do not see when these are renewed."""
    return Table(
        ["kind", "name"],
        [
            Family("orb_certificate_expiry_timestamp_seconds", "When the certificate expires."),
            Family(
                "orb_certificate_renewal_due",
                "1: it expires soon and has not been renewed (`orbctl status` warns too).",
            ),
        ],
        _certificates(look),
    )


def missing_certificates(look: Look) -> Table:
    """The host names that have no fitting certificate; only the leader reports them."""
    hosts = sorted(look.state.hosted) if look.agreement.role is Role.LEADER else []
    family = Family("orb_certificate_missing", "A host without a fitting certificate; always 1.")
    return Table(["host"], [family], [([host], [1]) for host in hosts if is_missing(look, host)])


def _certificates(look: Look) -> Iterator[Row]:
    leads = look.agreement.role is Role.LEADER
    for who, at in look.ends.items():
        kind, _, name = who.partition(" ")
        if kind not in _KINDS:
            kind, name = "ca", ""
        if kind in _CALLERS and not leads:
            continue
        if kind != "node" or NodeName(name) in look.state.nodes:
            yield [kind, name], _ending(at, is_due=ends_soon(at, look.now))
    if leads:
        yield from _of_hosts(look)


def _of_hosts(look: Look) -> Iterator[Row]:
    for host in sorted({*look.state.certificates, *look.state.hosted}):
        if (one := first_to_expire(look, host)) is not None:
            end = one.span.not_after
            yield ["host", host], _ending(end, is_due=one.is_late(look.now))
    if (until := trusted_until(look)) is not None:
        yield ["authority", "orb.pem"], _ending(until, is_due=ends_soon(until, look.now))


_CALLERS: Final = frozenset({"node", "user"})
_KINDS: Final = _CALLERS | {"server"}


def _ending(at: Millis, *, is_due: bool) -> list[float | None]:
    return [at / 1000, int(is_due)]
