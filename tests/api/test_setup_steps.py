"""`plan` and `apply` say if a setup step can call the old container of a service."""

from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from controlplane.api.plan import Plans
from controlplane.state.tables import Task
from orb.clock import SystemClock
from orb.lifecycle import TaskState
from orb.spec import (
    Condition,
    Dependency,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from orb.work import Report
from tests.api.test_majorities import Server
from tests.factories import a_service_spec, a_task_spec, an_app_spec
from tests.reconcilers.test_joiners import Real

WARNING = (
    "warning: seed can call the old container of api, which serves until the new one is ready. "
    "If it must reach the new one, wait for api with `condition: service_healthy`, or give api "
    "`order: stop-first` in `deploy.update_config`"
)
API = a_service_spec("api", replicas=1)
STARTED = Dependency(service="api")
HEALTHY = replace(STARTED, condition=Condition.HEALTHY)
ONCE = RestartPolicy(condition=RestartCondition.NONE)
SEED = a_service_spec("seed", replicas=1, restart=ONCE, depends_on=(STARTED,))
FOLLOWER = replace(SEED, depends_on=(replace(STARTED, restart=True),))
WORKER = replace(SEED, name="worker")
WEB = a_service_spec("web", replicas=1, depends_on=(HEALTHY,))
AFTER_WEB = replace(SEED, depends_on=(STARTED, Dependency(service="web")))
SEEDS = [replace(SEED, name=f"seed{letter}") for letter in "abcdefghijkl"]
TEN = [WARNING.replace("seed", one.name) for one in SEEDS[:10]]
MORE = "warning: more setup steps or dependencies have the same problem"
STOPS_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


def v2(*services: ServiceSpec) -> list[ServiceSpec]:
    return [replace(one, task=a_task_spec(image="app:v2")) for one in services]


def only_the_seed_ends(task: Task) -> Report | None:
    if not task.ready:
        return Report(task=task.id, state=TaskState.RUNNING, ready=True)
    ended = Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    return ended if task.replica.service == "seed" else None


async def warnings(server: Server, services: list[ServiceSpec]) -> list[str]:
    request = pb.ApplyRequest(spec=to_message(an_app_spec(*services), types_pb2.AppSpec))
    plan = (await Plans(server).plan(pb.PlanRequest(apply=request))).plan
    reply = await Changes(server, server, SystemClock()).apply(request, "ann", "")
    planned, said = ([x for x in one.changes if x.startswith("warning")] for one in (plan, reply))
    assert planned == said
    return said


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ([API, SEED], v2(API, SEED), [WARNING]),
        ([API], v2(API, SEED), [WARNING]),
        ([API], v2(API, *SEEDS[:10]), TEN),
        ([API], v2(API, *SEEDS), [*TEN, MORE]),
        ([API, FOLLOWER], [*v2(API), FOLLOWER], [WARNING]),
        ([API, WEB, AFTER_WEB], [WEB, *v2(API, AFTER_WEB)], [WARNING]),
        ([API, AFTER_WEB, WEB], v2(API, AFTER_WEB, replace(WEB, update=STOPS_FIRST)), []),
        ([API, SEED], [*v2(API), SEED], []),
        ([API, SEED], [replace(API, replicas=2), *v2(SEED)], []),
        ([API, SEED], v2(API, replace(SEED, replicas=0)), []),
        ([API, SEED], v2(API, replace(SEED, depends_on=(HEALTHY,))), []),
        ([API, SEED], v2(replace(API, update=STOPS_FIRST), SEED), []),
        ([replace(API, replicas=0), SEED], v2(API, SEED), []),
        ([API, WORKER], v2(API, WORKER), []),
    ],
)
async def test_only_a_release_that_runs_the_step_beside_an_old_container_warns(
    first: list[ServiceSpec], second: list[ServiceSpec], expected: list[str]
) -> None:
    server = Server(Real(nodes=1))
    server.toy.behaviour = only_the_seed_ends
    at_first = await warnings(server, first)
    server.toy.run(60, step_ms=2_000)
    changed, repeated = await warnings(server, second), await warnings(server, second)

    assert [at_first, changed, repeated] == [[], expected, []]
