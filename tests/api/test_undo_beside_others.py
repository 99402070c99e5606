"""An undo of some services must give an app that `apply` would accept."""

import asyncio
from dataclasses import replace

import pytest

from controlplane.api.checks import check_undo
from controlplane.state.commands import UndoRelease
from orb.errors import Conflict
from orb.spec import Dependency, Port
from orb.traffic import Ingress
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.join_histories import SHOP, service
from tests.reconcilers.test_joiners import Real


def joins(name, other):
    return service(f"{name}:{other}", 1)


def waits(name, other):
    return a_service_spec(name, depends_on=(Dependency(service=other),))


def publishes(name, _):
    return a_service_spec(name, task=a_task_spec(ports=(Port(target=80, published=8080),)))


def has_host(name, _):
    return replace(a_service_spec(name), ingress=(Ingress(host="shop.test", port=80),))


@pytest.mark.parametrize(
    ("role", "why"),
    [
        (joins, "services wait for each other: a → b → a"),
        (waits, "services wait for each other: a → b → a"),
        (publishes, "the port 8080/tcp is published twice, by a and b"),
        (has_host, "shop.test/ leads to both a and b"),
    ],
)
def test_a_service_does_not_return_alone_to_a_role_that_another_has_now(role, why):
    toy = Real()
    for name, other in ("ab", "ba"):
        toy.apply_app(role(name, other), a_service_spec(other))
        toy.run(100, step_ms=10_000)
    for names in ((), ("b",), ("a", "b")):
        asyncio.run(check_undo(toy.state, UndoRelease(app=SHOP, services=names)))
    with pytest.raises(Conflict) as refusal:
        asyncio.run(check_undo(toy.state, UndoRelease(app=SHOP, services=("a",))))
    assert refusal.value.message == f"this undo does not fit the services that stay: {why}"
