"""Adds services to a spec that the app has, but the manifest lacks or does not select."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain

from cli.finished_tools import followers, run_again
from orb.cluster import ServiceView
from orb.combined_specs import aligned, beside, by_name, files_of, missing, volumes_of
from orb.data_folders import database_volumes
from orb.errors import InvalidInput
from orb.one_time_work import looks_like_work
from orb.spec import AppSpec, RestartCondition, ServiceSpec
from orb.volume_keys import reused_keys


def with_kept(
    spec: AppSpec,
    now: AppSpec,
    wanted: Collection[str] | None = None,
    serving: Collection[str] | None = None,
) -> AppSpec:
    """*spec* with services that it lacks and the app has *now*, and with what they use.

    *wanted* names the services to keep; None keeps all. They stay unchanged, except for volumes,
    networks, configs and secrets that *spec* redefines, because an app has each only once. A task
    that runs once is left out if that would change it and thereby run it again. *serving* names
    services that keep running, whatever their restart policy is; None if that is not known.
    """
    lacking = missing(now.services, spec.services)
    kept = [one for one in lacking if wanted is None or one.name in wanted]
    known = {one.name for one in kept if one.may_finish} if serving is None else serving
    while again := {
        one.name for one in kept if one.name not in known and _would_run_again(one, spec, kept)
    }:
        kept = [one for one in kept if one.name not in again]
    if not kept:
        return spec
    return beside(spec, now, kept, all_parts=wanted is None)


def refuse_reused_keys(now: AppSpec, spec: AppSpec, whole: AppSpec, declared: AppSpec) -> None:
    """Raises InvalidInput if a service that *whole* has kept beside *spec* would get the volume of
    another service, because the *declared* app uses its key for that."""
    keys = [key for key in reused_keys(now, declared) if key in by_name(spec.volumes)]
    for one in missing(whole.services, spec.services):
        reused = (key for key in keys if key in one.task.named_volumes)
        if key := next(chain(reused, _joins_other_data(one, now, spec, declared)), ""):
            raise InvalidInput(
                f"{one.name} would get another service's volume: it still uses the key {key}, "
                "which the manifest has given to another volume",
                remedy=f"apply {one.name} too, or choose another key for the new volume",
            )


def _joins_other_data(
    kept: ServiceSpec, now: AppSpec, spec: AppSpec, declared: AppSpec
) -> Iterator[str]:
    """The keys by which a database would follow to a volume that the manifest does not give it, and
    that a service gets which has not shared its data."""
    before, own = by_name(now.services), by_name(declared.services).get(kept.name)
    had = {one.target: one for one in before[kept.name].task.container.mounts}
    for mount in database_volumes(kept.task):
        is_meant = own is not None and mount.source in own.task.named_volumes
        if is_meant or mount.own_name == had[mount.target].own_name:
            continue
        users = (one.name for one in spec.services if mount.source in one.task.named_volumes)
        if any(one not in before or mount.source not in volumes_of(before[one]) for one in users):
            yield mount.source


def with_linked_names(spec: AppSpec, now: AppSpec, links: Collection[tuple[str, str]]) -> AppSpec:
    """*spec* whose services still have the names that they have *now* because of the *links* of
    kept services, each a service and its name."""
    running = by_name(now.services)
    services = (
        _with_names(one, running[one.name], [alias for name, alias in links if name == one.name])
        if one.name in running
        else one
        for one in spec.services
    )
    return replace(spec, services=tuple(services))


def _with_names(service: ServiceSpec, before: ServiceSpec, names: Sequence[str]) -> ServiceSpec:
    from orb.manifest.networks import with_aliases

    had = {one.network: one.aliases for one in before.task.container.networking.endpoints}
    if not (kept := [name for name in names if any(name in each for each in had.values())]):
        return service
    container = with_aliases(service, kept).task.container
    endpoints = tuple(  # another order would replace its replicas
        replace(one, aliases=had[one.network])
        if one.network in had and set(one.aliases) == set(had[one.network])
        else one
        for one in container.networking.endpoints
    )
    container = replace(container, networking=replace(container.networking, endpoints=endpoints))
    return replace(service, task=replace(service.task, container=container))


def _would_run_again(service: ServiceSpec, spec: AppSpec, kept: Sequence[ServiceSpec]) -> bool:
    """Whether the service, which is not serving, has run once and a change in *spec* would run it
    again. Dependencies of other kept services are excluded."""
    may_end = service.restart.condition is not RestartCondition.ANY or service.may_finish
    runs_once = service.is_job or may_end
    if not runs_once or any(service.name in {w.service for w in o.depends_on} for o in kept):
        return False
    return _would_change(service, spec, kept)


def _would_change(service: ServiceSpec, spec: AppSpec, kept: Sequence[ServiceSpec]) -> bool:
    """Only the servers know the content of external secrets."""
    known = replace(spec, secrets=tuple(one for one in spec.secrets if one.digest))
    names = {one.name for one in (*spec.services, *kept)}
    return aligned(service, known, names).task != service.task


def _gets_other_secret(service: ServiceSpec, now: AppSpec, spec: AppSpec) -> bool:
    """Whether one of its secrets is a stored one in *spec*, and another one *now*."""
    had = {one.name: one.stored_name for one in now.secrets if one.external}
    used = (one for one in spec.secrets if one.external and one.name in files_of(service))
    return any(had.get(one.name) != one.stored_name for one in used)


def _effect(service: ServiceSpec, now: AppSpec, spec: AppSpec, restarted: Collection[str]) -> str:
    """What *spec* does to a service that the user has not asked to change; empty if nothing."""
    if _would_change(service, spec, ()):
        return "it is replaced: it shares a volume, network, config or secret that changes"
    if service.name in restarted:
        return "it starts again: it has `restart: true` for a dependency that changes"
    return "it gets another stored secret" if _gets_other_secret(service, now, spec) else ""


def notes_on_others(
    now: AppSpec, spec: AppSpec, unselected: Collection[str], *, keep: bool
) -> Iterator[str]:
    """What *spec* does to the *unselected* services, and with *keep* to all that it lacks."""
    before, after = by_name(now.services), by_name(spec.services)
    staying = [name for name in after if name in unselected]
    restarted = followers(spec.services, run_again(now, spec)) if staying else ()
    effects = {one: _effect(before[one], now, spec, restarted) for one in staying if one in before}
    if names := [name for name in staying if not effects.get(name)]:
        yield f"no enabled profile selects {', '.join(names)}: not changed in the cluster"
    for name, effect in effects.items():
        if effect:
            yield f"no enabled profile selects {name}, but {effect}"
    for name in (one for one in before if keep or one in unselected):
        needs = (need.service for need in before[name].depends_on)
        if name not in after:
            yield f"{name} is left out: it runs once, and this change would run it again"
        elif name in unselected and (lost := [one for one in needs if one not in after]):
            yield f"{name} stays, but no longer waits for {', '.join(lost)}"


def notes_on_kept(now: AppSpec, spec: AppSpec, names: Collection[str]) -> Iterator[str]:
    """What *spec* does to the services with these *names*, which were to stay as they are."""
    for service in (one for one in now.services if one.name in names):
        if effect := _effect(service, now, spec, ()):
            yield f"{service.name} was not applied, but {effect}"


def running_services(spec: AppSpec, views: Iterable[ServiceView]) -> Collection[str]:
    """The servers and workers that have not ended for good; they may be starting."""
    counts = {view.name: view for view in views}
    ended = {
        name for name in finished_services(spec, counts.values()) if _is_over(counts.get(name))
    }
    return {one.name for one in spec.services if not _is_work(spec, one) and one.name not in ended}


def _is_over(count: ServiceView | None) -> bool:
    return count is not None and bool(count.completed or count.failed)


def _is_work(spec: AppSpec, service: ServiceSpec) -> bool:
    return service.is_job or looks_like_work(spec.services, service)


def refuse_to_cut_short(now: AppSpec, own: AppSpec, staying: Iterable[ServiceView]) -> None:
    """Raise InvalidInput if the applied services (*own*) would change unfinished work among the
    *staying* ones, or a service that may be a failed tool."""
    views = {view.name: view for view in staying}
    for one in missing(now.services, own.services):
        why = _why_not_to_change(now, one, views[one.name]) if one.name in views else ""
        if why and (_would_change(one, own, now.services) or _gets_other_secret(one, now, own)):
            raise InvalidInput(
                f"{one.name} {why}, and shares a volume, network, config or secret that changes",
                remedy=f"try again later, or name {one.name} too, which starts it again",
            )


def _why_not_to_change(app: AppSpec, service: ServiceSpec, count: ServiceView) -> str:
    if _is_work(app, service):
        is_halfway = 0 < count.completed < count.desired and not count.failed
        return "still runs" if count.running or is_halfway else ""
    # Servers of 0.1 do not count failed replicas.
    is_unknown = count.desired and not (count.running or _is_over(count))
    is_one_run = service.restart.condition is RestartCondition.NONE
    return "is starting or has failed" if is_unknown and is_one_run else ""


def finished_services(spec: AppSpec, views: Iterable[ServiceView]) -> Collection[str]:
    """The services that do not restart by themselves: jobs, and those that ended as their restart
    policy allows. A server with such a policy keeps running."""
    counts = {view.name: view for view in views}
    return {one.name for one in spec.services if _has_ended(one, counts.get(one.name))}


def _has_ended(service: ServiceSpec, count: ServiceView | None) -> bool:
    if service.is_job:
        return True
    if count is None or count.running:
        return False
    return service.restart.condition is RestartCondition.NONE or count.completed > 0
