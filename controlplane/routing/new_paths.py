"""Paths that a release adds to a host: their requests stay with the shorter path that has had them,
until a task can answer."""

from collections.abc import Callable, Container, Iterable, Iterator

from controlplane.state.former_revisions import last_done
from controlplane.state.tables import Service, State
from orb.ids import AppKey, ServiceKey
from orb.traffic import TLS_OFF, Ingress


def above(where: str) -> Iterator[str]:
    """The shorter paths of the same host that match `shop.example/api/v2`, the longest first."""
    host, _, path = where.partition("/")
    while path:
        path = path.rpartition("/")[0]
        yield f"{host}/{path}"


def has_served(state: State, service: Service) -> tuple[bool, set[int]]:
    """Whether a task of the current revision has had requests, and the TCP ports of all such tasks.
    It may be down now: a release that has failed is never done, and its paths must not return to
    another service at each restart. It may have no port yet: agents find some only by the route."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    served = [task for task in tasks if task.ready or task.served_since is not None]
    is_current = any(task.revision == service.revision for task in served)
    return is_current, {one.container for t in served for one in t.ports if one.protocol == "tcp"}


class NewPaths:
    """The answers are valid as long as the state does not change."""

    def __init__(
        self,
        state: State,
        left_by: Callable[[Service], Container[object]],
        kept_in: Callable[[AppKey], Iterable[Ingress]],
    ) -> None:
        """*left_by* gives the entry points in the spec of a service at which others answer, and
        *kept_in* the former rules with which these do."""
        self._state, self._left_by, self._kept_in = state, left_by, kept_in
        self._apps: set[AppKey] = set()
        self._done: dict[AppKey, frozenset[str]] = {}
        self._kept: dict[str, Ingress] = {}
        self._hosts: set[str] = set()
        self._services: set[ServiceKey] = set()
        """Those whose rules were added to `_kept`: a service may have a thousand hosts."""

    def taken_over_by(self, service: Service) -> Iterator[Ingress]:
        """The new rules of a service whose requests another rule has had so far. One that
        starts on demand needs its requests to start."""
        if service.spec.autoscale is not None and service.spec.autoscale.may_be_none:
            return
        for rule in service.spec.ingress:
            if rule.where not in self._done_in(service.key.owner):
                kept = self._kept_at(rule.host)
                other = next((kept[one] for one in above(rule.where) if one in kept), None)
                # Nodes need the first rule with TLS to get the certificate of the host.
                if other is not None and (rule.tls == TLS_OFF or other.tls != TLS_OFF):
                    yield rule

    def _done_in(self, app: AppKey) -> frozenset[str]:
        """The hosts and paths of the last release that is done, which may be the current one."""
        if app not in self._done:
            known = self._state.apps.get(app)
            good = known and last_done(self._state, app, known.release + 1)
            services = good.spec.services if good else ()
            self._done[app] = frozenset(rule.where for one in services for rule in one.ingress)
        return self._done[app]

    def _kept_at(self, host: str) -> dict[str, Ingress]:
        """The rules in any app that are in use and not new; at least those of that host."""
        for key in () if host in self._hosts else self._state.hosted.get(host, ()):
            if key.owner not in self._apps:
                self._apps.add(key.owner)
                self._kept.update({one.where: one for one in self._kept_in(key.owner)})
            if key not in self._services:
                self._services.add(key)
                service, done = self._state.services[key], self._done_in(key.owner)
                left = self._left_by(service)
                old = (one for one in service.spec.ingress if one.where in done)
                self._kept.update({one.where: one for one in old if one.where not in left})
        self._hosts.add(host)
        return self._kept
