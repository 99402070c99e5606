"""Warns of a done release whose version some or all nodes lack, or no gate has judged."""

from cli.formatting import listed
from cli.release_state import ReleaseState, awaited_parts, has_only_scaled
from cli.screen import note


def warn_of_untried(known: ReleaseState) -> None:
    """Name each such service that the release has changed. Unlike `replicas: 0`, the
    manifest does not show it."""
    for view in known.services or ():
        is_changed = view.release == known.number or view.name in known.brings
        if not is_changed or not view.mode.startswith("global") or view.updated:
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
