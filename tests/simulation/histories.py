"""Situations in which the past of a service decides, each a chain of steps that random actions
seldom complete.

They follow the last check of a mixed simulation, so a further one changes nothing that a recorded
seed does before.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.silent_nodes import DOWN_AFTER_MS
from controlplane.state.commands import ScaleService, SetAvailability, SetSecret, UndoRelease
from orb.ids import Millis, ServiceKey
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus
from orb.spec import (
    Condition,
    Dependency,
    Mode,
    Port,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from tests.simulation.checks import Violated
from tests.simulation.combining import Combining
from tests.simulation.features import SECRET, network_volume, secret
from tests.simulation.people import DELAY_MAX_MS, ENVIRONMENT, MONITOR_MS
from tests.simulation.situations import APP, Scene
from tests.simulation.world import World

STEP_MS: Final = Millis(5_000)
"""The time for the cluster to react to one step."""
GLANCE_MS: Final = Millis(100)
"""Shorter than any job."""
WATCH_MS: Final = Millis(20_000)
"""Long enough to move or stop two replicas, if nothing holds them."""
ONCE: Final = RestartPolicy(condition=RestartCondition.NONE, delay_max_ms=DELAY_MAX_MS)
ATTEMPTS: Final = 20
"""As many as a replica stores failures without a limit of attempts."""
PARTS: Final = 3
"""Consecutive seeds that cover all histories together."""


def go_through(world: World, people: Combining) -> None:
    """Simulate the histories that the seed chooses. Raises Violated."""
    for chosen in HISTORIES[world.seed % PARTS :: PARTS]:
        world.trace.add(f"--- {chosen.__name__} ---")
        chosen(Scene(world, people, world.chance(chosen.__name__)))


def work_is_done_on_a_drained_node(scene: Scene) -> None:
    """A node is drained and allowed again: `Finished` checks that its work is not repeated."""
    mode = scene.rng.choice([Mode.GLOBAL_JOB, Mode.GLOBAL])
    scene.begin(_strict(scene, "done", "job", mode=mode, restart=ONCE))
    scene.world.run(STEP_MS)
    node = scene.rng.choice(list(scene.world.agents))
    for wish in (Availability.DRAINING, Availability.ACTIVE):
        scene.people.ask(SetAvailability(node=node, availability=wish))
        scene.world.run(STEP_MS)


def the_node_of_running_work_is_silent(scene: Scene) -> None:
    """A one-time task gets no second one while its node is suspect."""
    scene.begin(_strict(scene, "once", restart=ONCE))
    scene.until(lambda: scene.serves("once"), "a good service serves")
    ((agent, container),) = scene.containers("once")
    state = scene.world.control.state
    agent.cut()
    scene.until(lambda: state.nodes[agent.name].status is NodeStatus.SUSPECT, "a node is suspect")
    scene.world.run(STEP_MS)
    if len(state.tasks_in(container.assignment.replica)) > 1:
        raise Violated(f"a one-time task runs again because {agent.name} is silent")
    agent.mend()
    scene.world.run(STEP_MS)


def scaled_up_after_a_failure(scene: Scene) -> None:
    """A replica that failed for good before is no reason to undo more replicas."""
    scene.begin(_strict(scene, "few", replicas=2, restart=ONCE))
    scene.world.run(STEP_MS)
    agent, container = scene.containers("few")[0]
    agent.exit_container(container.assignment.task, 1)
    scene.world.run(STEP_MS)
    scene.people.ask(ScaleService(service=ServiceKey(*APP, "few"), replicas=3))
    number = scene.release.number
    scene.until(scene.is_done, "a service with a failed replica is scaled up")
    if scene.release.number != number:
        raise Violated(f"scaling up was undone: {scene.release.reason}")


def a_release_is_undone_after_a_new_secret(scene: Scene) -> None:
    """`secrets_are_current` checks that an undo keeps a secret that has changed since."""
    spec = secret(_strict(scene, "login"), scene.rng, ())
    scene.begin(spec)
    scene.begin(scene.newer(spec))
    scene.people.ask(SetSecret(environment=ENVIRONMENT, name=SECRET, content=b"rotated"))
    scene.people.ask(UndoRelease(app=APP, to=scene.release.number - 2))
    scene.until(scene.is_done, "an undo after a new secret is done")


def a_node_with_a_network_volume_is_drained(scene: Scene) -> None:
    """Data that every node can reach keeps no replica on its node."""
    scene.begin(network_volume(_strict(scene, "nas"), scene.rng, ()))
    scene.until(lambda: scene.serves("nas"), "a good service serves")
    ((agent, _),) = scene.containers("nas")
    scene.people.ask(SetAvailability(node=agent.name, availability=Availability.DRAINING))
    scene.until(
        lambda: any(other is not agent for other, _ in scene.containers("nas")),
        "a service with a network volume has left a drained node",
    )
    scene.people.ask(SetAvailability(node=agent.name, availability=Availability.ACTIVE))


def crashes_are_spread_over_time(scene: Scene) -> None:
    """A high limit of attempts counts within its window, not for the whole life."""
    policy = RestartPolicy(attempts_max=ATTEMPTS, window_ms=STEP_MS, delay_max_ms=Millis(1_000))
    scene.begin(_strict(scene, "frail", restart=policy))
    for _ in range(ATTEMPTS + 2):
        scene.until(lambda: scene.serves("frail"), "a service within its limit is restarted")
        for agent, container in scene.containers("frail"):
            agent.exit_container(container.assignment.task, 1)


def the_node_of_a_migration_goes_down(scene: Scene) -> None:
    """`LostWork` checks that work is not repeated while it still runs behind a partition."""
    policy = scene.rng.choice([ONCE, replace(ONCE, condition=RestartCondition.ON_FAILURE)])
    needs = Dependency(service="migrate", condition=Condition.COMPLETED)
    web = _strict(scene, "web", depends_on=(needs,))
    scene.declare(_strict(scene, "migrate", "job", restart=policy), web)
    number, state = scene.release.number, scene.world.control.state
    for _ in range(STEP_MS // GLANCE_MS):
        if not scene.containers("migrate"):
            scene.world.run(GLANCE_MS)
    for agent, _ in scene.containers("migrate"):
        agent.cut()
        scene.world.run(DOWN_AFTER_MS + STEP_MS)
        agent.mend()
    scene.until(
        lambda: state.releases[APP][number].status is not ReleaseStatus.ROLLING,
        "a release has ended whose migration was cut off",
    )


def a_bad_version_fails_for_good(scene: Scene) -> None:
    """A replica that stops first and gets no further attempt is the only one that goes down."""
    limited = replace(ONCE, condition=RestartCondition.ANY, attempts_max=1)
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST, monitor_ms=MONITOR_MS)
    spec = scene.service("pair", replicas=2, restart=scene.rng.choice([ONCE, limited]))
    spec = replace(spec, update=update)
    scene.begin(spec)
    scene.world.run(STEP_MS)
    first = {container.assignment.task for _, container in scene.containers("pair")}
    scene.declare(scene.newer(spec, "crash"))
    scene.until(lambda: scene.release.automatic and scene.is_done(), "a bad version is rolled back")
    if first.isdisjoint(container.assignment.task for _, container in scene.containers("pair")):
        raise Violated("a version that cannot start has stopped both replicas")


def moved_replicas_crash_when_ready(scene: Scene) -> None:
    """A drain leaves a replica running while those that it has moved do not last."""
    home, *others = scene.world.agents
    for node in others:
        scene.people.ask(SetAvailability(node=node, availability=Availability.CORDONED))
    update = UpdateConfig(order=scene.rng.choice(list(UpdateOrder)), monitor_ms=WATCH_MS)
    scene.begin(replace(scene.service("moved", replicas=2), update=update))
    for node in others:
        scene.people.ask(SetAvailability(node=node, availability=Availability.ACTIVE))
    scene.people.ask(SetAvailability(node=home, availability=Availability.DRAINING))
    for _ in range(WATCH_MS // GLANCE_MS):
        scene.world.run(GLANCE_MS)
        for agent, container in scene.containers("moved"):
            age_ms = scene.world.clockwork.now - (container.started_at or 0)
            if agent.name != home and age_ms > STEP_MS:
                agent.exit_container(container.assignment.task, 1)
    if all(agent.name != home for agent, _ in scene.containers("moved")):
        raise Violated("a drain has moved all replicas, though none lasts elsewhere")
    scene.people.ask(SetAvailability(node=home, availability=Availability.ACTIVE))


def scaled_down_to_an_ended_replica(scene: Scene) -> None:
    """A server keeps a replica that serves if the one that should remain has ended for good."""
    spec = _strict(scene, "less", replicas=2, restart=ONCE)
    scene.begin(replace(spec, task=replace(spec.task, ports=(Port(target=80),))))
    for agent, container in scene.containers("less"):
        if container.assignment.replica.number == 1:
            agent.exit_container(container.assignment.task, 0)
    scene.world.run(STEP_MS)
    scene.people.ask(ScaleService(service=ServiceKey(*APP, "less"), replicas=1))
    scene.world.run(WATCH_MS)
    if not scene.serves("less"):
        raise Violated("scaling down has stopped the only replica that served")


HISTORIES: Final[Sequence[Callable[[Scene], None]]] = (
    work_is_done_on_a_drained_node,
    the_node_of_running_work_is_silent,
    scaled_up_after_a_failure,
    a_release_is_undone_after_a_new_secret,
    a_node_with_a_network_volume_is_drained,
    crashes_are_spread_over_time,
    the_node_of_a_migration_goes_down,
    a_bad_version_fails_for_good,
    moved_replicas_crash_when_ready,
    scaled_down_to_an_ended_replica,
)


def _strict(scene: Scene, name: str, image: str = "app", **changes: object) -> ServiceSpec:
    """A service whose release tolerates no failure."""
    spec = scene.service(name, image, **changes)
    return replace(spec, update=UpdateConfig(monitor_ms=MONITOR_MS))
