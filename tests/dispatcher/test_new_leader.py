"""A new leader delays the same stops as the old one."""

import pytest

from controlplane.dispatcher.routes import Routes
from controlplane.state import indexes
from controlplane.state.apply import apply
from controlplane.state.commands import DeleteApp, Entry
from controlplane.state.tables import RULES
from orb.lifecycle import TaskState
from orb.spec import Dependency
from tests.dispatcher.test_stop_order import APP, DATA, WEB, following, held, targets
from tests.dispatcher.traffic_scene import move
from tests.factories import NOW, a_service, a_service_spec


@pytest.mark.parametrize(("rules", "waiting"), [(RULES, [DATA]), (2, [])])
def test_a_database_waits_for_a_worker_that_needs_it_through_completed_jobs(
    rules: int, waiting: list[int]
) -> None:
    state, _ = following(web=("seed",))
    state.rules = rules
    for name, needed in {"migrate": "db", "seed": "migrate"}.items():
        spec = a_service_spec(name, depends_on=(Dependency(service=needed),))
        indexes.put_service(state, a_service(name, spec=spec))
    before = Routes(state)
    before.catch_up()
    apply(state, Entry(command=DeleteApp(app=WEB.owner), now=NOW), state.index + 1)
    before.catch_up()
    routes = Routes(state)
    routes.catch_up()
    assert held(state, before) == [DATA]
    assert held(state, routes) == targets(routes)["db"] == waiting
    move(state, APP, state=TaskState.STOPPED)
    routes.catch_up()
    assert held(state, routes) == []
