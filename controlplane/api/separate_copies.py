"""Finds replicas that should share a local volume, but use its copies on different nodes.

It compares where tasks run, so the cause does not matter. Only a person can merge the data.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from controlplane.api.look import Filter, Look
from controlplane.api.nodes import listed
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.tables import Service, State
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.spec import DEFAULT_ENVIRONMENT, Mount


class _User(NamedTuple):
    """A replica, the node whose copy it uses, and the number of replicas of its service."""

    key: ReplicaKey
    node: NodeName
    replicas: int

    def __str__(self) -> str:
        return f"{self.key.name} on {self.node}"


def problems(look: Look, wanted: Filter) -> Iterator[str]:
    """One line for each such volume."""
    state = look.state
    for app in filter(state.ties.__contains__, wanted.apps(state)):
        where = "" if app.environment == DEFAULT_ENVIRONMENT else f" in {app.environment}"
        for volume, services in _shared_volumes(state, app):
            if pairs := list(_apart([one for each in services for one in _users(state, each)])):
                yield f"{app.app}{where}: {_words(volume, pairs)}"


def _shared_volumes(state: State, app: AppKey) -> Iterator[tuple[str, list[Service]]]:
    """The volumes that several services mount, and at least one may write to."""
    found: dict[str, dict[str, Service]] = {}
    written: set[str] = set()
    for name in state.ties[app].shares:
        service = state.services[ServiceKey(*app, name)]
        mounts = () if is_outgoing(state, service.key) else service.spec.task.container.mounts
        for mount in filter(_differs_by_node, mounts):
            found.setdefault(mount.source, {})[name] = service
            if not mount.read_only:
                written.add(mount.source)
    return ((one, [*found[one].values()]) for one in sorted(written) if len(found[one]) > 1)


def _differs_by_node(mount: Mount) -> bool:
    """An external volume, or one that binds a folder, may be on a file server."""
    volume = mount.volume
    is_unknown = volume and (volume.external or "bind" in volume.driver_opts.get("o", ""))
    return mount.is_local and not is_unknown


def _users(state: State, service: Service) -> Iterator[_User]:
    """Its replicas that have a node in the newest version, also between two runs. An update may
    still move the others."""
    for replica in state.replicas_in(service.key):
        tasks = state.tasks_in(replica.key) if replica.key.number <= service.spec.replicas else ()
        for task in reversed(tasks):
            stays = task.revision == service.revision and (task.wanted or task.node == replica.home)
            if stays and task.node is not None and task.node in state.nodes:
                yield _User(replica.key, task.node, service.spec.replicas)
                break


def _apart(users: Sequence[_User]) -> Iterator[tuple[_User, _User]]:
    """Each user with a partner on another node, paired as in `orb.colocation`. One stands for all
    with the same numbers, because hundreds of services may share a volume. Of a service with fewer
    replicas, any will do unless that leaves one alone: scaling changes the pairs, but moves no
    data."""
    places = {(one.replicas, one.node) for one in users}
    firsts: dict[int, dict[int, _User]] = {}
    for user in sorted(users, key=lambda one: (one.replicas, one.key)):
        for count, numbered in firsts.items():
            partner = numbered.get((user.key.number - 1) % count + 1)
            if partner is None or partner.node == user.node:
                continue
            has_another = count < user.replicas and (count, user.node) in places
            is_left_alone = user.key.number <= count and (user.replicas, partner.node) not in places
            if is_left_alone or not has_another:
                yield user, partner
                break
        firsts.setdefault(user.replicas, {}).setdefault(user.key.number, user)


def _words(volume: str, pairs: Sequence[tuple[_User, _User]]) -> str:
    partner = pairs[0][1]
    names = [str(user) for user, other in pairs if other == partner]
    more = f" (and {len(pairs) - len(names)} more like this)" if len(names) < len(pairs) else ""
    return (
        f"{partner} does not share volume {volume} with {listed(names)}{more}: each node has its "
        'own copy, with other data. Delete none; see "Separate copies" in docs/compose.md to keep '
        "or merge them"
    )
