"""An undo is refused only if its image is surely gone."""

from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import grpc
import pytest

from cli.rpc_errors import translated
from controlplane.api.former_images import check_former_images
from controlplane.dispatcher.image_questions import Questions
from controlplane.state.commands import UndoRelease
from controlplane.state.tables import State
from orb.errors import Conflict
from orb.ids import AppKey, NodeName
from orb.lifecycle import NodeStatus
from orb.spec import Placement
from orb.v1 import agent_pb2
from orb.v1 import control_pb2 as pb
from tests.agent.fake_images import FakeImages, identity_of
from tests.dispatcher.test_images import Machine, apply, ready, the_app, told
from tests.factories import a_node, a_replica, a_service, a_state_with, a_task
from tests.serving import Serving, until
from tests.virtual_time import run

OLD, NEW = identity_of(b"old"), identity_of(b"new")
SHOP = AppKey("default", "shop")
UNDO = UndoRelease(app=SHOP, to=1)


def test_the_servers_refuse_an_undo_and_its_plan_until_the_image_is_back(tmp_path: Path) -> None:
    async def story(served: Serving, machines: dict[str, Machine]) -> None:
        await apply(served, the_app(pin=OLD))
        await until(lambda: ready(served, 1))
        await apply(served, the_app(pin=NEW))
        del machines["n1"].images.archives[OLD]
        undo, control = pb.UndoRequest(app=SHOP._asdict(), release=1), served.control()
        for call, request in ((control.Undo, undo), (control.Plan, pb.PlanRequest(undo=undo))):
            with pytest.raises(grpc.aio.AioRpcError) as refusal:
                await call(request, timeout=10)
            # orbctl takes NotFound for the answer of servers that cannot undo single services.
            assert type(translated(refusal.value)) is Conflict
            assert refusal.value.details() == (
                "nothing was undone: no connected node has the former image of "
                f"web (app:v1, {OLD[:19]}); a prune may have deleted it"
            )
        machines["n2"].images.add("loaded:v1", b"old")
        assert (await control.Undo(undo, timeout=10)).release == 3

    told(tmp_path, story, n1=FakeImages(old=b"old", new=b"new"), n2=FakeImages(new=b"new"))


class Agents:
    """Connected agents with their answers; None stands for one that hangs."""

    def __init__(self, answers: dict[str, dict[str, str] | None]) -> None:
        self.questions = Questions(self._tell)
        self._answers = answers

    def nodes(self) -> list[NodeName]:
        return [NodeName(name) for name in self._answers]

    def _tell(self, node: NodeName, message: agent_pb2.ServerMessage) -> None:
        if (answer := self._answers[node]) is not None:
            found = agent_pb2.ImageFound(question=message.ask_image.question, **answer)
            self.questions.answered(node, found)


def released(*records: Any, pin: str = OLD, replicas: int = 1) -> State:
    """Release 1 has the image *pin*, and the current one NEW. n3 has no engine."""
    state = a_state_with(a_node("n1"), a_node("n2"), a_node("n3"), a_service(), *records)
    for name, node in state.nodes.items():
        runtime = "process" if name == "n3" else "docker"
        state.nodes[name] = replace(node, facts=replace(node.facts, runtime=runtime))
    first = replace(state.releases[SHOP][1], spec=the_app(replicas, pin))
    state.releases[SHOP] = {1: first, 2: replace(first, number=2, spec=the_app(pin=NEW))}
    state.apps[SHOP] = replace(state.apps[SHOP], release=2)
    return state


def is_refused(state: State, undo: UndoRelease = UNDO, **answers: dict[str, str] | None) -> bool:
    async def story() -> bool:
        try:
            await check_former_images(state, cast("Any", Agents(answers)), undo)
        except Conflict:
            return True
        return False

    return run(story())


def test_an_undo_goes_on_unless_every_node_says_that_it_lacks_the_image() -> None:
    assert is_refused(released(), n1={}, n2={})
    assert not is_refused(released(), n1={}, n2={"pin": OLD})
    assert not is_refused(released(), n1={}, n2={"why": "the engine is off"})
    assert not is_refused(released(), n1={}, n2=None)
    assert not is_refused(released(), n1={})  # it has not found the new leader yet


def test_the_last_of_many_nodes_is_asked_too() -> None:
    others: dict[str, Any] = {f"n{number}": {} for number in range(300)}
    assert is_refused(released(), **others)
    assert not is_refused(released(), **others, last={"pin": OLD})


def test_a_node_that_is_down_counts_only_if_a_replica_waits_for_it() -> None:
    down = a_node("n2", status=NodeStatus.DOWN)
    assert is_refused(released(down), n1={})
    assert not is_refused(released(down, a_replica(home="n2")), n1={})


def test_a_service_on_a_node_without_an_engine_needs_no_image() -> None:
    assert is_refused(released(a_task(node="n1")), n1={}, n2={})
    assert not is_refused(released(a_task(node="n3")), n1={}, n2={})


@pytest.mark.parametrize(("node", "needs_image"), [("n1", True), ("n3", False), ("gone", False)])
def test_a_returning_service_needs_its_image_only_if_a_node_with_an_engine_suits_it(
    node: str, *, needs_image: bool
) -> None:
    """It has no task now, as after a release that removed it by mistake."""
    state = released()
    first = state.releases[SHOP][1]
    (web,) = first.spec.services
    task = replace(web.task, placement=Placement(constraints=(f"node.name == {node}",)))
    spec = replace(first.spec, services=(replace(web, task=task),))
    state.releases[SHOP][1] = replace(first, spec=spec)
    assert is_refused(state, n1={}, n2={}) is needs_image


@pytest.mark.parametrize(("pin", "replicas"), [(NEW, 2), (f"app@{OLD}", 1), ("", 1), (OLD, 0)])
def test_only_another_build_that_would_start_is_checked(pin: str, replicas: int) -> None:
    assert not is_refused(released(pin=pin, replicas=replicas), n1={}, n2={})


def test_a_repeated_request_is_left_to_the_state() -> None:
    assert is_refused(released(), replace(UNDO, expected_release=2), n1={}, n2={})
    assert not is_refused(released(), replace(UNDO, expected_release=1), n1={}, n2={})
