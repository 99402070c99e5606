"""Simulates a service that autoscales by CPU, latency, backlog or demand, while its load changes
and measurements are sometimes missing."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from controlplane.reconcilers import decide
from controlplane.routing.traffic import REPORT_MS
from controlplane.state.commands import Single
from controlplane.state.tables import State, Task
from controlplane.state.view import View
from orb.autoscale import Autoscale, Lag
from orb.ids import Millis, ServiceKey, TaskId
from orb.metrics import TaskMetrics
from orb.routes import LATENCY_BOUNDS_MS, Traffic
from tests.simulation.checks import Violated
from tests.simulation.control import Decide
from tests.simulation.life import ROOMY
from tests.simulation.loads import WEB, Clients, Leading, an_app
from tests.simulation.requests import SELDOM_MS
from tests.simulation.world import World

EACH: Final = 50.0
"""Requests per second that one replica can handle."""
DOWN_AFTER_MS: Final = Millis(60_000)
PHASE_MS: Final = (40_000, 200_000)
STEADY_EVERY: Final = 4
"""In one of this many phases the load stays constant for long;"""
STEADY_MS: Final = 1_800_000
"""after this time,"""
SETTLED_MS: Final = 1_000_000
"""or after this one at the latest, the number of replicas must be constant too."""
CHANGES_MAX: Final = 2
"""The changes that are permitted afterwards: the autoscaler sometimes tries fewer replicas."""
MUTE_EVERY: Final = 3
"""In one of this many phases there are no measurements at first."""
MUTE_MS: Final = 30_000
STARTING_MS: Final = 15_000
"""How long a new task uses more CPU than later."""


@dataclass(slots=True)
class Scene:
    """The load of the service, and the measurements that the leader gets."""

    world: World
    leading: Measuring
    clients: Clients
    is_mute: bool = False
    """Whether measurements are missing."""
    queue: float = 0.0

    @property
    def now(self) -> Millis:
        """The current time."""
        return self.world.clockwork.now

    @property
    def ready(self) -> Sequence[Task]:
        """The ready tasks."""
        state = self.world.control.state
        tasks = [t for one in state.replicas_in(WEB) for t in state.tasks_in(one.key)]
        return [task for task in tasks if task.ready and task.wanted]

    def count(self, requests: int, took_ms: int = 50) -> None:
        """Report the request counts of all proxies."""
        names = list(self.world.proxies)
        for place, name in enumerate(names):
            mine = (requests + place) // len(names)
            latency = [mine * (bound == took_ms) for bound in LATENCY_BOUNDS_MS]
            seen = Traffic(service=WEB, revision=1, requests=mine, latency_ms=(*latency, 0))
            if not self.is_mute:
                self.leading.workloads.counted(name, [seen], self.now)


def _uses(scene: Scene, requests: int) -> None:
    """Simulate CPU usage: requests need CPU, and so does starting."""
    usage = scene.leading.usage
    usage.clear()
    ready = scene.ready
    for task in ready if not scene.is_mute else ():
        starts = task.ready_since is None or scene.now - task.ready_since < STARTING_MS
        used = requests / len(ready) + 300 * starts
        usage[task.id] = TaskMetrics(task=task.id, at=scene.now, cpu_millis=round(used))


def _answers(scene: Scene, requests: int) -> None:
    """Simulate latency: it rises if a replica has too many requests."""
    ready = len(scene.ready)
    if ready:
        share = requests * 1_000 / REPORT_MS / ready / EACH
        scene.count(requests, 50 if share < 0.8 else 100 if share < 1.1 else 500)


def _waits(scene: Scene, requests: int) -> None:
    """Simulate the backlog: work that the replicas have not completed."""
    done = len(scene.ready) * EACH * REPORT_MS / 1_000
    scene.queue = max(0.0, scene.queue + requests - done)
    if scene.now % 10_000 < REPORT_MS:
        scene.leading.workloads.waiting(
            WEB, None if scene.is_mute else scene.queue, None, scene.now
        )


def _asks(scene: Scene, requests: int) -> None:
    """Simulate demand: proxies hold requests while no task is ready."""
    scene.leading.waiting.clear()
    if scene.ready:
        scene.count(requests)
    elif requests:
        scene.leading.waiting[WEB] = scene.now


_USUAL: Final = Autoscale(least=2, most=12, down_after_ms=DOWN_AFTER_MS)
KINDS: Final[Mapping[str, tuple[Autoscale, Callable[[Scene, int], None]]]] = {
    "cpu": (replace(_USUAL, cpu=0.9), _uses),
    "latency": (replace(_USUAL, latency_ms=Millis(200)), _answers),
    "lag": (replace(_USUAL, lag=Lag(target=100, command=("count",))), _waits),
    "asked": (replace(_USUAL, least=0, requests=EACH), _asks),
}
"""The metrics for autoscaling, and how each is simulated."""


class Measuring(Leading):
    """A leader that also knows the usage of tasks and the waiting requests."""

    def __init__(self, decide: Decide) -> None:
        super().__init__(decide)
        self.usage: dict[TaskId, TaskMetrics] = {}
        self.waiting: dict[ServiceKey, Millis] = {}

    def decide(self, view: View, now: Millis) -> Sequence[Single]:
        """All decisions of a leader."""
        known = replace(view, usage=dict(self.usage), waiting=dict(self.waiting))
        return super().decide(known, now)


@dataclass(slots=True)
class Course:
    """Checks each change of the number of replicas over time."""

    autoscale: Autoscale
    now: Millis
    count: int = 2
    changes: list[tuple[Millis, int]] = field(default_factory=list)
    missing_at: Millis = Millis(0)
    """The times of missing measurements."""

    def after(self, state: State) -> None:
        """Raise Violated if the number has changed without permission."""
        service = state.services.get(WEB)
        if service is None or service.spec.replicas == self.count:
            return
        old, self.count = self.count, service.spec.replicas
        before = self.changes[-1][0] if self.changes else Millis(0)
        self.changes.append((self.now, self.count))
        what = f"{old} -> {self.count} replicas"
        if self.autoscale.bounded(self.count) != self.count:
            raise Violated(f"{what}: that is out of bounds")
        if self.count < old and self.now - before < DOWN_AFTER_MS:
            raise Violated(f"{what}: the last change was just before")
        if self.count < old and self.now - self.missing_at < DOWN_AFTER_MS:
            raise Violated(f"{what}: not everything was measured")


def on_demand(seed: int, kind: str, phases: int, decide: Decide = decide) -> Course:
    """Simulate that many phases of load and return the result. Raises Violated."""
    autoscale, measure = KINDS[kind]
    leading = Measuring(decide)
    world = World(seed, nodes=3, decide=leading.decide)
    world.faults.active, world.requests.strict = False, True
    world.requests.every_ms = SELDOM_MS
    for agent in world.agents.values():
        agent.facts = replace(agent.facts, can_hold=True)
        agent.resize(ROOMY)
    clients = Clients(world.chance("load"))
    scene = Scene(world, leading, clients)
    course = Course(autoscale, world.clockwork.now)
    world.watchers.append(course.after)
    world.start()
    world.run(5_000)
    world.people.apply(an_app(autoscale))
    world.run(10_000)
    chance = world.chance("phases")
    for number in range(1, phases + 1):
        clients.turn()
        is_steady = number % STEADY_EVERY == 0
        if is_steady:
            clients.slope = 0.0
        if kind == "asked" and number % 2 == 0:
            clients.rate = clients.slope = 0.0
        mute_ms = MUTE_MS if number % MUTE_EVERY == 0 else 0
        began = scene.now
        until = began + (STEADY_MS if is_steady else chance.randint(*PHASE_MS))
        while scene.now < until:
            course.now = scene.now
            scene.is_mute = scene.now < began + mute_ms
            leading.mute = dict.fromkeys(world.agents if scene.is_mute else ())
            if scene.is_mute:
                course.missing_at = scene.now
            measure(scene, clients.each(1))
            world.run(REPORT_MS)
        if is_steady:
            _check_settled(course, clients, began)
    return course


def _check_settled(course: Course, clients: Clients, began: Millis) -> None:
    """Check that the number of replicas is constant and sufficient under a constant load."""
    late = [count for at, count in course.changes if at >= began + SETTLED_MS]
    if len(late) > CHANGES_MAX:
        raise Violated(f"the load stays at {clients.rate:.0f}, and the replicas go to {late}")
    if course.autoscale.bounded(int(clients.rate / EACH / 1.3)) > course.count:
        raise Violated(f"{course.count} replicas for {clients.rate:.0f} requests a second")
