"""Finds the ports of ingress rules at which containers listen, if nothing exposes them.

`open_ports` takes neither high ports, which may be random, nor those of a container in the node's
network, which may belong to any program. The route of the service tells which ones are meant. It
can change while a task runs, unlike the assignment.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final, Protocol

from agent.runtime.base import Running
from agent.runtime.containers.body import LABEL_REPLICA
from orb.ids import ServiceKey
from orb.routes import Route

OF_THE_PROXY: Final = frozenset({80, 443})
"""In the node's network, requests for these ports could return to the proxy without end."""

Routes = Callable[[ServiceKey], Route | None]


class Listeners(Protocol):
    """Reads the sockets of containers."""

    def all_listening(self, pid: int, container: str) -> frozenset[int]:
        """All TCP ports at which others can reach the network of a container."""
        ...

    def own_listening(self, pid: int, container: str, ports: Collection[int]) -> frozenset[int]:
        """Those of the *ports* at which a process of the container listens."""
        ...

    def forget(self, container: str) -> None:
        """Release the resources for a container."""
        ...


@dataclass(frozen=True, slots=True)
class _Known:
    """A running container, and the ports found at the last check."""

    pid: int
    service: ServiceKey
    is_on_node: bool
    skipped: frozenset[int]
    found: frozenset[int]


class IngressPorts:
    """The ports of one node's containers that *routes* need. A port stays for as long as it is
    open: in a release that changes the rule, older tasks get requests at the former one."""

    def __init__(self, routes: Routes, sockets: Listeners) -> None:
        self._routes, self._sockets = routes, sockets
        self._known: dict[str, _Known] = {}

    @property
    def have_changed(self) -> bool:
        """Whether `look` would find other ports."""
        return any(self._open(name, one) != one.found for name, one in self._known.items())

    def keep(self, containers: Collection[str]) -> None:
        """Drop all other containers."""
        for gone in self._known.keys() - containers:
            self._forget(gone)

    def look(self, inspected: Mapping[str, Any], running: Running) -> frozenset[int]:
        """The ports that the task does not have yet."""
        identity = running.container_id
        words = (inspected["Config"].get("Labels") or {}).get(LABEL_REPLICA, "").split("/")
        if not running.running or len(words) != 4:
            self._forget(identity)
            return frozenset()
        pid, service = int(inspected["State"]["Pid"]), ServiceKey(*words[:3])
        skipped = frozenset(port.container for port in running.ports if port.protocol == "tcp")
        skipped |= OF_THE_PROXY if is_on_node(inspected) else frozenset()
        known = self._known.get(identity)
        before = known.found if known else self._reported(service, running)
        known = _Known(pid, service, is_on_node(inspected), skipped, before)
        found = self._open(identity, known)
        self._known[identity] = replace(known, found=found)
        return found

    def _reported(self, service: ServiceKey, running: Running) -> frozenset[int]:
        """The ports of the task before the agent has restarted."""
        route = self._routes(service)
        own = (one for one in (route.targets if route else ()) if one.task == running.task)
        return frozenset(port.container for one in own for port in one.ports)

    def _open(self, identity: str, known: _Known) -> frozenset[int]:
        route = self._routes(known.service)
        wanted = known.found.union(rule.target for rule in (route.rules if route else ()))
        wanted -= known.skipped
        if wanted and known.is_on_node:
            # The rule may be of a release that has no permission for the node's network.
            return self._sockets.own_listening(known.pid, identity, wanted)
        return wanted and wanted & self._sockets.all_listening(known.pid, identity)

    def _forget(self, identity: str) -> None:
        self._known.pop(identity, None)
        self._sockets.forget(identity)


def is_on_node(inspected: Mapping[str, Any]) -> bool:
    """Whether a container uses the network of its node."""
    return bool(inspected["HostConfig"]["NetworkMode"] == "host")
