"""After a restore, a replica may have data on a node that has not connected yet."""

from dataclasses import replace

import pytest

from controlplane.api.describe import describe
from controlplane.api.look import Filter
from controlplane.api.names import Asked
from controlplane.api.status import status
from controlplane.autoscale.load import Workload
from controlplane.reconcilers.autoscale import autoscale
from controlplane.reconcilers.survey import look
from controlplane.state.choices import ChooseReplicas
from controlplane.state.view import View
from orb.autoscale import Autoscale, Lag
from orb.lifecycle import TaskState
from orb.spec import Mount, MountKind, VolumeSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_return_to_own_volume import service

WEB = a_service_key()
NOTES = (
    "after the recovery, a further replica waits for n2",
    "that replica can start empty if the node with its data is cordoned or missing",
)


@pytest.mark.parametrize(
    ("volumes", "has_had", "why", "chosen"),
    [
        (["data"], 1, "waits", []),
        (["data"], 2, "waits", [2]),
        (["data"], 3, "waits", [3]),
        (["data"], 1, "", [3]),
        ([], 1, "waits", [3]),
    ],
)
def test_only_replicas_whose_data_is_known_are_added(volumes, has_had, why, chosen):
    toy = Real()
    scales = Autoscale(least=1, most=3, requests=10)
    toy.apply_app(replace(service("web", *volumes), replicas=has_had, autoscale=scales))
    toy.run(20, 2_000)
    if has_had > 1:
        toy.do(ChooseReplicas(service=WEB, old=has_had, new=1))
    toy.run(20, 2_000)
    view = View(state=toy.state, workloads={WEB: Workload(least=3)}, why_data_waits=why)
    assert [one.new for one in autoscale(look(view, toy.now))] == chosen


def while_waiting(toy: Real, workload: Workload) -> list[ChooseReplicas]:
    view = View(state=toy.state, workloads={WEB: workload}, why_data_waits="waits")
    return list(autoscale(look(view, toy.now)))


@pytest.mark.parametrize(
    ("driver", "options", "chosen"), [("", {"type": "nfs"}, [1]), ("plugin", {}, []), ("", {}, [])]
)
def test_a_reader_of_a_file_server_does_not_wait(driver, options, chosen):
    volume = VolumeSpec(name="data", driver=driver, driver_opts=options)
    mount = Mount(kind=MountKind.VOLUME, target="/d", source="data", volume=volume, read_only=True)
    spec, toy = a_service_spec("web", replicas=0, mounts=(mount,)), Real()
    toy.apply_app(replace(spec, autoscale=Autoscale(least=0, most=3, requests=10)))
    toy.run(20, 2_000)
    assert [one.new for one in while_waiting(toy, Workload(least=1))] == chosen


def test_no_number_below_min_is_proposed_that_would_be_refused():
    toy = Real()
    scales = Autoscale(least=2, most=5, lag=Lag(target=10, kafka="k:9092", topic="t", group="g"))
    spec = replace(service("web", "data"), replicas=2, autoscale=scales)
    toy.apply_app(spec)
    toy.run(20, 2_000)
    toy.do(ChooseReplicas(service=WEB, old=2, new=1, useful=1))
    toy.apply_app(replace(spec, replicas=4, autoscale=replace(scales, least=4)))
    toy.run(20, 2_000)
    assert [toy.do(one) for one in while_waiting(toy, Workload(useful=8))] == []


@pytest.mark.parametrize(
    ("volumes", "most", "why", "notes"),
    [
        (["data"], 3, "waits for n2", NOTES),
        (["data"], 1, "waits for n2", ()),
        (["data"], 3, "", ()),
        ([], 3, "waits for n2", ()),
    ],
)
def test_describe_says_that_a_further_replica_waits(volumes, most, why, notes):
    toy = Real()
    toy.apply_app(replace(service("web", *volumes), autoscale=Autoscale(most=most, requests=10)))
    toy.run(20, 2_000)
    seen = replace(a_look(toy.state), now=toy.now, why_data_waits=why)
    assert describe(seen, Asked(environment="", name="web")).explanation == (
        f"autoscaling keeps 1 to {most} replicas, and has not had to change their number yet",
        *notes,
    )


@pytest.mark.parametrize(
    ("keeps", "has_had", "chosen"), [(("/data",), 1, []), (("/data",), 2, [2]), ((), 1, [3])]
)
def test_the_data_of_a_sidecar_counts(keeps, has_had, chosen):
    toy, side = Real(), service("side", cpus=1)
    networking = replace(side.task.container.networking, mode="service:web")
    container = replace(side.task.container, networking=networking)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING, ready=True, keeps=keeps)
        if task.replica.service == "side"
        else None
    )
    toy.apply_app(
        replace(service("web", cpus=1), replicas=has_had, autoscale=Autoscale(most=3, requests=10)),
        replace(side, task=replace(side.task, container=container)),
    )
    toy.run(20, 2_000)
    toy.do(ChooseReplicas(service=WEB, old=has_had, new=1))
    toy.run(20, 2_000)
    assert [one.new for one in while_waiting(toy, Workload(least=3))] == chosen


@pytest.mark.parametrize(
    ("volumes", "has_had", "why", "degraded"),
    [(["data"], 0, "waits", 1), (["data"], 1, "waits", 0), (["data"], 0, "", 0), ([], 0, "w", 0)],
)
def test_status_names_a_service_that_cannot_wake(volumes, has_had, why, degraded):
    toy, scales = Real(), Autoscale(least=0, most=3, requests=10)
    toy.apply_app(replace(service("web", *volumes), replicas=has_had, autoscale=scales))
    toy.run(20, 2_000)
    toy.do(ChooseReplicas(service=WEB, old=has_had, new=0))
    toy.run(20, 2_000)
    view = status(replace(a_look(toy.state), now=toy.now, why_data_waits=why), Filter())
    problem = f"shop.web: it cannot wake: after the recovery, its first replica waits; {NOTES[1]}"
    assert view.problems == (problem,) * degraded
    assert (view.services["healthy"], view.services["degraded"]) == (1 - degraded, degraded)


@pytest.mark.parametrize(
    ("count", "scales", "nodes"),
    [(1, None, ["n1"] * 3), (0, None, ["n1"]), (1, Autoscale(most=3, requests=10), ["n1"])],
)
def test_replicas_that_share_the_volume_of_a_single_one_do_not_wait(count, scales, nodes):
    toy = Real()
    toy.apply_app(
        replace(service("web", "data", cpus=1), autoscale=Autoscale(most=3, requests=10)),
        replace(service("files", "data", cpus=1), replicas=count, autoscale=scales),
    )
    toy.run(20, 2_000)
    toy.apply_all(while_waiting(toy, Workload(least=3)))
    toy.run(20, 2_000)
    assert [node for number in (1, 2, 3) for node in toy.where(f"web/{number}")] == nodes
