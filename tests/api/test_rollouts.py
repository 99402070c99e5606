"""Rollouts and releases as people see them: how far, why no further, and how it was before."""

from collections.abc import Iterable
from dataclasses import replace
from typing import cast

import pytest

from controlplane.api.look import Filter
from controlplane.api.releases import events, then
from controlplane.api.rollouts import rollouts, under_way
from controlplane.api.services import services
from controlplane.api.status import status
from controlplane.state import releases
from controlplane.state.commands import ApplyApp, RollBack, SetSecret
from controlplane.state.records import Rollout
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Event, Release, State, Task
from orb.cluster import ServiceView
from orb.contents import FileKind
from orb.errors import InvalidInput, NotFound
from orb.ids import AppKey, Millis
from orb.lifecycle import Availability, Desired, ReleaseStatus, TaskState
from orb.spec import Mode, RestartCondition, RestartPolicy, UpdateConfig, UpdateOrder
from orb.traffic import RolloutSpec
from tests.api.looks import a_look
from tests.factories import (
    NOW,
    a_grant,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_volume,
    an_app_spec,
    an_app_with_files,
    with_files,
)
from tests.reconcilers.settling import Toy

ALL = Filter()
SHOP = AppKey("default", "shop")
LATER = Millis(NOW + 60_000)
"""When these looks are taken."""


def an_update(*new: Task) -> State:
    """web/1 and web/2 serve release 1, and release 2 is under way."""
    old = (a_task(number, f"web/{number}", node="n1") for number in (1, 2))
    return a_state_with(a_service(replicas=2, release=2, revision=2), *old, *new)


def a_new_task(**how: object) -> Task:
    task = a_task(9, "web/1", node="n2", revision=2, state=TaskState.RUNNING, ready=False)
    return replace(task, **how)  # type: ignore[arg-type]  # by name, from the test


def test_why_a_new_task_is_not_ready_is_told_once_it_has_had_a_moment() -> None:
    waits = a_new_task(message="port 80 does not answer")
    (view,) = rollouts(a_look(an_update(waits)), ALL)
    assert (view.phase, view.message) == ("0 of 2 updated", "web/1: port 80 does not answer")
    young = replace(waits, created_at=Millis(LATER - 1_000))
    (view,) = rollouts(a_look(an_update(young)), ALL)
    assert view.message == ""


def test_between_two_tries_the_last_failure_is_told() -> None:
    died = a_new_task(state=TaskState.FAILED, message="exited with 7")
    again = replace(a_new_task(created_at=LATER), id=type(died.id)(10))
    (view,) = rollouts(a_look(an_update(died, again)), ALL)
    assert view.message == "web/1: exited with 7"


def test_that_a_service_was_scaled_to_0_does_not_explain_why_its_new_task_is_not_ready() -> None:
    gone = a_task(1, node="n1", desired=Desired.STOP, ready=False, stop_reason="scaled to 0")
    new = a_task(2, node="n1", state=TaskState.STARTING, created_at=LATER)
    look = a_look(a_state_with(a_service(replicas=1), gone, new))
    assert [one.message for one in rollouts(look, ALL)] == [""]
    assert [one.message for one in services(look, ALL)] == ["1 of 1 not ready"]


def test_a_failure_before_the_work_was_done_is_not_told_again() -> None:
    once = RestartPolicy(condition=RestartCondition.NONE)
    job = a_service(spec=replace(a_service_spec(replicas=1), restart=once))
    died = a_task(1, node="n1", state=TaskState.FAILED, message="exited with 3")
    assert [one.message for one in rollouts(a_look(a_state_with(job, died)), ALL)] == [
        "web/1: exited with 3"
    ]
    done = a_task(2, node="n1", state=TaskState.STOPPED, desired=Desired.RUN, exit_code=0)
    assert [one.message for one in rollouts(a_look(a_state_with(job, died, done)), ALL)] == [""]


def test_status_names_the_rollout_and_does_not_call_it_a_problem() -> None:
    waits = a_new_task(message="port 80 does not answer")
    view = status(a_look(an_update(waits)), ALL)
    assert view.rollouts == (
        "shop: release 2 is rolling: web 0 of 2 updated (web/1: port 80 does not answer)",
    )
    assert (view.services["degraded"], view.problems) == (0, ())


def test_who_has_paused_a_release_is_named() -> None:
    state = an_update()
    stamp = Stamp(index=101, now=LATER, author="ann")
    releases.set_status(state, stamp, state.releases[SHOP][2], ReleaseStatus.PAUSED, "by ann")
    assert list(under_way(a_look(state), ALL)) == [
        "shop: release 2 is paused by ann: web 0 of 2 updated"
    ]
    (view,) = rollouts(a_look(state), ALL)
    assert (view.phase, view.message) == ("paused, 0 of 2 updated", "by ann")


def test_the_share_of_a_step_is_what_the_new_version_really_has() -> None:
    steps = RolloutSpec(steps=(20, 100), approve=True)
    service = a_service(spec=replace(a_service_spec(replicas=1), rollout=steps), revision=2)
    service = replace(service, release=2, rollout=Rollout(reached_at=NOW))
    new, old = a_task(2, node="n1", revision=2), a_task(1, node="n2")
    alone = " (instead of 20 %, because no older replica serves)"
    for tasks, share, note in (((new, old), 20, ""), ((new,), 100, alone)):
        (view,) = rollouts(a_look(a_state_with(service, *tasks)), ALL)
        how = f"step 1 of 2, {share} % of the requests{note}"
        assert view.phase == f"{how}: waits for `orbctl rollout promote shop`"
        assert view.weight == share


def test_a_job_that_runs_is_no_problem_and_one_that_fails_is() -> None:
    job = a_service(mode=Mode.REPLICATED_JOB, replicas=1)
    runs = a_look(a_state_with(job, a_task(1, node="n1")))
    assert status(runs, ALL).problems == ()
    (view,) = services(runs, ALL)
    assert (view.ready, view.message) == (1, "1 of 1 not completed")
    assert status(runs, ALL).rollouts == ("shop: release 1 is rolling: web 0 of 1 completed",)
    died = a_task(1, node="n1", state=TaskState.FAILED, message="exited with 3")
    assert status(a_look(a_state_with(job, died)), ALL).problems == (
        "shop.web: 1 of 1 not completed: exited with 3",
    )


def test_a_completed_job_that_is_scaled_to_zero_lacks_nothing() -> None:
    job = a_service(mode=Mode.REPLICATED_JOB, replicas=0)
    done = a_task(1, node="n1", state=TaskState.STOPPED, desired=Desired.RUN)
    (view,) = services(a_look(a_state_with(job, done)), ALL)
    assert (view.ready, view.desired, view.completed, view.message) == (0, 0, 0, "")


def test_one_word_may_name_an_app_as_well_as_a_service() -> None:
    state = a_state_with(a_service("web"), a_service("db"), a_service("shop", app="blog"))
    state.events.append(
        Event(
            sequence=1, at=NOW, kind="release.made", message="", environment="default", app="shop"
        )
    )
    look = a_look(state)
    found = [(view.app, view.name) for view in services(look, Filter(service="shop"))]
    assert found == [("blog", "shop"), ("shop", "db"), ("shop", "web")]
    assert [view.sequence for view in events(look, Filter(service="shop"))] == [1]
    assert [view.name for view in services(look, Filter(app="shop", service="shop"))] == []


# --- as it was declared -----------------------------------------------------------------------
def a_history() -> State:
    """Release 1 wanted web three times, release 2 wants web once, and db."""
    state = a_state_with(a_service(replicas=1, release=2), a_service("db", release=2))
    now = state.releases[SHOP][2]
    before = an_app_spec(a_service(replicas=3).spec)
    state.releases[SHOP][1] = replace(now, number=1, spec=before, at=Millis(NOW - 1_000))
    return state


def declared(at: str, wanted: Filter = ALL) -> Iterable[ServiceView]:
    found = then(a_look(a_history()), "services", services, wanted, at)
    return cast("Iterable[ServiceView]", found)


@pytest.mark.parametrize("at", ["1", f"@{NOW - 1}"])
def test_services_are_shown_as_a_release_or_a_time_had_them(at: str) -> None:
    (view,) = declared(at)
    assert (view.name, view.desired, view.release) == ("web", 3, 1)
    assert view.message == "as declared by release 1"


def test_an_app_can_be_named_for_an_earlier_time_too() -> None:
    assert [view.name for view in declared("2", Filter(service="shop"))] == ["db", "web"]


def test_what_is_not_kept_is_said() -> None:
    with pytest.raises(NotFound, match="no release with the number 7 is kept"):
        list(declared("7"))
    with pytest.raises(NotFound, match="of that time is kept; the first one of shop is 1"):
        list(declared("@5"))
    with pytest.raises(InvalidInput, match="is not a release or a time"):
        list(declared("monday"))
    with pytest.raises(InvalidInput, match="earlier states of replicas are not kept"):
        list(then(a_look(a_history()), "replicas", services, ALL, "1"))


def with_an_earlier_version(state: State, release: Release) -> None:
    spec = replace(release.spec, services=(a_service_spec("other"),))
    state.releases[release.app][1] = replace(
        release, number=1, spec=spec, status=ReleaseStatus.DONE
    )


def test_commands_for_a_release_name_its_environment() -> None:
    """`status` shows all environments: without it, the command would undo another `shop`."""
    state = a_state_with(a_service(environment="staging", release=2, revision=2))
    release = state.releases[AppKey("staging", "shop")][2]
    stamp = Stamp(index=101, now=LATER, author="orb")
    releases.set_status(state, stamp, release, ReleaseStatus.PAUSED, "web/1 failed")
    with_an_earlier_version(state, release)
    state.releases[release.app][2] = replace(state.releases[release.app][2], paused_by="")
    (line,) = status(a_look(state), ALL).rollouts
    assert line == (
        "shop in staging: release 2 is paused: web/1 failed; `orbctl rollout resume shop "
        "-e staging` tries again, `orbctl undo shop -e staging` goes back"
    )


def test_after_a_pause_for_a_secret_the_way_back_restores_it() -> None:
    toy = Toy()
    grant = a_grant("pass", b"", kind=FileKind.SECRET)
    db = with_files(a_service_spec("db", replicas=1, mounts=(a_volume("data"),)), grant)
    toy.do(SetSecret(environment="default", name="pass", content=b"old"))
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(db, external=("pass",))))
    toy.run(60)
    toy.do(SetSecret(environment="default", name="pass", content=b"wrong"))
    toy.do(RollBack(app=SHOP, number=2, cause="db/1 failed", service="db"))
    (line,) = under_way(a_look(toy.state), ALL)
    assert line == (
        "shop: release 2 is paused: db/1 failed; `orbctl rollout resume shop` tries again, "
        "`orbctl undo shop 1 --with-secrets` goes back"
    )


def test_the_command_to_promote_names_the_environment() -> None:
    spec = replace(a_service_spec(replicas=1), rollout=RolloutSpec(steps=(20, 100), approve=True))
    service = a_service(spec=spec, environment="staging", release=2, revision=2)
    state = a_state_with(replace(service, rollout=Rollout(reached_at=NOW)))
    (view,) = rollouts(a_look(state), ALL)
    assert view.phase.partition(": ")[2] == "waits for `orbctl rollout promote shop -e staging`"


def test_beside_other_environments_the_default_one_is_named_too() -> None:
    """The reader's context may have another environment, whose `shop` the command would undo."""
    state = a_state_with(a_service(release=2, revision=2), a_service(environment="prod"))
    release = state.releases[AppKey("default", "shop")][2]
    stamp = Stamp(index=101, now=LATER, author="orb")
    releases.set_status(state, stamp, release, ReleaseStatus.PAUSED, "web/1 failed")
    with_an_earlier_version(state, release)
    assert status(a_look(state), ALL).rollouts[0] == (
        "shop: release 2 is paused: web/1 failed; `orbctl rollout resume shop -e default` tries "
        "again, `orbctl undo shop -e default` goes back"
    )


def test_a_release_that_the_brake_holds_names_the_nodes_that_it_waits_for() -> None:
    toy, other = Toy(), a_service_spec("mail", replicas=3)
    toy.apply_app(a_service_spec("web", replicas=3), other)
    toy.run(30)
    toy.silent = ["n2", "n3"]
    toy.run(10)
    toy.apply_app(a_service_spec("web", replicas=5), other)
    toy.run(20)
    why = (
        "the release waits for n2, n3 to answer, because evictions are paused; "
        "`orbctl forget` gives up a node that is lost for good"
    )

    look = a_look(toy.state)
    assert list(under_way(look, ALL)) == [f"shop: release 2 is rolling: web all updated ({why})"]
    assert [(view.service, view.phase, view.message) for view in rollouts(look, ALL)] == [
        ("mail", "as it should be", ""),
        ("web", "all updated", why),
    ]

    toy.silent = []
    toy.run(5)
    assert toy.is_braked()
    assert list(under_way(a_look(toy.state), ALL)) == []


@pytest.mark.parametrize(
    ("order", "expected"),
    [(UpdateOrder.START_FIRST, ""), (UpdateOrder.STOP_FIRST, "the release waits for n2, n3")],
)
def test_an_update_waits_for_silent_nodes_only_if_old_tasks_must_stop_first(
    order: UpdateOrder, expected: str
) -> None:
    toy, update = Toy(), UpdateConfig(order=order)
    toy.apply_app(a_service_spec(update=update))
    toy.run(30)
    toy.silent = ["n2", "n3"]
    toy.run(10)
    toy.apply_app(a_service_spec(image="app:v2", update=update))
    toy.run(0.5)

    (view,) = rollouts(a_look(toy.state), ALL)
    assert view.message.partition(" to answer")[0] == expected


def test_a_drain_that_the_brake_holds_says_what_it_waits_for() -> None:
    toy = Toy()
    toy.apply_app(a_service_spec())
    toy.run(30)
    toy.silent = ["n2", "n3"]
    toy.run(10)
    toy.set_availability("n2", Availability.DRAINING)
    toy.run(20)

    assert status(a_look(toy.state), ALL).problems[-1] == (
        "n2 cannot be drained: it must answer to stop its tasks, because evictions are paused; "
        "`orbctl forget n2` gives it up if it is lost for good"
    )
