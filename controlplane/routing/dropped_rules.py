"""Rules that a release drops while another service gets their requests by another rule, as when `/`
is split into `/shop` and `/api`. Only those requests stay: a rule may be dropped to close it."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from controlplane.routing.host_certificates import wildcard_of
from controlplane.routing.new_paths import above
from controlplane.state.tables import Service, State
from orb.spec import AppSpec, ServiceSpec
from orb.traffic import Ingress


class Dropped(NamedTuple):
    """Requests that go from one service to another."""

    owner: ServiceSpec
    """The former service, as in the last good release."""
    rule: Ingress
    """Its dropped rule, or the part of that which the new one has."""
    heir: Service


def dropped_rules(state: State, good: AppSpec, staying: Sequence[Service]) -> Iterator[Dropped]:
    """The requests that move between the *staying* services by rules that *good* has not had."""
    had = {rule.where: (one, rule) for one in good.services for rule in one.ingress}
    now = {rule.where: (one, rule) for one in staying for rule in one.spec.ingress}
    names = {one.key.service for one in staying}
    unowned = {where: pair for where, pair in had.items() if where not in now}
    hosts = {host for _, rule in unowned.values() for host in (rule.host, wildcard_of(rule.host))}
    claimed = _claimed(state, hosts)
    before = had.keys() | (claimed - now.keys())
    dropped = {w: pair for w, pair in unowned.items() if pair[0].name in names and w not in claimed}
    for owner, rule in dropped.values():
        wider = next((where for where in _wider(rule) if where in claimed), None)
        if wider is not None and wider in now and wider not in had:
            yield Dropped(owner, rule, now[wider][0])
    for heir, part in (pair for where, pair in now.items() if dropped and where not in had):
        former = next((where for where in above(part.where) if where in before), None)
        if former in dropped and not (rule := dropped[former][1]).strip:
            yield Dropped(dropped[former][0], replace(rule, path=part.path), heir)


def has_taken_over(state: State, heir: Service, good: int) -> bool:
    """Whether it has been ready since release *good*. One without replicas need not: it is turned
    off, or needs a request to start."""
    tasks = (task for one in state.replicas_in(heir.key) for task in state.tasks_in(one.key))
    served = (task.revision for task in tasks if task.ready or task.served_since is not None)
    has_served = any(one > good or one == heir.revision for one in served)
    return has_served or not (heir.spec.replicas or heir.spec.is_global)


def _claimed(state: State, hosts: set[str]) -> set[str]:
    """The paths of these hosts that services of any app have."""
    each = (rules for host in hosts for rules in state.hosted.get(host, {}).values())
    return {rule.where for rules in each for rule in rules}


def _wider(rule: Ingress) -> Iterator[str]:
    """The hosts and paths that get the requests of a rule without it, the best match first."""
    at_any_host = replace(rule, host=wildcard_of(rule.host)).where
    yield from (*above(rule.where), at_any_host, *above(at_any_host))
