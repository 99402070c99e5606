"""Which nodes get which images before a drain."""

from dataclasses import replace

import pytest

from controlplane.api import fetching
from controlplane.api.fetching import DRAIN_PULL_S
from controlplane.api.moving_images import moving_images
from controlplane.state.tables import State
from orb.ids import NodeName
from orb.lifecycle import Availability, NodeStatus
from orb.spec import Mode, Placement, ServiceSpec
from orb.v1 import control_pb2 as pb
from tests.api.test_fetching import BUILT, DB, MOVABLE, PIN, Fleet, Result, new, running
from tests.factories import a_service_spec, joining, some_resources

N1, DRAIN = NodeName("n1"), pb.FetchImagesRequest(drain=["n1"])
WEB = a_service_spec("web", replicas=1)


def forecast(state: State, *drained: str) -> set[tuple[str, str]]:
    found = moving_images(state, [NodeName(name) for name in drained])
    return {(one.node, one.task.container.image_digest) for one in found}


@pytest.mark.parametrize(
    ("pin", "words", "arrives", "missing", "took_s"),
    [
        (PIN, {"n2": "has"}, True, [], 0),
        (PIN, {}, True, [], 20),
        (PIN, {"n2": "cut off"}, True, [], 0),
        (PIN, {"n2": "stalls"}, True, [], DRAIN_PULL_S),
        (BUILT, {}, True, [], 0),
        (BUILT, {"n1": ""}, False, [("n2", "n1 cannot send it", False)], 0),
        (PIN, {"n2": "full"}, False, [("n2", "full; no room", False)], 9),
        (
            PIN,
            {"n2": "old"},
            False,
            [("n2", "its agent is too old to fetch images ahead", False)],
            0,
        ),
    ],
)
def test_the_image_comes_from_its_registry_or_the_drained_node(
    pin: str, words: dict[str, str], missing: Result, took_s: float, *, arrives: bool
) -> None:
    fleet = Fleet(running(new(MOVABLE, pin), nodes=9), 20, **{"n1": "has", **words})
    assert (fleet.answer(DRAIN), fleet.took_s) == (missing, pytest.approx(took_s, abs=0.1))
    assert fleet.having - {"n1"} <= {"n2"}
    assert ("n2" in fleet.having) == arrives


@pytest.mark.parametrize(
    "spec",
    [
        WEB,
        DB,
        replace(MOVABLE, mode=Mode.GLOBAL),
        replace(
            MOVABLE, task=replace(MOVABLE.task, placement=Placement(constraints=("node.name==n1",)))
        ),
    ],
)
def test_nothing_is_fetched_for_a_replica_that_starts_first_or_stays(spec: ServiceSpec) -> None:
    assert forecast(running(new(spec)), "n1") == set()


def test_nothing_is_fetched_for_a_node_that_is_silent_or_drains() -> None:
    state = running(new(MOVABLE))
    node = state.nodes[N1]
    for changed in (
        replace(node, status=NodeStatus.SUSPECT),
        replace(node, availability=Availability.DRAINING),
    ):
        state.nodes[N1] = changed
        assert forecast(state, "n1", "unknown") == set()


def test_the_forecast_avoids_drained_nodes_and_other_replicas() -> None:
    state = running(new(replace(MOVABLE, replicas=2)), nodes=4, replicas=2)
    assert forecast(state, "n1", "n3") == {("n4", PIN)}


def test_a_sidecar_gets_its_image_on_the_same_node() -> None:
    state = running(new(MOVABLE), new(joining("side", "db", replicas=1), BUILT), nodes=3)
    assert forecast(state, "n1") == {("n2", PIN), ("n2", BUILT)}


def test_two_nodes_get_it_if_the_order_of_the_moves_matters() -> None:
    task = replace(MOVABLE.task, reservations=some_resources(cpus=3))
    state = running(new(replace(MOVABLE, task=task)), replace(WEB, task=task), nodes=9)
    assert forecast(state, "n1") == {("n2", PIN), ("n3", PIN)}


def test_images_beyond_the_limit_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetching, "DRAIN_IMAGES_MAX", 1)
    fleet = Fleet(running(new(MOVABLE), new(replace(MOVABLE, name="other"), f"{PIN[:-1]}c")))
    fleet.words["n1"] = "has"
    assert fleet.answer(DRAIN) == [("n2", "a drain fetches at most 1 images ahead", False)]
    assert len(fleet.pulls) == 1
