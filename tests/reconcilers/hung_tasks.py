"""Tasks fail their health check or crash on full nodes, while releases, renames and moves wait.

The real scheduler places tasks, and the leader's real rules decide which unhealthy ones end.
`python -m tests.reconcilers.hung_tasks FIRST COUNT` prints the seeds that break a promise.
"""

from dataclasses import replace
from random import Random

from controlplane.dispatcher.unhealthy import Unhealthy
from controlplane.state.commands import ApplyApp, SetLabels
from orb.lifecycle import Availability, TaskState
from orb.spec import (
    FailureAction,
    Healthcheck,
    Placement,
    Port,
    Priority,
    UpdateConfig,
    UpdateOrder,
)
from orb.work import Report
from tests.factories import (
    a_service_spec,
    a_task_spec,
    a_volume,
    an_app_spec,
    joining,
    some_resources,
)
from tests.reconcilers.bad_canaries import BrokenError
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_room_of_data import with_own_data
from tests.soak import print_findings

STEP_MS = 2_000
UNHEALTHY_AFTER_MS = 16_000
REPLACED_S = 60
"""A service whose tasks hang serves again after this time."""
REST_S = 420
"""Longer than the longest back-off of a replica."""
NODE_FILLING_CPUS = 40
CHECK = Healthcheck(test=("CMD", "true"))
IN_USE = Placement(constraints=("node.labels.retired != yes",))
PORTS = (Port(target=80, published=8080),)
NAMES_OF_WEB = ("web", "site")


class World:
    """An app beside the database of another one; then something waits; then a fault."""

    def __init__(self, seed: int) -> None:
        self.chance = chance = Random(seed)
        self.replicas = chance.choice([1, 1, 2, 3])
        self.toy = Real(nodes=1 + self.replicas + (chance.random() < 0.2))
        self.toy.behaviour = self._behave
        self.unhealthy = Unhealthy(self.toy.state, lambda _: None)
        self.priority = chance.choice([Priority.NORMAL, Priority.HIGH])
        self.order = chance.choice([UpdateOrder.START_FIRST] * 2 + [UpdateOrder.STOP_FIRST])
        self.start_ms = chance.choice([0, 6_000])
        self.tags = {"web": 1, "cache": 1, "api": 1}
        self.on_failure = chance.choice([FailureAction.PAUSE, FailureAction.CONTINUE])
        self.has_data, self.has_sidecar = chance.random() < 0.25, chance.random() < 0.25
        self.name = "web"
        self.hung: set[int] = set()
        self.failing: set[str] = set()
        """The services of which every task fails its check."""
        self.crashing: set[str] = set()
        self.sick_since: dict[int, int] = {}
        self.is_drained = False
        self.story = [f"{self.replicas} replicas, {self.priority.name}, {self.order.name}"]
        self.story += ["with data"] * self.has_data + ["with a sidecar"] * self.has_sidecar

    def live(self) -> None:
        blog = an_app_spec(with_own_data("db", NODE_FILLING_CPUS), name="blog")
        self.toy.do(ApplyApp(environment="default", spec=blog))
        self._run(10)
        self._apply()
        self._run(60)
        (db,) = self._serving("db")
        can_displace = self.priority is Priority.HIGH
        self.chance.choice(WAITS if can_displace else (*WAITS, *WAITS_FOR_MORE))(self)
        self._run(self.chance.choice([60, 100, 320]))
        self.chance.choice(FAULTS)(self)
        self._promise(self._serving("db") == [db], "the database of another app has stopped")

    # --- what waits -----------------------------------------------------------------------------
    def nothing(self) -> None:
        self.story.append("nothing waits")

    def release(self) -> None:
        self.story.append("a release of web")
        self.tags["web"] += 1
        self._apply()

    def held_release(self) -> None:
        self.story.append(f"a release of cache, and one of api that fails: {self.on_failure.name}")
        self.tags |= {"cache": 2, "api": 2}
        self.crashing.add("api:2")
        self._apply()

    def drain(self) -> None:
        node = self.toy.state.tasks[self._serving("web")[0]].node
        self.story.append(f"a drain of {node}")
        self.is_drained = True
        self.toy.set_availability(node, Availability.DRAINING)

    def other_labels(self) -> None:
        node = self.toy.state.tasks[self._serving("web")[0]].node
        self.story.append(f"{node} no longer suits web")
        self.is_drained = True
        self.toy.do(SetLabels(node=node, labels={"retired": "yes"}))

    def rename(self) -> None:
        self.story.append("web gets another name")
        self.name = "site"
        self._apply()

    def failed_rename(self) -> None:
        self.story.append("web gets another name in a release that is rolled back")
        self.name, self.on_failure = "site", FailureAction.ROLLBACK
        self.tags["api"] = 2
        self.crashing.add("api:2")
        self._apply()

    def more_replicas(self) -> None:
        self.story.append("two more replicas")
        self.replicas += 2
        self._apply()

    # --- faults ---------------------------------------------------------------------------------
    def hang(self) -> None:
        self.story.append("the tasks of web hang")
        self.hung |= {*self._serving("web")}
        self._run(REPLACED_S)
        self._promise(self._serving("web") or self.is_drained, "no hung task was replaced")

    def outage(self) -> None:
        self.story.append("every task of web fails its check for a while")
        before = {self.toy.state.tasks[one].replica.number for one in self._serving("web")}
        self.failing.update(NAMES_OF_WEB)
        self._run(self.chance.choice([30, 90]))
        self.failing.clear()
        self._await_web(len(before))

    def crashes(self) -> None:
        self.story.append("web crashes for a while")
        images = {f"web:{tag}" for tag in (1, 2)}
        self.crashing |= images
        self._run(self.chance.choice([2, 60]))
        self.crashing -= images
        if not self.is_drained:  # else no node takes it
            self._await_web()

    def busy_cache(self) -> None:
        self.story.append("cache is busy")
        before = self._serving("cache")
        self.failing.add("cache")
        self._run(40)
        self.failing.clear()
        self._run(4)
        self._promise(self._serving("cache") == before != [], "a Redis has lost its changes")

    # --- the cluster ----------------------------------------------------------------------------
    def _apply(self) -> None:
        needs = some_resources(cpus=NODE_FILLING_CPUS)
        task = a_task_spec(
            image=f"web:{self.tags['web']}",
            needs=needs,
            healthcheck=CHECK,
            ports=PORTS,
            placement=IN_USE,
            mounts=(a_volume("uploads"),) * self.has_data,
        )
        web = a_service_spec(
            self.name, replicas=self.replicas, task=task, update=UpdateConfig(order=self.order)
        )
        sidecars = [joining("side", self.name, replicas=self.replicas)] * self.has_sidecar
        image = f"redis:{self.tags['cache']}"
        cache = a_service_spec("cache", replicas=1, image=image, mounts=(a_volume(),))
        update = UpdateConfig(failure_action=self.on_failure)
        api = a_service_spec("api", replicas=1, image=f"api:{self.tags['api']}", update=update)
        self.toy.apply_app(replace(web, priority=self.priority), *sidecars, cache, api)

    def _is_sick(self, task) -> bool:
        is_failing = task.id in self.hung or task.replica.service in self.failing
        return is_failing and task.state is TaskState.RUNNING

    def _behave(self, task) -> Report | None:
        is_ended = task.id in self.unhealthy.to_end and self._is_sick(task)
        if is_ended or self.toy.state.spec_of(task).container.image in self.crashing:
            return failed(task)
        has_started = task.state is TaskState.RUNNING and self.toy.now - task.since >= self.start_ms
        is_ready = (has_started or task.served_since is not None) and not self._is_sick(task)
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready, container_id="c")

    def _run(self, seconds: int) -> None:
        toy = self.toy
        for _ in range(seconds * 1_000 // STEP_MS):
            sick = filter(self._is_sick, toy.state.tasks.values())
            self.sick_since = {one.id: self.sick_since.get(one.id, toy.now) for one in sick}
            late = {
                one for one, at in self.sick_since.items() if toy.now - at >= UNHEALTHY_AFTER_MS
            }
            reports = (
                Report(task=one, state=TaskState.RUNNING, unhealthy=one in late)
                for one in toy.state.tasks
            )
            self.unhealthy.heard(reports, toy.now)
            self.unhealthy.look(toy.now)
            toy.run(STEP_MS / 1_000, STEP_MS)

    def _await_web(self, count: int = 1) -> None:
        for _ in range(REST_S // 10):
            self._run(10)
            if len(self._serving("web")) >= count:
                return
        self._promise(holds=False, what="web has not returned")

    def _serving(self, name: str) -> list[int]:
        names = NAMES_OF_WEB if name == "web" else (name,)
        tasks = (one for one in self.toy.state.tasks.values() if one.replica.service in names)
        return [one.id for one in tasks if one.wanted and one.ready]

    def _promise(self, holds: object, what: str) -> None:
        if not holds:
            raise BrokenError(what)


WAITS = (World.nothing, World.release, World.release, World.held_release)
WAITS_FOR_MORE = (
    World.drain,
    World.drain,
    World.other_labels,
    World.more_replicas,
    World.rename,
    World.failed_rename,
)
"""These need further room, which a high priority may take from the database."""
FAULTS = (World.hang, World.outage, World.crashes, World.busy_cache)


def broken(seed: int) -> str:
    """The promise that this history breaks, with its story; empty if it keeps all."""
    world = World(seed)
    try:
        world.live()
    except BrokenError as error:
        return f"{seed}: {error} after {'; '.join(world.story)}: {world.toy.living()}"
    return ""


if __name__ == "__main__":
    print_findings(broken)
