"""A situation: a service is ready only when a sidecar runs in its network."""

from dataclasses import replace

from controlplane.state.commands import SetAvailability
from orb.container import Networking
from orb.ids import Millis
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import FailureAction, ServiceSpec
from orb.traffic import RolloutSpec
from tests.simulation.features import HOLLOW, volume, with_container
from tests.simulation.situations import HALF, NODES_MIN, SOON_MS, Scene

IN_TURN_MS = 3 * SOON_MS
"""Sidecars that stop first move after half a minute, one replica after the other."""


def a_sidecar_serves_the_port(scene: Scene) -> None:
    """The service is updated alone or with its sidecars, gets a bad version, and is drained."""
    rng, replicas = scene.rng, scene.rng.randint(1, 2)
    vpn = scene.service("p", HOLLOW, replicas=replicas)
    vpn = replace(vpn, update=replace(vpn.update, failure_action=FailureAction.ROLLBACK))
    sides = [_sidecar(scene, name, replicas) for name in "qr"[: rng.randint(1, 2)]]
    scene.begin(vpn, *sides)

    vpn = scene.newer(vpn, HOLLOW)
    sides = [scene.newer(one) if rng.random() < HALF else one for one in sides]
    scene.declare(vpn, *sides)
    scene.until(scene.is_done, "a service whose sidecar serves its port is updated", IN_TURN_MS)

    deadline = RolloutSpec(deadline_ms=Millis(20_000))
    scene.declare(replace(scene.newer(vpn, "unready"), rollout=deadline), *sides)
    scene.until(
        lambda: scene.release.automatic and scene.release.status is ReleaseStatus.DONE,
        "the old version returns with its sidecar",
        IN_TURN_MS,
    )
    if len(scene.world.agents) >= NODES_MIN and not any(one.is_stateful for one in sides):
        _drain(scene, replicas)
    scene.declare(scene.newer(vpn), *sides)


def _sidecar(scene: Scene, name: str, replicas: int) -> ServiceSpec:
    spec = scene.service(name, replicas=replicas)
    spec = volume(spec, scene.rng, ()) if scene.rng.random() < HALF / 2 else spec
    return with_container(spec, networking=Networking(mode="service:p"))


def _drain(scene: Scene, replicas: int) -> None:
    node = scene.containers("p")[0][0].name

    def has_moved() -> bool:
        found = [(agent.name != node, one.ready) for agent, one in scene.containers("p")]
        return found == [(True, True)] * replicas

    scene.people.ask(SetAvailability(node=node, availability=Availability.DRAINING))
    scene.until(has_moved, "a service whose sidecar serves its port is moved", IN_TURN_MS)
    scene.people.ask(SetAvailability(node=node, availability=Availability.ACTIVE))
