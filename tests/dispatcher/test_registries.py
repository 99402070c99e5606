"""An agent repeats the refusals of registries in each session; they do not count as new."""

import asyncio
from pathlib import Path

import pytest

from agent.images import Images
from agent.partials import Partials
from agent.registry_answers import RegistryAnswers
from agent.runtime.base import RuntimeFailure
from controlplane.api.registries import AWAY, problems
from controlplane.dispatcher.registries import REMEMBERED_S, TEMPORARY_S, Registries
from controlplane.state.records import StoredSecret
from controlplane.state.tables import State
from orb.contents import digest_of
from orb.ids import Millis, NodeName
from orb.images import Login, login_name
from orb.v1 import agent_pb2 as pb
from tests.agent.fake_images import FakeImages
from tests.agent.test_images import pinned
from tests.factories import a_service, a_state_with
from tests.virtual_time import LoopClock, run

N1, HOST = NodeName("n1"), "docker.io"
WRONG, RIGHT = Login("me", "wrong"), Login("me", "right")


def storing(login: Login | None) -> State:
    state = a_state_with(a_service())
    if login is not None:
        key = ("default", login_name(HOST))
        digest = digest_of(login.content)
        state.secrets[key] = StoredSecret(key=key, digest=digest, changed_at=Millis(0), author="me")
    return state


async def repeated(folder: Path, used: Login | None, after_s: float) -> pb.RegistryAnswer:
    """What an agent that was refused says in a later session."""
    store, has_questions = FakeImages(), asyncio.Event()
    store.login = RIGHT
    images = Images(store, Partials(folder), has_questions.set, LoopClock())
    waiting = asyncio.ensure_future(images.have(pinned(""), lambda _: None))
    await has_questions.wait()
    content = used.content if used else b""
    images.take(pb.ServerMessage(login=pb.Login(task=1, host=HOST, content=content)))
    with pytest.raises(RuntimeFailure):
        await waiting
    await LoopClock().sleep(after_s)
    images.restart()
    (message,) = images.questions()
    return message.registry_answer


def refused(registries: Registries, now_s: float) -> list[NodeName]:
    return [node for node, _ in registries.refusals(now_s)]


@pytest.mark.parametrize("used", [None, WRONG])
@pytest.mark.parametrize("stored", [None, WRONG, RIGHT])
def test_a_refusal_counts_only_for_the_login_that_was_used(
    tmp_path: Path, used: Login | None, stored: Login | None
) -> None:
    registries = Registries(storing(stored))
    registries.heard(N1, run(repeated(tmp_path, used, 60)), 0)
    assert refused(registries, 0) == ([N1] if used == stored else [])


def test_a_refusal_ends_a_day_after_the_pull(tmp_path: Path) -> None:
    registries = Registries(storing(None))
    registries.heard(N1, run(repeated(tmp_path, None, REMEMBERED_S - 60)), 0)
    assert (refused(registries, 59), refused(registries, 61)) == ([N1], [])


def test_the_refusal_of_an_older_agent_counts_for_the_present_login() -> None:
    registries = Registries(storing(WRONG))
    registries.heard(N1, pb.RegistryAnswer(environment="default", host=HOST, why="denied"), 0)
    assert refused(registries, REMEMBERED_S - 1) == [N1]


def test_the_refusal_of_another_login_leaves_that_of_the_present_one() -> None:
    registries = Registries(storing(WRONG))
    for login in (digest_of(WRONG.content), ""):
        answer = pb.RegistryAnswer(environment="default", host=HOST, why="denied", login=login)
        registries.heard(N1, answer, 0)
    assert refused(registries, 0) == [N1]

    registries.heard(N1, pb.RegistryAnswer(environment="default", host=HOST, login=""), 0)
    assert refused(registries, 0) == []


def test_a_registry_that_was_away_needs_no_other_login() -> None:
    state, told = storing(None), list[pb.AgentMessage]()

    async def pull() -> None:
        failure = RuntimeFailure("connection refused", temporary=True)
        RegistryAnswers(told.append, LoopClock()).heard("default", HOST, "", failure)

    run(pull())
    registries = Registries(state)
    registries.heard(N1, told[0].registry_answer, 0)
    (line,) = problems(state, registries.refusals(0))
    assert line.endswith(f"connection refused ({AWAY})")
    assert refused(registries, TEMPORARY_S) == []
