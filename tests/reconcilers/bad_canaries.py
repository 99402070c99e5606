"""Random faults and commands around a canary that fails every request, with real routes and gates.

`python -m tests.reconcilers.bad_canaries FIRST COUNT` prints the seeds that break a promise.
"""

from collections import Counter
from dataclasses import dataclass, replace
from random import Random

from controlplane.routing.derive import route_of
from controlplane.routing.step_counts import StepCounts
from controlplane.routing.traffic import Window
from controlplane.state.apply import apply
from controlplane.state.commands import (
    Entry,
    RegisterNode,
    RestartServices,
    ScaleService,
    Steering,
    SteerRollout,
)
from controlplane.state.shares import is_in_steps
from orb.ids import Millis
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.routes import Traffic
from orb.spec import FailureAction, Port, UpdateConfig, UpdateOrder
from orb.work import BoundPort, Report
from tests.factories import a_service_key, a_service_spec, some_facts
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_steps import CANARY, SHOP, WEB, web
from tests.soak import print_findings

GOOD, BAD, FIXED = "app:v1", "app:bad", "app:v3"
API = a_service_key("api")
STEP_MS = 2_000
REQUESTS_PER_STEP = 400
BAKE_MS = 60_000
REST_S = 420
"""Longer than the longest back-off of a replica."""
PORT = BoundPort(container=80, host=30000, protocol="tcp", address="10.0.0.1")


class BrokenError(Exception):
    """A promise does not hold."""


@dataclass
class Served(Toy):
    """A toy cluster whose proxies pass requests by the real routes and count the answers."""

    has_requests: bool = True

    def __post_init__(self) -> None:
        for number in range(1, self.nodes + 1):
            facts = some_facts(f"n{number}", cpus=64, memory_gib=64)
            self.do(RegisterNode(facts=replace(facts, proxy="haproxy")))
        self.elect()

    def elect(self) -> None:
        """A new leader has no measurements."""
        self.window, self.steps = Window(), StepCounts(self.state)
        self.leading_since = self.now

    def image_of(self, revision: int) -> str:
        return self.state.specs[WEB, revision].container.image

    def step(self) -> None:
        weights = Counter[int]()
        if self.has_requests:
            for target in route_of(self.state, WEB).targets:
                weights[target.revision] += target.weight
        rows = [
            Traffic(
                service=WEB,
                revision=revision,
                requests=count,
                attempts=count,
                errors=count if self.image_of(revision) == BAD else 0,
            )
            for revision, weight in weights.items()
            if weight and (count := REQUESTS_PER_STEP * weight // weights.total())
        ]
        self.window.add(rows, self.now)
        self.steps.add(rows, self.now)
        self.traffic, self.step_traffic = self.window.sums(self.now), self.steps.sums()
        self.run(STEP_MS / 1000, STEP_MS)


class World:
    """An app with a good release, then a bad one, then random events, then a remedy."""

    def __init__(self, seed: int) -> None:
        self.chance = chance = Random(seed)
        self.toy = Served(stops_slowly=chance.random() < 0.5)
        self.toy.behaviour = self._behave
        self.update = UpdateConfig(
            failure_action=chance.choice([*FailureAction, FailureAction.CONTINUE]),
            order=UpdateOrder.STOP_FIRST if chance.random() < 0.2 else UpdateOrder.START_FIRST,
        )
        self.rollout = replace(CANARY, bake_ms=Millis(BAKE_MS), approve=chance.random() < 0.3)
        self.replicas, self.image = chance.choice([1, 1, 2, 5]), GOOD
        self.api = a_service_spec("api", replicas=1, update=self.update)
        self.start_ms = chance.choice([0, 0, 10_000])
        self.crashed: set[int] = set()
        self.cannot_start: set[str] = set()
        self.story = [
            f"{self.replicas} replicas, {self.update.failure_action.name}",
            f"{self.update.order.name}, approve={self.rollout.approve}, start {self.start_ms} ms",
        ]

    def live(self) -> None:
        self._apply()
        self._run(60)
        self.image = BAD
        self._apply()
        for _ in range(self.chance.randint(1, 6)):
            self._run(self.chance.choice([0, 2, 4, 10, 14, 30, 90, 400]))
            self.story.append(self.chance.choice(EVENTS)(self))
        self._run(self.chance.choice([2, 30, 400]))
        self.story.append(self.repair())
        self._run(REST_S)
        self._check_rest()
        self._remedy()

    # --- events ---------------------------------------------------------------------------------
    def crash(self) -> str:
        tasks = [t for t in self.toy.state.tasks.values() if t.wanted and t.replica.owner == WEB]
        if not tasks:
            return "no task to crash"
        task = self.chance.choice(tasks)
        self.crashed.add(task.id)
        return f"{task.replica.name} r{task.revision} crashes"

    def break_start(self) -> str:
        image = self.chance.choice([GOOD, GOOD, BAD, self.api.task.container.image])
        self.cannot_start.add(image)
        return f"{image} keeps crashing"

    def drain(self) -> str:
        node = self.chance.choice(["n1", "n2"])
        self.toy.set_availability(node, Availability.DRAINING)
        return f"drain {node}"

    def lose_node(self) -> str:
        self.toy.silent = [self.chance.choice(["n1", "n2"])]
        return f"{self.toy.silent[0]} is silent"

    def repair(self) -> str:
        self.cannot_start.clear()
        if self.toy.silent:
            self.toy.do(RegisterNode(facts=self.toy.state.nodes[self.toy.silent.pop()].facts))
        return "all faults end"

    def elect(self) -> str:
        self.toy.elect()
        return "new leader"

    def scale(self) -> str:
        key, count = self.chance.choice([WEB, API]), self.chance.randint(1, 4)
        self._try(ScaleService(service=key, replicas=count))
        return f"scale {key.service}={count}"

    def stop_requests(self) -> str:
        """Users leave a service that has failed them; a gate without requests passes anything."""
        state = self.toy.state
        if self.toy.release()[1] is ReleaseStatus.FAILED and state.services[WEB].rollout.has_failed:
            self.toy.has_requests = "requests failed" not in self.toy.release()[2]
        return "requests go on" if self.toy.has_requests else "requests stop"

    def scale_without_requests(self) -> str:
        self._run(30)
        self.story.append(self.stop_requests())
        self._run(2 * BAKE_MS // 1000)
        return self.scale()

    def resume(self) -> str:
        self.toy.has_requests = True
        self._try(SteerRollout(app=SHOP, wish=Steering.RESUME))
        return "resume"

    def resume_later(self) -> str:
        self._run(2 * BAKE_MS // 1000)
        return self.resume()

    def restart(self) -> str:
        self.toy.has_requests = True
        name = self.chance.choice(["web", "api"])
        self._try(RestartServices(app=SHOP, services=(name,)))
        return f"restart {name}"

    def update_api(self) -> str:
        self.toy.has_requests = True
        container = replace(self.api.task.container, image=f"api:{len(self.story)}")
        self.api = replace(self.api, task=replace(self.api.task, container=container))
        self._apply()
        return f"apply {container.image}"

    # --- promises -------------------------------------------------------------------------------
    def _check_step(self) -> None:
        service = self.toy.state.services[WEB]
        if self.toy.image_of(service.revision) != BAD:
            return
        if service.rollout.step >= len(self.rollout.steps):
            raise BrokenError("the bad version has passed all steps")
        if service.rollout.step and service.rollout.judged.startswith("by "):
            raise BrokenError(f"the bad version has passed a step {service.rollout.judged}")
        if self.toy.release()[1] is ReleaseStatus.DONE:
            raise BrokenError("the release of the bad version is done")

    def _check_rest(self) -> None:
        status, ready = self.toy.release()[1], self._ready()
        service = self.toy.state.services[WEB]
        if status is ReleaseStatus.ROLLING:
            if self.rollout.approve and self.toy.image_of(service.revision) == GOOD:
                return  # a restart of the good version waits for its approval
            raise BrokenError("the release does not end")
        if status is ReleaseStatus.PAUSED or self.update.order is UpdateOrder.STOP_FIRST:
            return
        if status is ReleaseStatus.FAILED and not is_in_steps(service):
            return  # the good version could not start, and a person must try it again
        if ready != {GOOD: service.spec.replicas}:
            raise BrokenError(f"the good version does not serve alone: {ready}")

    def _remedy(self) -> None:
        self.image, self.toy.has_requests = self.chance.choice([GOOD, FIXED]), True
        self.story.append(f"apply {self.image}")
        self._apply()
        if self.toy.release()[1] is ReleaseStatus.PAUSED:
            self._apply()  # the first one has only scaled a paused rollback
        for _ in range(REST_S // 10):
            self._run(10)
            if self.toy.release()[1] is not ReleaseStatus.ROLLING:
                break
            if self.rollout.approve:
                self._try(SteerRollout(app=SHOP, wish=Steering.PROMOTE))
        self._run(10)
        now = (self.toy.release()[1], self._ready())
        if now != (ReleaseStatus.DONE, {self.image: self.replicas}):
            raise BrokenError(f"the remedy does not help: {now[1]}")

    # --- the cluster ----------------------------------------------------------------------------
    def _ready(self) -> dict[str, int]:
        tasks = (t for t in self.toy.state.tasks.values() if t.replica.owner == WEB)
        return dict(Counter(self.toy.image_of(t.revision) for t in tasks if t.ready and t.wanted))

    def _apply(self) -> None:
        spec = web(self.image, replicas=self.replicas, rollout=self.rollout, update=self.update)
        ports = (Port(target=80),)
        self.toy.apply_app(replace(spec, task=replace(spec.task, ports=ports)), self.api)

    def _try(self, command) -> None:
        """Send a command that may be refused."""
        state = self.toy.state
        apply(state, Entry(command=command, now=self.toy.now, author="test"), state.index + 1)

    def _run(self, seconds: int) -> None:
        if seconds:
            self.story.append(f"{seconds} s")
        for _ in range(seconds * 1000 // STEP_MS):
            self.toy.step()
            self._check_step()

    def _behave(self, task) -> Report | None:
        image = self.toy.state.spec_of(task).container.image
        if task.id in self.crashed or image in self.cannot_start:
            return failed(task)
        if task.state is TaskState.RUNNING:
            return None
        if self.toy.now - task.created_at < self.start_ms:
            return Report(task=task.id, state=TaskState.STARTING)
        return Report(
            task=task.id,
            state=TaskState.RUNNING,
            ready=True,
            container_id=f"c{task.id}",
            ports=(PORT,) if task.replica.owner == WEB else (),
        )


EVENTS = (
    *(World.crash, World.crash, World.break_start, World.drain, World.lose_node, World.repair),
    *(World.elect, World.scale, World.scale_without_requests, World.stop_requests),
    *(World.resume, World.resume_later, World.resume_later, World.restart, World.update_api),
)


def broken(seed: int) -> str:
    """The promise that this world breaks, with its story; empty if all hold."""
    world = World(seed)
    try:
        world.live()
    except BrokenError as error:
        return f"{seed}: {error}; {world.toy.release()}; {'; '.join(world.story)}"
    return ""


if __name__ == "__main__":
    print_findings(broken)
