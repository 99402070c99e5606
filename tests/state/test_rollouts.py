"""Undo, rollback, restart and steering: what each makes of the state."""

from dataclasses import replace

import pytest

from controlplane.state import invariants, shares
from controlplane.state.apply import apply
from controlplane.state.codec import encode_entry
from controlplane.state.commands import (
    AdvanceRollout,
    Answer,
    Applied,
    ApplyApp,
    AssignTasks,
    CreateTasks,
    Entry,
    OpenService,
    Refusal,
    Refused,
    RegisterNode,
    RestartServices,
    RollBack,
    ScaleService,
    SetReleaseStatus,
    SetSecret,
    SetTrust,
    Single,
    Steering,
    SteerRollout,
    UndoRelease,
)
from controlplane.state.rollouts import target
from controlplane.state.tables import RELEASES_PER_APP_MAX, Release, State
from orb.container import Security
from orb.contents import FileKind, digest_of
from orb.ids import AppKey, Millis, TaskId
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec, Port
from orb.traffic import RolloutSpec
from tests.factories import (
    NOW,
    a_grant,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    a_volume,
    an_app_spec,
    an_app_with_files,
    some_facts,
    with_files,
)

SHOP = AppKey("default", "shop")
WEB = a_service_key()
S = ReleaseStatus


def do(state: State, command: Single, *, after: int = 1_000, author: str = "ann") -> Answer:
    stamp = Entry(command=command, now=Millis(NOW + after), author=author)
    answer = apply(state, stamp, state.index + 1)
    assert invariants.check(state) == []
    return answer


def declare(state: State, spec: AppSpec, *contents: bytes, status: ReleaseStatus = S.DONE) -> int:
    """A release with that spec, which then stands like that; its number."""
    answer = do(state, ApplyApp(environment="default", spec=spec, contents=contents))
    assert isinstance(answer, Applied), answer
    if status is not S.ROLLING:
        do(state, SetReleaseStatus(app=SHOP, number=answer.number, status=status))
    return answer.number


def web(image: str, replicas: int = 3) -> AppSpec:
    return an_app_spec(a_service_spec(image=image, replicas=replicas))


def current(state: State) -> Release:
    return state.releases[SHOP][state.apps[SHOP].release]


def encoded(spec: AppSpec) -> bytes:
    return encode_entry(Entry(command=ApplyApp(environment="default", spec=spec), now=Millis(0)))


def test_an_undo_makes_the_app_what_it_was_to_the_byte_and_can_be_undone_itself() -> None:
    state = State()
    first = declare(state, an_app_spec(a_service_spec(), a_service_spec("db", replicas=1)))
    second = declare(state, web("app:v2", 5))
    answer = do(state, UndoRelease(app=SHOP, reason="too slow"))
    assert answer == Applied(
        number=3,
        details=("db: added, 1 x app:v1", "web: image app:v2 -> app:v1", "web: replicas 5 -> 3"),
    )
    assert encoded(current(state).spec) == encoded(state.releases[SHOP][first].spec)
    assert (current(state).restores, current(state).reason) == (first, "too slow")
    do(state, UndoRelease(app=SHOP))
    assert encoded(current(state).spec) == encoded(state.releases[SHOP][second].spec)


def test_an_undo_of_another_version_says_that_its_data_stays() -> None:
    state = State()
    for image in ("db:16", "db:17"):
        declare(state, an_app_spec(a_service_spec("db", image=image, mounts=(a_volume(),))))
    assert do(state, UndoRelease(app=SHOP)) == Applied(
        number=3,
        details=("db: image db:17 -> db:16", "db: its data is not undone, and stays as it is"),
    )


def test_an_undo_of_a_count_says_how_to_go_back_from_the_version() -> None:
    state = State()
    for spec in (web("app:v1"), web("app:v2"), web("app:v2", 5)):
        declare(state, spec)
    hint = "only replicas were undone, the version stays: `orbctl undo shop 1` goes back from it"
    assert do(state, UndoRelease(app=SHOP)) == Applied(
        number=4, details=("web: replicas 5 -> 3", hint)
    )
    assert do(state, UndoRelease(app=SHOP, to=3)) == Applied(
        number=5, details=("web: replicas 3 -> 5",)
    )


@pytest.mark.parametrize("scales_first", [False, True])
def test_another_stored_secret_is_no_version_to_go_back_to(*, scales_first: bool) -> None:
    state = State()
    do(state, SetSecret(environment="default", name="pass", content=b"old"))
    stored = a_grant("pass", b"", kind=FileKind.SECRET)
    for image in ("app:v1", "app:v2"):
        service = with_files(a_service_spec(image=image, replicas=3), stored)
        declare(state, an_app_with_files(service, external=("pass",)))
    secret = SetSecret(environment="default", name="pass", content=b"new")
    scale = ScaleService(service=WEB, replicas=5)
    for command in (scale, secret) if scales_first else (secret, scale):
        do(state, command)
        do(state, SetReleaseStatus(app=SHOP, number=current(state).number, status=S.DONE))
    hint = "only replicas were undone, the version stays: `orbctl undo shop 1` goes back from it"
    assert do(state, UndoRelease(app=SHOP)) == Applied(
        number=5, details=("web: replicas 5 -> 3", hint)
    )


def test_where_no_other_version_was_good_an_undo_of_a_count_names_none() -> None:
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("app:v2"), status=S.FAILED)
    declare(state, web("app:v1"))
    declare(state, web("app:v1", 0))
    assert do(state, UndoRelease(app=SHOP)) == Applied(number=5, details=("web: replicas 0 -> 3",))


def test_an_undo_leads_to_any_kept_release_and_to_none_that_is_not() -> None:
    state = State()
    for number in range(1, 5):
        declare(state, web(f"app:v{number}"))
    do(state, UndoRelease(app=SHOP, to=2))
    assert current(state).spec == web("app:v2")
    assert do(state, UndoRelease(app=SHOP, to=77)) == Refused(
        "shop has no release 77 any more, or never had; kept are 1 to 5"
    )
    del state.releases[SHOP][2]
    assert do(state, UndoRelease(app=SHOP, to=2)) == Refused(
        "shop has no release 2 any more, or never had; kept are 1, 3 to 5"
    )
    assert do(state, UndoRelease(app=AppKey("default", "nope"))) == Refused(
        "there is no app nope", missing=True
    )


def test_an_undo_to_what_is_so_already_is_no_release() -> None:
    state = State()
    declare(state, web("app:v1"))
    assert do(state, UndoRelease(app=SHOP, to=1)) == Applied(number=1, changed=False)


def test_without_a_number_releases_that_failed_are_left_out() -> None:
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("app:v2"), status=S.FAILED)
    declare(state, web("app:v3"))
    do(state, UndoRelease(app=SHOP))
    assert current(state).restores == 1


def test_what_was_replaced_before_it_was_done_comes_back_only_if_an_undo_replaced_it() -> None:
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("broken:v2"), status=S.ROLLING)
    declare(state, web("app:v3"))
    do(state, UndoRelease(app=SHOP))
    assert current(state).restores == 1
    do(state, SetReleaseStatus(app=SHOP, number=4, status=S.DONE))
    declare(state, web("app:v5"), status=S.ROLLING)
    do(state, UndoRelease(app=SHOP))
    assert current(state).restores == 4
    do(state, UndoRelease(app=SHOP))
    assert current(state).spec == web("app:v5")


def test_what_another_apply_has_taken_back_does_not_return_by_an_undo() -> None:
    """Ann applies the old version again while the new one fails, and Bob undoes it as well."""
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("app:v2"), status=S.ROLLING)
    declare(state, web("app:v1"), status=S.ROLLING)
    before = replace(state, rules=1)
    none = Refused("shop has no earlier release to go back to that had not failed")
    assert do(state, UndoRelease(app=SHOP)) == none
    assert target(before, UndoRelease(app=SHOP)) == state.releases[SHOP][2]  # as older servers do


def test_after_a_restart_there_is_nothing_to_undo() -> None:
    state = State()
    declare(state, web("app:v1"))
    do(state, RestartServices(app=SHOP))
    why = "shop has nothing to undo: its earlier releases have the same manifest"
    assert do(state, UndoRelease(app=SHOP)) == Refused(why)


def test_a_secret_that_was_changed_after_an_undo_does_not_bring_back_what_was_undone() -> None:
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("app:v2"), status=S.ROLLING)
    do(state, UndoRelease(app=SHOP))
    do(state, RestartServices(app=SHOP))
    assert isinstance(do(state, UndoRelease(app=SHOP)), Refused)


def test_where_nothing_was_ever_done_an_undo_leads_to_the_release_before() -> None:
    state = State()
    declare(state, web("app:v1"), status=S.ROLLING)
    declare(state, web("app:v2"), status=S.ROLLING)
    do(state, UndoRelease(app=SHOP))
    assert current(state).restores == 1


def test_an_undo_is_refused_if_another_release_came_first() -> None:
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("app:v2"))
    late = UndoRelease(app=SHOP, expected_release=1)
    assert do(state, late) == Refused("shop is at release 2, not 1", kind=Refusal.OUTDATED)


def test_an_undo_brings_back_an_old_secret_only_if_it_is_asked_to() -> None:
    state = State()
    do(state, SetSecret(environment="default", name="pass", content=b"old"))
    stored = a_grant("pass", b"", kind=FileKind.SECRET)
    spec = an_app_with_files(with_files(a_service_spec(), stored), external=("pass",))
    declare(state, spec)
    do(state, SetSecret(environment="default", name="pass", content=b"new"))
    assert current(state).reason == "secret pass changed"
    assert current(state).spec.secrets[0].digest == digest_of(b"new")
    refused = do(state, UndoRelease(app=SHOP))
    assert isinstance(refused, Refused)
    assert "`orbctl undo shop 1 --with-secrets` brings back the old ones" in refused.why
    only = "only stored secrets were different, and they stay; `orbctl undo shop 1 --with-secrets`"
    kept = Applied(number=2, changed=False, details=(f"{only} brings back the old ones",))
    assert do(state, UndoRelease(app=SHOP, to=1)) == kept
    do(state, UndoRelease(app=SHOP, with_secrets=True))
    [grant] = state.services[WEB].spec.task.container.files
    assert grant.digest == digest_of(b"old")
    assert state.blobs[digest_of(b"old")] == b"old"


def with_a_living_task(image: str = "app:v1") -> State:
    """Release 1 is done, and one of its tasks has a node."""
    state = State()
    do(state, RegisterNode(facts=some_facts()))
    declare(state, web(image, 1))
    do(state, OpenService(service=WEB, revision=1))
    do(state, CreateTasks(service=WEB, revision=1, numbers=(1,), reason="new"))
    do(state, AssignTasks(tasks=tuple(state.tasks), nodes=("n1",)))  # type: ignore[arg-type]
    return state


def test_what_still_runs_is_not_replaced_by_going_back_to_it() -> None:
    state = with_a_living_task()
    declare(state, web("app:v2", 1), status=S.ROLLING)
    do(state, UndoRelease(app=SHOP))
    service = state.services[WEB]
    assert (service.release, service.revision, service.opened) == (3, 1, 1)


def test_a_release_that_fails_is_rolled_back_as_a_whole() -> None:
    state = with_a_living_task()
    declare(
        state, an_app_spec(a_service_spec(image="app:v2"), a_service_spec("db")), status=S.ROLLING
    )
    do(state, RollBack(app=SHOP, number=2, cause="web/1 failed"), author="leader")
    assert (state.releases[SHOP][2].status, state.releases[SHOP][2].message) == (
        S.FAILED,
        "web/1 failed",
    )
    back = current(state)
    assert (back.number, back.restores, back.automatic) == (3, 1, True)
    assert back.reason == "rolled back to 1: release 2 had failed"
    assert encoded(back.spec) == encoded(state.releases[SHOP][1].spec)
    assert state.services[WEB].revision == 1
    assert a_service_key("db") not in state.services


def test_a_rollback_says_which_access_to_nodes_is_no_longer_allowed() -> None:
    def shop(image: str, *, privileged: bool) -> AppSpec:
        task = a_task_spec(image=image)
        container = replace(task.container, security=Security(privileged=privileged))
        return an_app_spec(a_service_spec(task=replace(task, container=container)))

    state = State()
    declare(state, shop("app:v1", privileged=True))
    do(state, SetTrust(environment="default", deny=("privileged",)))
    declare(state, shop("app:v2", privileged=False), status=S.ROLLING)
    do(state, RollBack(app=SHOP, number=2, cause="web/1 failed"))
    assert current(state).reason == (
        "rolled back to 1: release 2 had failed; "
        "web has `privileged`, which default no longer allows"
    )


def test_the_first_release_that_fails_has_nothing_to_go_back_to() -> None:
    state = State()
    declare(state, web("app:v1"), status=S.ROLLING)
    do(state, RollBack(app=SHOP, number=1, cause="web/1 failed"))
    assert (current(state).number, current(state).status) == (1, S.FAILED)


def test_why_nothing_can_go_back_is_told_with_the_failure() -> None:
    def on_port(name: str, image: str, *published: int) -> AppSpec:
        ports = tuple(Port(target=80, published=port) for port in published)
        return an_app_spec(a_service_spec(task=a_task_spec(image=image, ports=ports)), name=name)

    state = State()
    declare(state, on_port("shop", "app:v1", 80))
    declare(state, on_port("shop", "app:v2"), status=S.ROLLING)
    do(state, ApplyApp(environment="default", spec=on_port("blog", "app:v1", 80)))
    do(state, RollBack(app=SHOP, number=2, cause="web/1 failed"))
    taken = "web: port 80/tcp of the nodes is published by blog.web already"
    another = 'publish another one, or `ports: ["80"]` and Orb chooses a free one'
    why = f"web/1 failed; no way back to 1: {taken}: {another}"
    assert (current(state).status, current(state).message) == (S.FAILED, why)


def test_a_rollback_that_fails_is_paused_and_a_person_resumes_it() -> None:
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("app:v2"), status=S.ROLLING)
    do(state, RollBack(app=SHOP, number=2, cause="no"))
    do(state, RollBack(app=SHOP, number=3, cause="no room"))
    assert (current(state).number, current(state).status) == (3, S.PAUSED)
    assert current(state).message == "going back has failed too: no room"
    assert do(state, UndoRelease(app=SHOP)) == Refused(
        "release 2 was rolled back already, and shop is back at release 1; "
        "name a release to return to"
    )
    do(state, SteerRollout(app=SHOP, wish=Steering.RESUME))
    assert current(state).status is S.ROLLING


def test_an_undo_after_a_rollback_leads_to_the_last_good_release_that_says_something_else() -> None:
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("app:v2"))
    declare(state, web("app:v3"), status=S.ROLLING)
    do(state, RollBack(app=SHOP, number=3, cause="no"))
    assert (current(state).number, current(state).restores) == (4, 2)
    do(state, UndoRelease(app=SHOP))
    assert (current(state).number, current(state).restores) == (5, 1)
    do(state, UndoRelease(app=SHOP))
    assert current(state).spec == web("app:v2")


def test_an_undo_after_a_rollback_goes_no_further_until_all_servers_know_these_rules() -> None:
    state = State(rules=2)
    declare(state, web("app:v1"))
    declare(state, web("app:v2"))
    declare(state, web("app:v3"), status=S.ROLLING)
    do(state, RollBack(app=SHOP, number=3, cause="no"))
    assert target(state, UndoRelease(app=SHOP)) is None


def test_an_undo_after_a_rollback_leads_to_nothing_that_was_never_good() -> None:
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("app:v2"), status=S.ROLLING)
    declare(state, web("app:v3"), status=S.ROLLING)
    do(state, RollBack(app=SHOP, number=3, cause="no"))
    assert target(state, UndoRelease(app=SHOP)) is None


def test_what_was_rolled_back_is_tried_anew_when_a_person_asks() -> None:
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("app:v2"), status=S.ROLLING)
    do(state, RollBack(app=SHOP, number=2, cause="no"))
    assert declare(state, web("app:v2"), status=S.ROLLING) == 4
    assert current(state).automatic is False


def test_a_rollback_that_comes_too_late_is_refused() -> None:
    state = State()
    declare(state, web("app:v1"))
    declare(state, web("app:v2"), status=S.ROLLING)
    declare(state, web("app:v3"), status=S.ROLLING)
    late = RollBack(app=SHOP, number=2, cause="no")
    assert do(state, late) == Refused("release 3 is ROLLING")


def test_the_release_that_a_rollback_would_go_back_to_is_kept() -> None:
    state = State()
    declare(state, web("app:v1"))
    for number in range(2, RELEASES_PER_APP_MAX + 10):
        declare(state, web(f"app:v{number}"), status=S.FAILED)
    kept = sorted(state.releases[SHOP])
    assert (len(kept), kept[0], kept[1]) == (RELEASES_PER_APP_MAX, 1, 11)


def test_a_restart_is_a_release_with_the_same_spec_and_new_tasks() -> None:
    state = with_a_living_task()
    answer = do(state, RestartServices(app=SHOP, services=("web",)))
    assert answer == Applied(number=2, details=("web: restarted",))
    service = state.services[WEB]
    assert (service.release, service.revision, service.opened) == (2, 2, 1)
    assert current(state).spec == state.releases[SHOP][1].spec
    do(state, RollBack(app=SHOP, number=2, cause="no"))
    assert (current(state).number, current(state).status) == (2, S.FAILED)
    assert do(state, RestartServices(app=SHOP, services=("nope",))) == Refused(
        "shop has no service nope", missing=True
    )


def test_a_pause_is_told_with_who_wanted_it() -> None:
    state = State()
    declare(state, web("app:v1"), status=S.ROLLING)
    do(state, SteerRollout(app=SHOP, wish=Steering.PAUSE))
    assert (current(state).status, current(state).message) == (S.PAUSED, "by ann")
    assert do(state, SteerRollout(app=SHOP, wish=Steering.PAUSE)) == Applied(
        number=1, changed=False
    )


def test_what_is_done_cannot_be_paused_nor_promoted() -> None:
    state = State()
    declare(state, web("app:v1"))
    no = Refused("release 1 of shop is done: nothing of it is under way")
    assert do(state, SteerRollout(app=SHOP, wish=Steering.PAUSE)) == no
    assert do(state, SteerRollout(app=SHOP, wish=Steering.PROMOTE)) == no


def in_steps() -> State:
    """Release 2 comes in steps of 20, 50 and 100 per cent."""
    state = State()
    spec = replace(a_service_spec(), rollout=RolloutSpec(steps=(20, 50, 100)))
    declare(state, an_app_spec(spec))
    changed = replace(a_service_spec(image="app:v2"), rollout=spec.rollout)
    declare(state, an_app_spec(changed), status=S.ROLLING)
    return state


def advance(step: int, *, reached: bool) -> AdvanceRollout:
    return AdvanceRollout(service=WEB, revision=2, step=step, reached=reached, judged="by health")


def test_steps_are_taken_one_by_one_and_never_twice() -> None:
    state = in_steps()
    assert do(state, advance(0, reached=True)) == Applied(number=0)
    assert isinstance(do(state, advance(0, reached=True)), Refused)
    assert isinstance(do(state, advance(2, reached=False)), Refused)
    assert do(state, advance(1, reached=False)) == Applied(number=1)
    rollout = state.services[WEB].rollout
    assert (rollout.step, rollout.reached_at, rollout.judged) == (1, None, "by health")
    assert shares.weight_of(state.services[WEB]) == 20


def test_a_promotion_approves_one_step_or_all() -> None:
    state = in_steps()
    assert do(state, SteerRollout(app=SHOP, wish=Steering.PROMOTE)) == Refused(
        "the new tasks of web do not all serve yet: nobody can say they are good"
    )
    do(state, advance(0, reached=True))
    assert do(state, SteerRollout(app=SHOP, wish=Steering.PROMOTE)) == Applied(
        number=2, details=("web",)
    )
    assert state.services[WEB].rollout.approved == 1
    do(state, SteerRollout(app=SHOP, wish=Steering.FINISH))
    assert state.services[WEB].rollout.approved == 3


def test_a_promotion_of_a_replaced_release_is_refused() -> None:
    state = in_steps()
    do(state, advance(0, reached=True))
    promote = SteerRollout(app=SHOP, wish=Steering.PROMOTE, expected_release=1)
    assert do(state, promote) == Refused("shop is at release 2, not 1", kind=Refusal.OUTDATED)
    assert do(state, replace(promote, expected_release=2)) == Applied(number=2, details=("web",))


def test_the_first_release_and_what_is_brought_back_have_no_steps() -> None:
    state = in_steps()
    assert shares.is_in_steps(state.services[WEB])
    do(state, UndoRelease(app=SHOP))
    assert not shares.is_in_steps(state.services[WEB])


def test_a_count_that_changes_in_the_middle_leaves_the_step_as_it_is() -> None:
    state = in_steps()
    do(state, advance(0, reached=True))
    before = state.services[WEB].rollout
    do(state, ScaleService(service=WEB, replicas=7))
    assert state.services[WEB].rollout == before


def test_the_shares_follow_the_steps_and_are_whole() -> None:
    state = in_steps()
    tasks = [
        a_task(1, "web/1", node="n1"),
        a_task(2, "web/2", node="n1"),
        a_task(3, "web/3", node="n1"),
        a_task(4, "web/1", node="n1", revision=2),
    ]
    service = state.services[WEB]
    mixed = a_state_with(service, *tasks)
    assert shares.weights(mixed, service) == {1: 100, 2: 0}
    reached = replace(service, rollout=replace(service.rollout, reached_at=NOW))
    assert shares.weights(mixed, reached) == {1: 80, 2: 20}
    third = a_task(5, "web/2", node="n1", revision=3)
    newer = replace(reached, revision=3)
    assert shares.weights(a_state_with(newer, *tasks, third), newer) == {1: 60, 2: 20, 3: 20}
    assert shares.weights(a_state_with(service, *tasks[:3]), service) == {}
    assert TaskId(4) in mixed.tasks


def test_a_rollback_keeps_a_scaling_whose_release_is_no_longer_kept() -> None:
    state = State()
    for image, status in (("app:v1", S.DONE), ("app:v2", S.ROLLING)):
        (one,) = (spec := web(image, 5)).services
        declare(state, replace(spec, services=(replace(one, name="batch"), one)), status=status)
    do(state, ScaleService(service=WEB, replicas=20))
    for turn in range(55):
        do(state, ScaleService(service=WEB._replace(service="batch"), replicas=2 + turn % 2))
    do(state, RollBack(app=SHOP, number=current(state).number, cause="web/1 failed"))
    assert [one.replicas for one in current(state).spec.services] == [2, 20]
