"""Ports of an ingress: a task that starts is not ready before it listens there.

Such a port need not be in the spec of the task, because an ingress changes without a restart.
A task with a health check waits only while it listens at the wrong address, as on loopback, and
only for a port at which an older version has answered meanwhile.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Final, NamedTuple

from controlplane.routing.detours import sharing_network
from controlplane.routing.entry_points import first_port
from controlplane.routing.moved_entry_points import is_served
from controlplane.routing.renumbered import spec_at
from controlplane.state.agent_versions import has_first_agent
from controlplane.state.former_revisions import in_last_done
from controlplane.state.tables import Service, State, Task
from orb.ids import ReplicaKey, ServiceKey
from orb.lifecycle import Desired
from orb.spec import ServiceSpec
from orb.traffic import Ingress
from orb.work import first_tcp_port

REPLICAS_ASKED: Final = 3
"""Replicas at each end of a service in which a task that answers is looked for; an update reaches
one end last. The leader does this every second for each task that starts."""


class Awaited(NamedTuple):
    """The fields `ingress_port` and `ingress_answers` of an assignment."""

    port: int
    answers: bool


NO_PORT: Final = Awaited(0, answers=False)


def awaited_by(state: State, task: Task) -> Awaited:
    """The port for which the task must wait. One that has been ready waits for none, and neither
    does a process, which has only the ports of its spec."""
    if task.ready or task.served_since or task.ended or task.desired is not Desired.RUN:
        return NO_PORT
    service = state.services.get(task.replica.owner)
    node = None if task.node is None else state.nodes.get(task.node)
    if service is None or not node or node.facts.runtime == "process":
        return NO_PORT
    found = _of_ingress(state, service, task) if service.spec.ingress else NO_PORT
    return found if found.port else _of_replaced(state, service, task)


def _of_ingress(state: State, service: Service, task: Task) -> Awaited:
    spec = spec_at(state, service, task.revision)
    if spec.task.healthcheck is not None or spec.task.healthcheck_disabled:
        return NO_PORT
    has_sidecars = any(sharing_network(state, service))  # one may start only when the task is ready
    rule = awaited_rule(spec) or (None if has_sidecars else _checked_before(state, service, spec))
    if rule is None:
        return NO_PORT
    if has_sidecars:
        return Awaited(rule.port, answers=False)
    owners = _owners(state, service, rule)
    return Awaited(rule.port, any(_answers_before(state, one, rule, task) for one in owners))


def _of_replaced(state: State, service: Service, task: Task) -> Awaited:
    """The first port, or else that of an ingress, if the task follows another version. A sidecar
    may use that port on loopback, or serve it. The port is named also if no wait is to begin: the
    agent goes on with one that has begun."""
    others = (one for one in _near(state, service, task) if one.revision != task.revision)
    older = [one for one in others if one.ready or one.served_since]
    if not older or any(sharing_network(state, service)):
        return NO_PORT
    spec = spec_at(state, service, task.revision)
    rule = awaited_rule(spec)
    port = first_port(spec) or (rule.port if rule else 0)
    if not port or spec.task.container.networking.mode not in {"", "bridge"}:
        return NO_PORT
    answers = task.revision == service.revision and any(_answers_at(state, x, port) for x in older)
    return Awaited(port, answers and _is_untried(state, service))


def _is_untried(state: State, service: Service) -> bool:
    """A version that returns may always have listened on loopback."""
    app = state.apps[service.key.owner]
    if state.releases[app.key][app.release].restores:
        return False
    good = in_last_done(state, service)
    return good is None or not good.task.runs_as(service.spec.task)


def _answers_at(state: State, task: Task, port: int) -> bool:
    """If its first port did not answer, it would have a message; not with an agent of 0.1."""
    spec = state.spec_of(task)
    if has_first_agent(state, task.node):
        return False
    if not is_served(state, task) or task.message or spec.healthcheck_disabled:
        return False
    first = first_tcp_port(spec.ports)
    return first == port if first else any(one.container == port for one in task.ports)


def _near(state: State, service: Service, task: Task) -> Iterator[Task]:
    """The tasks of the *service* with the number of that *task*, and those at both ends."""
    numbers = state.replicas_of_service.get(service.key, {})
    ends = (*islice(numbers, REPLICAS_ASKED), *islice(reversed(numbers), REPLICAS_ASKED))
    for number in dict.fromkeys((task.replica.number, *ends)):
        yield from state.tasks_in(ReplicaKey(*service.key, number))


def awaited_rule(spec: ServiceSpec) -> Ingress | None:
    """The first rule with a port that only an ingress names."""
    named = {0, *(port.target for port in spec.task.ports)}
    return next((one for one in spec.ingress if one.port not in named), None)


def _checked_before(state: State, service: Service, spec: ServiceSpec) -> Ingress | None:
    """The rule whose port was the first in the last good release, and is no longer. Other declared
    ports may never open, as that of a console which is switched off."""
    others = [one for one in spec.ingress if one.port not in {0, first_port(spec)}]
    good = in_last_done(state, service) if others else None
    is_checked = good and good.task.healthcheck is None and not good.task.healthcheck_disabled
    former = first_port(good) if good and is_checked else 0
    return next((one for one in others if one.port == former), None)


def _owners(state: State, service: Service, rule: Ingress) -> Iterator[Service]:
    """The service, and those with that host which its release removes or renames."""
    yield service
    app = state.apps[service.key.owner]
    for key in (ServiceKey(*app.key, name) for name in app.outgoing):
        if key in state.hosted.get(rule.host, ()):
            yield state.services[key]


def _answers_before(state: State, service: Service, rule: Ingress, task: Task) -> bool:
    """Whether the *task* replaces one of the *service* that gets the requests of that rule."""
    ports: dict[int, int] = {}
    for other in _near(state, service, task):
        is_replaced = other.revision != task.revision or other.replica == task.replica
        if not (is_replaced and is_served(state, other)):
            continue
        if other.revision not in ports:
            rules = spec_at(state, service, other.revision).ingress
            same = (one.port for one in rules if one.where == rule.where)
            ports[other.revision] = next(same, rule.port)
        port = ports[other.revision]  # 0: its first one
        if any(port in {0, one.container} for one in other.ports):
            return True
    return False
