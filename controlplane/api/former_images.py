"""Refuses an undo whose image is gone: a service that stops first would stay down.

Only images that no registry has are checked; `fetching` brings the others. An undo is urgent, so it
goes on in case of doubt.
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from controlplane.api.images import ASKED_FIRST
from controlplane.dispatcher.images import Images
from controlplane.state import releases, restored
from controlplane.state.commands import UndoRelease
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.errors import Conflict
from orb.ids import AppKey, NodeName, ServiceKey
from orb.images import is_identity, short
from orb.lifecycle import Desired, NodeStatus
from orb.spec import ServiceSpec
from orb.v1 import agent_pb2

SEARCH_WITHIN_S: Final = 1.5
"""How long the nodes are asked, in seconds; images without an answer by then count as present."""
NAMED_MAX: Final = 10
"""Services that the error names; it counts the others."""


async def check_former_images(state: State, images: Images | None, command: UndoRelease) -> None:
    """Raises Conflict if the undo returns a service to an image that no node has."""
    if images is None:
        return
    gone: list[ServiceSpec] = []
    with suppress(TimeoutError):
        async with asyncio.timeout(SEARCH_WITHIN_S):
            for pin, services in _returning(state, command).items():
                lacking = await _nodes_without(images, pin)
                if lacking and lacking >= _possible_holders(state, command.app, services):
                    gone += services
    if gone := _on_engines(state, gone):
        raise _refusal(state, command.app, gone)


def _returning(state: State, command: UndoRelease) -> dict[str, list[ServiceSpec]]:
    """The services that get another built or loaded image, by its ID."""
    now, then = releases.current(state, command.app), restored.target(state, command)
    if now is None or then is None or command.expected_release not in {None, now.number}:
        return {}  # the state decides; a repeated request gets its first answer
    pins = {one.name: one.task.container.image_digest for one in now.spec.services}
    found: dict[str, list[ServiceSpec]] = {}
    for service in then.spec.services:
        pin = service.task.container.image_digest
        if is_identity(pin) and pin != pins.get(service.name) and service.replicas:
            found.setdefault(pin, []).append(service)
    return found


async def _nodes_without(images: Images, pin: str) -> set[NodeName]:
    """The nodes that say that they lack the image; none if one has it."""
    nodes, lacking = images.nodes(), set[NodeName]()
    for asked in (nodes[:ASKED_FIRST], nodes[ASKED_FIRST:]):
        answers = await images.questions.ask_all(asked, agent_pb2.AskImage(pin=pin))
        if any(answer.found.pin for answer in answers):
            return set()
        lacking |= {answer.node for answer in answers if not answer.found.why}
    return lacking


def _possible_holders(state: State, app: AppKey, services: Sequence[ServiceSpec]) -> set[NodeName]:
    """The nodes whose answer is needed. One that is down counts if a replica waits for it, and one
    without an engine if a replica runs there: it needs no image."""
    engines = (node for node in state.nodes.values() if node.facts.runtime == "docker")
    found = {node.name for node in engines if node.status is not NodeStatus.DOWN}
    for service in services:
        found.update(node for node in _nodes_of(state, ServiceKey(*app, service.name)) if node)
    return found


def _on_engines(state: State, services: Sequence[ServiceSpec]) -> list[ServiceSpec]:
    """The services that a node with an engine suits; the others need no image."""
    nodes = {name: node for name, node in state.nodes.items() if node.facts.runtime == "docker"}
    engines = Suitability(nodes)
    return [one for one in services if engines.count(one.task.placement, 1)]


def _nodes_of(state: State, service: ServiceKey) -> Iterator[NodeName | None]:
    for replica in state.replicas_in(service):
        yield replica.home
        yield from (one.node for one in state.tasks_in(replica.key) if one.desired is Desired.RUN)


def _refusal(state: State, app: AppKey, gone: Sequence[ServiceSpec]) -> Conflict:
    named = [
        f"{one.name} ({one.task.container.image}, {short(one.task.container.image_digest)})"
        for one in gone
    ]
    more = f" and {len(named) - NAMED_MAX} more" if len(named) > NAMED_MAX else ""
    has_others = {*state.services_of_app.get(app, ())} - {one.name for one in gone}
    by_name = f"; `orbctl undo {app.app} SERVICE` undoes only another service" if has_others else ""
    return Conflict(
        f"nothing was undone: no connected node has the former image of "
        f"{', '.join(named[:NAMED_MAX])}{more}; a prune may have deleted it",
        remedy=(
            "`orbctl apply --build` with the files of that version builds it again, or `docker "
            f"load` it on a node{by_name}"
        ),
    )
