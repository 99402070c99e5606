"""The two apps that are compared, and the result."""

from collections.abc import Sequence
from typing import NamedTuple

from controlplane.state.tables import State
from orb.ids import AppKey, ServiceKey
from orb.spec import ServiceSpec


class Side(NamedTuple):
    """An app with the services that it has or would get."""

    key: AppKey
    services: Sequence[ServiceSpec]
    have_run: frozenset[str] = frozenset()
    """The services that have been on a node: they keep their data without replicas."""

    def named(self, service: ServiceSpec) -> str:
        """`shop.db in prod`."""
        return f"{self.key.app}.{service.name} in {self.key.environment}"


class Overlap(NamedTuple):
    """Something that both apps would use."""

    what: str
    remedy: str
    is_refused: bool
    """Otherwise it may be meant, and gets a warning."""


def as_it_runs(state: State, app: AppKey) -> Side:
    """The app with its services, also those that are being removed."""
    keys = [ServiceKey(*app, name) for name in sorted(state.services_of_app.get(app, ()))]
    have_run = frozenset(key.service for key in keys if _was_placed(state, key))
    return Side(app, [state.services[key].spec for key in keys], have_run)


def _was_placed(state: State, key: ServiceKey) -> bool:
    return any(task.node for one in state.replicas_in(key) for task in state.tasks_in(one.key))
