"""Keeps an app with the project that has created it: two folders can share a name."""

from typing import Final

from controlplane.state import diffs, releases
from controlplane.state.tables import State
from orb.errors import Conflict, InvalidInput
from orb.ids import AppKey
from orb.spec import AppSpec
from orb.v1 import control_pb2 as pb

ORIGIN_CHARACTERS_MAX: Final = 1_000
"""The longest origin; a longer one is refused."""
ORIGINS_RULES: Final = 2
"""Since these rules (controlplane.state.rules), servers store the origin of an app."""
NAMES_SHOWN_MAX: Final = 5


def check_origin(state: State, app: AppKey, spec: AppSpec, request: pb.ApplyRequest) -> None:
    """Raises Conflict if the app belongs to another project and its services would change.

    A new service counts too: it may get the volumes of the others. A request without an origin
    names its app, so it is not checked.
    """
    if len(request.origin) > ORIGIN_CHARACTERS_MAX:
        raise InvalidInput(f"`origin` is longer than {ORIGIN_CHARACTERS_MAX} characters")
    known = state.apps.get(app)
    if request.take_over or known is None or request.origin in {"", known.origin}:
        return
    now = releases.current(state, app)
    effect = _effect(now.spec, spec) if known.origin and now is not None else ""
    if effect:
        raise Conflict(
            f"{app.app} is the app of another project, {known.origin}; from {request.origin} "
            f"this would {effect}",
            remedy=(
                "if the project has only moved, add --take-over, which replaces the app; for a "
                "second app with empty volumes, set another `name:` in this manifest"
            ),
        )


def becomes_origin(state: State, app: AppKey, request: pb.ApplyRequest) -> bool:
    """Whether the app belongs to the project of the request afterwards. A request without a change
    does not show that the project has moved: `orbctl` may have added the other services to it."""
    is_free = app not in state.apps or not state.apps[app].origin
    return bool(request.origin) and state.rules >= ORIGINS_RULES and (is_free or request.take_over)


def notes_on_same_project(state: State, app: AppKey, request: pb.ApplyRequest) -> tuple[str, ...]:
    """Notes about other apps of the project that a new app is made from, as after the folder was
    renamed: they keep running, and the new app does not get their data."""
    if not request.origin or app in state.apps:
        return ()
    return tuple(
        f"{key.app} of the same project keeps running beside it; {app.app} starts without its data"
        for key, known in sorted(state.apps.items())
        if key.environment == app.environment and known.origin == request.origin
    )[:NAMES_SHOWN_MAX]


def _effect(now: AppSpec, then: AppSpec) -> str:
    """The effect on the services of *now*, such as `remove web and change db`; empty for none."""
    before, after = diffs.by_name(now), diffs.by_name(then)
    removed = [name for name in before if name not in after]
    changed = [name for name in before if name in after and before[name] != after[name]]
    added = [] if removed or changed else [name for name in after if name not in before]
    parts = [("remove", removed), ("change", changed), ("add", added)]
    return " and ".join(f"{verb} {_listed(names)}" for verb, names in parts if names)


def _listed(names: list[str]) -> str:
    more = len(names) - NAMES_SHOWN_MAX
    return ", ".join(names[:NAMES_SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")
