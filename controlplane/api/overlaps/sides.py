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


class Overlap(NamedTuple):
    """Something that both apps would use."""

    what: str
    remedy: str
    is_refused: bool
    """Otherwise it may be meant, and gets a warning."""


def named(app: AppKey, service: str) -> str:
    """`shop.db in prod`."""
    return f"{app.app}.{service} in {app.environment}"


def as_it_runs(state: State, app: AppKey) -> Side:
    """The app with its services, also those that are being removed."""
    keys = [ServiceKey(*app, name) for name in sorted(state.services_of_app.get(app, ()))]
    return Side(app, [state.services[key].spec for key in keys])
