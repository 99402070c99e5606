"""Named volumes that autoscaling has created since the backup from which the servers were restored.

Nodes do not report which replica has used a copy, and the servers have no record of it.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Final

from controlplane.state import events, last_uses, taken_copies
from controlplane.state.identity import RECOVERED
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Node, Service, State
from orb.ids import AppKey, Millis, ReplicaKey, ServiceKey

SINCE_COPY_MS: Final = Millis(24 * 3_600_000)
"""Later than this after a recovery, a lost task or an unknown volume has another cause."""


def recovered_at(state: State) -> Millis:
    """The time of the last recovery; 0 if its event was dropped long after."""
    found = chain(reversed(state.events), reversed(state.lasting))
    return next((one.at for one in found if one.kind == RECOVERED), Millis(0))


def is_on(state: State, service: Service, node: Node) -> bool:
    """Whether the node has a volume of the service of which the servers know no user."""
    if service.spec.autoscale is None or state.rules < last_uses.LAST_USES_RULES:
        return False
    named = last_uses.named(ReplicaKey(*service.key, 1), service.spec.task)
    there = [one for one in named if one.reported in node.facts.volumes]
    if not there or any(one.reported in node.volumes_at_recovery for one in there):
        return False
    if any(taken_copies.numbers(node.used, one) for one in there):
        return False
    return not any(_has_been_on(state, one, node) for one in _users(state, service))


def _users(state: State, service: Service) -> Iterator[Service]:
    volumes = {*service.spec.task.local_volumes}
    others = _services(state, service.key.owner)
    return (one for one in others if not volumes.isdisjoint(one.spec.task.local_volumes))


def _services(state: State, app: AppKey) -> Iterator[Service]:
    return (state.services[ServiceKey(*app, name)] for name in state.services_of_app.get(app, ()))


def _has_been_on(state: State, service: Service, node: Node) -> bool:
    return last_uses.former_number(node, service.key) is not None or any(
        one.home == node.name or any(task.node == node.name for task in state.tasks_in(one.key))
        for one in state.replicas_in(service.key)
    )


def announce(state: State, stamp: Stamp, old: Node | None, node: Node) -> None:
    """Record an event for each service of which the node reports such a copy for the first time.
    Its replica may have started elsewhere while the node was away."""
    if not state.recoveries:
        return
    new = {*node.facts.volumes}.difference(old.facts.volumes if old else ())
    parts = (one.split(".", 2) for one in sorted(new))
    apps = dict.fromkeys(AppKey(one[0], one[1]) for one in parts if one[2:])
    for service in (one for app in apps for one in _services(state, app)):
        key = service.key
        named = last_uses.named(ReplicaKey(*key, 1), service.spec.task)
        data = next((one for one in named if one.reported in new), None)
        if data is not None and is_on(state, service, node):
            told = (
                f"{node.name} has a copy of {data.words} that the restored servers do not know: a "
                f"replica of {key.app}.{key.service} that was added since the recovery may run "
                "without its data. See `Volumes after a restore` in docs/troubleshooting.md"
            )
            about = events.About(
                environment=key.environment, app=key.app, service=key.service, node=node.name
            )
            events.record(state, stamp, "node.data", told, about)
