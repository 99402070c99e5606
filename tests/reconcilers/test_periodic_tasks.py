"""A long restart delay is a schedule, as is usual with Swarm: a run that succeeds is no failure."""

from dataclasses import dataclass, field, replace

import pytest

from controlplane.api.look import Filter, Look
from controlplane.api.nodes import nodes
from controlplane.api.services import service_view
from controlplane.api.status import status
from controlplane.reconcilers.health import Health, health_of
from controlplane.reconcilers.next_steps import next_step
from controlplane.state.commands import ApplyApp, Steering, SteerRollout
from controlplane.state.tables import Task
from orb.ids import Millis, ReplicaKey
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Dependency, Healthcheck, Mode, Placement, Port, RestartPolicy, ServiceSpec
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import (
    a_service_key,
    a_service_spec,
    a_task_spec,
    a_volume,
    an_app_spec,
    some_resources,
)
from tests.reconcilers.settling import Toy, failed, runs_well

HOUR_S = 3_600
DONE = (2, ReleaseStatus.DONE, "")


@dataclass
class Runs(Toy):
    """Each task ends after *lasts_s*: with exit code 0, unless its image is `bad`."""

    lasts_s: int = 0
    ended: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        super().__post_init__()
        self.behaviour = self._behave

    def _behave(self, task: Task) -> Report | None:
        if self.now - task.created_at < self.lasts_s * 1_000:
            return None
        image = self.state.spec_of(task).container.image
        self.ended.append(image)
        done = Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return failed(task) if image == "bad" else done

    def look(self) -> Look:
        return replace(a_look(self.state), now=self.now, heard=self.heard)

    def shown(self) -> tuple[Health, int, int, str]:
        """The health, the ready and the completed replicas, and the message of the service."""
        look, service = self.look(), self.state.services[a_service_key()]
        view = service_view(look, service)
        return health_of(look.survey, service)[0], view.ready, view.completed, view.message


def periodic(image: str, delay_s: int = HOUR_S, **changes: object) -> ServiceSpec:
    spec = a_service_spec(image=image, restart=RestartPolicy(delay_ms=Millis(delay_s * 1_000)))
    return replace(spec, **changes)


def released(*specs: ServiceSpec, lasts_s: int = 0) -> Runs:
    toy = Runs(lasts_s=lasts_s)
    for spec in specs:
        toy.apply_app(spec)
        toy.run(60, 1_000)
        toy.run(840, 10_000)
    return toy


@pytest.mark.parametrize("lasts_s", [0, 4, 100])
@pytest.mark.parametrize("mode", [Mode.REPLICATED, Mode.GLOBAL])
def test_each_release_runs_it_once_and_is_done(lasts_s: int, mode: Mode) -> None:
    toy = released(periodic("v1", mode=mode), periodic("v2", mode=mode), lasts_s=lasts_s)
    assert (toy.release(), toy.ended) == (DONE, ["v1"] * 3 + ["v2"] * 3)
    assert toy.shown() == (Health.HEALTHY, 3, 0, "")


def test_it_runs_again_after_its_delay_and_its_release_stays_done() -> None:
    toy = released(periodic("v1", 300), lasts_s=4)
    words = next_step(toy.look().survey, ReplicaKey(*a_service_key(), 1)).words
    assert (toy.release()[:2], toy.ended) == ((1, ReleaseStatus.DONE), ["v1"] * 9)
    assert words == "next run in 30 s"


def test_a_release_during_a_long_run_replaces_all_replicas() -> None:
    toy = released(periodic("v1"), lasts_s=HOUR_S)
    toy.lasts_s, toy.behaviour = 0, lambda task: toy._behave(task) if task.revision > 1 else None
    toy.apply_app(periodic("v2"))
    toy.run(60)
    assert (toy.release(), toy.living(), toy.ended) == (DONE, [], ["v2"] * 3)


def test_a_version_whose_run_fails_is_rolled_back() -> None:
    toy = released(periodic("v1"), periodic("bad"))
    assert (toy.release()[:2], toy.ended[-3:]) == ((3, ReleaseStatus.DONE), ["v1"] * 3)


def test_a_drain_moves_all_runs_although_the_first_one_has_ended() -> None:
    toy = released(periodic("v1", replicas=12), lasts_s=HOUR_S)
    toy.lasts_s, old = 4, set(toy.state.tasks)
    toy.behaviour = lambda task: None if task.id in old else toy._behave(task)
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(300, 2_000)
    assert [one for one in toy.living() if "@n1" in one] == []


def test_a_worker_with_a_short_delay_must_keep_running() -> None:
    assert released(periodic("v1", 60)).release()[1] is ReleaseStatus.FAILED


@pytest.mark.parametrize(
    "changes", [{"ports": (Port(target=80),)}, {"healthcheck": Healthcheck(test=("CMD", "true"))}]
)
def test_a_server_must_keep_running(changes: dict) -> None:
    spec = periodic("v1")
    server = replace(spec, task=replace(spec.task, **changes))
    assert released(server).release()[1] is ReleaseStatus.FAILED


def test_one_that_has_used_up_its_attempts_is_not_shown_as_ready() -> None:
    spec = periodic("v1", 300)
    toy = released(replace(spec, restart=replace(spec.restart, attempts_max=1)))
    assert (toy.ended, toy.shown()[1]) == (["v1"] * 6, 0)


def test_its_successful_runs_do_not_count_as_failures() -> None:
    toy = released(periodic("v1", 300))
    assert [one.failures for one in toy.state.replicas.values()] == [()] * 3


def worker(image: str, lasts_s: int, **changes: object) -> Runs:
    """Ten minutes of a service with the usual restart policy."""
    toy = Runs(lasts_s=lasts_s)
    toy.apply_app(replace(a_service_spec(image=image, replicas=1), **changes))
    toy.run(600, 1_000)
    return toy


@pytest.mark.parametrize(
    ("image", "lasts_s", "runs"), [("v1", 40, 14), ("bad", 40, 9), ("v1", 2, 15)]
)
def test_only_a_worker_that_fails_or_ends_at_once_waits_longer_each_time(image, lasts_s, runs):
    assert len(worker(image, lasts_s).ended) == runs


@pytest.mark.parametrize(
    ("image", "ports", "is_problem"),
    [("v1", (), False), ("bad", (), True), ("v1", (Port(target=80),), True)],
)
def test_a_worker_that_ends_after_its_jobs_is_no_problem(image, ports, is_problem):
    toy = worker(image, 20, task=a_task_spec(image=image, ports=ports))
    while not any(task.ready for task in toy.state.tasks.values()):
        toy.run(1, 1_000)
    assert (
        any("times in the last" in one for one in status(toy.look(), Filter()).problems)
        is is_problem
    )


def after_a_failed_run(*others: ServiceSpec) -> Runs:
    toy = Runs()
    toy.behaviour = runs_well
    toy.apply_app(periodic("v1", replicas=1), *others)
    toy.run(60, 1_000)
    toy.behaviour = lambda task: failed(task) if task.replica.service == "web" else None
    toy.run(600, 10_000)
    return toy


def test_commands_do_not_wait_for_the_next_run_after_a_failed_one() -> None:
    toy = after_a_failed_run()
    health, why = health_of(toy.look().survey, toy.state.services[a_service_key()])
    assert (health, why.partition(":")[0]) == (Health.FAILING, "the last run of web/1 failed")


def test_a_failed_run_holds_up_no_release_of_a_service_that_only_needs_its_start() -> None:
    def api(image: str) -> ServiceSpec:
        return replace(a_service_spec("api", image=image), depends_on=(Dependency(service="web"),))

    toy = after_a_failed_run(api("v1"))
    toy.apply_app(periodic("v1", replicas=1), api("v2"))
    toy.run(120, 1_000)
    assert toy.release() == DONE


def drained_between_runs(task) -> Runs:
    toy = released(periodic("v1", replicas=1, task=task))
    (run,) = toy.state.tasks.values()
    assert (run.ended, run.node) == (True, "n1")
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(10)
    return toy


@pytest.mark.parametrize(("holders", "named"), [(("n1",), ("shop.web",)), (("n1", "n2"), ())])
def test_a_drain_names_its_last_image(holders, named) -> None:
    task, pin = a_task_spec(), "sha256:" + "a" * 64
    toy = drained_between_runs(replace(task, container=replace(task.container, image_digest=pin)))
    (view,) = nodes(replace(toy.look(), image_holders={pin: holders}), Filter(name="n1"))
    assert (view.last_images, view.obstacles) == (named, ())


@pytest.mark.parametrize("constraints", [(), ("node.name == n1",)])
def test_status_says_if_no_node_would_take_the_next_run(constraints) -> None:
    toy = drained_between_runs(a_task_spec(placement=Placement(constraints=constraints)))
    problem = "shop.web: its next run cannot start: no node that takes tasks suits it"
    found = [one for one in status(toy.look(), Filter()).problems if one.startswith("shop")]
    assert found == [problem] * len(constraints)


def test_others_may_use_its_room_between_two_runs() -> None:
    task = a_task_spec(needs=some_resources(cpus=60))
    toy = released(periodic("v1", replicas=1, task=task))
    toy.behaviour = runs_well
    other = an_app_spec(a_service_spec("job", replicas=3, task=task), name="blog")
    toy.do(ApplyApp(environment="default", spec=other))
    toy.run(10)
    assert status(toy.look(), Filter()).problems == ()


@pytest.mark.parametrize("lasts_s", [4, 100])
@pytest.mark.parametrize("mounts", [(), (a_volume(),)])
def test_a_pause_does_not_return_it_to_its_old_version(lasts_s, mounts) -> None:
    def app(image):
        task = a_task_spec(image=image, mounts=mounts)
        other = replace(
            a_service_spec("other", image=image), rollout=RolloutSpec(steps=(50,), approve=True)
        )
        return periodic(image, replicas=1, task=task), other

    toy = Runs(lasts_s=lasts_s)
    runs = toy.behaviour
    toy.behaviour = lambda task: runs(task) if task.replica.service == "web" else None
    for image in ("v1", "v2"):
        toy.apply_app(*app(image))
        toy.run(200, 2_000)
    toy.do(SteerRollout(app=a_service_key().owner, wish=Steering.PAUSE))
    toy.run(2 * HOUR_S + 600, 20_000)
    assert (toy.release()[1], toy.ended) == (ReleaseStatus.PAUSED, ["v1", "v2", "v2", "v2"])


def test_a_short_silence_does_not_start_a_second_run() -> None:
    toy = Runs(lasts_s=60)
    toy.apply_app(periodic("v1", replicas=1))
    toy.run(20)
    running = toy.living()
    toy.silent += toy.where("web/1")
    toy.run(8)
    assert toy.living() == running
