"""Rules that a release drops while another service gets their requests by another rule, as when `/`
is split into `/shop` and `/api`."""

from collections.abc import Iterator, Sequence

from controlplane.routing.host_certificates import wildcard_of
from controlplane.routing.new_paths import above
from controlplane.state.tables import Service, State
from orb.spec import AppSpec, ServiceSpec
from orb.traffic import Ingress


def dropped_rules(
    state: State, good: AppSpec, staying: Sequence[Service]
) -> Iterator[tuple[ServiceSpec, str, Service]]:
    """Each *staying* service as in the *good* release, with a host and path that it has had and
    that nobody has now, and with each other service whose new rule matches some of its requests."""
    now = {one.key.service: {rule.where for rule in one.spec.ingress} for one in staying}
    new = _new_rules(good, staying)
    for spec in (one for one in good.services if new and one.name in now):
        for old in spec.ingress:
            if old.where in now[spec.name] or _is_claimed(state, old):
                continue
            for rule, heir in (*new.get(old.host, ()), *new.get(wildcard_of(old.host), ())):
                if heir.key.service != spec.name and _share_paths(old, rule):
                    yield spec, old.where, heir


def _new_rules(
    good: AppSpec, staying: Sequence[Service]
) -> dict[str, list[tuple[Ingress, Service]]]:
    """By host, the rules that their services have not had in the *good* release."""
    had = {one.name: {rule.where for rule in one.ingress} for one in good.services}
    new: dict[str, list[tuple[Ingress, Service]]] = {}
    for service in staying:
        for rule in service.spec.ingress:
            if rule.where not in had.get(service.key.service, ()):
                new.setdefault(rule.host, []).append((rule, service))
    return new


def _is_claimed(state: State, rule: Ingress) -> bool:
    """Whether a service of any app has its host and path."""
    rules = (one for each in state.hosted.get(rule.host, {}).values() for one in each)
    return any(one.where == rule.where for one in rules)


def _share_paths(one: Ingress, other: Ingress) -> bool:
    first, second = (rule.where.removeprefix(rule.host) for rule in (one, other))
    return first == second or first in above(second) or second in above(first)
