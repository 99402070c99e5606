"""A release of a large app takes a time that grows with its services, not with their square."""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace

import pytest

from controlplane.reconcilers.data_moves import DataMoves
from controlplane.reconcilers.survey import look
from controlplane.state import claims
from controlplane.state.tables import Service, State
from controlplane.state.view import View
from orb import colocation
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec, Port, ServiceSpec
from tests.factories import (
    a_service,
    a_service_spec,
    a_state_with,
    a_task_spec,
    a_volume,
    an_app_spec,
)
from tests.reconcilers.settling import Toy
from tests.state.test_rollouts import declare

SERVICES = 20


class _Counted(dict[ServiceKey, int]):
    """Counts how often a route is marked as changed."""

    marked: Counter[ServiceKey]

    def __setitem__(self, key: ServiceKey, value: int) -> None:
        self.marked[key] += 1
        super().__setitem__(key, value)


class _Unread(AppSpec):
    """A spec that is not to be looked at."""

    @property
    def services(self) -> tuple[ServiceSpec, ...]:
        raise AssertionError("all services are looked at for one that has its ports")


def an_app(prefix: str) -> AppSpec:
    return an_app_spec(*(a_service_spec(f"{prefix}{number:02}") for number in range(SERVICES)))


def test_a_release_that_renames_all_services_marks_each_route_a_few_times() -> None:
    state = State()
    declare(state, an_app("a"))
    state.routed_at = counted = _Counted(state.routed_at)
    counted.marked = Counter()
    declare(state, an_app("b"))
    assert max(counted.marked.values()) <= 5


def test_only_who_gets_a_port_looks_at_those_of_all_services() -> None:
    task = a_task_spec(ports=(Port(target=80, published=0),))
    service = replace(a_service(spec=a_service_spec(task=task)), chosen={"80/tcp": 30_005})
    unread = object.__new__(_Unread)
    assert claims.choose(a_state_with(service), service, unread) == {"80/tcp": 30_005}


def sharing(volume: str, image: str = "app:v1") -> list[ServiceSpec]:
    """Services that all mount one volume."""
    volumes = (a_volume(volume),)
    return [
        a_service_spec(f"s{number:02}", replicas=2, image=image, mounts=volumes)
        for number in range(SERVICES)
    ]


def test_services_that_share_a_volume_are_connected_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise each deployment of 250 such services took seconds on all servers."""
    searches: list[object] = []
    search = colocation._closure
    monkeypatch.setattr(
        colocation, "_closure", lambda start, near: searches.append(start) or search(start, near)
    )
    ties = colocation.ties_of(sharing("data"))
    assert ties is not None
    for name in ties.counts:
        assert len(ties.related_services(name)) == SERVICES
        assert len(ties.group(name, 2)) == len(ties.sharing(name, 2)) + 1 == SERVICES
    assert searches == ["s00", ("s00", 2), ("s00", 2)]


def test_services_that_exchange_data_are_found_once() -> None:
    """A release that gave 120 services another shared volume blocked the leader for 12 s."""
    toy = Toy(nodes=1)
    toy.apply_app(*sharing("old"), a_service_spec("db", replicas=1, mounts=(a_volume("new"),)))
    toy.run(5)
    toy.apply_app(*sharing("new"), a_service_spec("db", replicas=1, mounts=(a_volume("old"),)))
    survey = look(View(state=toy.state), toy.now)
    questions: list[object] = []

    def data_users(app: AppKey, data: Iterable[str]) -> Iterator[Service]:
        questions.append(data)
        return survey.data_users(app, data)

    moves = DataMoves(toy.state, survey.reached, data_users)
    found = [moves.exchanging(service) for service in toy.state.services.values()]
    assert [len(services) for services in found] == [SERVICES + 1] * (SERVICES + 1)
    assert len(questions) <= 2 * (SERVICES + 1)
