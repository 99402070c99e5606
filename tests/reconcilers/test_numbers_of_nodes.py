"""A node gets its number in a global service again: host names and anonymous volumes have it."""

from dataclasses import replace
from pathlib import Path

import pytest

from controlplane.state.commands import DeleteApp
from controlplane.state.last_uses import number_key, record
from controlplane.state.records import Use
from controlplane.state.rules import FIRST_RELEASE
from controlplane.state.tables import Task
from orb.ids import AppKey, ReplicaKey
from orb.lifecycle import Availability, TaskState
from orb.work import Report
from tests.reconcilers.unnamed_volumes import WithVolumes, service

GLOBAL = {"mode": "global"}


def numbers(cluster: WithVolumes) -> dict[str | None, int]:
    return {task.node: task.replica.number for task in cluster.state.tasks.values() if task.wanted}


def after_down(folder: Path, mq: dict[str, object]) -> WithVolumes:
    cluster = WithVolumes(folder)
    cluster.deploy(mq=mq)
    assert numbers(cluster) == {"n1": 1, "n2": 2, "n3": 3}
    cluster.do(DeleteApp(app=AppKey("default", "shop")))
    cluster.wait()
    return cluster


@pytest.mark.parametrize(
    ("mq", "expected"),
    [
        (service("volume:1"), {"n1": 1, "n2": 2, "n3": 3}),
        (service(volumes=["/srv/mq:/var/lib/rabbitmq"]), {"n1": 1, "n2": 2, "n3": 3}),
        (service(volumes=["/srv/mq:/bitnami/rabbitmq/mnesia"]), {"n1": 1, "n2": 2, "n3": 3}),
        (service(), {"n1": 3, "n2": 1, "n3": 2}),
    ],
)
def test_nodes_with_data_keep_their_numbers_if_one_returns_later(
    tmp_path: Path, mq: dict[str, object], expected: dict[str, int]
) -> None:
    cluster = after_down(tmp_path, {**mq, "deploy": GLOBAL})
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.deploy(mq={**mq, "deploy": GLOBAL})
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.wait()
    assert numbers(cluster) == expected


def only_on(*constraints: str) -> dict[str, object]:
    return service("volume:1", deploy={**GLOBAL, "placement": {"constraints": [*constraints]}})


def test_a_node_keeps_its_number_if_others_no_longer_suit(tmp_path: Path) -> None:
    cluster = after_down(tmp_path, only_on())
    cluster.deploy(mq=only_on("node.name == n3"))
    assert numbers(cluster) == {"n3": 3}


@pytest.mark.parametrize(("constraint", "number"), [("node.name == n2", 1), ("node.name != n3", 2)])
def test_a_new_node_gets_the_number_of_another_only_if_that_does_not_suit(
    tmp_path: Path, constraint: str, number: int
) -> None:
    cluster = WithVolumes(tmp_path)
    cluster.deploy(mq=only_on("node.name == n1"))
    cluster.do(DeleteApp(app=AppKey("default", "shop")))
    cluster.wait()
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.deploy(mq=only_on(constraint))
    assert numbers(cluster) == {"n2": number}


class WithExitCodes(WithVolumes):
    """Stopped tasks have an exit code, as on a real node."""

    def _step(self, task: Task) -> Report | None:
        report = super()._step(task)
        has_stopped = report is not None and report.state is TaskState.STOPPED
        return replace(report, exit_code=0) if report and has_stopped else report


WITH_DATA = [service("volume:1"), service(volumes=["/srv/mq:/var/lib/rabbitmq"])]


@pytest.mark.parametrize("mq", WITH_DATA)
def test_a_replica_that_stops_as_the_service_becomes_global_leaves_no_number(
    tmp_path: Path, mq: dict[str, object]
) -> None:
    cluster, pinned = WithExitCodes(tmp_path), {"placement": {"constraints": ["node.name == n1"]}}
    cluster.deploy(mq={**mq, "deploy": {"replicas": 2, **pinned}})
    cluster.deploy(mq={**mq, "deploy": {**GLOBAL, **pinned}})
    assert numbers(cluster) == {"n1": 1}
    cluster.do(DeleteApp(app=AppKey("default", "shop")))
    cluster.wait()
    cluster.deploy(mq={**mq, "deploy": {**GLOBAL, **pinned}})
    assert numbers(cluster) == {"n1": 1}


@pytest.mark.parametrize("mq", WITH_DATA)
def test_replicas_that_go_on_running_as_the_service_becomes_global_keep_their_numbers(
    tmp_path: Path, mq: dict[str, object]
) -> None:
    cluster = WithExitCodes(tmp_path)
    cluster.deploy(mq={**mq, "deploy": {"replicas": 3}})
    cluster.deploy(mq={**mq, "deploy": GLOBAL})
    before = numbers(cluster)
    cluster.do(DeleteApp(app=AppKey("default", "shop")))
    cluster.wait()
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.deploy(mq={**mq, "deploy": GLOBAL})
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.wait()
    assert numbers(cluster) == before


@pytest.mark.parametrize("mq", WITH_DATA)
def test_a_node_that_has_had_two_numbers_gets_the_one_it_used_last(
    tmp_path: Path, mq: dict[str, object]
) -> None:
    cluster = WithExitCodes(tmp_path)
    cluster.deploy(mq={**mq, "deploy": GLOBAL})
    before = numbers(cluster)
    record(cluster.state, "n2", [Use(key=number_key(ReplicaKey("default", "shop", "mq", 4)))])
    cluster.deploy(mq={**mq, "deploy": GLOBAL, "environment": {"NEW": "tasks"}})
    cluster.do(DeleteApp(app=AppKey("default", "shop")))
    cluster.wait()
    cluster.deploy(mq={**mq, "deploy": GLOBAL})
    assert numbers(cluster) == before


def test_no_number_is_recorded_beside_a_server_of_the_first_release(tmp_path: Path) -> None:
    """It would not record one, and the servers would differ."""
    cluster, mq = WithExitCodes(tmp_path), service(volumes=["/srv/mq:/var/lib/rabbitmq"])
    cluster.state.rules = FIRST_RELEASE
    cluster.deploy(mq={**mq, "deploy": {"replicas": 3}})
    cluster.deploy(mq={**mq, "deploy": GLOBAL})
    assert [node.used for node in cluster.state.nodes.values()] == [(), (), ()]


def test_a_node_does_not_get_its_number_while_another_has_it(tmp_path: Path) -> None:
    cluster = WithVolumes(tmp_path)
    cluster.deploy(mq=only_on("node.name == n1"))
    cluster.do(DeleteApp(app=AppKey("default", "shop")))
    cluster.wait()
    cluster.pulling = True  # so n2 does not record the number
    cluster.deploy(mq=only_on("node.name == n2"))
    cluster.deploy(mq=only_on("node.name != n3"))
    assert numbers(cluster) == {"n1": 2, "n2": 1}
