"""Adds services to a spec that the app has, but the manifest lacks or does not select."""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace

from cli.merging import as_declared
from orb.cluster import ServiceView
from orb.combined_specs import aligned, beside, by_name, missing, needed_by
from orb.spec import AppSpec, Dependency, RestartCondition, ServiceSpec


def with_kept(
    spec: AppSpec,
    now: AppSpec,
    wanted: Collection[str] | None = None,
    serving: Collection[str] | None = None,
    unselected: Collection[str] = (),
) -> AppSpec:
    """*spec* with services that it lacks and the app has *now*, and with what they use.

    *wanted* names the services to keep; None keeps all. They stay unchanged, except for volumes,
    networks, configs and secrets that *spec* redefines, because an app has each only once. A task
    that runs once is left out if that would change it and thereby run it again. *serving* names
    services that keep running, whatever their restart policy is; None if that is not known.
    *unselected* names those of profiles that are not enabled: they do not run again for a
    `depends_on` with `restart: true` either.
    """
    lacking = missing(now.services, spec.services)
    kept = [one for one in lacking if wanted is None or one.name in wanted]
    known = {one.name for one in kept if one.may_finish} if serving is None else serving
    finished = _finished(kept, known)
    again = {one.name for one in finished if _would_change(one, spec, kept)}
    tools = [one for one in finished if one.name in unselected]
    if any(need.restart for one in tools for need in one.depends_on):
        whole = beside(spec, now, [one for one in kept if one.name not in again])
        again |= followers(whole.services, _changed(now, whole)).intersection(by_name(tools))
    # A later step would stay completed when the profile runs the one before it again.
    again |= _following(tools, again, lambda _: True)
    kept = [one for one in kept if one.name not in again]
    if not kept:
        return spec
    return beside(spec, now, kept, all_parts=wanted is None)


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


def _finished(kept: Sequence[ServiceSpec], serving: Collection[str]) -> list[ServiceSpec]:
    """The services that have run once, without those that a service which stays up needs."""
    staying = (one.name for one in kept if one.name in serving or not _may_end(one))
    needed = set(needed_by(staying, by_name(kept)))
    return [one for one in kept if one.name not in needed]


def _may_end(service: ServiceSpec) -> bool:
    is_restarted = service.restart.condition is RestartCondition.ANY
    return service.is_job or service.may_finish or not is_restarted


def _would_change(service: ServiceSpec, spec: AppSpec, kept: Sequence[ServiceSpec]) -> bool:
    """Whether a declaration in *spec* would change its task. Only the servers know the content of
    external secrets."""
    known = replace(spec, secrets=tuple(one for one in spec.secrets if one.digest))
    names = {one.name for one in (*spec.services, *kept)}
    return aligned(service, known, names).task != service.task


def _changed(now: AppSpec, spec: AppSpec) -> set[str]:
    """The services whose tasks may change."""
    before = by_name(as_declared(now).services)
    services = (one for one in as_declared(spec).services if one.name in before)
    return {one.name for one in services if one.task != before[one.name].task}


def followers(services: Sequence[ServiceSpec], restarted: Iterable[str]) -> set[str]:
    """The services that start again with these because of `restart: true`, also through others."""
    return _following(services, restarted, lambda need: need.restart)


def _following(
    services: Sequence[ServiceSpec], names: Iterable[str], counts: Callable[[Dependency], bool]
) -> set[str]:
    after: dict[str, list[str]] = {}
    for one in services:
        for need in filter(counts, one.depends_on):
            after.setdefault(need.service, []).append(one.name)
    found: set[str] = set()
    waiting = list(names)
    while waiting:
        fresh = set(after.get(waiting.pop(), ())) - found
        found |= fresh
        waiting += fresh
    return found


def running_services(spec: AppSpec, views: Iterable[ServiceView]) -> Collection[str]:
    """The running services without one-off tools: those with `restart: "no"` must have ports."""
    ended = finished_services(spec, views)
    return {
        one.name
        for one in spec.services
        if one.name not in ended
        and (one.restart.condition is not RestartCondition.NONE or one.task.ports or one.ingress)
    }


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
