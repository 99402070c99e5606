"""A node gets its number in a global service again: host names and anonymous volumes have it."""

from pathlib import Path

import pytest

from controlplane.state.commands import DeleteApp
from orb.ids import AppKey
from orb.lifecycle import Availability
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
