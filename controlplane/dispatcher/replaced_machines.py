"""Finds what a node has lost because another machine has taken its place, or its own has
returned to a snapshot. Pure functions."""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from controlplane.dispatcher.callers import Claim
from controlplane.state.former_folders import unnamed
from controlplane.state.homes import tracked_volumes
from controlplane.state.last_uses import former_number
from controlplane.state.records import volume_of
from controlplane.state.tables import Node, State
from orb.data_folders import main_folders
from orb.host_paths import is_everywhere
from orb.ids import NodeName, ReplicaKey
from orb.lifecycle import TaskState
from orb.spec import Mount
from orb.volumes import binds_data, keeps_data, nameless
from orb.work import NodeFacts, Report

REPLACED: Final = "its machine was replaced"


def ended_tasks(state: State, node: NodeName, now: Claim, known: Iterable[Report]) -> list[Report]:
    """The ends of the tasks that ran on the former machine. *known* are those that the agent of the
    present one reports."""
    before = _before(state, node)
    if not now.has_other_folder(before) or now.has_booted_with(before):
        return []  # containers outlive the folder of their agent
    there = {report.task for report in known}
    return [
        Report(task=task.id, state=TaskState.FAILED, message=REPLACED, unseen=True)
        for task in state.tasks_at(node)
        if task.wanted and task.state is TaskState.RUNNING and task.id not in there
    ]


def lost_volumes(state: State, facts: NodeFacts, now: Claim) -> tuple[str, ...]:
    """The volumes that had data on this node and that the machine does not have. An agent with the
    same folder may not remember them either: that folder returns to a snapshot with its machine."""
    known = state.nodes.get(facts.name)
    had = set(() if known is None else known.facts.volumes)
    if known is None or now.has_other_folder(_before(state, facts.name)):
        had.update(_needed(state, facts.name), _recorded(state, known) if known else ())
    return tuple(sorted(had.difference(facts.volumes)))


def paths_in_doubt(state: State, facts: NodeFacts, now: Claim) -> tuple[str, ...]:
    """The bound folders in which replicas have had data on this node, if its machine may lack
    them: it has another folder of the agent, or has lost volumes."""
    known = state.nodes.get(facts.name)
    if known is None:
        return ()
    is_other = now.has_other_folder(_before(state, facts.name))
    if not is_other and set(known.facts.volumes) <= set(facts.volumes):
        return ()
    owners = {one.key.owner for one in state.replicas.values() if one.bound == facts.name}
    specs = (state.services[owner].spec for owner in owners if owner in state.services)
    tasks = [spec.task for spec in specs if not spec.is_global]
    created = {one.source for task in tasks for one in task.container.mounts if _may_have_data(one)}
    created.update(one.path for one in known.unused_folders)  # as of an app that is down
    # With `create_host_path: false`, a database would still start on an empty mount point.
    return tuple(sorted(created.union(*map(main_folders, tasks))))


def _may_have_data(mount: Mount) -> bool:
    """Whether it is a bound folder that a node would create, and not one for temporary files."""
    is_created = mount.create_host_path and not is_everywhere(mount.source)
    return is_created and binds_data(mount.source, mount.target) and keeps_data(mount.target)


def _before(state: State, node: NodeName) -> Claim:
    known = state.nodes.get(node)
    return Claim(known.facts.machine, known.facts.address) if known is not None else Claim("", "")


def _needed(state: State, node: NodeName) -> Iterator[str]:
    """The volumes of replicas that return to the node because of their data. An earlier machine may
    have lost them already."""
    unplaced = (state.tasks[task] for task in state.unplaced)
    for task in chain(state.tasks_at(node), unplaced):
        replica, service = state.replicas.get(task.replica), state.services.get(task.replica.owner)
        if replica is None or service is None or service.spec.is_global:
            continue  # tasks of a deleted service may still stop
        if replica.home == node and not replica.home_since:
            yield from tracked_volumes(service.key, state.spec_of(task))


def _recorded(state: State, node: Node) -> Iterator[str]:
    """The volumes that replicas have last used on the node, also of services that are stopped or
    deleted. Its last agent may not have reported them any more."""
    yield from filter(None, (volume_of(use.key) for use in node.used))
    for service in (one for one in state.services.values() if one.spec.is_global):
        if (number := former_number(node, service.key)) is not None:
            key = ReplicaKey(*service.key, number)
            ran = [one for one in state.tasks_in(key) if one.node == node.name and one.started_at]
            spec = state.spec_of(ran[-1]) if ran else service.spec.task
            yield from tracked_volumes(service.key, spec)
            app = f"{key.environment}.{key.app}"
            yield from (f"{app}.{nameless(key, folder)}" for folder in unnamed(service))
