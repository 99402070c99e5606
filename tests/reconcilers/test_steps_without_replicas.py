"""A canary is not accepted just because its service has no replica for a while."""

from dataclasses import replace

import pytest

from controlplane.state.commands import (
    Applied,
    ApplyApp,
    RemoveNode,
    RestartServices,
    ScaleService,
    SetSecret,
    Steering,
)
from orb.autoscale import Autoscale
from orb.contents import FileKind
from orb.ids import NodeName
from orb.lifecycle import Availability
from orb.spec import Mode
from orb.traffic import RolloutSpec
from tests.factories import a_grant, an_app_with_files, with_files
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_steps import CANARY, WEB, S, a_toy, shares, steer, versions, web

ASKED = replace(CANARY, approve=True)


def at_first_step(rollout: RolloutSpec, mode: Mode = Mode.GLOBAL) -> Toy:
    toy = a_toy(web(rollout=rollout, mode=mode))
    toy.apply_app(web("app:v2", rollout=rollout, mode=mode))
    toy.run(5)
    assert shares(toy) == {1: 80, 2: 20}
    return toy


def set_all(toy: Toy, availability: Availability) -> None:
    for node in list(toy.state.nodes):
        toy.set_availability(node, availability)


@pytest.mark.parametrize("rollout", [CANARY, ASKED])
def test_a_global_canary_outlasts_a_short_silence_of_all_its_nodes(rollout: RolloutSpec) -> None:
    toy = at_first_step(rollout)
    toy.silent[:] = toy.state.nodes
    toy.run(6)
    toy.silent.clear()
    toy.run(4)
    assert shares(toy) == {1: 80, 2: 20}


@pytest.mark.parametrize("away", [Availability.CORDONED, Availability.DRAINING])
def test_a_global_canary_waits_for_approval_while_no_node_takes_it(away: Availability) -> None:
    toy = at_first_step(ASKED)
    steer(toy, Steering.PROMOTE)
    toy.run(5)
    set_all(toy, away)
    toy.run(120, 5_000)
    set_all(toy, Availability.ACTIVE)
    toy.run(10)
    assert (shares(toy), versions(toy)) == ({1: 50, 2: 50}, {1: 3, 2: 2})


def test_a_paused_global_canary_does_not_spread_by_a_drain() -> None:
    toy = at_first_step(CANARY)
    steer(toy, Steering.PAUSE)
    set_all(toy, Availability.DRAINING)
    toy.run(20)
    toy.silent.append("n3")
    toy.run(20)
    toy.do(RemoveNode(node=NodeName("n3")))
    set_all(toy, Availability.ACTIVE)
    toy.run(10)
    assert versions(toy) == {1: 2}


def test_without_approval_such_nodes_delay_each_step_only_by_its_bake_time() -> None:
    toy = at_first_step(CANARY)
    set_all(toy, Availability.DRAINING)
    toy.run(120, 5_000)
    assert toy.release() == (2, S.DONE, "")


def test_scaling_to_zero_and_back_approves_nothing() -> None:
    toy = at_first_step(ASKED, Mode.REPLICATED)
    toy.do(ScaleService(service=WEB, replicas=0))
    toy.run(120, 5_000)
    assert toy.living() == []
    toy.do(ScaleService(service=WEB, replicas=5))
    toy.run(10)
    assert (shares(toy), versions(toy)) == ({1: 80, 2: 20}, {1: 5, 2: 1})


def test_a_version_that_is_released_without_replicas_needs_no_approval() -> None:
    toy = a_toy(web(rollout=ASKED))
    toy.apply_app(web("app:v2", replicas=0, rollout=ASKED))
    toy.run(5)
    assert toy.release() == (2, S.DONE, "")


def test_scaling_an_autoscaling_service_to_zero_and_back_approves_nothing() -> None:
    sleeps = Autoscale(least=0, most=5, requests=10.0)
    toy = a_toy(replace(web(rollout=ASKED), autoscale=sleeps))
    toy.apply_app(replace(web("app:v2", rollout=ASKED), autoscale=sleeps))
    toy.run(5)
    toy.do(ScaleService(service=WEB, replicas=0))
    toy.run(120, 5_000)
    assert toy.living() == []
    toy.do(ScaleService(service=WEB, replicas=1))
    toy.run(10)
    assert (shares(toy), versions(toy)) == ({1: 80, 2: 20}, {1: 1, 2: 1})


def with_a_secret(image: str, autoscale: Autoscale | None) -> ApplyApp:
    spec = replace(web(image, rollout=ASKED), autoscale=autoscale)
    spec = with_files(spec, a_grant("pass", b"", kind=FileKind.SECRET))
    return ApplyApp(environment="default", spec=an_app_with_files(spec, external=("pass",)))


def scaled_to_zero(images: tuple[str, ...], autoscale: Autoscale | None = None) -> Toy:
    toy = Toy()
    toy.do(SetSecret(environment="default", name="pass", content=b"one"))
    for image in images:
        toy.do(with_a_secret(image, autoscale))
        toy.run(5)
    toy.do(ScaleService(service=WEB, replicas=0))
    toy.run(30)
    return toy


RESTART = RestartServices(app=WEB.owner)
NEW_SECRET = SetSecret(environment="default", name="pass", content=b"two")


@pytest.mark.parametrize("autoscale", [None, Autoscale(least=0, most=5, requests=10.0)])
@pytest.mark.parametrize("renewals", [[RESTART], [NEW_SECRET], [RESTART, NEW_SECRET, RESTART]])
def test_a_restart_or_a_secret_without_replicas_approves_nothing(
    renewals: list[RestartServices | SetSecret], autoscale: Autoscale | None
) -> None:
    toy = scaled_to_zero(("app:v1", "app:v2"), autoscale)
    for renewal in renewals:
        toy.do(renewal)
        toy.run(60, 5_000)
    toy.do(ScaleService(service=WEB, replicas=5))
    toy.run(10)
    new = toy.state.services[WEB].revision
    assert (shares(toy), versions(toy)) == ({1: 80, new: 20}, {1: 5, new: 1})
    steer(toy, Steering.FINISH)
    toy.run(30)
    assert (toy.release()[1], versions(toy)) == (S.DONE, {new: 5})


@pytest.mark.parametrize("renewal", [RESTART, NEW_SECRET])
def test_without_a_canary_they_need_no_approval(renewal: RestartServices | SetSecret) -> None:
    toy = scaled_to_zero(("app:v1",))
    toy.do(renewal)
    toy.run(5)
    assert toy.release() == (3, S.DONE, "")


@pytest.mark.parametrize(
    ("rollout", "wish", "warns"),
    [
        (CANARY, Steering.RESUME, True),
        (CANARY, Steering.PAUSE, False),
        (CANARY, Steering.FINISH, False),
        (ASKED, Steering.RESUME, False),
    ],
)
def test_scaling_to_zero_warns_if_it_skips_steps(
    rollout: RolloutSpec, wish: Steering, *, warns: bool
) -> None:
    toy = at_first_step(rollout, Mode.REPLICATED)
    steer(toy, wish)
    warning = (
        "warning: without replicas, the new version of web skips its remaining steps, and gets "
        "all requests when you scale up; if it may be bad, first `orbctl undo shop web`"
    )
    details = ("web: replicas 5 -> 0", *[warning] * warns)
    assert toy.do(ScaleService(service=WEB, replicas=0)) == Applied(number=3, details=details)
