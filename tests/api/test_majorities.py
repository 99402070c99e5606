"""People hear before and when a release costs a database cluster its majority."""

from dataclasses import dataclass, replace

from controlplane.api.changes import Changes
from controlplane.api.look import Filter, Look
from controlplane.api.majorities import risks_of_change
from controlplane.api.plan import Plans
from controlplane.api.rollouts import rollouts
from controlplane.api.status import status
from controlplane.state.commands import Answer, Command
from orb.clock import SystemClock
from orb.ids import AppKey
from orb.lifecycle import TaskState
from orb.spec import (
    Condition,
    Dependency,
    FailureAction,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    VolumeSpec,
)
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_volume, an_app_spec
from tests.reconcilers.settling import failed
from tests.reconcilers.test_cluster_members import MEMBERS, shaped, undone_while_the_second_hangs
from tests.reconcilers.test_indirect_dependencies import a_cluster, member
from tests.reconcilers.test_joiners import Real

IF = "if db1, db2, db3 form a cluster that needs a quorum"
WARNING = f"warning: db2/1 is down: {IF}, this release can cost its majority"
LOST = f"db1/1, db2/1 are down: {IF}, it has no majority until enough of them are back"


@dataclass
class Server:
    toy: Real

    async def look(self, **_: bool) -> Look:
        return replace(a_look(self.toy.state), now=self.toy.now)

    async def propose(self, command: Command, **_: object) -> Answer:
        return self.toy.do(command)


def members(version: int) -> list[ServiceSpec]:
    update = UpdateConfig(failure_action=FailureAction.CONTINUE)
    return [replace(member(number, version), update=update) for number in (1, 2, 3)]


def failed_at_the_second() -> Real:
    toy = a_cluster(*members(1))
    starts = toy.behaviour
    toy.behaviour = lambda task: (
        failed(task) if (task.replica.service, task.revision) == ("db2", 2) else starts(task)
    )
    toy.apply_app(*members(2))
    toy.run(700, step_ms=10_000)
    return toy


def of_the_app(toy: Real) -> list[str]:
    problems = status(replace(a_look(toy.state), now=toy.now), Filter()).problems
    return [line.removeprefix("shop: ") for line in problems if line.startswith("shop: ")]


def messages(toy: Real) -> list[str]:
    return [one.message for one in rollouts(replace(a_look(toy.state), now=toy.now), Filter())]


def warnings(changes: list[str]) -> list[str]:
    return [line for line in changes if line.startswith("warning")]


async def test_an_undo_beside_a_crashing_member_is_warned_of_before_and_reported_after() -> None:
    toy = failed_at_the_second()
    server, request = Server(toy), pb.UndoRequest(app={"environment": "default", "app": "shop"})
    risk = "an `undo` or `apply` that stops another member now costs its majority"
    assert of_the_app(toy) == [f"db2/1 is down: {IF}, {risk}"]
    planned = await Plans(server).plan(pb.PlanRequest(undo=request))
    undone = await Changes(server, server, SystemClock()).undo(request, "ann", "")
    assert (warnings(planned.plan.changes), warnings(undone.changes)) == ([WARNING], [WARNING])
    toy.run(2)
    assert (of_the_app(toy), messages(toy)[0]) == ([LOST], LOST)
    toy.run(60, step_ms=2_000)
    assert (of_the_app(toy), messages(toy)) == ([], ["", "", ""])


async def test_only_a_release_that_changes_a_serving_member_is_warned_of() -> None:
    toy = a_cluster(member(1), member(2), member(3))
    toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=task.replica.service != "db2"
    )
    toy.run(2)

    async def planned(*services: ServiceSpec) -> list[str]:
        volumes = tuple(VolumeSpec(name=f"data{number}") for number in (1, 2, 3))
        spec = to_message(replace(an_app_spec(*services), volumes=volumes), types_pb2.AppSpec)
        reply = await Plans(Server(toy)).plan(pb.PlanRequest(apply=pb.ApplyRequest(spec=spec)))
        return warnings(reply.plan.changes)

    assert await planned(member(1, 2), member(2), member(3)) == [WARNING]
    assert await planned(member(1), member(2, 2), member(3), a_service_spec()) == []


def test_a_release_that_updates_the_members_in_turn_is_no_news() -> None:
    toy = a_cluster(*members(1))
    toy.apply_app(*members(2))
    for _ in range(20):
        toy.run(2, step_ms=1_000)
        assert of_the_app(toy) == []


def test_the_first_member_says_for_which_one_it_waits_and_for_how_long() -> None:
    toy = undone_while_the_second_hangs(lambda _: {}, 3)
    toy.run(2)
    assert messages(toy)[0] == (
        "db1 waits for db2/1, which is down for its update; after 5 minutes at most it stops "
        "without that"
    )


def test_a_step_that_has_finished_is_no_member_that_is_down() -> None:
    setup = replace(member(3), restart=RestartPolicy(condition=RestartCondition.NONE))
    toy = a_cluster(member(1), member(2), setup)
    done = next(task.id for task in toy.state.tasks.values() if task.replica.service == "db3")
    report = Report(task=done, state=TaskState.STOPPED, exit_code=0)
    toy.behaviour = lambda task: report if task.id == done else None
    toy.run(5)
    assert risks_of_change(toy.state, AppKey("default", "shop")) == {}


def test_workers_that_are_scaled_up_have_not_lost_a_majority() -> None:
    first, second, worker = shaped(MEMBERS["folders"], 1)
    toy = a_cluster(first, second, worker)
    toy.apply_app(first, second, replace(worker, replicas=6))
    toy.run(3)
    assert of_the_app(toy) == []


def test_an_app_and_its_workers_with_volumes_for_logs_have_no_majority() -> None:
    def shape(number: int) -> dict[str, object]:
        logs = a_volume(f"logs{number}", "/logs")
        command = ("run", ("web", "worker", "beat")[number - 1])
        return {"mounts": (logs,), "healthcheck": None, "command": command}

    toy = a_cluster(*shaped(shape, 1))
    toy.behaviour = failed
    toy.apply_app(*shaped(shape, 2))
    toy.run(10)
    assert of_the_app(toy) == []


def test_a_member_that_was_healthy_and_has_ended_cleanly_is_down() -> None:
    policy = RestartPolicy(condition=RestartCondition.ON_FAILURE)
    toy = a_cluster(*(replace(one, restart=policy) for one in shaped(MEMBERS["folders"], 1)))
    ended = next(task.id for task in toy.state.tasks.values() if task.replica.service == "db2")
    report = Report(task=ended, state=TaskState.STOPPED, exit_code=0)
    toy.behaviour = lambda task: report if task.id == ended else None
    toy.run(5)
    risks = risks_of_change(toy.state, AppKey("default", "shop"))
    assert {key.service: f"warning: {why}" for key, (_, why) in risks.items()} == {
        "db1": WARNING,
        "db3": WARNING,
    }


def test_an_awaited_step_that_passed_the_check_of_the_members_is_not_down() -> None:
    first, second, step = shaped(MEMBERS["folders"], 1)
    step = replace(step, restart=RestartPolicy(condition=RestartCondition.NONE))
    web = a_service_spec(depends_on=(Dependency(service="db3", condition=Condition.COMPLETED),))
    toy = a_cluster(first, second, step, web)
    done = next(task.id for task in toy.state.tasks.values() if task.replica.service == "db3")
    report = Report(task=done, state=TaskState.STOPPED, exit_code=0)
    toy.behaviour = lambda task: report if task.id == done else None
    toy.run(5)
    assert risks_of_change(toy.state, AppKey("default", "shop")) == {}


def test_a_release_that_is_late_behind_a_crashing_member_names_the_crash() -> None:
    first, _, third = members(2)
    toy = a_cluster(*members(1))
    starts = toy.behaviour
    toy.behaviour = lambda task: (
        failed(task) if (task.replica.service, task.revision) == ("db1", 2) else starts(task)
    )
    toy.apply_app(first, members(1)[1], third)
    toy.run(700, step_ms=10_000)
    assert toy.release()[2] == (
        "db3 waits for db1 to be healthy: no progress within the deadline; "
        "db1/1 failed 15 times, last on n1: exit code 1"
    )
