"""Notices automatic rollbacks, whose success must not pass for that of the user's own change."""

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cli.apply_release import Seen, current_app
from cli.formatting import listed, plain
from cli.merging import touched
from cli.older_servers import changed_parts, failed_replica, is_scaled
from cli.queries import Failed, Query, Unreachable
from cli.release_state import ReleaseState, is_rollback_of
from cli.screen import note
from orb.errors import NotFound, Unavailable
from orb.spec import AppSpec

if TYPE_CHECKING:
    from cli.client import Client
    from orb.cluster import ReleaseView
    from orb.v1.control_pb2 import ApplyRequest


@dataclass(frozen=True, slots=True)
class Declared:
    """What an `apply` wants to run. A service that it does not change may have its version from an
    earlier *release*, which can still fail."""

    spec: AppSpec
    services: Collection[str]
    """Those of the manifest, without the ones that only stay as they run."""
    reserving: Collection[str]
    release: int
    """The current release when the `apply` began, or when its plan was made."""

    @classmethod
    def of(cls, request: ApplyRequest, services: Collection[str]) -> Declared:
        """What the request declares for these services."""
        from orb.wire import to_record

        spec = to_record(request.spec, AppSpec, "spec")
        return cls(spec, services, tuple(request.reserving), request.expected_release)

    def check_before(self, now: Seen) -> None:
        """Raises Failed if a rollback has taken back one of the services meanwhile."""
        self._check(now, "nothing was applied")

    async def check_after(self, client: Client, environment: str) -> None:
        """The same, once the release is done."""
        try:
            now = await current_app(client, environment, self.spec.name)
        except (Unavailable, Unreachable) as error:
            note(
                "warning: the release is done, but it is not known whether another service of "
                f"this manifest was rolled back: {plain(error.message)}\n"
                f"  → `orbctl rollout history {self.spec.name}` shows it"
            )
        else:
            self._check(now, "the rest runs")
            self._warn_of_undos(now)

    def _check(self, now: Seen, effect: str) -> None:
        for back in now.releases:
            if is_rollback_of(back, self.release) and (lost := self._lost(now, back)):
                raise Failed(
                    f"release {back.number} of {back.app} has rolled back the version of {lost} "
                    f"that this manifest declares; {effect}",
                    remedy=f"`orbctl rollout history {back.app}` shows why; correct the cause and "
                    "apply again",
                )

    def _warn_of_undos(self, now: Seen) -> None:
        """No failure: the changes that people have made meanwhile stay."""
        for back in now.releases:
            is_undo = 0 < back.restores < self.release < back.number and not is_scaled(back)
            if is_undo and (lost := self._lost(now, back)):
                note(
                    f"warning: release {back.number} of {back.app} has undone the version of "
                    f"{plain(lost)} that this manifest declares; the rest runs"
                )

    def _lost(self, now: Seen, back: ReleaseView) -> str:
        """The declared services that *back* has changed, and that now differ."""
        differing = touched(now.spec, self.spec, self.reserving) if now.spec else frozenset[str]()
        return ", ".join(sorted(differing.intersection(self.services, changed_parts(back))))


async def undos_that_also_scale(
    client: Client, releases: Sequence[ReleaseView], number: int
) -> set[int]:
    """If release *number* only scaled services: the later undos that changed their counts together
    with a version. Releases do not tell that, and the undo of a single service keeps its count."""
    own = next(view for view in releases if view.number == number)
    mine, found = changed_parts(own), set[int]()

    async def counts(at: int) -> dict[str, int]:
        query = Query(kind="services", environment=own.environment, app=own.app, at=str(at))
        return {one.name: one.desired for one in await client.services(query) if one.name in mine}

    for view in releases if is_scaled(own) else ():
        if view.number > number and view.restores and not (view.automatic or is_scaled(view)):
            with suppress(NotFound):  # the release before it is no longer kept
                if await counts(view.number - 1) != await counts(view.number):
                    found.add(view.number)
    return found


def warn_of_rollback(current: ReleaseView) -> None:
    """Warn if the current release is an automatic rollback: who waits for it may take its success
    for that of their own release."""
    if current.automatic:
        note(
            f"warning: release {current.number - 1} of {current.app} failed; release "
            f"{current.number} is only the return to release {current.restores}\n"
            f"  → `orbctl wait {current.app} --release {current.number - 1}` shows why, and fails"
        )
        warn_of_spared(current)


def warn_of_spared(rollback: ReleaseView) -> None:
    """Name the databases that a rollback has kept: it has not simply restored its release."""
    if rollback.spared:
        them = "it" if len(rollback.spared) == 1 else "them"
        undo = f"; `orbctl undo {rollback.app}` would stop {them}" if rollback.current else ""
        note(
            f"warning: release {rollback.number} of {rollback.app} keeps "
            f"{listed([*rollback.spared])}, which release {rollback.restores} did not run{undo}"
        )
    if rollback.upgraded:
        undo = f"orbctl undo {rollback.app} {rollback.restores}"
        how = f"\n  → if the old version can still read it, `{undo}` brings that back"
        note(
            f"warning: release {rollback.number} of {rollback.app} keeps the new version of "
            f"{listed([*rollback.upgraded])}, which may have converted the data"
            f"{how if rollback.current else ''}"
        )


def remedy_for_failure(known: ReleaseState) -> str:
    """What to do after the release has failed. If it is an undo, its rollback brings the bad
    version back, and a former migration that refuses the newer schema fails every further try."""
    usual = f"see `orbctl describe app {known.app}`; correct the cause and apply again"
    undo = known.release
    if undo is None or undo.automatic or not undo.restores or known.rollback is None:
        return usual
    failed = failed_replica(undo).partition("/")[0]
    changed = changed_parts(undo) & {view.name for view in known.services or ()}
    if failed not in changed or len(changed) < 2:
        return usual
    # An undo of several services returns each to its own previous version, and names only the
    # newest of these releases. That one still has the bad version of the others.
    is_common = changed - {failed} <= _changed_since(undo, known.releases or ())
    release = f" {undo.restores}" if is_common else ""
    return (
        f"{usual}\n  → if {failed} cannot go back, as after a migration, `orbctl undo {known.app} "
        f"SERVICE{release}` returns another service without it"
    )


def _changed_since(undo: ReleaseView, releases: Sequence[ReleaseView]) -> set[str]:
    """The parts with lasting changes between the release that *undo* restores and itself."""
    between = (view for view in releases if undo.restores < view.number < undo.number)
    lasting = (v for v in between if not (v.automatic or v.status == "failed" or is_scaled(v)))
    return {part for view in lasting for part in changed_parts(view)}


def warn_of_lost_parts(known: ReleaseState) -> None:
    """Name what the rollback has taken back, if it continues the changes of the failed release."""
    if known.release is not None and known.rollback is not None:
        parts = ", ".join(sorted(changed_parts(known.rollback)))
        note(
            f"warning: release {known.rollback.number} of {known.app} rolls back {plain(parts)}: "
            f"{plain(known.release.message)}"
        )
