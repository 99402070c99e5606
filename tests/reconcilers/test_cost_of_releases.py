"""The work of one pass grows with the size of a release, not with its square."""

import cProfile
from dataclasses import replace

from controlplane.reconcilers import decide
from controlplane.state.view import View
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction, ServiceSpec, UpdateConfig
from tests.factories import a_service_spec, a_volume, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

STEP_MS = 5_000


def web(replicas: int, cpus: float) -> ServiceSpec:
    needs, at_once = some_resources(cpus=cpus), UpdateConfig(parallelism=0)
    return a_service_spec(replicas=replicas, needs=needs, update=at_once)


def calls_of_a_pass(cluster: Real) -> int:
    view = View(state=cluster.state, heard=cluster.heard, leading_since=cluster.leading_since)
    profile = cProfile.Profile()
    profile.runcall(decide, view, cluster.now)
    return sum(entry.callcount for entry in profile.getstats())


def test_while_all_new_tasks_are_ready_but_not_proven() -> None:
    def calls(replicas: int) -> int:
        cluster = Real(nodes=2)
        cluster.apply_app(web(replicas, 0.2))
        cluster.run(10, STEP_MS)
        cluster.apply_app(web(replicas, 0.1))
        cluster.run(0.5)
        return calls_of_a_pass(cluster)

    assert calls(80) < 5 * calls(20)


def test_while_replicas_wait_for_the_nodes_with_their_data() -> None:
    def calls(nodes: int) -> int:
        cluster = Real(nodes=nodes)
        db = a_service_spec("db", replicas=nodes, mounts=(a_volume("data"),))
        cluster.apply_app(db, web(nodes, 1))
        cluster.run(10, STEP_MS)
        cluster.silent = [f"n{number}" for number in range(1, nodes + 1, 4)]
        cluster.run(40, STEP_MS)
        cluster.apply_app(db, web(nodes, 2))
        cluster.run(15, STEP_MS)
        return calls_of_a_pass(cluster)

    assert calls(48) < 5 * calls(12)


def test_while_a_failure_has_paused_the_release() -> None:
    def calls(replicas: int) -> int:
        cluster = Real(nodes=2)
        update = UpdateConfig(parallelism=0, failure_action=FailureAction.PAUSE)
        old, new = (replace(web(replicas, cpus), update=update) for cpus in (0.02, 0.01))
        cluster.apply_app(old)
        cluster.run(10, STEP_MS)
        cluster.behaviour = lambda task: failed(task) if task.revision == 2 else None
        cluster.apply_app(new)
        cluster.run(60, STEP_MS)
        assert cluster.release()[1] is ReleaseStatus.PAUSED
        return calls_of_a_pass(cluster)

    assert calls(80) < 5 * calls(20)
