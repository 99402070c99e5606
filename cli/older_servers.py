"""Reads fields from messages of servers of the first release, which lack these fields.

With newer servers, no message is parsed. Also finds what these servers would ignore.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from cli.queries import Unsupported
from orb.cluster import ReleaseView, ReplicaView, RolloutView, StatusView
from orb.errors import Conflict, Outdated
from orb.spec import AppSpec, ServiceSpec

_BY: Final = "by "
_FAILED: Final = re.compile(r"(?:it came no further: )?(?P<name>[\w.-]+/\d+) ")
_SCALED: Final = re.compile(r"\S+: replicas \d+ -> \d+")
_AGO: Final = re.compile(r"as last heard \d+ s ago, ")
_NEXT_TRY: Final = "; next try"
_PASSING: Final = frozenset({"it waits for the scheduler", "it has no task yet"})
_WATCHED: Final = ", watched"
_OUTDATED: Final = "is at release"


def paused_by(release: ReleaseView) -> str:
    """The person who paused the release; empty if it is not paused by one."""
    if release.status != "paused" or release.failed_replica is not None:
        return release.paused_by
    message = release.message
    return message.removeprefix(_BY) if message.startswith(_BY) else ""


def failed_replica(release: ReleaseView) -> str:
    """The replica that made the release fail, such as `web/1`; empty if it was not a single one."""
    if release.failed_replica is not None:
        return release.failed_replica
    found = _FAILED.match(release.message)
    return found["name"] if found else ""


def is_scaled(release: ReleaseView) -> bool:
    """Whether the release only scaled services."""
    if release.scaled is not None:
        return release.scaled
    return bool(release.changes) and all(map(_SCALED.fullmatch, release.changes))


def changed_parts(release: ReleaseView) -> frozenset[str]:
    """The parts that the release has changed, such as `web` and `volume data`; empty if they are
    not all known."""
    if release.parts or any(": " not in line for line in release.changes):
        return frozenset(release.parts)
    return frozenset(line.partition(": ")[0] for line in release.changes)


def is_watched(rollout: RolloutView) -> bool:
    """Whether all replicas are updated and are being monitored."""
    return _WATCHED in rollout.phase if rollout.watched is None else rollout.watched


def cause_of(replica: ReplicaView) -> str:
    """The reason for the replica's state, without times; empty if it passes by itself."""
    if replica.cause is not None:
        return replica.cause
    return "" if replica.message in _PASSING else _without_times(replica.message)


def cause_of_rollout(rollout: RolloutView) -> str:
    """The same for the new tasks of a service."""
    if rollout.cause is not None:
        return rollout.cause
    return _without_times(rollout.message.partition(": ")[2])


def _without_times(message: str) -> str:
    return _AGO.sub("as last heard, ", message.partition(_NEXT_TRY)[0])


def obstacles(problems: Iterable[str], nodes: Sequence[str]) -> list[str]:
    """The problems of the cluster that explain why one of these nodes cannot be drained."""
    starts = tuple(f"{node} cannot be drained" for node in nodes)
    return [problem for problem in problems if problem.startswith(starts)]


def is_outdated(error: Conflict) -> bool:
    """Whether a change was refused because of a newer release."""
    return isinstance(error, Outdated) or _OUTDATED in error.message


def check_supported(status: StatusView, option: str, instead: str = "remove the option") -> None:
    """Raises Unsupported if the leader is of the first release, which silently ignores *option*, or
    takes it for a mistake."""
    if any(one.name == status.leader and not one.version for one in status.servers):
        raise Unsupported(
            f"the server {status.leader} is older than this orbctl and does not support {option}",
            remedy=f"upgrade the servers, or {instead}",
        )


def newer_parts(spec: AppSpec) -> frozenset[tuple[str, str]]:
    """Settings that servers of the first release silently ignore: the service and the key."""
    return frozenset((one.name, key) for one in spec.services for key in _newer_keys(one))


def _newer_keys(service: ServiceSpec) -> Iterable[str]:
    if service.autoscale is not None:
        yield "autoscale"
    yield from (key for key in ("strip", "sticky") if any(getattr(i, key) for i in service.ingress))
