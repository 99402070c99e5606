"""Going back does not repeat completed work that was removed since."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.commands import Applied, ApplyApp, RestartServices, RollBack, UndoRelease
from controlplane.state.own_commands import SetRules
from controlplane.state.rules import FIRST_RELEASE
from controlplane.state.tables import RULES, Task
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    FailureAction,
    Mode,
    Mount,
    MountKind,
    Port,
    RestartCondition,
    ServiceSpec,
    UpdateOrder,
)
from orb.work import BoundPort, Report
from tests.api.looks import a_look
from tests.factories import (
    a_grant,
    a_replica_key,
    a_service_key,
    a_service_spec,
    a_task_spec,
    a_volume,
    an_app_with_files,
    with_files,
)
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_one_time import ONCE
from tests.reconcilers.work import after
from tests.state.test_rollouts import do

SHOP = AppKey("default", "shop")
WEB = a_service_spec(replicas=1)
SEED = a_service_spec("seed", replicas=1, restart=ONCE)
JOB = a_service_spec("seed", replicas=1, mode=Mode.REPLICATED_JOB)
PAUSE = FailureAction.PAUSE
STOPS_FIRST = replace(WEB.update, order=UpdateOrder.STOP_FIRST)
NOTE = (
    "seed is left out: it had ended before it was removed; `orbctl undo shop seed 1` runs it again"
)


def a_toy(*, completes: bool = True) -> Toy:
    toy = Toy()
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")
        if completes and task.replica.service == "seed"
        else None
    )
    return toy


def after_removal(seed: ServiceSpec, web: ServiceSpec = WEB, *, completes: bool = True) -> Toy:
    """Release 2 has changed web and removed seed."""
    toy = a_toy(completes=completes)
    toy.apply_app(seed, web)
    toy.run(60)
    toy.apply_app(a_service_spec(replicas=1, image="app:v2"))
    toy.run(60)
    assert toy.release() == (2, ReleaseStatus.DONE, "")
    return toy


def images(toy: Toy) -> dict[str, str]:
    return {key.service: one.spec.task.container.image for key, one in toy.state.services.items()}


@pytest.mark.parametrize("seed", [SEED, JOB])
def test_an_undo_leaves_it_out_unless_it_is_named(seed: ServiceSpec) -> None:
    toy = after_removal(seed)
    answer = do(toy.state, UndoRelease(app=SHOP))
    assert isinstance(answer, Applied)
    assert (images(toy), NOTE in answer.details) == ({"web": "app:v1"}, True)
    do(toy.state, UndoRelease(app=SHOP, to=1, services=("seed",)))
    assert images(toy) == {"web": "app:v1", "seed": "app:v1"}


@pytest.mark.parametrize("service", ["", "web"])
def test_a_rollback_of_a_release_that_was_done_leaves_it_out(service: str) -> None:
    toy = after_removal(SEED)
    do(toy.state, RollBack(app=SHOP, number=2, cause="web/1 died", service=service))
    toy.run(60)
    assert (images(toy), toy.release()) == ({"web": "app:v1"}, (3, ReleaseStatus.DONE, ""))


def test_the_failed_release_and_status_name_what_a_rollback_leaves_out() -> None:
    toy = after_removal(SEED)
    do(toy.state, RollBack(app=SHOP, number=2, cause="web/1 died"))
    toy.run(60)
    note = (
        "; the rollback leaves out finished work: seed (`orbctl undo shop seed 1` runs seed again)"
    )
    assert (toy.state.releases[SHOP][2].message, status(a_look(toy.state), Filter()).rollouts) == (
        f"web/1 died{note}",
        (f"shop: release 3 returned to release 1 because release 2 failed{note}",),
    )


@pytest.mark.parametrize(
    ("seed", "returning"),
    [(JOB, {"web"}), (replace(JOB, replicas=0), {"web", "seed"}), (SEED, {"web", "seed"})],
    ids=["a job", "a job that has not run", "a service that may have been running"],
)
def test_a_job_that_was_removed_before_the_upgrade_is_left_out_too(
    seed: ServiceSpec, returning: set[str]
) -> None:
    toy = a_toy()
    toy.state.rules = FIRST_RELEASE
    for services in ((seed, WEB), (a_service_spec(replicas=1, image="app:v2"),)):
        toy.apply_app(*services)
        toy.run(60)
    toy.do(SetRules(rules=RULES))
    do(toy.state, UndoRelease(app=SHOP))
    assert images(toy) == dict.fromkeys(returning, "app:v1")


def test_a_service_that_still_ran_returns() -> None:
    toy = after_removal(SEED, completes=False)
    do(toy.state, UndoRelease(app=SHOP))
    assert images(toy) == {"web": "app:v1", "seed": "app:v1"}


def test_a_migration_that_another_service_waits_for_returns() -> None:
    waits = Dependency(service="seed", condition=Condition.COMPLETED)
    toy = after_removal(SEED, replace(WEB, depends_on=(waits,)))
    do(toy.state, UndoRelease(app=SHOP))
    assert images(toy) == {"web": "app:v1", "seed": "app:v1"}


@pytest.mark.parametrize(
    "server",
    [
        a_service_spec("seed", replicas=1),
        replace(SEED, task=replace(SEED.task, ports=(Port(target=80, published=8080),))),
    ],
    ids=["restarts always", "publishes a port"],
)
def test_a_server_returns_although_a_later_version_of_it_has_ended(server: ServiceSpec) -> None:
    toy = Toy()
    toy.apply_app(server, WEB)
    toy.run(60)
    toy.behaviour = a_toy().behaviour
    for services in ((a_service_spec("seed", replicas=1, restart=ONCE, image="off"), WEB), (WEB,)):
        toy.apply_app(*services)
        toy.run(60)
    do(toy.state, UndoRelease(app=SHOP, to=1))
    assert images(toy) == {"web": "app:v1", "seed": "app:v1"}


def test_an_undo_after_the_rollback_goes_further_back() -> None:
    toy = a_toy()
    old, new = (a_service_spec(replicas=1, image=image) for image in ("app:v0", "app:v2"))
    for services in ((old,), (SEED, WEB), (new,)):
        toy.apply_app(*services)
        toy.run(60)
    do(toy.state, RollBack(app=SHOP, number=3, cause="web/1 died"))
    toy.run(60)
    do(toy.state, UndoRelease(app=SHOP))
    assert images(toy) == {"web": "app:v0"}


def test_its_files_are_left_out_with_it() -> None:
    toy, spec = a_toy(), an_app_with_files(with_files(SEED, a_grant(content=b"dump")), WEB)
    toy.do(ApplyApp(environment="default", spec=spec, contents=(b"dump",)))
    toy.run(60)
    toy.apply_app(WEB)
    toy.run(60)
    assert do(toy.state, UndoRelease(app=SHOP)) == Applied(number=2, changed=False, details=(NOTE,))


@pytest.mark.parametrize("names", [("web",), ("web", "other")])
def test_an_undo_of_a_service_leaves_out_what_only_its_database_needed(
    names: tuple[str, ...],
) -> None:
    toy, db, other = a_toy(), a_service_spec("db"), a_service_spec("other")
    needs = (Dependency(service="db", condition=Condition.STARTED),)
    new = a_service_spec(image="app:v2", depends_on=needs)
    for services in (
        (JOB, replace(db, depends_on=after("seed")), replace(WEB, depends_on=needs), other),
        (db, new, other),
        (db, new, replace(other, restart=ONCE)),
    ):
        toy.apply_app(*services)
        toy.run(60, 2_000)
    answer = do(toy.state, UndoRelease(app=SHOP, services=names))
    assert isinstance(answer, Applied)
    expected = dict.fromkeys(("db", "web", "other"), "app:v1")
    assert (images(toy), NOTE in answer.details) == (expected, True)


@pytest.mark.parametrize(
    "command",
    [
        UndoRelease(app=SHOP),
        UndoRelease(app=SHOP, services=("web",)),
        RollBack(app=SHOP, number=2, cause="web/1 died", service="web"),
    ],
)
def test_an_optional_dependency_does_not_bring_it_back(command: UndoRelease | RollBack) -> None:
    toy = after_removal(JOB, replace(WEB, depends_on=after("seed", required=False)))
    toy.do(command)
    toy.run(60, 2_000)
    assert (images(toy), toy.release()) == ({"web": "app:v1"}, (3, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize(("required", "replicas"), [(False, 0), (True, 1)])
def test_a_rollback_only_scales_up_required_work(replicas: int, *, required: bool) -> None:
    toy, needs = a_toy(), after("seed", required=required)
    for count, image in ((1, "app:v1"), (0, "app:v2")):
        toy.apply_app(replace(JOB, replicas=count), a_service_spec(image=image, depends_on=needs))
        toy.run(60, 2_000)
    toy.do(RollBack(app=SHOP, number=2, cause="web/1 died"))
    assert toy.state.services[a_service_key("seed")].spec.replicas == replicas


@pytest.mark.parametrize(("names", "is_told"), [((), True), (("web",), True), (("seed",), False)])
def test_an_undo_names_work_that_it_repeats_unasked(
    names: tuple[str, ...], *, is_told: bool
) -> None:
    toy = after_removal(JOB, replace(WEB, depends_on=after("seed")))
    answer = do(toy.state, UndoRelease(app=SHOP, to=1, services=names))
    assert isinstance(answer, Applied)
    note = "seed runs again, although it had ended before it was removed"
    assert (note in answer.details) is is_told


@pytest.mark.parametrize("names", [(), ("web",)])
def test_a_later_service_with_its_name_returns(names: tuple[str, ...]) -> None:
    toy = after_removal(JOB)
    toy.behaviour = lambda _: None
    needs = (Dependency(service="seed", condition=Condition.STARTED, required=False),)
    for services in ((SEED, replace(WEB, depends_on=needs)), (WEB,)):
        toy.apply_app(*services)
        toy.run(1_200, 20_000)
    assert toy.release() == (4, ReleaseStatus.DONE, "")
    toy.do(UndoRelease(app=SHOP, services=names))
    assert images(toy) == {"web": "app:v1", "seed": "app:v1"}


def test_a_later_service_with_its_name_does_not_let_the_work_return() -> None:
    """web returns to release 1, which has the job; api to release 3, which has the server."""
    needs = (Dependency(service="seed", condition=Condition.STARTED, required=False),)
    toy = after_removal(JOB, replace(WEB, depends_on=needs))
    toy.behaviour = lambda _: None
    web = a_service_spec(replicas=1, image="app:v2")
    server = a_service_spec("seed", replicas=1, image="server:v1")
    for services in ((replace(WEB, name="api"), server, web), (replace(web, name="api"), web)):
        toy.apply_app(*services)
        toy.run(1_200, 20_000)
    assert toy.release() == (4, ReleaseStatus.DONE, "")
    toy.do(UndoRelease(app=SHOP, services=("api", "web")))
    assert images(toy) == {"api": "app:v1", "web": "app:v1"}


def with_image(spec: ServiceSpec, image: str) -> ServiceSpec:
    return replace(spec, task=a_service_spec(image=image).task)


def fails_from_now(toy: Toy, *images: str) -> set[int]:
    """Let seed and these images fail; returns the set that gets the tasks of seed."""
    runs: set[int] = set()

    def behaviour(task: Task) -> Report | None:
        if task.replica.service == "seed":
            runs.add(task.id)
        is_bad = toy.state.spec_of(task).container.image in images
        return failed(task) if is_bad or task.replica.service == "seed" else None

    toy.behaviour = behaviour
    return runs


@pytest.mark.parametrize("image", ["app:v2", "bad"])
@pytest.mark.parametrize("is_changed", [False, True])
@pytest.mark.parametrize("seed", [SEED, replace(JOB, restart=ONCE)], ids=["no restart", "job"])
def test_failed_work_runs_neither_while_it_is_removed_nor_after_a_rollback(
    seed: ServiceSpec, image: str, *, is_changed: bool
) -> None:
    toy, seed = a_toy(), replace(seed, update=replace(seed.update, failure_action=PAUSE))
    toy.apply_app(seed, WEB)
    toy.run(60)
    runs = fails_from_now(toy, "bad")
    if is_changed:
        toy.apply_app(with_image(seed, "seed:v2"), WEB)
    else:
        toy.do(RestartServices(app=SHOP, services=("seed",)))
    toy.run(60)
    before = set(runs)
    toy.apply_app(a_service_spec(replicas=1, image=image))
    toy.run(180)
    web = "app:v1" if image == "bad" else image
    assert (len(before), runs, images(toy)) == (1, before, {"web": web})
    assert toy.release()[1] is ReleaseStatus.DONE


def test_a_rollback_does_not_wait_for_optional_work_that_it_leaves_out() -> None:
    seed = replace(SEED, update=replace(SEED.update, failure_action=PAUSE))
    waits = Dependency(service="seed", condition=Condition.COMPLETED, required=False)
    web = replace(WEB, depends_on=(waits,), update=STOPS_FIRST)
    toy = a_toy()
    toy.apply_app(seed, web)
    toy.run(60)
    fails_from_now(toy, "bad")
    toy.apply_app(with_image(seed, "seed:v2"), web)
    toy.run(60)
    toy.apply_app(replace(with_image(web, "bad"), depends_on=()))
    toy.run(120)
    assert (images(toy), toy.release()) == ({"web": "app:v1"}, (4, ReleaseStatus.DONE, ""))


def test_a_removed_server_restarts_although_one_replica_has_quit() -> None:
    toy, policy = Toy(), replace(ONCE, condition=RestartCondition.ON_FAILURE)
    toy.apply_app(a_service_spec(replicas=2, restart=policy))
    toy.run(60)
    [first], [second] = (toy.state.tasks_in(a_replica_key(name)) for name in ("web/1", "web/2"))
    ends = {first.id: Report(task=first.id, state=TaskState.STOPPED, exit_code=0)}
    toy.behaviour = lambda task: (
        failed(task) if task.replica.service == "api" else ends.get(task.id)
    )
    toy.run(10)
    api = a_service_spec("api", replicas=1)
    toy.apply_app(replace(api, update=replace(api.update, failure_action=PAUSE)))
    toy.run(60)
    ends[second.id] = failed(second)
    toy.run(60)
    assert (len(toy.where("web/2")), toy.state.tasks[second.id].ended) == (1, True)


@pytest.mark.parametrize(
    ("mode", "seconds"), [(Mode.REPLICATED, 700), (Mode.GLOBAL, 60)], ids=["ran long", "global"]
)
def test_a_rollback_brings_back_a_crashed_server_without_restarts(mode: Mode, seconds: int) -> None:
    update = replace(STOPS_FIRST, failure_action=FailureAction.CONTINUE)
    worker = a_service_spec("worker", replicas=1, restart=ONCE, mode=mode, update=update)
    toy = Toy(nodes=1)
    fails_from_now(toy, "bad")
    toy.apply_app(worker, WEB)
    toy.run(seconds, step_ms=5_000)
    toy.apply_app(with_image(worker, "bad"), WEB)
    toy.run(60)
    toy.apply_app(with_image(WEB, "bad"))
    toy.run(120)
    assert (images(toy), len(toy.where("worker/1"))) == ({"web": "app:v1", "worker": "app:v1"}, 1)


def test_work_that_has_completed_before_is_no_server_for_a_port_of_its_image() -> None:
    def exposes(task: Task, end: Report) -> Report:
        ports = (BoundPort(container=6379, host=32768, address="127.0.0.1"),)
        runs = Report(task=task.id, state=TaskState.RUNNING, container_id="c", ports=ports)
        return replace(end, ports=ports) if task.state is TaskState.RUNNING else runs

    def behaviour(task: Task) -> Report | None:
        if task.replica.service != "seed":
            return None
        revisions[task.id] = task.revision
        done = Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")
        return exposes(task, done if task.revision == 1 else failed(task))

    revisions: dict[int, int] = {}
    toy, seed = Toy(), replace(SEED, update=replace(SEED.update, failure_action=PAUSE))
    toy.behaviour = behaviour
    for services in ((seed, WEB), (with_image(seed, "seed:v2"), WEB), (with_image(WEB, "app:v2"),)):
        toy.apply_app(*services)
        toy.run(60)
    toy.do(UndoRelease(app=SHOP, to=1))
    toy.run(60)
    assert ([*revisions.values()], images(toy)) == ([1, 2], {"web": "app:v1"})


@pytest.mark.parametrize(("is_quiet", "runs"), [(True, 1), (False, 2)], ids=["tool", "server"])
def test_what_failed_at_its_first_run_is_a_server_only_if_it_may_have_listened(is_quiet, runs):
    def behaviour(task: Task) -> Report | None:
        if task.replica.service != "seed":
            return None
        started.add(task.id)
        ports = (BoundPort(container=6379, host=32768, address="127.0.0.1"),)
        seen = Report(task=task.id, state=TaskState.RUNNING, ports=ports, ports_unused=is_quiet)
        return failed(task) if task.state is TaskState.RUNNING else seen

    started: set[int] = set()
    toy, seed = Toy(), replace(SEED, update=replace(SEED.update, failure_action=PAUSE))
    toy.behaviour = behaviour
    for services in ((seed, WEB), (with_image(WEB, "app:v2"),)):
        toy.apply_app(*services)
        toy.run(60)
    toy.do(UndoRelease(app=SHOP, to=1))
    toy.run(60)
    assert len(started) == runs


@pytest.mark.parametrize("read_only", [False, True])
def test_an_undo_says_that_work_which_returns_can_overwrite_the_data_of_a_server(read_only):
    def mounting(spec, image, volume):
        return replace(spec, task=a_task_spec(image=image, mounts=(volume,)))

    toy = a_toy()
    seed = mounting(JOB, "app:v1", replace(a_volume(), read_only=read_only))
    toy.apply_app(seed, mounting(WEB, "app:v1", a_volume()))
    toy.run(60)
    toy.apply_app(mounting(WEB, "app:v2", a_volume()))
    toy.run(60)
    risk = "" if read_only else ", which can overwrite newer data of web"
    assert NOTE + risk in do(toy.state, UndoRelease(app=SHOP)).details
    details = do(toy.state, UndoRelease(app=SHOP, to=1, services=("seed",))).details
    warning = f"warning: seed had ended before it was removed, and runs again{risk}"
    assert [one for one in details if "warning" in one] == [warning] * (not read_only)


@pytest.mark.parametrize(("folder", "is_told"), [("/srv/pg", True), ("/srv/p", False)])
def test_a_folder_above_that_of_the_server_counts(folder, is_told):
    def binding(spec, source, image="app:v1"):
        bind = Mount(kind=MountKind.BIND, source=source, target="/data")
        return replace(spec, task=a_task_spec(image=image, mounts=(bind,)))

    toy = a_toy()
    toy.apply_app(binding(JOB, folder), binding(WEB, "/srv/pg/17"))
    toy.run(60)
    toy.apply_app(binding(WEB, "/srv/pg/17", "app:v2"))
    toy.run(60)
    risk = ", which can overwrite newer data of web" * is_told
    assert NOTE + risk in do(toy.state, UndoRelease(app=SHOP)).details
