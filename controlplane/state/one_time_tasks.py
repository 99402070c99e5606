"""Tells one-time tasks from servers, among the services with `restart: "no"`.

Many Compose files give that policy to all services. Their servers must come back after the loss of
a node, but an import must not run twice.
"""

from collections.abc import Collection

from controlplane.state.tables import Task
from orb.colocation import joined_by
from orb.data_folders import has_database
from orb.spec import Condition, RestartCondition, ServiceSpec, TaskSpec
from orb.work import first_tcp_port


def is_asked_for_health(spec: TaskSpec) -> bool:
    """Whether readiness means more than a running process: a health check or a TCP port."""
    if spec.healthcheck_disabled:
        return False
    if spec.healthcheck is not None:
        return spec.healthcheck.test[:1] != ("NONE",)
    return first_tcp_port(spec.ports) is not None


def awaited(app: Collection[ServiceSpec], until: Condition) -> set[str]:
    """The services that others of the *app* wait for with this condition."""
    needs = (each for one in app for each in one.depends_on)
    return {each.service for each in needs if each.condition is until}


def looks_like_work(app: Collection[ServiceSpec], spec: ServiceSpec) -> bool:
    """Whether it is never restarted, and nothing in the manifest shows that it is a server."""
    task = spec.task
    if spec.restart.condition is not RestartCondition.NONE or task.ports or spec.ingress:
        return False
    is_database = any(has_database(task, one.source, one.target) for one in task.container.mounts)
    is_checked = is_asked_for_health(task) or spec.name in awaited(app, Condition.HEALTHY)
    return not (is_database or is_checked)


def is_tied(app: Collection[ServiceSpec], spec: ServiceSpec) -> bool:
    """Whether it belongs to each node or to another container, and so returns with them. In the
    network of its node, the agent cannot tell whether it listens."""
    container = spec.task.container
    if spec.is_global or container.networking.mode == "host" or joined_by(container):
        return True
    return any(spec.name in joined_by(one.task.container) for one in app)


def may_listen(task: Task) -> bool:
    """Whether its agent has found ports, and has not ruled out that it uses them."""
    return bool(task.ports) and not task.ports_unused
