"""Paths that a release adds to a host: their requests stay with the shorter path that has had them,
until a task can answer."""

from collections.abc import Callable, Container, Iterator

from controlplane.state.former_revisions import last_done
from controlplane.state.tables import Service, State
from orb.ids import AppKey
from orb.traffic import TLS_OFF, Ingress


def above(where: str) -> Iterator[str]:
    """The shorter paths of the same host that match `shop.example/api/v2`, the longest first."""
    host, _, path = where.partition("/")
    while path:
        path = path.rpartition("/")[0]
        yield f"{host}/{path}"


class NewPaths:
    """The answers are valid as long as the state does not change."""

    def __init__(self, state: State, left_by: Callable[[Service], Container[object]]) -> None:
        """*left_by* gives the entry points in the spec of a service at which others answer."""
        self._state, self._left_by = state, left_by
        self._done: dict[AppKey, frozenset[str]] = {}
        self._kept: dict[str, dict[str, Ingress]] = {}

    def taken_over_by(self, service: Service) -> Iterator[Ingress]:
        """The new rules of a service whose requests another rule has had so far."""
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
        """The rules of a host, in any app, that are in use and not new."""
        if host not in self._kept:
            self._kept[host] = found = {}
            for key in self._state.hosted.get(host, ()):
                service, done = self._state.services[key], self._done_in(key.owner)
                left = self._left_by(service)
                old = (one for one in service.spec.ingress if one.where in done)
                found.update({one.where: one for one in old if one.where not in left})
        return self._kept[host]
