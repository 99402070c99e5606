"""Warns of a done release whose version does not run everywhere, or that no gate has judged."""

from cli.formatting import listed
from cli.release_state import ReleaseState, awaited_parts, has_only_scaled
from cli.screen import note
from orb.cluster import ServiceView


def warn_of_untried(known: ReleaseState) -> None:
    """Name each such service that the release has changed. Unlike `replicas: 0`, the
    manifest does not show it."""
    for view in known.services or ():
        if not _is_changed(known, view) or not view.mode.startswith("global") or view.updated:
            continue
        if view.desired:
            note(
                f"warning: no node runs this version of {view.name}, so it is untried; check "
                f"`orbctl status` when one does\n  `orbctl describe {known.app}.{view.name}` "
                "shows why."
            )
        else:
            note(
                f"warning: {view.name} runs on no node: none that takes tasks suits it, so this "
                "version is untried\n  Compare its `placement` with `orbctl get nodes`."
            )


def warn_of_unjudged(known: ReleaseState) -> None:
    """Name each changed service with steps that had too few requests for their gate."""
    mine = frozenset() if has_only_scaled(known) else awaited_parts(known)
    for view in known.rollouts or ():
        if view.unjudged_steps and view.service in mine:
            numbers = [str(number) for number in view.unjudged_steps]
            steps = f"step{'s' if len(numbers) > 1 else ''} {listed(numbers)}"
            note(
                f"warning: the gate of {view.service} had too few requests in {steps} of "
                f"{len(view.steps)}, so only health checks decided\n"
                "  Raise `bake` or the shares of the `steps`, or lower `min_requests`."
            )


def warn_of_outdated(known: ReleaseState) -> None:
    """Name the services with replicas that serve with an older version, as `max_failure_ratio`
    allows. They look ready, and still need a secret that the user may be about to revoke."""
    for view in known.rollouts or ():
        if view.old and view.updated < view.desired and view.status == "done":
            note(
                f"warning: {view.service} still runs an older version, with its former secrets, in "
                f"{view.old} of {view.desired} replicas\n"
                f"  `orbctl describe {known.app}.{view.service}` shows why."
            )


def warn_of_unserved(known: ReleaseState) -> None:
    """Name the services that a release does not wait for, although they serve nothing: servers that
    have ended with exit code 0, and unchanged global ones whose nodes are all away."""
    for view in known.services or ():
        where = f"  `orbctl describe {known.app}.{view.name}` shows more."
        has_ended = view.completed >= view.desired > 0 and not view.mode.endswith("job")
        is_public = view.rules or any(port.published for port in view.ports)
        if has_ended and not view.running and is_public:
            note(
                f"warning: {view.name} has ended with exit code 0, so nothing answers at its "
                f"ports\n{where}"
            )
        elif view.desired and not view.ready and not _is_changed(known, view):
            note(f"warning: {view.name} has no ready replica\n{where}")


def _is_changed(known: ReleaseState, view: ServiceView) -> bool:
    return view.release == known.number or view.name in known.brings
