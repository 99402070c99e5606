"""Warns of global services whose release is done although no node runs their version."""

from cli.release_state import ReleaseState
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
