"""Servers never run two tasks of a database on its bound folder, whatever a client has sent."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from controlplane.state.commands import RestartServices
from orb.ids import AppKey, Millis
from orb.spec import Mode, ServiceSpec, UpdateConfig, UpdateOrder
from orb.traffic import RolloutSpec
from tests.factories import a_service_spec
from tests.reconcilers.test_database_folders import FILES
from tests.reconcilers.test_joiners import Real

CANARY = RolloutSpec(steps=(10, 100), bake_ms=Millis(2_000))


def db(image: str = "postgres:1", name: str = "db") -> ServiceSpec:
    update = UpdateConfig(order=UpdateOrder.START_FIRST)
    return a_service_spec(name, replicas=1, image=image, mounts=(FILES,), update=update)


CHANGES: dict[str, Callable[[Real], object]] = {
    "restart": lambda toy: toy.do(RestartServices(app=AppKey("default", "shop"), services=("db",))),
    "update": lambda toy: toy.apply_app(db("postgres:2")),
    "steps": lambda toy: toy.apply_app(replace(db("postgres:2"), rollout=CANARY)),
    "global": lambda toy: toy.apply_app(replace(db("postgres:2"), mode=Mode.GLOBAL)),
    "rename": lambda toy: toy.apply_app(db(name="store")),
}


@pytest.mark.parametrize("change", CHANGES)
def test_its_old_task_ends_before_the_next_one_starts(change: str) -> None:
    toy = Real(nodes=1, stops_slowly=True)
    toy.apply_app(db())
    toy.run(60, step_ms=2_000)
    CHANGES[change](toy)
    most = 0
    for _ in range(40):
        toy.run(1, step_ms=1_000)
        most = max(most, sum(line.endswith("RUNNING") for line in toy.living()))
    assert (most, [line.split()[1:] for line in toy.living()]) == (1, [["r2", "RUNNING"]])
