"""Checks that users have what they requested after a period without faults."""

import re
from collections.abc import Container, Iterator, Mapping
from itertools import combinations

from controlplane.api.look import Filter, Look
from controlplane.api.status import status
from controlplane.raft.log import LogStatus, Role
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import data_home
from controlplane.state.scaling import all_in_force
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Release, Service, State, Task
from orb.cluster import StatusView
from orb.ids import AppKey, NodeName, ServerName, ServiceKey
from orb.lifecycle import Desired, NodeStatus, ReleaseStatus, TaskState
from orb.spec import AppSpec, ServiceSpec
from tests.simulation.agents import Agent
from tests.simulation.checks import may_finish
from tests.simulation.control import Control
from tests.simulation.ended_servers import ended_tasks, has_paused_by_ending
from tests.simulation.features import ENDING, kind_of, may_end
from tests.simulation.fitting import fits_nowhere
from tests.simulation.people import ENVIRONMENT
from tests.simulation.placements import ends_in_vain, has_room, lacks_ports, waits_for_data


def bound_to_fail(state: State) -> Iterator[tuple[AppKey, int]]:
    """The rolling releases that must miss a short deadline: a new task fits on no node. After their
    rollback, the state no longer shows that."""
    for service, task, release in _with_short_deadlines(state):
        if task.revision != service.revision and fits_nowhere(state, service, task):
            yield release


def kept_from_data(state: State) -> Iterator[tuple[AppKey, int]]:
    """The same for waiting tasks whose constraints exclude the node with their data."""
    for _, task, release in _with_short_deadlines(state):
        home = None if task.node else data_home(state, task.replica)
        if home and not Suitability(state.nodes).suits(state.spec_of(task).placement, home):
            yield release


def with_lost_work(state: State) -> Iterator[tuple[AppKey, int]]:
    """The rolling releases that must fail: one of their tasks was lost, and must not run twice."""
    for task in (one for one in state.tasks.values() if one.abandoned):
        app = state.apps.get(task.replica.owner.owner)
        if app is not None and task.revision == app.release:
            release = state.releases[app.key][app.release]
            if release.status is ReleaseStatus.ROLLING:
                yield app.key, app.release


def _with_short_deadlines(state: State) -> Iterator[tuple[Service, Task, tuple[AppKey, int]]]:
    """The wanted tasks of such services in rolling releases."""
    for task in state.tasks.values():
        service = state.services.get(task.replica.owner)
        if service is None or service.spec.rollout is None or not service.spec.rollout.deadline_ms:
            continue
        app = state.apps[service.key.owner]
        if task.wanted and state.releases[app.key][app.release].status is ReleaseStatus.ROLLING:
            yield service, task, (app.key, app.release)


def unfulfilled(
    state: State, wishes: Mapping[str, AppSpec], failing: Container[tuple[AppKey, int]]
) -> Iterator[str]:
    """Apps that are not in the desired state, without an excuse. The *failing* releases may have
    been rolled back."""
    for name, wish in wishes.items():
        app = state.apps.get(AppKey(ENVIRONMENT, name))
        if app is None:
            yield f"{name} is gone"
            continue
        release = state.releases[app.key][app.release]
        if not is_excused(state, app.key):
            if release.status is not ReleaseStatus.DONE:
                status = release.status.name
                yield f"release {release.number} of {name} is {status}: {release.message}"
            if app.outgoing:
                yield f"{name} still has {', '.join(app.outgoing)}"
        if release.automatic and (app.key, release.number - 1) in failing:
            continue
        could_not_return = release.automatic and release.status is ReleaseStatus.PAUSED
        if not (could_not_return and is_excused(state, app.key)) and not _ended(state, release):
            yield from _not_as_declared(state, wish, release)


def _ended(state: State, rollback: Release) -> bool:
    """Whether the release before a rollback failed because a program had ended, whose service an
    earlier release kept running; see `ends_in_vain`."""
    releases = state.releases[rollback.app]
    failed = releases.get(rollback.number - 1) if rollback.automatic else None
    if failed is None or not failed.failed_replica:
        return False
    culprit = failed.failed_replica.partition("/")[0]
    return any(
        each.name == culprit and each.may_finish and kind_of(each) in ENDING
        for each in failed.spec.services
    )


def _has_volume_out_of_reach(state: State, app: AppSpec, spec: ServiceSpec) -> bool:
    """Whether only nodes that are down have one of the service's volumes."""
    for mount in spec.task.container.mounts:
        name = f"{ENVIRONMENT}.{app.name}.{mount.source}"
        having = {node.status for node in state.nodes.values() if name in node.facts.volumes}
        if having == {NodeStatus.DOWN}:
            return True
    return False


def _not_as_declared(state: State, wish: AppSpec, release: Release) -> Iterator[str]:
    """Differences from the declared app. A rollback may have removed a new service for whose
    replicas there is too little room or whose volume is out of reach, or an image whose replicas
    cannot all have their port."""
    for spec in wish.services:
        name = f"{wish.name}.{spec.name}"
        service = state.services.get(ServiceKey(ENVIRONMENT, wish.name, spec.name))
        if service is None:
            could_start = has_room(state, spec) and not _has_volume_out_of_reach(state, wish, spec)
            if not release.automatic or could_start:
                yield f"{name} is gone"
            continue
        found, wanted = service.spec, spec.task.container.image
        if found.task.container.image != wanted and not (
            release.automatic and lacks_ports(state, spec)
        ):
            image = found.task.container.image
            yield f"{name} is {image}, not {wanted}: {release.reason}"
        if (
            found.replicas
            != all_in_force(state, service.key.owner, wish.services)[spec.name].replicas
        ):
            yield f"{name} has {found.replicas} replicas, not {spec.replicas}"


def is_excused(state: State, app: AppKey) -> bool:
    """Whether a task or its successor fits on no node, its node is off, or a fault has ended it for
    good; or a service waits for data of another one that is held up in this way."""
    mine = [state.services[ServiceKey(*app, name)] for name in state.services_of_app.get(app, ())]
    if any(each.opened != each.revision and waits_for_data(state, each) for each in mine):
        return True
    if any(ends_in_vain(state, each) or has_paused_by_ending(state, each) for each in mine):
        return True
    for task in state.tasks.values():
        if task.replica.owner.owner == app and task.wanted:
            node = state.nodes.get(task.node) if task.node else None
            service = state.services.get(task.replica.owner)
            if node is None or node.status is not NodeStatus.READY:
                return True
            if service is None:
                continue
            if fits_nowhere(state, service, task) or may_finish(state, service, task):
                return True
    ended = {TaskState.FAILED, TaskState.LOST}
    return any(
        task.state in ended
        for service in state.services.values()
        if service.key.owner == app and (may_end(service.spec) or service.spec.restart.attempts_max)
        for replica in state.replicas_in(service.key)
        for task in state.tasks_in(replica.key)
    )


def look_at(control: Control) -> StatusView:
    """The output of `orbctl status`."""
    agreement = LogStatus(
        role=Role.LEADER,
        leader=ServerName("s1"),
        term=1,
        committed=1,
        applied=1,
        quorum=True,
        members=(),
    )
    return status(
        Look(state=control.state, agreement=agreement, now=control.now, pending=control.pending),
        Filter(),
    )


def untrue(control: Control, agents: Mapping[NodeName, Agent]) -> Iterator[str]:
    """Statements of `orbctl status` that are wrong."""
    state, view = control.state, look_at(control)
    running = _running(state, agents)
    if view.services["running"] != running:
        yield f"status says that {view.services['running']} replicas run; {running} do"
    is_well = all(node.status is NodeStatus.READY for node in state.nodes.values())
    is_served = all(task.ready for task in state.tasks.values() if task.wanted)
    if is_well and is_served and not any(is_excused(state, app) for app in state.apps):
        of_copies = [one for one in view.problems if " does not share volume " in one]
        others = [one for one in view.problems if one not in of_copies]
        if len(others) != _global_without_node(state) + _ended_servers(state):
            yield from (f"status complains: {problem}" for problem in others)
        yield from _untrue_of_copies(state, of_copies)


def _untrue_of_copies(state: State, problems: list[str]) -> Iterator[str]:
    """`status` may name only split volumes, and must if all replicas of two users run."""
    unexplained = problems
    for volume, users in _split_volumes(state):
        app = users[0].key.app
        pattern = rf"{re.escape(app)}[: ].* share volume {re.escape(volume)} with "
        named = [one for one in problems if re.match(pattern, one)]
        unexplained = [one for one in unexplained if one not in named]
        if not named and all(_runs_in_full(state, one) for one in users):
            yield f"status is silent about the copies of volume {volume} of {app}"
    yield from (f"status complains: {problem}" for problem in unexplained)


def _runs_in_full(state: State, service: Service) -> bool:
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    revisions = [task.revision for task in tasks if task.wanted]
    is_complete = revisions == [service.revision] * service.spec.replicas
    return is_complete and not is_outgoing(state, service.key)


def _split_volumes(state: State) -> Iterator[tuple[str, tuple[Service, Service]]]:
    """The volumes of which two services use different copies, with these services."""
    replicated = (one for one in state.services.values() if not one.spec.is_global)
    for one, other in combinations(replicated, 2):
        if one.key.owner != other.key.owner:
            continue
        here, there = _last_nodes(state, one), _last_nodes(state, other)
        is_paired = one.spec.replicas == other.spec.replicas
        differ = here != there if is_paired else {*here.values()} != {*there.values()}
        for mount in one.spec.task.container.mounts if here and there and differ else ():
            is_external = mount.volume and mount.volume.external
            if mount.source in other.spec.task.local_volumes and not is_external:
                yield mount.source, (one, other)


def _last_nodes(state: State, service: Service) -> dict[int, NodeName]:
    """Where each replica runs the newest version, or else has last run it, by its number."""
    return {
        replica.key.number: task.node
        for replica in state.replicas_in(service.key)
        if replica.key.number <= service.spec.replicas
        for task in sorted(state.tasks_in(replica.key), key=lambda task: task.wanted)
        if task.node and task.node in state.nodes and task.revision == service.revision
    }


def _global_without_node(state: State) -> int:
    """The number of global services whose constraints no node satisfies; `status` names each."""
    suitability = Suitability(state.nodes)
    return sum(
        not any(suitability.suits(spec.task.placement, node) for node in state.nodes)
        for spec in (service.spec for service in state.services.values())
        if spec.is_global and not spec.is_job
    )


def _ended_servers(state: State) -> int:
    """The number of services with requests and `on-failure` whose program ends; `status` names
    each, unless it is a job or others wait for it."""
    return sum(bool(ended_tasks(state, service)) for service in state.services.values())


def _running(state: State, agents: Mapping[NodeName, Agent]) -> int:
    replicas = {
        container.assignment.replica: None
        for agent in agents.values()
        if agent.up
        for container in agent.containers.values()
        if container.running and container.desired is Desired.RUN
    }
    return sum(not is_outgoing(state, key.owner) for key in replicas)
