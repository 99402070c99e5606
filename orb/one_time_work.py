"""Tells one-time tasks from servers by their specs, among the services with `restart: "no"`.

Many Compose files give that policy to all services.
"""

from collections.abc import Iterable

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


def awaited(app: Iterable[ServiceSpec], until: Condition) -> set[str]:
    """The services that others of the *app* wait for with this condition."""
    needs = (each for one in app for each in one.depends_on)
    return {each.service for each in needs if each.condition is until}


def looks_like_work(app: Iterable[ServiceSpec], spec: ServiceSpec) -> bool:
    """Whether it is never restarted, and nothing in the manifest shows that it is a server."""
    task = spec.task
    if spec.restart.condition is not RestartCondition.NONE or task.ports or spec.ingress:
        return False
    is_database = any(has_database(task, one.source, one.target) for one in task.container.mounts)
    is_checked = is_asked_for_health(task) or spec.name in awaited(app, Condition.HEALTHY)
    return not (is_database or is_checked)
