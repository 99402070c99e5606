"""Going back does not run the former version of a tool again, such as the restore of a dump."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.commands import ReportTasks, RestartServices, RollBack, UndoRelease
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, RestartCondition
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy, failed, runs_well
from tests.reconcilers.test_removed_work import JOB, SEED, SHOP, WEB, images

RETRIED = replace(SEED, restart=replace(SEED.restart, condition=RestartCondition.ON_FAILURE))
TOOLS = pytest.mark.parametrize("tool", [SEED, JOB, RETRIED], ids=["once", "job", "on-failure"])


def restoring(tool, dump, **more):
    container = replace(tool.task.container, command=("restore", dump), **more)
    return replace(tool, task=replace(tool.task, container=container))


class Shop(Toy):
    """A dump named `typo` is missing, and one named `huge` takes for ever."""

    def __init__(self, *releases):
        super().__init__(behaviour=self._behave)
        self._runs = {}
        for services in releases:
            self.apply_app(*services)
            self.run(120)

    def _behave(self, task):
        if task.replica.service == "web":
            return None
        _, dump = self.state.spec_of(task).container.command
        self._runs[task.id] = dump
        if dump in {"typo", "huge"}:
            return failed(task) if dump == "typo" else None
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")

    @property
    def restored(self):
        return [dump for dump in self._runs.values() if dump != "typo"]


def end_with_0(shop):
    old = next(task for task in shop.state.tasks.values() if task.replica.service == "seed")
    ended = Report(task=old.id, state=TaskState.STOPPED, exit_code=0)
    shop.do(ReportTasks(node=old.node, reports=(ended,)))


@TOOLS
def test_a_tool_that_fails_does_not_repeat_its_last_run(tool):
    shop = Shop([restoring(tool, "may"), WEB], [restoring(tool, "typo"), WEB])
    assert (shop.restored, shop.release()) == (["may"], (3, ReleaseStatus.DONE, ""))
    note = (
        "; the rollback leaves out finished work: seed (`orbctl undo shop seed 1` runs seed again)"
    )
    assert shop.state.releases[SHOP][2].message.endswith(note)
    assert status(a_look(shop.state), Filter()).rollouts == (
        f"shop: release 3 returned to release 1 because release 2 failed{note}",
    )


@TOOLS
def test_an_undo_repeats_it_only_if_it_is_named(tool):
    shop = Shop([restoring(tool, "may"), WEB], [restoring(tool, "june"), WEB])
    assert shop.do(UndoRelease(app=SHOP)).details[-1] == (
        "seed is left out: its former version has run already; "
        "`orbctl undo shop seed 1` runs it again"
    )
    shop.run(120)
    assert shop.restored == ["may", "june"]
    shop.do(UndoRelease(app=SHOP, to=1, services=("seed",)))
    shop.run(120)
    assert shop.restored == ["may", "june", "may"]


@TOOLS
def test_nor_does_a_rollback_while_it_runs_or_a_later_undo(tool):
    shop = Shop([restoring(tool, "may"), WEB])
    shop.apply_app(restoring(tool, "huge"), a_service_spec(replicas=1, image="app:v2"))
    shop.run(2)
    shop.do(RollBack(app=SHOP, number=2, cause="web/1 died"))
    shop.run(120)
    shop.do(UndoRelease(app=SHOP, to=1))
    shop.run(120)
    assert (shop.restored, images(shop)) == (["may", "huge"], {"web": "app:v1"})


@pytest.mark.parametrize("required", [True, False])
def test_a_step_that_a_service_depends_on_runs_again(required):
    need = Dependency(service="seed", condition=Condition.COMPLETED, required=required)
    web = replace(WEB, depends_on=(need,))
    shop = Shop([restoring(SEED, "may"), web], [restoring(SEED, "june"), web])
    assert shop.do(UndoRelease(app=SHOP)).details[-1] == (
        "seed runs again in its former version, although that had completed"
    )
    shop.run(120)
    assert shop.restored == ["may", "june", "may"]


@pytest.mark.parametrize("build", [{"image": "app:v2"}, {"image_digest": f"sha256:{'2' * 64}"}])
def test_so_does_the_same_work_of_a_former_image(build):
    shop = Shop([restoring(SEED, "may"), WEB], [restoring(SEED, "may", **build), WEB])
    shop.do(UndoRelease(app=SHOP))
    shop.run(120)
    assert images(shop) == {"seed": "app:v1", "web": "app:v1"}


def test_the_full_name_of_its_image_is_no_other_build():
    respelled = restoring(SEED, "may", image="docker.io/library/app:v1")
    shop = Shop([restoring(SEED, "may"), WEB], [respelled, WEB])
    shop.do(UndoRelease(app=SHOP))
    shop.run(120)
    assert shop.restored == ["may", "may"]


@pytest.mark.parametrize("tool", [SEED, RETRIED])
@pytest.mark.parametrize("after", ["typo", "june"])
def test_a_worker_returns(tool, after):
    shop = Shop([restoring(tool, "huge"), WEB], [restoring(tool, after), WEB])
    if shop.release()[0] == 2:
        shop.do(UndoRelease(app=SHOP))
        shop.run(120)
    running = [shop.state.spec_of(task) for task in shop.state.tasks.values() if task.wanted]
    assert {spec.container.command for spec in running} == {None, ("restore", "huge")}


@pytest.mark.parametrize("restart", [False, True])
def test_a_finished_tool_that_depends_on_it_does_not_bring_it_back(restart):
    need = Dependency(service="seed", condition=Condition.COMPLETED, restart=restart)
    index = replace(restoring(SEED, "index"), name="index", depends_on=(need,))
    shop = Shop(*([index, restoring(SEED, dump), WEB] for dump in ("may", "typo")))
    staying = {"web"} if restart else {"index", "web"}
    assert (shop.restored, set(images(shop))) == (["may", "index"], staying)
    assert status(a_look(shop.state), Filter()).rollouts[0].endswith("runs seed again)")
    shop.apply_app(index, restoring(SEED, "june"), WEB)
    shop.run(120)
    assert shop.restored == ["may", "index", "june", *["index"] * restart]


def test_an_app_with_nothing_else_is_not_rolled_back():
    shop = Shop([restoring(SEED, "may")], [restoring(SEED, "typo")])
    assert (shop.restored, shop.release()[:2]) == (["may"], (2, ReleaseStatus.FAILED))


def test_a_worker_that_has_ended_once_and_was_restarted_returns():
    shop = Shop([restoring(RETRIED, "huge"), WEB])
    end_with_0(shop)
    shop.do(RestartServices(app=SHOP, services=("seed",)))
    shop.run(120)
    shop.apply_app(restoring(RETRIED, "typo"), WEB)
    shop.run(120)
    shop.do(UndoRelease(app=SHOP, to=1))
    shop.run(120)
    assert set(images(shop)) == {"seed", "web"}


def test_its_run_is_remembered_after_many_failures_of_the_next():
    shop = Shop([restoring(RETRIED, "may"), WEB], [restoring(RETRIED, "huge"), WEB])
    behave, shop.behaviour = (
        shop.behaviour,
        lambda task: failed(task) if task.replica.service == "seed" else None,
    )
    shop.run(120)
    shop.behaviour = behave
    shop.do(UndoRelease(app=SHOP, to=1))
    shop.run(120)
    assert shop.restored.count("may") == 1


def test_a_worker_that_ends_with_0_during_the_release_returns():
    shop = Shop([restoring(RETRIED, "huge"), WEB])
    shop.apply_app(restoring(RETRIED, "typo"), WEB)
    end_with_0(shop)
    shop.run(120)
    assert set(images(shop)) == {"seed", "web"}


def test_the_log_of_the_failed_tool_stays_for_a_moment():
    shop = Shop([restoring(SEED, "may"), WEB])
    shop.apply_app(restoring(SEED, "typo"), WEB)
    shop.run(8)
    assert (shop.release()[:2], set(images(shop))) == ((3, ReleaseStatus.ROLLING), {"seed", "web"})


@pytest.mark.parametrize("fails", [False, True], ids=["runs", "has failed"])
def test_a_tool_that_it_has_restarted_does_not_bring_it_back(fails):
    need = Dependency(service="seed", condition=Condition.COMPLETED, restart=True)
    index = replace(restoring(SEED, "index"), name="index", depends_on=(need,))
    shop = Shop([index, restoring(SEED, "may"), WEB])
    behave, again = shop.behaviour, failed if fails else runs_well
    shop.behaviour = lambda task: (again if task.replica.service == "index" else behave)(task)
    shop.apply_app(index, restoring(SEED, "june"), WEB)
    shop.run(2)
    if shop.release()[0] == 2:
        shop.do(RollBack(app=SHOP, number=2, cause="web/1 died"))
    shop.run(120)
    assert (shop.restored, set(images(shop))) == (["may", "index", "june"], {"web"})


def test_a_worker_that_depends_on_it_is_no_tool_because_it_has_ended_once():
    worker = replace(restoring(RETRIED, "huge"), depends_on=(Dependency(service="tool"),))
    may, june = (replace(restoring(SEED, dump), name="tool") for dump in ("may", "june"))
    shop = Shop([worker, may, WEB])
    end_with_0(shop)
    shop.do(RestartServices(app=SHOP, services=("seed",)))
    shop.run(120)
    shop.apply_app(worker, june, WEB)
    shop.run(120)
    shop.do(UndoRelease(app=SHOP, to=1))
    shop.run(120)
    assert set(images(shop)) == {"seed", "tool", "web"}


def test_a_tool_whose_volumes_a_finished_one_has_returns():
    need = Dependency(service="seed", condition=Condition.COMPLETED)
    index = restoring(SEED, "index", volumes_from=("seed",))
    index = replace(index, name="index", depends_on=(need,))
    shop = Shop(*([index, restoring(SEED, dump), WEB] for dump in ("may", "june")))
    shop.do(UndoRelease(app=SHOP))
    shop.run(120)
    assert set(images(shop)) == {"index", "seed", "web"}
