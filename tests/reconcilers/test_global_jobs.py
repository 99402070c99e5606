"""A service waits for a global job whose only node takes no new tasks."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.state.commands import ApplyApp
from orb.contents import FileKind
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Mode, ServiceSpec
from tests.api.looks import a_look
from tests.factories import a_grant, a_service_spec, an_app_with_files, with_files
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_new_secrets import served, set_secret
from tests.reconcilers.test_one_time import ONCE
from tests.reconcilers.work import after, end, images


def on_n1(spec: ServiceSpec, mode: Mode) -> ServiceSpec:
    placement = replace(spec.task.placement, constraints=("node.name == n1",))
    return replace(spec, mode=mode, task=replace(spec.task, placement=placement))


def job(version: int) -> ServiceSpec:
    spec = a_service_spec("job", replicas=1, image=f"job:{version}")
    return on_n1(replace(spec, restart=ONCE), Mode.GLOBAL_JOB)


def web(version: int, *, required: bool = True) -> ServiceSpec:
    needs = after("job", required=required)
    return a_service_spec(replicas=1, image=f"web:{version}", depends_on=needs)


@pytest.fixture
def toy() -> Toy:
    toy = Toy()
    toy.apply_app(job(1), web(1))
    end(toy, "job")
    return toy


@pytest.mark.parametrize("closed", [Availability.CORDONED, Availability.DRAINING, None])
def test_it_waits_for_a_job_that_runs(toy: Toy, closed: Availability | None) -> None:
    toy.apply_app(job(2), web(2))
    toy.run(2)
    if closed is None:
        toy.silent.append("n1")
    else:
        toy.set_availability("n1", closed)
    toy.run(8)
    assert images(toy) == {"job:2", "web:1"}
    toy.silent.clear()
    end(toy, "job")
    assert (images(toy), toy.release()) == ({"web:2"}, (2, ReleaseStatus.DONE, ""))


def test_a_job_that_fails_during_a_drain_has_not_completed(toy: Toy) -> None:
    toy.apply_app(job(2), web(2))
    toy.run(2)
    toy.set_availability("n1", Availability.DRAINING)
    end(toy, "job", 1)
    why = "waits for job to complete, but none of its nodes takes tasks: see `orbctl get nodes`"
    assert [one.message for one in rollouts(a_look(toy.state), Filter())] == ["", why]
    toy.run(700, 20_000)
    assert (images(toy), toy.release()) == ({"web:1"}, (3, ReleaseStatus.DONE, ""))


def test_a_cordoned_node_runs_the_job_first(toy: Toy) -> None:
    toy.set_availability("n1", Availability.CORDONED)
    toy.apply_app(job(2), web(2, required=False))
    toy.run(10)
    assert images(toy) == {"job:2", "web:1"}


@pytest.mark.parametrize(
    "services",
    [(job(1), web(2)), (job(2), web(2, required=False)), (job(2), on_n1(web(2), Mode.GLOBAL))],
    ids=["unchanged", "optional", "neither has a node"],
)
def test_a_drained_node_holds_up_no_other_release(
    toy: Toy, services: tuple[ServiceSpec, ...]
) -> None:
    toy.set_availability("n1", Availability.DRAINING)
    toy.apply_app(*services)
    toy.run(60, 2_000)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def test_a_new_stored_secret_does_not_wait_for_a_job_without_a_node() -> None:
    toy, secret = Toy(), a_grant("pass", b"", kind=FileKind.SECRET, target="/run/secrets/pass")
    set_secret(toy, b"old")
    for version in (1, 2):
        services = (with_files(one, secret) for one in (job(version), web(1)))
        app = an_app_with_files(*services, external=("pass",))
        toy.do(ApplyApp(environment="default", spec=app))
        end(toy, "job")
        toy.set_availability("n1", Availability.DRAINING)
    set_secret(toy, b"new")
    toy.run(60, 2_000)
    assert (served(toy), toy.release()) == ([3], (3, ReleaseStatus.DONE, ""))


def test_a_failed_job_does_not_run_again_after_a_drain() -> None:
    toy = Toy()
    toy.apply_app(job(1))
    end(toy, "job", 1)
    toy.run(60)
    for availability in (Availability.DRAINING, Availability.ACTIVE):
        toy.set_availability("n1", availability)
        toy.run(120, 2_000)
    assert toy.living() == []
