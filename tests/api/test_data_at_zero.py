"""The data of a service that is scaled to 0 stays its own."""

from dataclasses import replace

import pytest

from controlplane.api import nodes as views
from controlplane.api.checks import check_volumes
from controlplane.api.drained_returns import notes_on_drained_returns
from controlplane.api.look import Filter
from controlplane.api.names import Asked, running
from controlplane.state.commands import ApplyApp, ScaleService
from orb.errors import Conflict
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import Availability, TaskState
from orb.spec import Mode, Mount, MountKind, ServiceSpec, VolumeSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.test_database_folders import FILES
from tests.reconcilers.test_joiners import Real

NAMED = Mount(
    kind=MountKind.VOLUME,
    source="data",
    target=FILES.target,
    volume=VolumeSpec(name="data", outside_name="pgdata"),
)
SHOP, STAGING = AppKey("default", "shop"), AppKey("staging", "shop")


def db(*mounts: Mount, replicas: int = 1) -> ServiceSpec:
    return a_service_spec("db", replicas=replicas, image="postgres", mounts=mounts)


def after(*versions: ServiceSpec, nodes: int = 1) -> Real:
    toy = Real(nodes=nodes)
    for one in versions:
        toy.apply_app(one)
        toy.run(60, step_ms=2_000)
    return toy


@pytest.mark.parametrize(
    ("mount", "data"), [(NAMED, "volume pgdata"), (FILES, f"folder {FILES.source}")]
)
def test_another_environment_does_not_get_it(mount: Mount, data: str) -> None:
    toy = after(db(mount), db(mount, replicas=0))
    with pytest.raises(Conflict) as caught:
        check_volumes(toy.state, STAGING, an_app_spec(db(mount)))
    assert caught.value.message == (
        f"db would write to the {data} of shop.db in the environment default, which is scaled to 0"
    )


def test_a_copy_that_has_never_run_neither_gets_it_nor_keeps_the_owner_down() -> None:
    off = db(NAMED, replicas=0)
    toy = after(db(NAMED), off)
    toy.do(ApplyApp(environment="staging", spec=an_app_spec(off)))
    check_volumes(toy.state, SHOP, an_app_spec(db(NAMED)))
    with pytest.raises(Conflict):
        check_volumes(toy.state, STAGING, an_app_spec(db(NAMED)))


def test_two_that_have_taken_turns_before_may_go_on() -> None:
    toy = after(db(NAMED), db(NAMED, replicas=0))
    for replicas in (1, 0):
        toy.do(ApplyApp(environment="staging", spec=an_app_spec(db(NAMED, replicas=replicas))))
        toy.run(60, step_ms=2_000)
        check_volumes(toy.state, STAGING, an_app_spec(db(NAMED)))
    check_volumes(toy.state, SHOP, an_app_spec(db(NAMED)))


@pytest.mark.parametrize(("mount", "kind"), [(NAMED, "volume"), (FILES, "folder")])
def test_it_is_handed_over_while_the_rest_of_its_app_runs_on(mount: Mount, kind: str) -> None:
    toy, web, remedies = after(db(mount)), a_service_spec(), []
    for services in ((web, db(mount, replicas=0)), (web,)):
        toy.apply_app(*services)
        with pytest.raises(Conflict) as caught:
            check_volumes(toy.state, STAGING, an_app_spec(db(mount)))
        remedies.append(caught.value.remedy)
        toy.run(60, step_ms=2_000)
    check_volumes(toy.state, STAGING, an_app_spec(db(mount)))
    assert remedies == [
        (
            f"use another {kind}. To take the data over, first apply that app without db, or "
            f"delete it if it has no other service: the {kind} stays"
        ),
        f"the {kind} is free once release 3 of shop is done",
    ]


def test_it_is_free_once_the_service_no_longer_declares_it() -> None:
    toy = after(db(NAMED), db(replace(NAMED, read_only=True), replicas=0))
    check_volumes(toy.state, STAGING, an_app_spec(db(NAMED)))


@pytest.mark.parametrize("availability", [Availability.DRAINING, Availability.CORDONED])
def test_a_release_that_starts_it_on_a_drained_node_says_so(availability) -> None:
    toy = after(db(NAMED), db(NAMED, replicas=0))
    toy.set_availability("n1", availability)
    warning = "warning: db was scaled to 0 and starts on n1: that node is drained, but has its data"
    specs = (an_app_spec(db(NAMED, replicas=count)) for count in (0, 1))
    assert [notes_on_drained_returns(toy.state, SHOP, spec) for spec in specs] == [
        (),
        (warning,) * (availability is Availability.DRAINING),
    ]


def test_exec_says_that_it_has_no_replica() -> None:
    toy = after(db(NAMED))
    toy.apply_app(db(NAMED, replicas=0), replace(db(replace(NAMED, read_only=True)), name="backup"))
    toy.run(60, step_ms=2_000)
    with pytest.raises(Conflict) as caught:
        running(a_look(toy.state), Asked("default", "db"))
    said = (caught.value.message, caught.value.remedy)
    assert said == ("shop.db has no replica now", "`orbctl scale shop.db=1` starts one")


def test_exec_tells_finished_work_from_a_second_writer() -> None:
    def remedy(name: str) -> str:
        with pytest.raises(Conflict) as caught:
            running(a_look(toy.state), Asked("default", name))
        return caught.value.remedy

    toy, seed = after(), replace(db(NAMED), name="seed", mode=Mode.REPLICATED_JOB)
    toy.apply_app(db(NAMED), seed)
    toy.run(60, step_ms=2_000)
    (task,) = (one for one in toy.state.tasks.values() if one.replica.service == "seed")
    done = Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.behaviour = lambda one: done if one.id == task.id else None
    said = []
    for name in ("db", "seed"):
        toy.run(60, step_ms=2_000)
        toy.do(ScaleService(service=ServiceKey(*SHOP, name), replicas=0))
        toy.run(60, step_ms=2_000)
        said.append(remedy(name))

    assert said == [
        "`orbctl scale shop.db=1` starts one",
        "`orbctl scale shop.seed=1` starts one, and it then does its work again",
    ]
    toy.do(ScaleService(service=ServiceKey(*SHOP, "db"), replicas=1))
    assert remedy("seed").startswith(f"{said[1]}. db writes to its data")


def test_exec_and_scale_warn_if_another_database_has_taken_over_its_data() -> None:
    toy = after(db(NAMED))
    toy.apply_app(db(NAMED, replicas=0), replace(db(NAMED), name="new"))
    toy.run(60, step_ms=2_000)
    with pytest.raises(Conflict) as caught:
        running(a_look(toy.state), Asked("default", "db"))

    def warnings(count: int) -> list[str]:
        answer = toy.do(ScaleService(service=ServiceKey(*SHOP, "db"), replicas=count))
        return [line for line in answer.details if "same program" in line]

    remedy = "`orbctl scale shop.db=1` starts one. new writes to its data: do that only if "
    remedy += "both may write at once"
    warning = "warning: db and new run the same program on pgdata: two database servers can destroy"
    assert caught.value.remedy == remedy
    assert (warnings(1), warnings(2)) == ([f"{warning} its data. Scale one of them to 0"], [])


@pytest.mark.parametrize("is_full", [False, True])
def test_a_drain_does_not_advise_a_stop_before_there_is_room_to_save(is_full) -> None:
    toy = after(db(NAMED))
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(5)
    [node] = toy.state.nodes.values()
    toy.state.nodes[node.name] = replace(node, facts=replace(node.facts, disk_full=is_full))
    [view] = views.nodes(a_look(toy.state), Filter())
    first = "Free some space first" if is_full else "`orbctl scale shop.db=0` stops them"
    assert view.obstacles[0].startswith(f"the volumes of db/1 lie there. {first}")


def test_exec_does_not_take_a_server_that_has_quit_once_for_finished_work() -> None:
    toy = after(db(NAMED))
    (task,) = toy.state.tasks.values()
    quits = Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.behaviour = lambda one: quits if one.id == task.id else None
    toy.run(60, step_ms=2_000)
    toy.do(ScaleService(service=ServiceKey(*SHOP, "db"), replicas=0))
    toy.run(3)

    with pytest.raises(Conflict) as caught:
        running(a_look(toy.state), Asked("default", "db"))
    assert caught.value.remedy == "`orbctl scale shop.db=1` starts one"
