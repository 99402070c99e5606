"""A global sidecar waits if the container whose network it joins has completed."""

from dataclasses import replace

from controlplane.scheduler.place import Scheduler
from orb.lifecycle import TaskState
from orb.spec import RestartCondition, RestartPolicy
from orb.work import Report
from tests.factories import a_service_spec, joining
from tests.reconcilers.settling import runs_well
from tests.reconcilers.test_global_databases import made_global
from tests.reconcilers.test_kept_databases import Cluster

VPN = replace(
    a_service_spec(name="vpn"), restart=RestartPolicy(condition=RestartCondition.ON_FAILURE)
)


def completes_on_n1(task):
    if (task.replica.service, task.node) == ("vpn", "n1"):
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")
    return runs_well(task)


def test_it_waits_on_that_node_and_starts_when_the_container_runs_again():
    cluster = Cluster(nodes=2)
    side = made_global(joining("side", "vpn"))
    cluster.apply_app(made_global(VPN), side)
    cluster.run(60, 2_000)
    cluster.behaviour = completes_on_n1
    cluster.run(30, 2_000)
    before = {*cluster.state.tasks}
    cluster.run(30, 2_000)
    pending = Scheduler().schedule(cluster.state, cluster.now).pending
    assert ({*cluster.state.tasks}, [*pending.values()]) == (
        before,
        ["waits until shop.vpn/1 runs, whose container it joins: that has ended"],
    )
    cluster.behaviour = runs_well
    newer = replace(VPN.task, container=replace(VPN.task.container, image="vpn:2"))
    cluster.apply_app(made_global(replace(VPN, task=newer)), side)
    cluster.run(60, 2_000)
    ready = sorted(
        (one.replica.service, one.node) for one in cluster.state.tasks.values() if one.ready
    )
    assert ready == [("side", "n1"), ("side", "n2"), ("vpn", "n1"), ("vpn", "n2")]


def test_the_volumes_of_a_completed_container_can_still_be_joined():
    side = a_service_spec(name="side")
    container = replace(side.task.container, volumes_from=("vpn",))
    side = replace(side, task=replace(side.task, container=container))
    cluster = Cluster(nodes=2)
    cluster.apply_app(made_global(VPN))
    cluster.run(60, 2_000)
    cluster.behaviour = completes_on_n1
    cluster.run(10, 2_000)
    cluster.apply_app(made_global(VPN), made_global(side))
    cluster.run(60, 2_000)
    ready = [one for one in cluster.state.tasks.values() if one.ready]
    found = sorted((one.replica.service, one.node) for one in ready)
    assert found == [("side", "n1"), ("side", "n2"), ("vpn", "n2")]
