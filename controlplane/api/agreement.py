"""Problems of the servers and of Raft, with remedies."""

from collections.abc import Iterator, Sequence

from controlplane.raft.log import DISPLACED, Beginning, LogStatus, Member, NotMember, Role, Software
from orb.errors import NoQuorum, NotLeader, Unavailable

MAJORITY_LOST = "this server reaches no majority of the servers: nothing can be changed now"
ELECTION_S_MAX = 2.0
"""Servers without a leader for longer than these seconds and their grace are not electing one."""
STALE_REMEDY = "`orbctl status --stale` shows what this one knows"


def problems(agreement: LogStatus) -> Iterator[str]:
    """The problems as sentences, worst first."""
    if agreement.beginning is not None:
        yield why_not_begun(agreement.beginning).message
        return
    if agreement.claimed_by:
        why = why_claimed(agreement)
        yield f"{why.message}; {why.remedy}"
    if agreement.rivals:
        yield of_rivals(agreement)
    if not agreement.quorum:
        yield MAJORITY_LOST
        yield from _of_data(agreement)
    elif agreement.leader is None:
        yield "the servers have no leader: nothing can be changed until they elect one"
    if agreement.disk_full and agreement.role is Role.LEADER:
        yield "the disk under the leader is full: nothing can be written until there is room"
    yield from _of_own_folder(agreement)
    for member in agreement.members:
        yield from _of_member(agreement, member)
        yield from _of_disk(agreement, member)
        yield from _of_links(agreement, member)
    yield from _of_versions(agreement.members)


def _of_own_folder(agreement: LogStatus) -> Iterator[str]:
    # Clients ask the leader, whichever server they name, unless they accept a stale answer.
    who = f"server {agreement.leader}" if agreement.role is Role.LEADER else "this server"
    if agreement.is_displaced:
        yield f"{who} {DISPLACED}"
    if agreement.snapshot_trouble:
        yield (
            f"{who} cannot write a snapshot ({agreement.snapshot_trouble}): its log "
            "grows, and once that is full nothing can be changed"
        )


def _of_data(agreement: LogStatus) -> Iterator[str]:
    """How new the data of this server is: after a restart, it applies its log only once a majority
    confirms it. People choose the server for `orb-server recover` by this."""
    term, index = agreement.last
    if index:
        yield f"the data of this server ends with term {term}, entry {index}"
    if agreement.applied < index:
        yield (
            f"this status shows the cluster as of entry {agreement.applied}, because no majority "
            "has confirmed the rest yet: services and nodes may be missing in it"
        )


def _of_versions(members: Sequence[Member]) -> Iterator[str]:
    """Servers with different programs: during an upgrade, new features are refused."""
    names: dict[Software, list[str]] = {}
    for member in members:
        if member.software is not None and not member.too_old:
            names.setdefault(member.software, []).append(member.name)
    if len(names) > 1:
        found = "; ".join(
            f"{software.version} on {', '.join(names[software])}" for software in names
        )
        is_one_number = len({software.version for software in names}) == 1
        what = "builds of one version" if is_one_number else "versions"
        yield (
            f"the servers run different {what} of Orb ({found}): new features are "
            "available once all servers run the newest"
        )


def _of_member(agreement: LogStatus, member: Member) -> Iterator[str]:
    if member.has_lost_folder:
        way_back = (
            _replace(member)
            if agreement.quorum
            else "if no majority has its data, see `orb-server recover` in docs/install.md"
        )
        yield (  # its predecessor looks the same while the member itself is not connected
            f"server {member.name} answers with another data folder and has no vote: stop a former "
            f"{member.name} that still runs. If there is none, it has lost its data: {way_back}"
        )
    elif member.too_old:
        yield too_old(member)
    elif not member.healthy and member.wrong_dates:
        yield _of_dates(member)
    elif not member.healthy:
        yield f"server {member.name} does not answer"
    elif member.role is Role.LEARNER:
        behind = f": {member.behind:,} entries behind" if member.behind else ""
        yield f"server {member.name} is new and has no vote yet{behind}"
    elif member.needs_snapshot:
        yield (
            f"server {member.name} is still receiving the state and stores no changes yet: "
            "wait for it before you stop another server"
        )


def _of_links(agreement: LogStatus, member: Member) -> Iterator[str]:
    others = (one for one in agreement.members if one.name in member.unreached and one.healthy)
    for other in others:
        yield (
            f"server {member.name} does not reach {other.name} at {other.address}, so an election "
            f"can fail: check the firewalls between them; the log of {member.name} has the cause"
        )


def of_rivals(agreement: LogStatus) -> str:
    """The problem of servers that have each continued alone."""
    return (
        f"{', '.join(agreement.rivals)} also continued alone, as after `orb-server recover` on "
        "several servers: agents obey whichever cluster they reach, and end tasks that it lacks. "
        "Keep one cluster; stop the other servers, and add them with empty folders and `join`"
    )


def _of_dates(member: Member) -> str:
    return f"server {member.name} cannot be reached: {member.wrong_dates}"


def _of_disk(agreement: LogStatus, member: Member) -> Iterator[str]:
    if member.disk_full and member.name != agreement.leader:
        yield f"the disk under server {member.name} is full: it takes nothing more"
    if member.is_stuck:
        yield f"server {member.name} answers, but stores no changes: check whether its disk hangs"
    if member.cut is not None:
        yield _of_cut(agreement, member)


def _of_cut(agreement: LogStatus, member: Member) -> str:
    """Acknowledged writes are on a majority, so they are lost only if a majority was truncated."""
    assert member.cut is not None  # noqa: S101 - its caller asked
    voters = [one for one in agreement.members if one.role is not Role.LEARNER]
    cut = sum(one.cut is not None for one in voters)
    lost = (
        "acknowledged changes may be lost"
        if 2 * cut > len(voters)
        else "the other servers still have what was in it"
    )
    return (
        f"the log of server {member.name} was incomplete when it started ({member.cut.bytes:,} "
        f"bytes of a damaged record were removed): {lost}; check its disk. This message "
        "disappears when the server restarts"
    )


def too_old(member: Member) -> str:
    """Why the other servers ignore this one."""
    version = member.software.version if member.software else ""
    return (
        f"server {member.name} runs Orb {version}, which is too old for this cluster: "
        "the other servers ignore it until it runs their version"
    )


def _replace(member: Member) -> str:
    name = member.name
    return f"start it with `join`, then `orbctl server replace {name} {name}=HOST`"


def why_not_here(status: LogStatus) -> Unavailable:
    """The error of a server that does not lead: names the leader, or why there is none."""
    if not status.members:
        return Unavailable(
            "this server waits to be added to a cluster",
            remedy="run `orbctl server add NAME=HOST` for that cluster to add it",
        )
    if status.beginning is not None:
        return _with_dates(why_not_begun(status.beginning), status.members)
    if status.leader is not None and status.quorum:
        return NotLeader(status.leader)
    voters = [one for one in status.members if one.role is not Role.LEARNER]
    if 2 * sum(one.healthy for one in voters) <= len(voters):
        return _with_dates(_no_majority(voters), voters)
    is_overdue = status.silent_s > ELECTION_S_MAX + status.grace_s
    return _no_leader(status) if is_overdue else NotLeader(None)


def _with_dates(error: Unavailable, members: Sequence[Member]) -> Unavailable:
    """Name certificates first: their servers run, so starting them does not help."""
    refused = [_of_dates(one) for one in members if one.wrong_dates and not one.healthy]
    if refused:
        error.remedy = f"{'; '.join(refused)}. Otherwise {error.remedy}"
    return error


def _no_leader(status: LogStatus) -> NoQuorum:
    """A server with a full disk can neither vote nor lead. Without a leader, the others do not know
    of it."""
    what = f"the servers have had no leader for {status.silent_s:.0f} s: nothing can be changed"
    if full := [one.name for one in status.members if one.disk_full]:
        return NoQuorum(
            f"{what}, and the disk under server {full[0]} is full",
            remedy="free some space there, and check the disks of the other servers",
        )
    return NoQuorum(
        what,
        remedy=(
            f"check that all servers run, reach each other and have free disk space; {STALE_REMEDY}"
        ),
    )


def _no_majority(voters: Sequence[Member]) -> NoQuorum:
    missing = [member.name for member in voters if not member.healthy]
    there = len(voters) - len(missing)
    lost = [member.name for member in voters if member.has_lost_folder]
    if not lost:
        return NoQuorum(
            f"only {there} of {len(voters)} servers can be reached: nothing can be changed",
            remedy=(
                f"start the missing servers ({', '.join(missing)}); {STALE_REMEDY}. If they run, "
                "the logs of the servers name the cause, such as an expired certificate"
            ),
        )
    if silent := ", ".join(name for name in missing if name not in lost):
        return NoQuorum(
            f"only {there} of {len(voters)} servers can be reached with the cluster's data: "
            f"{', '.join(lost)} came back with an empty folder, and there is no answer from "
            f"{silent}",
            remedy=(
                f"start {silent} first: the newest changes may be only there. If a majority has "
                "lost its data for good, see `orb-server recover` in docs/install.md"
            ),
        )
    return NoQuorum(
        f"only {there} of {len(voters)} servers have the cluster's data: "
        f"{', '.join(lost)} came back with an empty folder",
        remedy=(
            "restore one of these folders; if they are lost for good, stop the server with "
            "the newest data, run `orb-server recover` there, start it, and add the others "
            "again (docs/install.md)"
        ),
    )


def why_claimed(status: LogStatus) -> NotMember:
    """The error of a server that is alone in its cluster, and a member of another one."""
    name, others = status.members[0].name, ", ".join(status.claimed_by)
    return NotMember(
        f"server {name} has a cluster of its own, but the cluster of {others} knows it with "
        "another data folder",
        remedy=(
            f"to return to that cluster, stop {name}, move its folder away, start it with `join` "
            f"and run `orbctl server replace {name} {name}=HOST` (without a majority there, see "
            f"`orb-server recover` in docs/install.md); to keep the cluster of {name}, stop "
            f"{others} for good, or run `orbctl server remove {name}` in their cluster"
        ),
    )


def why_not_begun(beginning: Beginning) -> Unavailable:
    """Why a server with an empty folder waits."""
    if beginning.holders:
        holders = ", ".join(beginning.holders)
        return Unavailable(
            f"the data folder of this server is empty, but {holders} has the data of a "
            "cluster: this server does not start a second one",
            remedy=(
                "start this server with `join` and run `orbctl server replace` for that "
                "cluster; if no majority is left there, see `orb-server recover` in "
                "docs/install.md"
            ),
        )
    missing = ", ".join(beginning.missing)
    return Unavailable(
        f"a new cluster starts when all its servers have been started; missing: {missing}",
        remedy=(
            f"start {missing}, or remove it from `servers` on all others if it has no data: they "
            "then start an empty cluster; if the others are a cluster already, start this server "
            "with `join` and add it there"
        ),
    )
