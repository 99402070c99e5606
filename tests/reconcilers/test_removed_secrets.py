"""An older revision keeps its own settings when a secret is removed that only it uses."""

from dataclasses import replace

import pytest

from controlplane.routing.renumbered import renumbered
from controlplane.state.commands import ApplyApp, RemoveSecret, SetSecret
from controlplane.state.former_revisions import earlier_spec
from controlplane.state.tables import Task
from orb.contents import FileKind
from orb.lifecycle import TaskState
from orb.spec import RestartCondition, RestartPolicy, ServiceSpec
from orb.traffic import TLS_OFF, Ingress
from orb.work import Report
from tests.factories import a_grant, a_service_key, a_service_spec, an_app_with_files, with_files
from tests.reconcilers.settling import Toy

WEB = a_service_key()
NEVER = RestartPolicy(condition=RestartCondition.NONE)
ON_FAILURE = RestartPolicy(condition=RestartCondition.ON_FAILURE)


def web(version: int) -> ServiceSpec:
    return a_service_spec(replicas=2, image=f"app:v{version}")


def with_secret(spec: ServiceSpec) -> ServiceSpec:
    return with_files(spec, a_grant("pass", b"", kind=FileKind.SECRET))


def never_ready(task: Task) -> Report | None:
    """Only `web/2` of the first version answers its health check."""
    if (task.revision, task.replica.number) == (1, 2):
        return None
    return Report(task=task.id, state=TaskState.RUNNING, container_id=f"c{task.id}")


def after_removal(*changes: ServiceSpec | bytes) -> Toy:
    """The *changes* are versions, or contents of the secret. No release is done: that would keep
    the secret in use."""
    toy = Toy(behaviour=never_ready)
    toy.do(SetSecret(environment="default", name="pass", content=b"one"))
    for one in changes:
        if isinstance(one, bytes):
            toy.do(SetSecret(environment="default", name="pass", content=one))
        else:
            toy.do(ApplyApp(environment="default", spec=an_app_with_files(one, external=("pass",))))
        toy.run(1)
    toy.do(RemoveSecret(environment="default", name="pass"))
    return toy


def revisions_after_end(toy: Toy) -> list[int]:
    """The revisions of all tasks of `web/2`, after its first one has ended with exit code 0."""
    key = toy.state.replicas_in(WEB)[1].key
    (first,) = toy.state.tasks_in(key)
    end = Report(task=first.id, state=TaskState.STOPPED, exit_code=0)
    toy.behaviour = lambda task: end if task.id == first.id else never_ready(task)
    toy.run(10)
    return [task.revision for task in toy.state.tasks_in(key)]


@pytest.mark.parametrize(
    "work",
    [
        replace(web(1), may_finish=True),
        replace(web(1), restart=NEVER),
        replace(web(1), restart=ON_FAILURE),
    ],
)
def test_completed_work_is_not_repeated(work: ServiceSpec) -> None:
    assert revisions_after_end(after_removal(with_secret(work), web(2))) == [1, 2]


@pytest.mark.parametrize("policy", [RestartPolicy(), NEVER, ON_FAILURE])
def test_a_worker_returns_to_its_old_version(policy: RestartPolicy) -> None:
    toy = after_removal(with_secret(web(1)), replace(web(2), restart=policy))
    assert revisions_after_end(toy) == [1, 1]


def test_the_last_policy_of_the_revision_applies() -> None:
    worker = with_secret(web(1))
    toy = after_removal(replace(worker, restart=NEVER), worker, replace(web(2), restart=NEVER))
    assert revisions_after_end(toy) == [1, 1]


def test_another_version_with_the_secret_is_not_taken_for_it() -> None:
    toy = after_removal(with_secret(web(1)), with_secret(replace(web(2), restart=NEVER)), web(3))
    spec = earlier_spec(toy.state, toy.state.services[WEB], 1)
    assert spec == with_secret(web(1))


def test_nor_is_one_with_another_content_of_the_secret() -> None:
    worker = with_secret(web(1))
    toy = after_removal(worker, b"two", replace(worker, restart=NEVER), web(2))
    assert revisions_after_end(toy) == [1, 1]


def test_requests_still_reach_its_former_port() -> None:
    def on_port(spec: ServiceSpec, target: int) -> ServiceSpec:
        return replace(spec, ingress=(Ingress(host="shop.example", port=target, tls=TLS_OFF),))

    toy = after_removal(with_secret(on_port(web(1), 8000)), on_port(web(2), 9000))
    assert renumbered(toy.state, toy.state.services[WEB], 1) == {(9000, "tcp"): (8000, "tcp")}
