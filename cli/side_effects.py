"""What a change of some services also does to the others of their app."""

import sys
from typing import TYPE_CHECKING, cast

from cli.finished_tools import followers
from cli.kept_services import finished_services
from cli.queries import Query
from cli.scope import confirm
from cli.screen import note

if TYPE_CHECKING:
    from collections.abc import Collection

    from cli.client import Client
    from orb.cluster import RolloutView


def ask_or_warn_of(said: str, *, yes: bool) -> None:
    """Ask on a terminal, unless *said* is empty. Raises Declined."""
    if said and sys.stdin.isatty():
        confirm(f"{said}.", yes=yes)
    elif said:  # no refusal: scripts for the released commands pass no -y
        note(f"warning: {said}")


async def what_resumes(
    client: "Client", environment: str, app: str, replaced: "Collection[str]" = ()
) -> str:
    """A message if the next release continues one that is paused; else empty. If it has *replaced*
    the versions of some services, only the others count."""
    query = Query(kind="rollouts", environment=environment, app=app)
    views = cast("tuple[RolloutView, ...]", await client.get(query))
    paused = [view for view in views if view.status == "paused" and view.service not in replaced]
    held = ", ".join(view.service for view in paused if view.old or view.updated < view.desired)
    if not (held if replaced else paused):
        return ""
    what = f", and rolls out the new version of {held}" if held else ""
    return (
        f"this also resumes the paused release {paused[0].release} of {app}{what}; if that is "
        f"bad, undo it (`orbctl rollout history {app}` shows the releases)"
    )


async def what_runs_again(
    client: "Client", environment: str, app: str, changed: "Collection[str]"
) -> str:
    """A message if finished tasks run again with the *changed* services; else empty."""
    found = await client.describe(environment, app, "app")
    if found.spec is None:
        return ""
    again = followers(found.spec.services, changed).difference(changed)
    names = ", ".join(sorted(again.intersection(finished_services(found.spec, found.services))))
    return names and f"this also runs {names} again, because of `restart: true` in `depends_on`"
