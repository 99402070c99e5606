"""What a change of some services also does to the others of their app."""

import sys
from contextlib import suppress
from typing import TYPE_CHECKING, Final, cast

from cli.finished_tools import followers
from cli.kept_services import finished_services
from cli.queries import Query
from cli.repeated_work import repeated_by_undo
from cli.scope import confirm
from cli.screen import note
from orb.errors import OrbError
from orb.sidecars import inside_of

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from cli.client import Client
    from orb.cluster import ReplicaView, RolloutView, ServiceView

PLAN_WITHIN_S: Final = 10.0


def sees_questions() -> bool:
    """Whether a person at a terminal can read a question and answer it."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def ask_or_warn_of(said: str, *, yes: bool) -> None:
    """Ask on a terminal, unless *said* is empty. Raises Declined."""
    if said and sees_questions():
        confirm(f"{said}.", yes=yes)
    elif said:  # no refusal: scripts for the released commands pass no -y
        note(f"warning: {said}")


async def what_resumes(
    client: Client, environment: str, app: str, replaced: Collection[str] = ()
) -> str:
    """A message if the next release continues one that is paused or has failed; else empty. If it
    has *replaced* the versions of some services, only the others count."""
    query = Query(kind="rollouts", environment=environment, app=app)
    views = cast("tuple[RolloutView, ...]", await client.get(query))
    paused = [view for view in views if view.status == "paused" and view.service not in replaced]
    held = ", ".join(view.service for view in paused if view.old or view.updated < view.desired)
    if not (held if replaced else paused):
        return _what_is_retried(view for view in views if view.service not in replaced)
    what = f", and rolls out the new version of {held}" if held else ""
    return (
        f"this also resumes the paused release {paused[0].release} of {app}{what}; if that is "
        f"bad, undo it (`orbctl rollout history {app}` shows the releases)"
    )


def _what_is_retried(views: Iterable[RolloutView]) -> str:
    """A message if the next release takes up steps that have failed; else empty."""
    failed = [view for view in views if view.status == "failed" and view.step]
    if not failed:
        return ""
    names, app = ", ".join(view.service for view in failed), failed[0].app
    return (
        f"this also tries the new version of {names} again, whose steps ended with the failed "
        f"release {failed[0].release} of {app}; if that is bad, apply the former version"
    )


async def what_is_scaled_back(
    client: Client, environment: str, app: str, number: int | None, *, with_secrets: bool
) -> str:
    """A message if an undo of the whole app gives finished work its replicas back; else empty. It
    does not wait for long, because an undo is urgent: the answer of the servers names it too."""
    import asyncio

    with suppress(OrbError, TimeoutError):
        async with asyncio.timeout(PLAN_WITHIN_S):
            views = await client.services(Query(kind="services", environment=environment, app=app))
            if any(view.ran_before for view in views):
                plan = await client.plan_undo(environment, app, number, with_secrets=with_secrets)
                started = {one.service for one in plan.replicas if one.verb != "remove"}
                return repeated_by_undo(view for view in views if view.name in started)
    return ""


async def what_runs_again(
    client: Client, environment: str, app: str, changed: Collection[str]
) -> str:
    """A message if finished tasks run again with the *changed* services; else empty."""
    found = await client.describe(environment, app, "app")
    if found.spec is None:
        return ""
    again = followers(found.spec.services, changed).difference(changed)
    names = ", ".join(sorted(again.intersection(finished_services(found.spec, found.services))))
    return names and f"this also runs {names} again, because of `restart: true` in `depends_on`"


async def what_stops_serving(client: Client, view: ServiceView, count: int) -> str:
    """A message if only replicas that are not ready remain of a service with data, or of one of its
    sidecars; else empty. Other surplus replicas serve on."""
    if not (0 < count < view.desired and view.ready):
        return ""
    found = await client.describe(view.environment, view.app, "app")
    specs = found.spec.services if found.spec else ()
    has_data = view.keeps or any(one.name == view.name and one.is_stateful for one in specs)
    sidecars = {one.name for one in specs if view.name in dict(inside_of(one)) and not one.is_job}
    others = (one for one in found.services if one.name in sidecars)
    for each in (*((view,) if has_data else ()), *others):
        if (first := await _first_ready(client, each)) > count:
            removed = "" if each is view else f" of {view.name}, in which it runs,"
            return (
                f"this stops every replica of {each.name} that is ready: the highest numbers"
                f"{removed} are removed, and {each.name}/{first} is the first that is ready "
                "(`orbctl status` says why)"
            )
    return ""


async def _first_ready(client: Client, view: ServiceView) -> int:
    """The lowest number of a ready replica; 0 if all or none are ready."""
    if not 0 < view.ready < view.desired:
        return 0
    query = Query(kind="replicas", environment=view.environment, app=view.app, service=view.name)
    replicas = cast("tuple[ReplicaView, ...]", await client.get(query))
    return min((one.replica for one in replicas if one.ready), default=0)
