"""Links of a node by which a task would reach more than its manifest says."""

import asyncio
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.hidden_reach import Found, HiddenReach
from orb.ids import ReplicaKey, TaskId
from orb.lifecycle import Desired
from orb.spec import ContainerSpec, Mount, MountKind, TaskSpec
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.virtual_time import run


def check(path: Path, allowed: tuple[str, ...] | None, *, read_only: bool = False) -> None:
    mount = Mount(kind=MountKind.BIND, source=str(path), target="/x", read_only=read_only)
    assignment = Assignment(
        task=TaskId(1),
        replica=ReplicaKey("prod", "shop", "web", 1),
        release=1,
        desired=Desired.RUN,
        spec=TaskSpec(container=ContainerSpec(image="i", mounts=(mount,))),
        allowed=allowed,
    )
    asyncio.run(HiddenReach().refuse(assignment))


@pytest.fixture
def link(tmp_path: Path) -> Path:
    (tmp_path / "data").symlink_to("/run")
    return tmp_path / "data"


def test_a_link_to_the_socket_of_the_engine_is_refused_with_the_remedy(link: Path) -> None:
    with pytest.raises(RuntimeFailure) as caught:
        check(link, ("host-paths",))
    assert str(caught.value) == (
        f"`volumes {link}` leads through a link to what needs engine-socket, which the environment "
        "prod does not allow: `orbctl env allow prod engine-socket`"
    )


def test_what_the_environment_allows_may_be_behind_a_link(link: Path) -> None:
    check(link, ("engine-socket",))


def test_what_the_manifest_names_was_judged_when_it_was_applied(tmp_path: Path) -> None:
    check(tmp_path, ())


def test_an_older_server_says_nothing_and_nothing_is_refused(link: Path) -> None:
    check(link, None)


def test_a_file_system_that_does_not_answer_costs_one_thread_however_often_it_is_tried() -> None:
    answers, looks = threading.Event(), []

    def look(assignment: Assignment) -> Found:
        looks.append(assignment.task)
        answers.wait()
        return ()

    async def main() -> None:
        reach, assignment = HiddenReach(look), replace(an_assignment(1), allowed=())
        for _ in range(3):
            with pytest.raises(RuntimeFailure, match="does not respond") as caught:
                await reach.refuse(assignment)
            assert caught.value.temporary
        answers.set()

    others = set(threading.enumerate())
    run(main())
    for thread in set(threading.enumerate()) - others:  # virtual time has not waited for it
        thread.join()
    assert looks == [1]
