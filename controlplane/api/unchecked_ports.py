"""Warns if a host name gets another port, on which the service may not listen, or refuses that.

Such a change alone replaces no task, so no check of readiness would notice a wrong number.
"""

from collections.abc import Iterator, Mapping

from controlplane.routing.awaited_ports import awaited_rule
from controlplane.routing.entry_points import first_port
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import last_done
from controlplane.state.tables import State
from orb.errors import Conflict
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec, Protocol, ServiceSpec


def check_default_ports(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if a rule without `port` would leave a port that its service still has. A new
    port for administration would then be public."""
    for old, new in (*_changed(state, app, spec), *_since_good(state, app, spec)):
        had = _targets(old)
        for rule in (one for one in new.ingress if not one.port):
            former, port = had.get(rule.where), first_port(new)
            if former in _tcp_ports(new) - {port} and not _was_good(state, app, new):
                raise Conflict(
                    f"requests for {rule.where} would go to port {port} of {new.name} "
                    f"instead of {former}: an ingress without `port` takes the first one",
                    remedy=f"write `port: {former}` or `port: {port}` in that ingress",
                )


def _was_good(state: State, app: AppKey, new: ServiceSpec) -> bool:
    """Whether a release that was done had these ports and rules: a mistake is being reverted."""
    done = (one for one in state.releases[app].values() if one.status is ReleaseStatus.DONE)
    return any(
        (one.name, one.task.ports, one.ingress) == (new.name, new.task.ports, new.ingress)
        for release in done
        for one in release.spec.services
    )


def notes_on_unchecked_ports(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """Warnings of such rules, and of ports that readiness no longer depends on."""
    now = (state.services[ServiceKey(*app, one)] for one in state.services_of_app.get(app, ()))
    before = {where: port for one in now for where, port in _targets(one.spec).items()}
    lines = [line for new in spec.services for line in _by_default(new, before)]
    for old, new in _changed(state, app, spec):
        lines += (*_unchecked(old, new), *_no_longer_checked(old, new))
    return tuple(lines)


def _changed(state: State, app: AppKey, spec: AppSpec) -> Iterator[tuple[ServiceSpec, ServiceSpec]]:
    for new in spec.services:
        if old := state.services.get(ServiceKey(*app, new.name)):
            yield old.spec, new


def _since_good(state: State, app: AppKey, spec: AppSpec) -> list[tuple[ServiceSpec, ServiceSpec]]:
    """The same for the last good release, which still serves during a pause."""
    good = last_done(state, app, state.apps[app].release + 1) if app in state.apps else None
    had = by_name(good.spec) if good else {}
    return [(had[new.name], new) for new in spec.services if new.name in had]


def _targets(spec: ServiceSpec) -> dict[str, int]:
    """The port of the container for each host and path."""
    return {one.where: one.port or first_port(spec) for one in spec.ingress}


def _tcp_ports(spec: ServiceSpec) -> set[int]:
    return {one.target for one in spec.task.ports if one.protocol is Protocol.TCP}


def _unchecked(old: ServiceSpec, new: ServiceSpec) -> Iterator[str]:
    declared = (one.target for one in (*old.task.ports, *new.task.ports))
    known = {0, *(one.port for one in old.ingress), *declared}
    served = {one.where for one in old.ingress}
    for rule in new.ingress:
        if rule.where in served and rule.port not in known:
            yield (
                f"warning: requests for {rule.where} go to port {rule.port} of {new.name} from now "
                "on, which is not in its `ports` or `expose`. They fail if nothing listens there"
            )


def _by_default(new: ServiceSpec, before: Mapping[str, int]) -> Iterator[str]:
    """Rules without `port` that get another one than *before*, or one of several."""
    port = first_port(new)
    for rule in (one for one in new.ingress if not one.port):
        former = before.get(rule.where, 0)
        if port and port != former and (former or len(_tcp_ports(new)) > 1):
            instead = f" instead of {former}" if former else ""
            yield (
                f"warning: requests for {rule.where} go to port {port} of {new.name}{instead}, "
                "because that is its first one. `port` in the ingress chooses it"
            )


def _no_longer_checked(old: ServiceSpec, new: ServiceSpec) -> Iterator[str]:
    """A port that still gets requests from outside, but no longer decides about readiness."""
    if new.task.healthcheck is not None or new.task.healthcheck_disabled:
        return
    published = (one.target for one in new.task.ports if one.published is not None)
    used = {*_tcp_ports(new).intersection(published), *_targets(new).values()}
    for port in sorted(used & _checked(old) - _checked(new)):
        yield (
            f"warning: {new.name} can now count as ready before it listens on port {port}, unless "
            "its image has a health check. Put that port first, or add a `healthcheck`"
        )


def _checked(spec: ServiceSpec) -> set[int]:
    rule = awaited_rule(spec)
    return {first_port(spec), rule.port if rule else 0} - {0}
