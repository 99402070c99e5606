"""Completes a request with settings that the app has and the request leaves out."""

from collections.abc import Collection, Iterator
from dataclasses import fields, is_dataclass, replace
from typing import Any

from controlplane.api.renamed_volumes import with_known_keys
from controlplane.api.requests import app_named
from controlplane.state import diffs, externals
from controlplane.state.commands import ApplyApp
from controlplane.state.tables import State
from controlplane.state.vocabulary import FIRST
from orb.equivalent_specs import KEYS_KNOWN, with_newer_defaults, with_old_reservation
from orb.spec import AppSpec, Condition, ServiceSpec, UpdateOrder
from orb.v1 import control_pb2 as pb


def with_kept_settings(state: State, command: ApplyApp, request: pb.ApplyRequest) -> ApplyApp:
    """The command with settings that the request leaves out and the app keeps."""
    if request.keys_known < KEYS_KNOWN:
        return with_kept_defaults(state, with_known_keys(state, with_newer_keys(state, command)))
    return with_kept_reservations(state, with_known_keys(state, command), request.reserving)


def with_newer_keys(state: State, command: ApplyApp) -> ApplyApp:
    """The command, in which services keep settings that are newer than the first release: an
    `orbctl` of that release drops them when it sends back a spec that it has read."""
    app = state.apps.get(app_named(command))
    if app is None:
        return command
    current = state.releases[app.key][app.release].spec
    spec, known = _with_newer(command.spec, current), diffs.by_name(current)
    services = tuple(_with_named_policy(one, known.get(one.name)) for one in spec.services)
    return replace(command, spec=replace(spec, services=services))


def _with_named_policy(new: ServiceSpec, old: ServiceSpec | None) -> ServiceSpec:
    """*new* without the rules for a service that names no restart policy, if its policy changes."""
    if old is None or new.restart == old.restart:
        return new
    return replace(new, restart=replace(new.restart, ends_if_lost=False), may_finish=False)


def _with_newer(new: Any, old: Any) -> Any:
    """*new* with the fields of *old* that the first release did not know."""
    if isinstance(new, tuple) and isinstance(old, tuple):
        return tuple(map(_with_newer, new, _former(new, old), strict=False))
    if not is_dataclass(new) or new.__class__ is not old.__class__:
        return new
    changed: dict[str, Any] = {}
    for each in fields(new):
        was, now = getattr(old, each.name), getattr(new, each.name)
        changed[each.name] = _with_newer(now, was) if _is_known(new, each.name) else was
    return replace(new, **changed)  # type: ignore[type-var]  # it is no class


def _former(new: tuple[Any, ...], old: tuple[Any, ...]) -> Iterator[Any]:
    """The former version of each list member: the one with its name, else one that differs only in
    newer fields, else the one at the same place. A list may have a thousand hosts or ports, so only
    members with the same plain values are compared."""
    named = {getattr(one, "name", ""): one for one in reversed(old)}
    similar: dict[object, list[Any]] = {}
    for one in old:
        similar.setdefault(_plain_values(one), []).append(one)
    for place, member in enumerate(new):
        if name := getattr(member, "name", ""):
            yield named.get(name)
        else:
            others = similar.get(_plain_values(member), ())
            same = (one for one in others if _with_newer(member, one) == one)
            yield next(same, old[place] if place < len(old) else None)


def _plain_values(member: Any) -> tuple[object, ...]:
    """The texts and numbers of a list member that the first release knew."""
    values = [member]
    if is_dataclass(member):
        values = [getattr(member, x.name) for x in fields(member) if _is_known(member, x.name)]
    return tuple(one for one in values if isinstance(one, str | int | float))


def _is_known(record: Any, field: str) -> bool:
    return f"{record.__class__.__name__}.{field}" in FIRST


def with_kept_defaults(state: State, command: ApplyApp) -> ApplyApp:
    """The command, in which services keep the defaults of this release: an `orbctl` of the first
    release has other ones, which would replace the tasks of an unchanged manifest."""
    app = state.apps.get(app_named(command))
    if app is None:
        return command
    current = state.releases[app.key][app.release].spec
    known = diffs.by_name(current)
    needs = (each for one in command.spec.services for each in one.depends_on)
    awaited = {each.service for each in needs if each.condition is Condition.COMPLETED}

    def kept(new: ServiceSpec) -> ServiceSpec:
        old = known.get(new.name)
        if old is None:
            return new
        is_alone = new.name in awaited or new.task.container.networking.mode == "host"
        if is_alone and old.update.order is UpdateOrder.STOP_FIRST:
            new = replace(new, update=replace(new.update, order=old.update.order))
        same = replace(new, task=with_newer_defaults(new.task, old.task))
        return same if _runs_as(same, old, current) else new

    services = tuple(map(kept, command.spec.services))
    return replace(command, spec=replace(command.spec, services=services))


def with_kept_reservations(
    state: State, command: ApplyApp, reserving: Collection[str] = ()
) -> ApplyApp:
    """The command, in which unchanged services keep their reservations, except the services in
    *reserving*, which state their own."""
    app = state.apps.get(app_named(command))
    if app is None:
        return command
    current = state.releases[app.key][app.release].spec
    known = diffs.by_name(current)
    services = tuple(
        one if one.name in reserving else _with_kept_reservation(one, known.get(one.name), current)
        for one in command.spec.services
    )
    return replace(command, spec=replace(command.spec, services=services))


def _with_kept_reservation(
    new: ServiceSpec, old: ServiceSpec | None, current: AppSpec
) -> ServiceSpec:
    kept = with_old_reservation(new, old)
    return kept if old is not None and _runs_as(kept, old, current) else new


def _runs_as(new: ServiceSpec, old: ServiceSpec, current: AppSpec) -> bool:
    return externals.with_stored_of(current, new).task.runs_as(old.task)
