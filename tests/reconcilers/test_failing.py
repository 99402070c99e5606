"""What is a new version's fault, and what is not: whole histories in the toy cluster."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, ScaleService
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import AppSpec, RestartCondition, RestartPolicy, ServiceSpec, UpdateConfig
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec, an_app_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_steps import CANARY, SHOP, WEB, a_toy, versions, web

S = ReleaseStatus


@pytest.mark.parametrize("rollout", [CANARY, None])
def test_a_machine_that_is_started_again_while_a_release_is_watched_does_not_undo_it(
    rollout: RolloutSpec | None,
) -> None:
    toy = a_toy(web(rollout=rollout))
    toy.apply_app(web("app:v2", rollout=rollout))
    toy.run(10)
    node = next(t.node for t in toy.state.tasks.values() if t.revision == 2 and t.wanted)
    assert node is not None
    off = toy.now
    toy.silent.append(node)
    toy.run(2)

    def fell(task: Task) -> Report | None:
        was_there = task.node == node and task.created_at < off
        return replace(failed(task, "exited with 137"), unseen=True) if was_there else None

    toy.behaviour = fell
    toy.silent.remove(node)
    toy.run(90)
    assert (toy.release(), versions(toy)) == ((2, S.DONE, ""), {2: 5})


def plain(image: str, monitor_s: int = 15) -> ServiceSpec:
    """A process that nobody asks for its health."""
    update = UpdateConfig(monitor_ms=Millis(1_000 * monitor_s))
    return a_service_spec(replicas=2, task=a_task_spec(image=image), update=update)


def dies_again_and_again(toy: Toy, *revisions: int, code: int = 1, lives_s: int = 30) -> None:
    def behave(task: Task) -> Report | None:
        since = task.served_since
        if task.revision not in revisions or since is None or toy.now - since < 1_000 * lives_s:
            return None
        state = TaskState.FAILED if code else TaskState.STOPPED
        return Report(task=task.id, state=state, exit_code=code, message="exited with 1")

    toy.behaviour = behave


@pytest.mark.parametrize(("monitor_s", "lives_s"), [(15, 30), (5, 12)])
def test_a_version_that_lives_longer_than_it_is_watched_and_dies_again_and_again_is_undone(
    monitor_s: int, lives_s: int
) -> None:
    toy = a_toy(plain("app:v1", monitor_s))
    dies_again_and_again(toy, 2, lives_s=lives_s)
    toy.apply_app(plain("app:v2", monitor_s))
    toy.run(monitor_s + 10)
    assert toy.release() == (2, S.DONE, "")
    toy.run(4 * lives_s)
    assert toy.state.releases[SHOP][2].message == (
        "web/1 was ready and then failed 3 times since its release, last on n2: exited with 1"
    )
    assert (toy.release(), versions(toy)) == ((3, S.DONE, ""), {3: 2})


def test_a_version_that_dies_while_it_is_watched_is_undone_at_once() -> None:
    """Also if nobody asks for its health."""
    toy = a_toy(plain("app:v1"))
    dies_again_and_again(toy, 2, lives_s=8)
    toy.apply_app(plain("app:v2"))
    toy.run(12)
    assert toy.state.releases[SHOP][2].message == "web/1 failed on n3: exited with 1"
    toy.run(30)
    assert (toy.release(), versions(toy)) == ((3, S.DONE, ""), {3: 2})


def test_a_version_that_dies_until_another_service_is_up_is_not_undone_for_it() -> None:
    def shop(version: str) -> AppSpec:
        return an_app_spec(
            plain(f"app:{version}"),
            replace(plain(f"db:{version}"), name="db", replicas=1),
        )

    toy = a_toy(plain("app:v1"))
    toy.do(ApplyApp(environment="default", spec=shop("v1")))
    toy.run(60)
    began = toy.now

    def behave(task: Task) -> Report | None:
        if task.created_at < began or toy.now >= began + 9_000:
            return None
        if task.replica.service == "db":
            return Report(task=task.id, state=TaskState.STARTING)
        has_waited = task.served_since is not None and toy.now - task.served_since >= 4_000
        return failed(task, "no database") if has_waited else None

    toy.behaviour = behave
    toy.do(ApplyApp(environment="default", spec=shop("v2")))
    toy.run(120)
    assert toy.release() == (3, S.DONE, "")


def test_who_gives_a_dying_version_more_replicas_keeps_them_when_it_is_undone() -> None:
    toy = a_toy(plain("app:v1"))
    dies_again_and_again(toy, 2)
    toy.apply_app(plain("app:v2"))
    toy.run(35)
    toy.do(ScaleService(service=WEB, replicas=3))
    toy.run(150)
    assert (toy.release(), versions(toy)) == ((4, S.DONE, ""), {4: 3})
    assert toy.state.services[WEB].spec.task.container.image == "app:v1"


def test_what_died_as_often_before_is_not_undone_for_it() -> None:
    toy = a_toy(plain("app:v1"))
    dies_again_and_again(toy, 1, 2)
    toy.run(120)
    toy.apply_app(plain("app:v2"))
    toy.run(300)
    assert toy.release() == (2, S.DONE, "")


def test_what_comes_to_a_good_end_and_begins_again_is_not_undone_for_it() -> None:
    toy = a_toy(plain("app:v1"))
    dies_again_and_again(toy, 2, code=0)
    toy.apply_app(plain("app:v2"))
    toy.run(300)
    assert toy.release() == (2, S.DONE, "")


@pytest.mark.parametrize(("monitor_s", "lives_s"), [(0, 4), (1, 4), (5, 20)])
def test_a_database_that_is_away_later_does_not_undo_what_was_done(
    monitor_s: int, lives_s: int
) -> None:
    toy = a_toy(plain("app:v1", monitor_s))
    toy.apply_app(plain("app:v2", monitor_s))
    toy.run(200)
    toy.behaviour = lambda task: (
        failed(task, "no database") if toy.now - task.created_at >= 1_000 * lives_s else None
    )
    toy.run(120)
    toy.behaviour = lambda _: None
    toy.run(60)
    assert (toy.release(), versions(toy)) == ((2, S.DONE, ""), {2: 2})


def test_a_release_that_is_tried_again_has_as_long_as_a_new_one() -> None:
    """What its service needs is up after 8 s, each time."""
    toy = Toy()
    up_at = toy.now + 60_000
    toy.behaviour = lambda task: failed(task) if toy.now < up_at else None
    again_soon = RestartPolicy(delay_ms=1_000, delay_max_ms=1_000)
    toy.apply_app(a_service_spec(replicas=1, restart=again_soon))
    toy.run(30)
    assert toy.release()[1] is ReleaseStatus.FAILED
    up_at = toy.now + 8_000
    toy.apply_app(a_service_spec(replicas=1, restart=again_soon))
    toy.run(5)
    assert toy.release()[1] is ReleaseStatus.ROLLING
    toy.run(15)
    assert toy.release()[1] is ReleaseStatus.DONE


def test_scaling_up_is_not_undone_for_a_replica_that_failed_for_good_before() -> None:
    spec = a_service_spec(replicas=2, restart=RestartPolicy(condition=RestartCondition.NONE))
    toy = Toy()
    toy.apply_app(spec)
    toy.run(60, step_ms=2_000)
    toy.behaviour = lambda task: failed(task) if task.replica.number == 1 else None
    toy.run(60, step_ms=2_000)
    toy.behaviour = lambda _: None
    toy.do(ScaleService(service=WEB, replicas=4))
    toy.run(900, step_ms=10_000)
    assert (toy.release(), len(toy.living())) == ((2, S.DONE, ""), 4)
