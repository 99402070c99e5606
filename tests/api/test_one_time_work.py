"""Work that ends is not stopped halfway and repeated without a word."""

from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from controlplane.api.one_time_work import (
    check_no_work_stops,
    notes_on_other_secrets,
    notes_on_repeated_work,
    warnings_of_completed_work,
    warnings_of_stopped_work,
)
from controlplane.state.commands import ApplyApp, SetSecret
from controlplane.state.lost_work import ABANDONS_RULES
from orb.contents import FileKind
from orb.errors import Conflict
from orb.ids import AppKey
from orb.lifecycle import TaskState
from orb.spec import Condition, Dependency, Mode, Port, ServiceSpec
from orb.v1 import control_pb2 as pb
from orb.work import Report
from tests.api.test_data_at_zero import NAMED, db
from tests.api.test_service import apply_request, told
from tests.factories import (
    a_grant,
    a_service_spec,
    an_app_spec,
    an_app_with_files,
    joining,
    with_files,
)
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_lost_work import ON_FAILURE, UNNAMED
from tests.reconcilers.test_one_time import ONCE
from tests.serving import Agent, Serving, serve, until

OLD = SetSecret(environment="default", name="pass", content=b"old")
NEW = replace(OLD, content=b"new")
PLAIN = a_service_spec("work", replicas=1)
TASK = replace(PLAIN, restart=ONCE)
JOB = replace(PLAIN, mode=Mode.REPLICATED_JOB)
SERVER = replace(TASK, task=replace(TASK.task, ports=(Port(target=80, published=8080),)))
DATABASE = replace(db(NAMED), restart=ONCE)
WAITING = replace(
    a_service_spec(), depends_on=(Dependency(service="work", condition=Condition.COMPLETED),)
)


def using(spec: ServiceSpec) -> ServiceSpec:
    return with_files(spec, a_grant("pass", b"", kind=FileKind.SECRET))


def running(*services: ServiceSpec) -> Toy:
    toy = Toy()
    toy.do(OLD)
    spec = an_app_with_files(*services, external=("pass",))
    toy.do(ApplyApp(environment="default", spec=spec))
    toy.run(10)
    return toy


@pytest.mark.parametrize(
    "services",
    [
        (using(JOB),),
        (using(PLAIN), WAITING),
        (using(DATABASE), replace(JOB, depends_on=(Dependency(service="db", restart=True),))),
    ],
    ids=["job", "awaited", "restarts with its dependency"],
)
def test_a_new_secret_is_refused_until_the_work_has_ended(
    services: tuple[ServiceSpec, ...],
) -> None:
    toy = running(*services)
    with pytest.raises(Conflict) as caught:
        check_no_work_stops(toy.state, NEW)
    assert caught.value.message == (
        "pass is not changed: that would stop shop.work halfway, and start the work from the "
        "beginning"
    )
    check_no_work_stops(toy.state, OLD)
    check_no_work_stops(toy.state, replace(NEW, environment="prod"))
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.run(0.5)
    check_no_work_stops(toy.state, NEW)


@pytest.mark.parametrize("user", [a_service_spec(), replace(SERVER, name="web"), DATABASE])
def test_servers_get_it_also_while_other_work_runs(user: ServiceSpec) -> None:
    state = running(using(user), JOB).state
    check_no_work_stops(state, NEW)
    assert warnings_of_stopped_work(state, NEW) == ()


@pytest.mark.parametrize("work", [JOB, TASK])
def test_work_that_has_completed_with_the_former_content_is_named(work: ServiceSpec) -> None:
    toy = running(using(work), replace(JOB, name="other"))
    assert list(warnings_of_completed_work(toy.state, NEW)) == []
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.run(0.5)
    warning = (
        "warning: shop.work has completed and does not run again. If it writes the secret into a "
        "file or database, run `orbctl restart shop.work`, and restart the services that read it "
        "there"
    )
    commands = (NEW, OLD, replace(NEW, environment="prod"), replace(NEW, name="key"))
    said = [list(warnings_of_completed_work(toy.state, one)) for one in commands]
    assert said == [[warning], [], [], []]


def test_a_manifest_that_names_another_stored_secret_is_told_of_completed_work() -> None:
    toy = running(using(JOB))
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.run(0.5)
    toy.do(replace(NEW, name="other"))
    same = an_app_with_files(using(JOB), external=("pass",))
    other = replace(same, secrets=(replace(same.secrets[0], outside_name="other"),))
    missing = replace(same, secrets=(replace(same.secrets[0], outside_name="none"),))
    app = AppKey("default", "shop")
    note = (
        "shop.work has completed and does not run again with the other content of its secret: "
        "`orbctl restart shop.work` does that"
    )
    said = [list(notes_on_other_secrets(toy.state, app, one)) for one in (other, same, missing)]
    assert said == [[note], [], []]


def test_the_advice_names_other_work_that_it_would_repeat() -> None:
    web = replace(WAITING, depends_on=(replace(WAITING.depends_on[0], restart=True),))
    seed = replace(JOB, name="seed", depends_on=(Dependency(service="web", restart=True),))
    toy = running(using(JOB), web, seed, replace(JOB, name="other", depends_on=WAITING.depends_on))
    toy.behaviour = lambda task: (
        None
        if task.replica.service == "web"
        else Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    )
    toy.run(2)
    warning = (
        "warning: shop.work has completed and does not run again. If it writes the secret into a "
        "file or database, run `orbctl restart shop.work`, and restart the services that read it "
        "there. That command also runs shop.seed again, because of `restart: true` in `depends_on`"
    )
    assert list(warnings_of_completed_work(toy.state, NEW)) == [warning]


RELEASE = "shop: release 2"
WARNING = (
    'warning: shop.work: despite `restart: "no"`, the release stops a running task and starts it '
    "again. Add `deploy.mode: replicated-job` to work that must not be interrupted"
)


@pytest.mark.parametrize(
    ("spec", "spare_work", "answer"),
    [
        (JOB, True, ["Conflict"]),
        (JOB, False, [RELEASE]),
        (TASK, True, [RELEASE, WARNING]),
        (TASK, False, [RELEASE]),
    ],
)
def test_a_server_refuses_only_for_a_job_and_warns_of_what_may_be_a_worker(
    tmp_path: Path, spec: ServiceSpec, answer: list[str], *, spare_work: bool
) -> None:
    async def story(served: Serving) -> list[str]:
        agent, app = Agent(served), an_app_with_files(using(spec), external=("pass",))
        await agent.connect()
        await served.control().SetSecret(pb.SetSecretRequest(name="pass", content=b"old"))
        await served.control().Apply(apply_request(app), timeout=10)
        while not agent.desired:
            await agent.assignments()
        await agent.run_all()
        await until(lambda: any(task.ready for task in served.state.tasks.values()))
        request = pb.SetSecretRequest(name="pass", content=b"new", spare_work=spare_work)
        try:
            return list((await served.control().SetSecret(request, timeout=10)).changes)
        except grpc.aio.AioRpcError as error:
            return [told(error)[0]]

    assert serve(tmp_path, story) == answer


ENDS = (
    "work: "
    'with `restart: "no"`, a task is not replaced after the loss of its node unless Orb finds a '
    "port in it or its image. Give a server or worker `restart: always`, and work that must not "
    "run twice `deploy.mode: replicated-job`"
)
AGAIN = (
    'work: despite `restart: "no"`, a task starts again if its node is lost while it runs. '
    "Add `deploy.mode: replicated-job` to work that must not run twice"
)
BESIDE = (
    "work: if a node is silent for 15 s, its unfinished work can start again on another one while "
    'it still runs. Give work that must not run twice `restart: "no"`'
)


@pytest.mark.parametrize(
    ("services", "notes"),
    [
        ((TASK,), [ENDS]),
        ((TASK, joining(leader="work", replicas=1)), [AGAIN]),
        ((TASK, WAITING), []),
        ((replace(JOB, restart=ONCE),), []),
        ((SERVER,), []),
        ((replace(JOB, restart=ON_FAILURE),), [BESIDE]),
        ((replace(TASK, restart=ON_FAILURE), WAITING), [BESIDE]),
        ((replace(TASK, restart=UNNAMED), WAITING), []),
        ((replace(TASK, restart=ON_FAILURE),), []),
    ],
)
def test_the_first_apply_says_whether_a_lost_task_would_run_again(
    tmp_path: Path, services: tuple[ServiceSpec, ...], notes: list[str]
) -> None:
    async def story(served: Serving) -> list[list[str]]:
        request = apply_request(an_app_spec(*services))
        replies = [await served.control().Apply(request, timeout=10) for _ in range(2)]
        return [[line for line in reply.changes if "run twice" in line] for reply in replies]

    assert serve(tmp_path, story) == [notes, []]


def test_beside_older_servers_it_says_that_the_task_would_run_again() -> None:
    state = Toy().state
    state.rules = ABANDONS_RULES - 1
    assert notes_on_repeated_work(state, AppKey("default", "shop"), an_app_spec(TASK)) == (AGAIN,)
