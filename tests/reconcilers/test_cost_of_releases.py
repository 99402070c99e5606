"""The work of one pass grows with the size of a release, not with its square."""

import cProfile
from dataclasses import replace

from controlplane.reconcilers import decide
from controlplane.state.commands import DeleteApp
from controlplane.state.view import View
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction, Port, PublishMode, ServiceSpec, UpdateConfig
from tests.factories import a_service_spec, a_volume, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_cost_of_renames import calls as calls_of
from tests.reconcilers.test_data_of_other_apps import PGDATA, VOLUME, apply_all
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_named_beside_shared import SHOP, having
from tests.reconcilers.test_removed_data_user import on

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


def test_while_old_tasks_are_deleted_and_no_release_has_been_good() -> None:
    def calls(replicas: int) -> int:
        cluster = Real(nodes=2, behaviour=failed)
        cluster.apply_app(web(replicas, 0.02))
        cluster.run(30, STEP_MS)
        cluster.apply_app(web(replicas, 0.01))
        return calls_of(lambda: cluster.run(2, 2_000))

    assert calls(160) < 4.2 * calls(40)


def test_different_host_ports_add_little_while_services_move_to_named_volumes() -> None:
    def service(number: int, *, has_data: bool, has_port: bool) -> ServiceSpec:
        name = f"s{number}"
        data = replace(PGDATA, source=name, volume=replace(VOLUME, name=name, outside_name=name))
        spec = having(name, data) if has_data else having(name)
        port = Port(target=80, published=2000 + number, mode=PublishMode.HOST)
        return replace(spec, task=replace(spec.task, ports=(port,) if has_port else ()))

    def calls(*, has_port: bool) -> int:
        cluster, first, second = Real(), range(16), range(16, 32)
        old = [service(n, has_data=False, has_port=has_port) for n in (*first, *second)]
        new = [service(n, has_data=True, has_port=has_port) for n in (*first, *second)]
        apply_all(cluster, "shop", *(on("n2", one) for one in new))
        cluster.run(10, STEP_MS)
        cluster.do(DeleteApp(app=SHOP))
        elsewhere = [on("n1", old[n]) for n in second]
        apply_all(cluster, "blog", *(on("n2", old[n]) for n in first), *elsewhere)
        cluster.run(20, STEP_MS)
        cluster.stops_slowly = True
        apply_all(cluster, "blog", *(new[n] for n in first), *elsewhere)
        cluster.run(1)
        apply_all(cluster, "blog", *new)
        return calls_of(lambda: cluster.run(1, 1_000))

    assert calls(has_port=True) < 1.1 * calls(has_port=False)
