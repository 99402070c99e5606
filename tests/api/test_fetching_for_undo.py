"""An undo stops no replica for an image that cannot come, and waits for no other."""

import asyncio
from dataclasses import replace

import pytest

from controlplane.api.fetching import REGISTRY_PATIENCE_S
from controlplane.api.former_images import SEARCH_WITHIN_S
from controlplane.state.tables import State
from orb.errors import Conflict
from orb.ids import NodeName
from orb.v1 import control_pb2 as pb
from tests.api.test_fetching import BUILT, DB, PIN, Fleet, Result, new, running
from tests.api.test_former_images import SHOP
from tests.factories import an_app_spec

UNDO = pb.FetchImagesRequest(undo=pb.UndoRequest(app=SHOP._asdict(), release=1))


def updated(pin: str = PIN) -> State:
    """Release 1 had the image *pin*."""
    state = running(DB)
    now = replace(state.releases[SHOP][1], number=2)
    state.releases[SHOP] = {1: replace(now, number=1, spec=an_app_spec(new(DB, pin))), 2: now}
    state.apps[SHOP] = replace(state.apps[SHOP], release=2)
    return state


@pytest.mark.parametrize(
    ("word", "missing", "took_s"),
    [
        ("has", [], 0),
        ("pulls", [], 20),
        ("cut off", [("n1", "cut off; no other node has it", True)], 0),
        (
            "silent",
            [("n1", "the agent of n1 has not answered within 1.5 s", False)],
            SEARCH_WITHIN_S,
        ),
    ],
)
def test_it_waits_only_for_a_node_that_lacks_the_image(
    word: str, missing: Result, took_s: float
) -> None:
    fleet = Fleet(updated(), n1=word, n2="cut off")
    assert (fleet.answer(UNDO), fleet.took_s) == (missing, pytest.approx(took_s, abs=0.1))


def test_it_does_not_wait_for_a_replica_that_is_down() -> None:
    state = updated()
    state.tasks.update({key: replace(x, ready=False) for key, x in state.tasks.items()})
    fleet = Fleet(state, n1="cut off", n2="cut off")
    assert (fleet.answer(UNDO), fleet.took_s) == ([], 0)


def test_without_such_a_release_no_node_is_asked() -> None:
    request = pb.FetchImagesRequest(undo=pb.UndoRequest(app=SHOP._asdict(), release=9))
    assert Fleet(updated(), n1="silent").answer(request) == []


def test_a_built_image_that_is_gone_keeps_its_own_refusal() -> None:
    """`--no-fetch` does not get past that one."""
    with pytest.raises(Conflict, match="no connected node has the former image of db"):
        Fleet(updated(BUILT)).answer(UNDO)


class Reconnecting(Fleet):
    """The agent of n2 is back after 5 s."""

    back_s = 0.0

    def connected(self) -> list[NodeName]:
        now_s = asyncio.get_running_loop().time()
        self.back_s = self.back_s or now_s + 5
        if now_s >= self.back_s:
            self.words["n2"] = "has"
            self.having.add("n2")
        return super().connected()


def test_it_waits_a_moment_for_a_node_that_may_have_a_built_image() -> None:
    fleet = Reconnecting(updated(BUILT), n2="away")
    assert (fleet.answer(UNDO), fleet.having) == ([], {"n1", "n2"})
    fleet = Fleet(updated(BUILT), n2="away")
    assert (fleet.answer(UNDO), fleet.took_s) == (
        [("n1", "no other node has it", True)],
        pytest.approx(REGISTRY_PATIENCE_S, abs=0.1),
    )


def test_the_refusal_names_no_other_service_if_there_is_none() -> None:
    with pytest.raises(Conflict) as refusal:
        Fleet(updated(BUILT)).answer(UNDO)
    assert refusal.value.remedy == (
        "`orbctl apply --build` with the files of that version builds it again, or `docker load` "
        "it on a node"
    )
