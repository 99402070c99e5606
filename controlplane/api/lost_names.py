"""Warns if a change of an app takes a name or a certificate from services that still use it.

These keep running and usually pass their health checks, so nothing else shows it.
"""

from collections.abc import Iterator
from string import punctuation
from typing import Final

from controlplane.api.called_names import (
    Directory,
    has_shared_network,
    hosts_of,
    names_of,
    texts_of,
)
from controlplane.api.nodes import full_name, listed
from controlplane.routing.derive import networks_in
from controlplane.state import diffs, releases
from controlplane.state.former_revisions import is_off
from controlplane.state.tables import State
from orb.ids import AppKey, ServiceKey
from orb.mentions import plain
from orb.second_writers import with_replicas
from orb.spec import AppSpec, Condition, ServiceSpec
from orb.traffic import TLS_AUTO, TLS_OFF

WARNINGS_MAX: Final = 10
_SEPARATORS: Final = str.maketrans(dict.fromkeys(set(punctuation) - set("._-"), " "))

_Call = tuple[AppKey, ServiceSpec, ServiceSpec, str]
"""The app, the calling service before and after the change, and the name."""


def spec_now(state: State, app: AppKey) -> AppSpec:
    """The app as it is declared; without services if there is none."""
    now = releases.current(state, app)
    return AppSpec(name=app.app, services=()) if now is None else now.spec


def notes_on_lost_names(state: State, app: AppKey, old: AppSpec, new: AppSpec) -> tuple[str, ...]:
    """The warnings for a change of *app* from *old* to *new*; other apps are as in the *state*."""
    names = (*_of_names(state, app, old, new), *_of_old_tasks(app, old, new))
    return (*names, *_of_certificates(state, app, old, new))[:WARNINGS_MAX]


def _of_names(state: State, app: AppKey, old: AppSpec, new: AppSpec) -> Iterator[str]:
    if not (changed := _changed_names(old, new)):
        return
    others = {key: spec_now(state, key) for key in state.apps if key != app}
    before, after = Directory({**others, app: old}), Directory({**others, app: new})
    calls = [*_own_calls(app, old, new)]
    calls += (one for key, spec in others.items() for one in _calls_of(key, spec, app, changed))
    callers: dict[tuple[str, str], list[str]] = {}
    for key, was, caller, name in calls:
        had = before.reached(key, was, name)
        if had and (effect := _effect(after, key, caller, name, had, is_plain=name in changed)):
            shown = caller.name if key == app else full_name(ServiceKey(*key, caller.name))
            callers.setdefault((name, effect), []).append(shown)
    for (name, effect), names in sorted(callers.items()):
        yield f"warning: calls of {listed(sorted(names))} to {name} {effect}"


def _of_old_tasks(app: AppKey, old: AppSpec, new: AppSpec) -> Iterator[str]:
    """The networks of a release apply to old tasks at once, but a removed service keeps its own.
    `_of_names` has the calls that the new version makes too."""
    wanted = diffs.by_name(new)
    both = [(one, wanted.get(one.name, one)) for one in old.services]
    if all(networks_in(was) == networks_in(now) for was, now in both):
        return
    removed = (one for one in old.services if one.name not in wanted)
    before = Directory({app: with_replicas(old)})
    during = Directory({app: AppSpec(name=new.name, services=(*new.services, *removed))})
    for was, now in (pair for pair in both if not (is_off(pair[0]) or pair[0].is_job)):
        ending = _called(was) - (_called(now) if was.name in wanted else set())
        had = (one for one in sorted(ending) if before.reached(app, was, one))
        if lost := [x for x in had if during.holders(app, x) and not during.reached(app, now, x)]:
            yield (
                f"warning: calls of the old tasks of {was.name} to {listed(lost)} fail until the "
                "release has replaced them. To avoid that, add a network in one release, and "
                "remove the former one in the next"
            )


def _called(service: ServiceSpec) -> set[str]:
    """Its hosts, and the servers that it depends on."""
    needs = (one.service for one in service.depends_on if one.condition is not Condition.COMPLETED)
    return {*hosts_of(service), *map(plain, needs)}


def _effect(
    after: Directory,
    app: AppKey,
    caller: ServiceSpec,
    name: str,
    had: set[ServiceKey],
    *,
    is_plain: bool,
) -> str:
    """What becomes of calls that *had* reached these services; empty if they stay in their app.
    *is_plain*: the name does not end with that of an app."""
    has, owners = after.reached(app, caller, name), {one.owner for one in had}
    if strangers := sorted(one for one in has if one.owner not in owners):
        return (
            f"{'also' if had <= has else 'now'} reach {listed([*map(full_name, strangers)])}. If "
            "that is not meant, call the right service as SERVICE.APP"
        )
    if has:
        return ""
    if any(after.holders(one, name) for one in (app, *owners)):
        return "will fail: they share no network any more. Check their `networks`"
    if is_plain and "." in name:  # an alias such as a public domain has its usual address again
        return ""
    return "will fail: no service has that name any more. Change the variable or command"


def _changed_names(old: AppSpec, new: AppSpec) -> set[str]:
    """The names whose networks or services change. An added one only matters if the app is on a
    shared network."""
    had, has = (
        {(name, one.name, networks) for one in services for name, networks in names_of(one).items()}
        for services in (old.services, new.services)
    )
    changed = had ^ has if any(map(has_shared_network, new.services)) else had - has
    return {name for name, _, _ in changed}


def _own_calls(app: AppKey, old: AppSpec, new: AppSpec) -> Iterator[_Call]:
    """The hosts of the services, and the servers that they depend on. A new service may be a
    renamed one, so it counts as having been there."""
    before = diffs.by_name(old)
    for one in new.services if before else ():
        for name in _called(one) if one.name in before else hosts_of(one):
            yield app, before.get(one.name, one), one, name


def _calls_of(key: AppKey, spec: AppSpec, called: AppKey, changed: set[str]) -> Iterator[_Call]:
    """The calls of another app that may lead to the *called* one. Most services are skipped after
    one search: a cluster has thousands."""
    for one in spec.services:
        text = "\n".join(texts_of(one)).lower()
        if called.app in text or (has_shared_network(one) and not changed.isdisjoint(_words(text))):
            hosts = (x for x in hosts_of(one) if x in changed or called.app in x)
            yield from ((key, one, one, name) for name in hosts)


def _words(text: str) -> Iterator[str]:
    return (one.rstrip(".") for one in text.translate(_SEPARATORS).split())


def _of_certificates(state: State, app: AppKey, old: AppSpec, new: AppSpec) -> Iterator[str]:
    """The secret of one service is the certificate for all paths of its host."""
    for host in sorted(_with_secret(old) - _with_secret(new)):
        hosted = state.hosted.get(host, {})
        others = {key: rules for key, rules in hosted.items() if key.owner != app}
        has_own = any(x.tls not in {TLS_AUTO, TLS_OFF} for rules in others.values() for x in rules)
        if others and not has_own:
            yield (
                f"warning: {listed(sorted(map(full_name, others)))} will no longer show the "
                f"certificate of {app.app} for {host}. To keep it, name its secret in `tls` there"
            )


def _with_secret(app: AppSpec) -> set[str]:
    rules = (rule for one in app.services for rule in one.ingress)
    return {rule.host for rule in rules if rule.tls not in {TLS_AUTO, TLS_OFF}}
