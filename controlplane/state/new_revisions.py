"""Gives a service its spec from a release, and decides whether it gets a new revision."""

from dataclasses import dataclass, replace
from typing import Final

from controlplane.state import (
    changed_work,
    externals,
    finishing,
    indexes,
    left_folders,
    modes,
    release_tasks,
    replicas,
    scaling,
    served,
    service_addresses,
)
from controlplane.state.drafts import changed
from controlplane.state.expected_folders import good_contents, with_good_folders
from controlplane.state.fallbacks import with_fallback
from controlplane.state.former_folders import has_good_contents, with_former_folders
from controlplane.state.former_revisions import (
    NOT_FROM_ZERO_RULES,
    has_been_good,
    is_off,
    next_rollout,
    revisions_like,
)
from controlplane.state.shares import carried_over, is_in_steps, step_count
from controlplane.state.stamp import Stamp
from controlplane.state.tables import (
    Release,
    Service,
    State,
)
from orb.contents import FileKind
from orb.ids import ServiceKey
from orb.spec import ServiceSpec, TaskSpec
from orb.traffic import TLS_AUTO, TLS_OFF

RESTORES_AT_ONCE_RULES: Final = 3
"""Since these rules, a good version also returns without steps if its stored secrets are newer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """The origin of a release that is not a new spec."""

    restores: int = 0
    automatic: bool = False
    restarts: tuple[str, ...] = ()
    """Services that get new tasks without a change."""
    is_side_effect: bool = False
    """Whether the release follows from another change, such as a new secret. A paused app stays
    paused."""


def put(state: State, stamp: Stamp, made: Release, spec: ServiceSpec, origin: Origin) -> None:
    """Give the service its *spec* of the release *made*, and a new revision if its tasks change."""
    key = ServiceKey(*made.app, spec.name)
    old = state.services.get(key)
    old = old and scaling.after_release(old, spec)
    restarts, finishes = spec.name in origin.restarts, finishing.may_finish(state, key, spec)
    if old is not None and old.spec == spec and not restarts:
        if any(one.tls not in {TLS_AUTO, TLS_OFF} for one in spec.ingress):
            indexes.touch_route(state, key)  # the certificate in its secret may have changed
        return
    done = () if old is None or restarts else release_tasks.that_stay(state, old, spec, made.spec)
    if old is not None and (done or old.spec.task.runs_as(spec.task)) and not restarts:
        service = changed(
            old,
            spec=spec,
            release=made.number,
            trace=stamp.trace,
            rollout=carried_over(old, spec, stamp.now),
            may_finish=finishes,
        )
        if done:
            service = changed(service, revision=made.number, opened=made.number)
            replicas.forgive(state, key)
        indexes.put_service(state, service_addresses.settle(state, service, made.spec))
        release_tasks.count_for(state, done, made.number)
        release_tasks.keep_finished(state, service, old.spec)
        replicas.begin_anew(state, old, service)
    else:
        running = None if restarts else _running_revision(state, key, spec)
        inherits = (restarts or origin.is_side_effect) and needs_approval(state, old)
        was_off = old is None or (state.rules >= NOT_FROM_ZERO_RULES and is_off(old.spec))
        has_run = inherits or not was_off
        rollout = next_rollout(state, old, running or made.number, stamp.now)
        rollout = with_fallback(state, old, spec, rollout)
        service = Service(key=key, spec=spec, release=0, revision=0, created_at=stamp.now)
        if old is not None:
            was_good, good = has_good_contents(state, old), good_contents(state, old)
            service = with_former_folders(old, spec, state.rules, was_good=was_good, good=good)
            service = with_good_folders(state, old, changed(service, spec=spec))
        service = changed(
            service,
            spec=spec,
            release=made.number,
            revision=running or made.number,
            opened=running or (service.opened if has_run else 0),
            trace=stamp.trace,
            since=stamp.now,
            was_failing=replicas.are_failing(state, stamp, key),
            rollout=replace(rollout, inherits_steps=inherits),
            may_finish=finishes,
        )
        comes_back = running is not None or bool(origin.restores)
        is_known = comes_back and has_been_good(state, key, spec)
        if not has_run or is_known or (origin.restores and _restores_good(state, made, spec)):
            # there is nothing to compare it with, or it was good before
            service = changed(service, rollout=replace(service.rollout, step=step_count(service)))
        indexes.put_service(state, service_addresses.settle(state, service, made.spec))
        replicas.forgive(state, key)
    _change_nodes(state, key, old, spec)
    changed_work.note_scaled_away(state, old)


def _restores_good(state: State, made: Release, spec: ServiceSpec) -> bool:
    """Whether it is the service of a good release as an undo or rollback restores it: with the
    current stored secrets, and maybe with other names for its files. Steps would keep the bad
    version serving."""
    key = ServiceKey(*made.app, spec.name)
    if state.rules < RESTORES_AT_ONCE_RULES or _serves_with_other_secret(state, key, made):
        return False
    wanted = _without_file_names(spec.task)
    return any(
        _without_file_names(externals.service_as_stored(state, release, one).task).runs_as(wanted)
        for release in state.releases.get(key.owner, {}).values()
        if served.is_good_for(state, release, key.service)
        for one in release.spec.services
        if one.name == key.service
    )


def _serves_with_other_secret(state: State, key: ServiceKey, made: Release) -> bool:
    """Whether a stored secret of the release has not reached all replicas. It may be wrong, so it
    needs its steps. Other releases may have it under another key."""
    stored = {one.stored_name: one.digest for one in made.spec.secrets if one.external}
    specs = (*(one.spec for one in state.releases.get(key.owner, {}).values()), made.spec)
    new = {
        (FileKind.SECRET, one.name): stored[one.stored_name]
        for spec in specs
        for one in spec.secrets
        if one.external and one.stored_name in stored
    }
    tasks = (task for one in state.replicas_in(key) for task in state.tasks_in(one.key))
    revisions = {task.revision for task in tasks if task.wanted and task.ready}
    files = (one for each in revisions for one in state.specs[key, each].container.files)
    return any(new.get((one.kind, one.name), one.digest) != one.digest for one in files)


def _without_file_names(task: TaskSpec) -> TaskSpec:
    files = tuple(replace(one, name="") for one in task.container.files)
    return replace(task, container=replace(task.container, files=files))


def _change_nodes(state: State, key: ServiceKey, old: Service | None, spec: ServiceSpec) -> None:
    """Correct the nodes that replicas remember, if the mode changes or the service leaves 0."""
    was_global = old is not None and old.spec.is_global
    if spec.is_global and not was_global:
        modes.become_global(state, old, state.services[key])
    elif was_global and not spec.is_global:
        modes.become_replicated(state, state.services[key])
    elif old is not None and is_off(old.spec) and not is_off(spec):
        left_folders.begin_again(state, key)


def needs_approval(state: State, old: Service | None) -> bool:
    """Whether a person has yet to approve a step of the service."""
    if old is None or old.spec.rollout is None or state.rules < NOT_FROM_ZERO_RULES:
        return False
    is_approved = old.rollout.approved >= step_count(old)
    return old.spec.rollout.approve and is_in_steps(old) and not is_approved


def _running_revision(state: State, key: ServiceKey, spec: ServiceSpec) -> int | None:
    """The newest revision with the same spec and a wanted task: restoring a spec must not replace
    tasks that still run it."""
    if key not in state.services:
        return None
    same = revisions_like(state, key, spec)
    living = (
        task.revision
        for replica in state.replicas_in(key)
        for task in state.tasks_in(replica.key)
        if task.wanted and task.revision in same
    )
    return max(living, default=None)
