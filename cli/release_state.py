"""The last known state of a release and its app, and the result derived from it. Pure functions."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import cast

from cli.older_servers import changed_parts, is_scaled, paused_by
from cli.queries import KEPT_MAX, Query, View
from orb.cluster import ReleaseView, ReplicaView, RolloutView, ServiceView


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleaseState:
    """The last known state of a release and its app. None means not yet known."""

    environment: str
    app: str
    number: int
    changed: bool = True
    """False if there was nothing to change; the release is then done when all is healthy."""
    brings: frozenset[str] = frozenset()
    """The parts that an earlier release changed and this one continues."""
    brings_scaling: bool = False
    """Whether that release only scaled them."""
    releases: tuple[ReleaseView, ...] | None = None
    services: tuple[ServiceView, ...] | None = None
    replicas: tuple[ReplicaView, ...] | None = None
    rollouts: tuple[RolloutView, ...] | None = None
    now: int = 0
    """The time of the last update, in milliseconds since the epoch."""
    early_lines: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The last lines of failed replicas by service, read before a rollback."""

    @property
    def release(self) -> ReleaseView | None:
        """The release that is followed."""
        return next((view for view in self.releases or () if view.number == self.number), None)

    @property
    def rollback(self) -> ReleaseView | None:
        """The rollback that the servers created after this release failed."""
        views = self.releases or ()
        return next((v for v in views if v.automatic and v.number == self.number + 1), None)

    @property
    def is_complete(self) -> bool:
        """Whether all parts are known."""
        return None not in (self.releases, self.services, self.replicas, self.rollouts)

    def query(self, kind: str) -> Query:
        """Asks for the views of one kind. A release that this command has not made may be older
        than those that servers send without a limit."""
        limit = KEPT_MAX if kind == "releases" and not self.changed else 0
        return Query(kind=kind, environment=self.environment, app=self.app, limit=limit)

    def rollout(self, service: str) -> RolloutView | None:
        """The rollout of the service in this release, while it is rolling."""
        for view in self.rollouts or ():
            if view.service == service and view.release == self.number:
                return view if view.status == "rolling" else None
        return None

    @property
    def is_served(self) -> bool:
        """Whether all replicas of every service are ready, in any revision."""
        return all(v.ready >= v.desired or v.mode.endswith("-job") for v in self.services or ())

    @property
    def is_healthy(self) -> bool:
        """Whether all replicas of every service are ready."""
        return all(_is_settled(view) for view in self.services or ())


def with_views(known: ReleaseState, kind: str, views: tuple[View, ...]) -> ReleaseState:
    """The state with new views of one kind."""
    if kind == "releases":
        return replace(known, releases=cast("tuple[ReleaseView, ...]", views))
    if kind == "services":
        return replace(known, services=cast("tuple[ServiceView, ...]", views))
    if kind == "rollouts":
        return replace(known, rollouts=cast("tuple[RolloutView, ...]", views))
    return replace(known, replicas=cast("tuple[ReplicaView, ...]", views))


def outcome(known: ReleaseState) -> str:
    """`done`, `down` (done, but part of the app does not run), `failed`, `paused`, `superseded` or
    `deleted`; empty while the release continues."""
    if not known.is_complete:
        return ""
    if not known.releases:
        return "deleted"
    release = known.release
    if release is None:
        return "superseded"
    if release.status == "done":
        return _of_app(known, release)
    if paused_by(release) and known.changed and not known.is_served:
        return ""  # a paused app can still be scaled, and people wait for that
    return "" if release.status == "rolling" else release.status


def only_other_steps(known: ReleaseState) -> list[str]:
    """The services in steps that the rolling release has not changed, once all that it has changed
    is updated and healthy. Empty before that, or if there are none."""
    if not known.is_complete or outcome(known) or not (mine := awaited_parts(known)):
        return []
    views = [view for view in known.rollouts or () if view.release == known.number]
    in_steps = [view.service for view in views if view.step and view.service not in mine]
    rest = (view for view in views if view.service not in in_steps)
    return in_steps if all(view.health == "healthy" and not view.old for view in rest) else []


def _of_app(known: ReleaseState, release: ReleaseView) -> str:
    """`done` when the whole app runs and was monitored, `down` if it will not run by itself."""
    if not release.current:
        return _of_own_parts(known)
    views = [view for view in known.rollouts or () if view.release == known.number]
    # A view from before the end of the release may tell of a replica that it has repaired since.
    if any(view.health == "failing" and view.status != "rolling" for view in views):
        return "down"
    if views and all(view.health for view in views):
        return "done" if all(view.health == "healthy" for view in views) else ""
    # These servers do not report the health of services.
    return "done" if known.changed or known.is_healthy else ""


def _of_own_parts(known: ReleaseState) -> str:
    """The same once another release has begun. The command that made this one still monitors the
    services that it has changed: a waiting `apply` begins before that time is over."""
    mine = _unchanged_parts(known)
    healths = {view.health for view in known.rollouts or () if view.service in mine}
    if "failing" in healths:
        return "down"
    return "" if known.changed and healths & {"starting", "watched"} else "done"


def _unchanged_parts(known: ReleaseState) -> frozenset[str]:
    """The awaited parts that no later release has changed. Scaling only replaces scaling."""
    later = [view for view in known.releases or () if view.number > known.number]
    if not has_only_scaled(known):
        later = [view for view in later if not is_scaled(view)]
    return frozenset(
        part
        for part in awaited_parts(known)
        if all(_changes_others(view, frozenset({part})) for view in later)
    )


def has_only_scaled(known: ReleaseState) -> bool:
    """Whether the user waits only for other numbers of replicas."""
    if known.brings:
        return known.brings_scaling
    return known.release is not None and is_scaled(known.release)


def successor(known: ReleaseState) -> int | None:
    """The release that continues a superseded one, or one that failed because of an earlier one's
    service: later releases only scaled services or changed others. A rollback or undo that takes
    back its own scaling is none. The first of them that was done has completed it."""
    later = [view for view in known.releases or () if view.number > known.number]
    if done := [view.number for view in later if view.status == "done"]:
        later = [view for view in later if view.number <= min(done)]
    ended = outcome(known)
    is_over = ended == "superseded" or (ended == "failed" and known.rollback is not None)
    if not is_over or not later:
        return None
    mine = awaited_parts(known)
    goes_on = all(
        _changes_others(view, mine) or (is_scaled(view) and not _takes_back(view, known))
        for view in later
    )
    return max(view.number for view in later) if goes_on else None


def continued_by(first: ReleaseState, ended: ReleaseState, number: int) -> ReleaseState:
    """The state with which to follow the successor of *ended*; nothing is known of it yet."""
    parts, is_scaling = awaited_parts(ended), has_only_scaled(ended)
    return replace(first, number=number, brings=parts, brings_scaling=is_scaling)


def _takes_back(scaling: ReleaseView, known: ReleaseState) -> bool:
    """Whether the scaling is a rollback or undo of the awaited numbers. The release may have done
    more: a job that it has removed does not return."""
    is_next = not known.brings and scaling.number == known.number + 1
    return (scaling.automatic or bool(scaling.restores)) and (is_next or has_only_scaled(known))


def is_scaled_again(known: ReleaseState, number: int) -> bool:
    """Whether the release only scaled, and a later one up to *number* scaled the same service."""
    later = (view for view in known.releases or () if known.number < view.number <= number)
    mine = awaited_parts(known)
    return has_only_scaled(known) and any(mine & changed_parts(view) for view in later)


def later_rollback(releases: Sequence[ReleaseView], number: int) -> ReleaseView | None:
    """The automatic rollback that took back a release after it was completed or replaced. Rollbacks
    keep the numbers of replicas."""
    own = next((view for view in releases if view.number == number), None)
    if own is None or own.status not in {"done", "superseded"} or is_scaled(own):
        return None
    past = (view for view in releases if is_rollback_of(view, number))
    return next((view for view in past if not _changes_others(view, changed_parts(own))), None)


def later_undo(
    releases: Sequence[ReleaseView], number: int, also_scaling: Collection[int] = ()
) -> ReleaseView | None:
    """The `undo` that took back a release after it was completed or replaced, unless a later return
    has brought it back. *also_scaling* are returns that changed its counts with a version."""
    own = next((view for view in releases if view.number == number), None)
    if own is None or own.status not in {"done", "superseded"}:
        return None
    without: dict[int, ReleaseView | None] = {}  # by release: the undo because of which it lacks it
    undo = None
    for view in sorted(releases, key=lambda view: view.number):
        if view.number <= number:
            continue
        is_other = _changes_others(view, changed_parts(own)) or is_scaled(view) != is_scaled(own)
        if view.restores and (not is_other or view.number in also_scaling):
            is_back = view.restores < number or without.get(view.restores) is not None
            undo = (undo if view.automatic else view) if is_back else None
        without[view.number] = undo
    return undo


def is_rollback_of(release: ReleaseView, number: int) -> bool:
    """Whether the release is an automatic return to one before *number*, and came after that."""
    return release.automatic and release.restores < number < release.number


def awaited_parts(known: ReleaseState) -> frozenset[str]:
    """The parts of the app that the user waits for; empty if unknown."""
    own = frozenset() if known.release is None else changed_parts(known.release)
    return known.brings or own


def _changes_others(release: ReleaseView, mine: frozenset[str]) -> bool:
    theirs = changed_parts(release)
    return bool(mine and theirs) and not mine & theirs


def _is_settled(view: ServiceView) -> bool:
    return view.mode.endswith("-job") or (view.ready >= view.desired and not view.message)


Picture, seen, verdict = ReleaseState, with_views, outcome
"""The former names."""
