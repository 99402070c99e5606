"""The version of a global service is not accepted untried because its nodes are briefly silent."""

from dataclasses import replace

import pytest

from controlplane.api.rollouts import rollouts
from orb.lifecycle import Availability
from orb.spec import Mode
from tests.api.looks import a_look
from tests.api.test_rollouts import ALL
from tests.reconcilers.settling import Toy, failed, runs_well
from tests.reconcilers.test_steps import S, a_toy, versions, web


def updated_in_silence(*silent: str) -> Toy:
    toy = a_toy(web(rollout=None, mode=Mode.GLOBAL))
    toy.silent[:] = silent or toy.state.nodes
    toy.run(5)
    toy.apply_app(web("app:v2", rollout=None, mode=Mode.GLOBAL))
    return toy


@pytest.mark.parametrize("seconds", [5, 100])
@pytest.mark.parametrize(("is_bad", "release", "revision"), [(False, 2, 2), (True, 3, 1)])
def test_a_version_is_judged_when_its_nodes_return(
    *, seconds: int, is_bad: bool, release: int, revision: int
) -> None:
    toy = updated_in_silence()
    toy.behaviour = lambda task: failed(task) if is_bad and task.revision == 2 else runs_well(task)
    toy.run(seconds)
    assert toy.release() == (2, S.ROLLING, "")
    toy.silent.clear()
    toy.run(120)
    assert (toy.release(), versions(toy)) == ((release, S.DONE, ""), {revision: 3})


def test_nodes_that_stay_away_delay_it_by_three_minutes() -> None:
    toy = updated_in_silence()
    toy.run(185, 5_000)
    assert toy.release() == (2, S.DONE, "")


def test_one_silent_node_of_several_does_not_delay_it() -> None:
    toy = updated_in_silence("n1")
    toy.run(45)
    assert toy.release() == (2, S.DONE, "")


def test_drained_nodes_do_not_delay_it() -> None:
    toy = updated_in_silence()
    for node in list(toy.state.nodes):
        toy.set_availability(node, Availability.DRAINING)
    toy.run(5)
    assert toy.release() == (2, S.DONE, "")


def test_nodes_that_have_been_off_for_long_do_not_delay_it() -> None:
    toy = a_toy(web(rollout=None, mode=Mode.GLOBAL))
    toy.silent[:] = toy.state.nodes
    toy.run(31 * 60, 5_000)
    toy.apply_app(web("app:v2", rollout=None, mode=Mode.GLOBAL))
    toy.run(5)
    assert toy.release() == (2, S.DONE, "")


@pytest.mark.parametrize("seconds", [5, 100])
def test_a_version_is_judged_on_nodes_that_were_cordoned_for_their_reboot(seconds: int) -> None:
    toy = updated_in_silence()
    for node in list(toy.state.nodes):
        toy.set_availability(node, Availability.CORDONED)
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else runs_well(task)
    toy.run(seconds)
    toy.silent.clear()
    toy.run(120)
    assert (toy.release(), versions(toy)) == ((3, S.DONE, ""), {1: 3})


@pytest.mark.parametrize("mode", [Mode.GLOBAL, Mode.GLOBAL_JOB])
def test_the_rollout_says_for_which_nodes_it_waits_and_how_long(mode: Mode) -> None:
    toy = a_toy()
    toy.silent[:] = toy.state.nodes
    toy.run(5)
    toy.apply_app(web(), replace(web(rollout=None, mode=mode), name="agent"))
    toy.settle()
    toy.run(10)
    views = rollouts(replace(a_look(toy.state), now=toy.now), ALL)
    assert [(view.phase, view.watched) for view in views if view.service == "agent"] == [
        ("waits up to 170 s for n1, n2, n3 to try this version", True)
    ]
