"""Releases that most simulations lack: one that refuses requests, one that no node can try, one
onto a frozen engine, a rename with a volume, and one that adds a replica whose copy was taken."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from controlplane.reconcilers import decide
from controlplane.state.commands import ApplyApp, DeleteApp, RemoveNode, SetAvailability, Single
from controlplane.state.view import Measured, Outage, View
from orb.ids import AppKey, Millis, NodeName, ServiceKey
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Dependency, Mode, Port, ServiceSpec
from tests.factories import a_service_spec, a_task_spec, a_volume, an_app_spec
from tests.simulation.checks import Violated
from tests.simulation.control import Decide
from tests.simulation.faults import notice_engine
from tests.simulation.life import ROOMY
from tests.simulation.people import ENVIRONMENT
from tests.simulation.world import World

SHOP: Final = AppKey(ENVIRONMENT, "shop")
WEB: Final = ServiceKey(*SHOP, "web")


def refuse_under_a_new_leader(seed: int, nodes: int, decide: Decide = decide) -> None:
    """Only the first leader counts answers of the old version; the next one only refusals. Raises
    Violated if the release does not fail."""

    def with_counts(view: View, now: Millis) -> Sequence[Single]:
        if world.control.reigns == first:
            return decide(replace(view, traffic={(WEB, 1): Measured(requests=100)}), now)
        since = view.leading_since
        outage = Outage(first=since, since=since, last=now, requests=100)
        return decide(replace(view, outages={WEB: outage}), now)

    world, first = _calm(seed, nodes, with_counts), 1
    for image, milliseconds in (("app:v1", 60_000), ("app:v2", 15_000)):
        task = a_task_spec(image=image, ports=(Port(target=80),))
        _release(world, milliseconds, a_service_spec("web", task=task))
    world.control.fall()
    world.control.lead()
    world.run(90_000)
    if world.control.state.releases[SHOP][2].status is not ReleaseStatus.FAILED:
        raise Violated("a version that refuses all requests has passed")


def rename_with_a_volume(seed: int, nodes: int, decide: Decide = decide) -> None:
    """Rename a service that has a volume and a dependency. Raises Violated if that does not end."""
    world = _calm(seed, nodes, decide)
    for name in ("web", "site"):
        service = a_service_spec(name, mounts=(a_volume("files", "/files"),))
        waiting = replace(service, depends_on=(Dependency(service="db"),))
        _release(world, 60_000, waiting, a_service_spec("db"))
    if world.control.state.releases[SHOP][2].status is not ReleaseStatus.DONE:
        raise Violated("a renamed service has not taken over")


def release_onto_a_frozen_engine(seed: int, nodes: int, decide: Decide = decide) -> None:
    """An engine freezes, and its agent notices that only after it has got a task. Raises Violated
    if the release waits for it."""
    world = _calm(seed, nodes, decide)
    frozen = next(iter(world.agents.values()))
    frozen.engine.hangs = True
    _release(world, 15_000, a_service_spec("web", replicas=nodes))
    notice_engine(frozen)
    world.run(60_000)
    if world.control.state.releases[SHOP][1].status is not ReleaseStatus.DONE:
        raise Violated("a task waits for a frozen engine")


def release_while_drained(seed: int, nodes: int, decide: Decide = decide) -> None:
    """Give a global service a version that crashes while all nodes are drained. Raises Violated if
    the good one does not serve after their return."""

    def set_all(availability: Availability, milliseconds: int) -> None:
        for node in list(world.control.state.nodes):
            world.people.ask(SetAvailability(node=node, availability=availability))
        world.run(milliseconds)

    world = _calm(seed, nodes, decide)
    good, bad = (
        replace(a_service_spec("web", task=a_task_spec(image=image)), mode=Mode.GLOBAL)
        for image in ("app:v1", "crash:v2")
    )
    _release(world, 60_000, good)
    set_all(Availability.DRAINING, 30_000)
    _release(world, 30_000, bad)
    set_all(Availability.ACTIVE, 240_000)
    state = world.control.state
    ready = (task for task in state.tasks.values() if task.wanted and task.ready)
    if [state.spec_of(task).container.image for task in ready] != ["app:v1"] * nodes:
        raise Violated("an untried version that crashes has stayed")


def return_to_a_taken_copy(seed: int, nodes: int, decide: Decide = decide) -> None:
    """A lost replica takes the copy of another one, which is then added again. Raises Violated if
    that does not start on the node that is there beside the *nodes* with data."""

    def places() -> list[NodeName]:
        ready = (task for task in world.control.state.tasks.values() if task.wanted and task.ready)
        return [task.node for task in sorted(ready, key=lambda task: task.replica) if task.node]

    world = _calm(seed, nodes + 1, decide)
    db = a_service_spec("db", replicas=nodes, mounts=(a_volume(),))
    _release(world, 30_000, db)
    *others, lost, taken = places()
    (free,) = world.control.state.nodes.keys() - places()
    world.agents[lost].crash()
    for command in (RemoveNode(node=lost), DeleteApp(app=SHOP)):
        world.run(30_000)
        world.people.ask(command)
    world.run(30_000)
    _release(world, 30_000, replace(db, replicas=nodes - 1))
    _release(world, 90_000, db)
    if places() != [*others, taken, free]:
        raise Violated(f"the owner of a taken copy has not started elsewhere: {places()}")


def _calm(seed: int, nodes: int, decide: Decide) -> World:
    world = World(seed, nodes, decide)
    world.faults.active = False
    for agent in world.agents.values():
        agent.resize(ROOMY)
    return world


def _release(world: World, milliseconds: int, *services: ServiceSpec) -> None:
    if not world.control.reigns:
        world.start()
        world.run(5_000)
    world.people.ask(ApplyApp(environment=ENVIRONMENT, spec=an_app_spec(*services)))
    world.run(milliseconds)
