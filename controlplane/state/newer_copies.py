"""Named volumes that autoscaling has created since the backup from which the servers were restored.

Nodes do not report which replica has used a copy, and the servers have no record of it.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, takewhile
from typing import Final

from controlplane.state import events, last_uses, taken_copies
from controlplane.state.identity import RECOVERED
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Event, Node, Service, State
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import NodeStatus

SINCE_COPY_MS: Final = Millis(24 * 3_600_000)
"""Later than this after a recovery, a lost task or an unknown volume has another cause."""
TOLD_MAX: Final = 200
"""Events about copies after one recovery. More are left out: they would push out its own event."""
TOLD_PER_SERVICE_MAX: Final = 10
"""Those of one service; more are left out."""
_KIND: Final = "node.data"


def recovered_at(state: State) -> Millis:
    """The time of the last recovery; 0 if its event was dropped long after."""
    return next((one.at for one in _newest_first(state) if one.kind == RECOVERED), Millis(0))


def _newest_first(state: State) -> Iterator[Event]:
    return chain(reversed(state.events), reversed(state.lasting))


def among(state: State, service: Service, nodes: Iterable[Node]) -> list[NodeName]:
    """Those of the *nodes* with a volume of the service of which the servers know no user."""
    if service.spec.autoscale is None or state.rules < last_uses.LAST_USES_RULES:
        return []
    named = [*last_uses.named(ReplicaKey(*service.key, 1), service.spec.task)]
    users = [one.key for one in _users(state, service)]
    found = [one.name for one in nodes if _is_unrecorded(state, one, named, users)]
    replicas = [one for key in users for one in state.replicas_in(key)] if found else []
    known = {task.node for one in replicas for task in state.tasks_in(one.key)}
    known.update(one.home for one in replicas)
    return [name for name in found if name not in known]


def _is_unrecorded(
    state: State, node: Node, named: list[last_uses.Data], users: list[ServiceKey]
) -> bool:
    there = [one for one in named if one.reported in node.facts.volumes]
    return bool(there) and not (
        any(one.reported in node.volumes_at_recovery for one in there)
        or any(taken_copies.numbers(node.used, one) for one in there)
        or any(last_uses.former_number(node, key) is not None for key in users)
        or any(task.replica.owner in users for task in state.tasks_at(node.name))
    )


def _users(state: State, service: Service) -> Iterator[Service]:
    volumes = {*service.spec.task.local_volumes}
    others = _services(state, service.key.owner)
    return (one for one in others if not volumes.isdisjoint(one.spec.task.local_volumes))


def _services(state: State, app: AppKey) -> Iterator[Service]:
    return (state.services[ServiceKey(*app, name)] for name in state.services_of_app.get(app, ()))


def announce(state: State, stamp: Stamp, old: Node | None, node: Node) -> None:
    """Record an event for each service of which the node reports such a copy for the first time.
    Its replica may have started elsewhere while the node was away."""
    found = [*_newly_reported(state, old, node)] if state.recoveries else []
    seen = old.status_since if old and old.status is not NodeStatus.READY else stamp.now
    if not found or seen - recovered_at(state) > SINCE_COPY_MS:
        return
    since = takewhile(lambda one: one.kind != RECOVERED, _newest_first(state))
    told = [one for one in since if one.kind == _KIND]
    for service, data in found:
        key = service.key
        nodes = [one.node for one in told if (one.environment, one.app, one.service) == key]
        is_enough = len(told) >= TOLD_MAX or len(nodes) >= TOLD_PER_SERVICE_MAX
        if not is_enough and node.name not in nodes and among(state, service, [node]):
            message = (
                f"{node.name} has a copy of {data.words} that the restored servers do not know: a "
                f"replica of {key.app}.{key.service} that was added since the recovery may run "
                "without its data. See `Volumes after a restore` in docs/troubleshooting.md"
            )
            about = events.About(
                environment=key.environment, app=key.app, service=key.service, node=node.name
            )
            events.record(state, stamp, _KIND, message, about)
            told.append(state.events[-1])


def _newly_reported(
    state: State, old: Node | None, node: Node
) -> Iterator[tuple[Service, last_uses.Data]]:
    """The autoscaled services of which the node reports a further volume, each with the first."""
    new = {*node.facts.volumes}.difference(old.facts.volumes if old else ())
    parts = (one.split(".", 2) for one in sorted(new))
    apps = dict.fromkeys(AppKey(one[0], one[1]) for one in parts if one[2:])
    for service in (one for app in apps for one in _services(state, app) if one.spec.autoscale):
        named = last_uses.named(ReplicaKey(*service.key, 1), service.spec.task)
        if data := next((one for one in named if one.reported in new), None):
            yield service, data
