"""Runs tasks as containers of a Docker Engine. All objects of this agent are found by label."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from typing import Any

import docker.errors

from agent.runtime.base import ImageStore, LogFile, OutputLine, Running, RuntimeFailure, Terminal
from agent.runtime.containers.announcements import announce
from agent.runtime.containers.attachments import Attachment, lead_to_node
from agent.runtime.containers.body import Owner, as_made, container_body
from agent.runtime.containers.callers import Callers, asking
from agent.runtime.containers.cluster_networks import ClusterNetworks
from agent.runtime.containers.creations import Creations
from agent.runtime.containers.differing_networks import remark_on_networks, trouble_of
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.engine_dns import inherited_dns
from agent.runtime.containers.events import Events
from agent.runtime.containers.exposed_ports import with_exposed
from agent.runtime.containers.firewall_rules import Rules
from agent.runtime.containers.former_networks import FormerNetworks
from agent.runtime.containers.health import Checks, check_runs, listens, of_engine
from agent.runtime.containers.hidden_reach import HiddenReach
from agent.runtime.containers.hooks import after_start, check_ended
from agent.runtime.containers.host_config import (
    at_all_addresses,
    by_engine,
    remark_on_ipv6,
)
from agent.runtime.containers.images import Images
from agent.runtime.containers.joined import destinations, joined_containers, with_joined
from agent.runtime.containers.left_containers import has_started, is_unfinished
from agent.runtime.containers.logs import files_of, lines_of
from agent.runtime.containers.lost_networks import with_losses
from agent.runtime.containers.missed_ends import MissedEnds
from agent.runtime.containers.missing_plugins import MissingPlugins
from agent.runtime.containers.mounts import check_paths, may_need_server, only_found, with_files
from agent.runtime.containers.networks import Networks
from agent.runtime.containers.new_volumes import NewVolumes
from agent.runtime.containers.observed import running_as_listed, seen_of
from agent.runtime.containers.open_ports import Openings
from agent.runtime.containers.other_firewalls import OtherFirewalls
from agent.runtime.containers.other_writers import OtherWriters
from agent.runtime.containers.outdated_copies import OutdatedCopies
from agent.runtime.containers.outside_volumes import with_data
from agent.runtime.containers.past_the_node import DefaultRoutes
from agent.runtime.containers.pauses import pauses_of
from agent.runtime.containers.postgres_conflicts import PostgresConflicts
from agent.runtime.containers.postgres_folders import PostgresFolders
from agent.runtime.containers.remapped_users import remap_owners
from agent.runtime.containers.removals import Removals
from agent.runtime.containers.split_networks import split_of
from agent.runtime.containers.streams import Relayed
from agent.runtime.containers.taken_ports import Adjust, past_taken_ports
from agent.runtime.containers.task_slice import define_slice, in_slice
from agent.runtime.containers.tasks import ENDED, TaskContainers
from agent.runtime.containers.unconnected_networks import UnconnectedNetworks
from agent.runtime.containers.volume_turns import VolumeTurns
from agent.runtime.containers.volumes import Volumes
from agent.runtime.docker_endpoints import networks_of
from agent.runtime.docker_inspections import Inspections
from agent.runtime.names import Resolving, no_resolver
from agent.runtime.surroundings import Surroundings
from agent.runtime.task_files import Places
from orb.container import Hook
from orb.fillers import Filler
from orb.ids import Millis, TaskId
from orb.work import Assignment


class DockerRuntime:
    """The engine at *host*, for one node; published ports answer on *address*."""

    name = "docker"
    outside_volumes: Sequence[str] = ()

    def __init__(
        self,
        host: str,
        owner: Owner,
        address: str,
        places: Places | None = None,
        resolving: Resolving = no_resolver,
        around: Surroundings | None = None,
    ) -> None:
        """Without *places* it rejects tasks with configs or secrets. *resolving*: their DNS."""
        self._places, self._resolving, self._address = places, resolving, address
        self._engine, self._owner = Engine(host), owner
        has = around or Surroundings()
        firewall, opened = has.firewall, has.firewall if has.is_reached else None
        self._networks = Networks(self._engine, owner, opened, has.ranges, has.blocks, resolving)
        self._free_at, self._networks.needed = has.free_at, has.needed
        self._openings = Openings(owner, address, opened, routes=has.routes) if opened else None
        checked = (self._networks, self._openings, OtherFirewalls(resolving))
        self._rules = Rules(firewall, *checked) if firewall else None
        if self._rules:
            self._rules.with_ids = ClusterNetworks(self._engine, owner.cluster).with_ids
        self._route_of, self._task_ports = has.routes, has.task_ports
        self._images = Images(self._engine)
        self.images: ImageStore = self._images
        book = places.volumes if places else None
        self._volumes, self._copies = Volumes(self._engine, owner, book), OutdatedCopies()
        self._creations = Creations(self._engine, owner, self._images, book)
        self._new = NewVolumes(self._engine, owner, self._images, self._creations)
        self._turns, self._reach = VolumeTurns(owner), HiddenReach()
        self._writers = OtherWriters(self._engine, owner, self._images, self._volumes.of)
        self._postgres, self._conflicts = PostgresFolders(self._engine), PostgresConflicts()
        self._containers = TaskContainers(self._engine, owner, self._images, book)
        self._removals = Removals(self._engine, self._containers)
        self._plugins = MissingPlugins(self._containers)
        self.callers = Callers(self._engine, owner, self._images, has.blocks.zones, resolving)
        self._inspections, self._former = Inspections(), FormerNetworks(resolving, places)
        self._routes = DefaultRoutes(self._engine, owner.cluster, resolving, has.blocks.zones)
        self._unconnected = UnconnectedNetworks(ClusterNetworks(self._engine, owner.cluster))
        self._ends, self._checks = MissedEnds(self._engine), Checks(self._engine)
        self._shown: dict[str, Running] = {}
        """The last inspection of each container; ended ones are not inspected again."""
        self._differing = self._pauses = ""

    @property
    def trouble(self) -> str:
        """A problem of this machine although the engine answers; empty if there is none."""
        rules, wider = (self._rules.trouble, self._rules.wider) if self._rules else ("", "")
        worst = self._volumes.trouble or rules or self._former.trouble or self._differing
        dangers = (self._conflicts.trouble, self._copies.trouble, self._writers.stopped.trouble)
        delays = (self._pauses, self._checks.trouble, self._volumes.listing.trouble)
        return "; also, ".join(filter(None, (*dangers, *delays, worst, wider)))

    async def facts(self) -> tuple[str, Sequence[str]]:
        """The Engine's version, and the tracked volumes on it."""
        version = await self._engine.version()
        listed = await self._volumes.listing.read()
        self.outside_volumes = await asyncio.to_thread(with_data, listed)
        await self._copies.check(listed, self._shown)
        return version, await self._volumes.here()

    async def prepare(self, assignment: Assignment) -> None:
        """Pull the image if necessary. Raises RuntimeFailure."""
        key = assignment.replica
        await self._images.have(assignment.spec, key.environment, f"{key.app}_{key.service}")

    async def fillers(self, assignment: Assignment) -> Sequence[Filler]:
        """Those of its fillers whose volumes are new here. Raises RuntimeFailure."""
        return await self._new.needed(assignment, self._volumes.of(assignment.replica.owner.owner))

    async def start(self, assignment: Assignment) -> Running:
        """Create and start the container, or take over the existing one."""
        async with self._plugins.awaited(assignment):
            return await past_taken_ports(self._start, assignment)

    async def _start(self, assignment: Assignment, adjust: Adjust) -> Running:
        api = await self._engine.connect()
        await self._creations.refuse_repetition(assignment)
        found = await self._containers.find(assignment.task)
        if found and found["State"] in {"running", "paused"}:
            await self._run_hooks(found["Id"], assignment)
            return await self._inspect(found["Id"], assignment.task)
        if found and found["State"] != "created":
            return check_ended(await self._inspect(found["Id"], assignment.task), assignment)
        await self._removals.refuse_unfinished(found, assignment.task)
        written = assignment.spec.container
        assignment = as_made(self._owner, assignment)
        assignment = with_exposed(assignment, await self._images.exposed(assignment.spec.container))
        await remap_owners(self._engine, assignment, self._places)
        resolver = self._resolving()
        by_node = resolver is not None and bool(assignment.spec.ports)  # its DNS knows the name
        async with self._networks.attached(assignment, by_node=by_node) as networks:
            if resolver and lead_to_node(assignment.spec.container, networks):
                machine = await asyncio.to_thread(inherited_dns)
                assignment = asking(assignment, resolver, machine, networks)
            if found:
                identity = found["Id"]
            else:
                async with self._turns.turn(assignment):
                    identity = await self._create(assignment, networks, adjust)
            if why := await self._containers.objection(identity, assignment):
                await self._removals.discard(identity, assignment.task)
                raise RuntimeFailure(why, temporary=True)
            if found:  # another writer may have started since it was created
                declared = await self._images.volumes(assignment.spec.container)
                await self._writers.refuse(assignment, declared)
                await define_slice(self._engine)  # the machine may have rebooted, too
            async with (
                self._removals.on_failure(identity, assignment, was_left=found is not None),
                self._postgres.alone(identity, written),
            ):
                await self._networks.connect(identity, networks)
                run = self._engine.mount if may_need_server(assignment) else self._engine.change
                if not (found and await has_started(self._engine, identity)):
                    await run(api.start, identity)
            await self._run_hooks(identity, assignment)
        return await self._inspect(identity, assignment.task)

    async def _run_hooks(self, identity: str, assignment: Assignment) -> None:
        """Add routes and run the commands after the start; again if that was interrupted. If one
        fails, stop the container, and keep it for its output."""
        container = assignment.spec.container
        if self._task_ports.is_on:  # the engine has just chosen them, and a hook may take minutes
            with contextlib.suppress(RuntimeFailure, docker.errors.NotFound):
                await self._inspect(identity, assignment.task)
            await self._task_ports.close()
        await self._routes.after_start(identity, container)
        try:
            await after_start(self._engine, identity, container.post_start)
        except RuntimeFailure as failure:
            if not failure.temporary:
                signal, grace_ms = container.declared_stop_signal, container.stop_grace_period_ms
                await self._containers.stop(assignment.task, signal, grace_ms, note=False)
                with contextlib.suppress(RuntimeFailure, docker.errors.NotFound):
                    failure.ended = await self._inspect(identity, assignment.task)
            raise

    async def stop(self, task: TaskId, signal: str, grace_ms: Millis) -> None:
        """Send the signal, wait up to the grace period, then kill the container."""
        await self._containers.stop(task, signal, grace_ms)

    async def remove(self, task: TaskId) -> None:
        """Remove the container, its anonymous volumes, and the app's network if now unused."""
        found = await self._containers.find(task)
        self._creations.forget(task, has_container=found is not None and not is_unfinished(found))
        if found is not None:
            await self._volumes.rescue(found)
            await self._removals.remove(found["Id"], found["State"])
            await self._networks.remove([one["NetworkID"] for one in networks_of(found).values()])
        else:
            await self._new.remove_left(task)
        await self._networks.forget(task)
        self._containers.forget(task)

    async def list(self) -> Sequence[Running]:
        """All containers of this agent on the engine."""
        closed = self._task_ports.containers  # one that starts meanwhile may not be listed
        found = await self._containers.all()
        self._task_ports.forget(closed.difference(one["Id"] for one in found.values()))
        self._pauses = pauses_of(found.values())
        await self._conflicts.check(found.values())
        await self._writers.stopped.check(found.values())
        known = {container["Id"] for container in found.values()}
        self._shown = {key: value for key, value in self._shown.items() if key in known}
        self._images.keep(container["ImageID"] for container in found.values())
        self._former.keep(known)
        self._ends.keep(known)
        self._checks.keep(found.values())
        self._copies.keep(found.values())
        split = await split_of(self._engine, self._owner, found.values())
        self._differing = split or trouble_of(found.values())
        zones = self._networks.zones
        zones.lan_addresses, zones.shut_in = await self._unconnected.of(found.values())
        if self._resolving() is not None:
            await self.callers.refresh(self._shown)
        await self._networks.sweep()  # first: ports depend on the networks that it finds
        seen = await asyncio.gather(*(self._look(*each) for each in found.items()))
        await self._task_ports.close()
        if self._rules:
            shown = (one for one in seen if one and one == self._shown.get(one.container_id))
            await self._rules.check(found.values(), shown, self._route_of)
        if self._openings:
            self._openings.keep(known)
            unseen = (networks_of(one) for one in found.values() if one["Id"] not in self._shown)
            await self._openings.open({at["IPAddress"] for one in unseen for at in one.values()})
        return [self._containers.with_notes(running) for running in seen if running is not None]

    def changes(self) -> AsyncIterator[None]:
        """Yield whenever our containers, their ports or their networks may have changed."""
        calls = (self._has_changed, self._forget_ended, self._containers.note_signal)
        return Events(self._engine, self._owner, *calls).changes()

    def _has_changed(self) -> bool:
        return self._former.has_changed or bool(self._openings and self._openings.have_changed)

    def _forget_ended(self) -> None:
        self._shown = {key: one for key, one in self._shown.items() if one.running}

    def logs(
        self, task: TaskId, *, tail: int | None, since: Millis | None, follow: bool
    ) -> AsyncIterator[OutputLine]:
        """The output of the container, oldest line first."""
        return lines_of(self._engine, self._containers, task, tail=tail, since=since, follow=follow)

    async def log_files(self, tasks: Sequence[TaskId]) -> tuple[Sequence[LogFile], Sequence[str]]:
        """The log files that the engine keeps for containers."""
        return await files_of(self._engine, self._containers, tasks)

    async def execute(
        self,
        task: TaskId,
        command: Sequence[str],
        *,
        tty: bool,
        stdin: bool,
        hook: Hook | None = None,
    ) -> Terminal:
        """Run a command in the container, with the settings of *hook*."""
        identity = await self._containers.running(task)
        start = Relayed.start(self._engine, identity, command, tty=tty, stdin=stdin, hook=hook)
        try:
            return await start
        except RuntimeFailure as failure:
            if failure.status == HTTPStatus.CONFLICT:  # it has ended, or was paused, meanwhile
                await self._containers.running(task)
                raise RuntimeFailure("the container does not run") from failure
            raise

    async def first_process(self, task: TaskId) -> tuple[int, str]:
        """The first process of the container, and the container ID."""
        running = await self._inspect(await self._containers.running(task), task)
        return running.pid, running.container_id

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        """Run a health test: a command in the container, or a TCP connect from outside."""
        found = await of_engine(self._containers.current(task))
        if found is None or not check_runs(found):
            return False, "the container does not run"
        if test[0] != "TCP":
            return await self._checks.ask(found["Id"], test, timeout_ms)
        port = int(test[1])
        ask = partial(listens, self._engine, found, port, timeout_ms)
        return await (self._openings.answer_at(found["Id"], port, ask) if self._openings else ask())

    async def close(self) -> None:
        """Disconnect from the engine; the containers keep running."""
        await self._containers.close()
        await self._images.close()
        await self._engine.close()

    async def _create(
        self, assignment: Assignment, networks: tuple[Attachment, ...], adjust: Adjust
    ) -> str:
        await self._reach.refuse(assignment)
        await self._containers.refuse_beside_copy(assignment.replica)
        assignment = at_all_addresses(only_found(assignment), self._free_at, self._address)
        await check_paths(self._engine, assignment.spec.container.mounts, self._places)
        api = await self._engine.connect()
        container = assignment.spec.container
        joined = await joined_containers(self._containers, assignment)
        mounted = (
            await destinations(self._engine, joined.values()) if container.volumes_from else ()
        )
        declared = await self._images.volumes(container)
        assignment = await self._volumes.with_nameless(assignment, declared, mounted)
        assignment = await self._volumes.have(assignment)
        await self._writers.refuse(assignment, declared)
        names = self._volumes.of(assignment.replica.owner.owner)
        assignment = await self._new.fill(assignment, names)
        known = (api.api_version, self._owner, assignment, self._address, networks)
        body = container_body(*known, names)
        body = with_files(api.api_version, body, assignment, self._places)
        body = with_joined(by_engine(body) if self._openings else body, container, joined)
        body = await in_slice(self._engine, body)
        body = {**body, "Image": await self._images.name_of(container)}
        identity = await self._creations.create(assignment, adjust(body), names)
        self._containers.know(assignment.task, identity)
        return identity

    async def _look(self, task: TaskId, listed: Mapping[str, Any]) -> Running | None:
        identity = listed["Id"]
        before = self._shown.get(identity)
        if listed["State"] in ENDED and before and before.started and not before.running:
            return before
        try:
            running = await self._inspections.ask(identity, partial(self._inspect, identity, task))
        except docker.errors.NotFound:
            return None
        except Exception as error:  # noqa: BLE001 - one container must not hide the others
            may_answer = self._inspections.may_answer(identity, error)
            return running_as_listed(listed, task, before, str(error), may_answer=may_answer)
        self._shown[identity] = running
        return running

    async def _inspect(self, identity: str, task: TaskId) -> Running:
        api = await self._engine.connect()
        inspected = await self._engine.read(api.inspect_container, identity)
        await announce(inspected, self._shown.get(identity))
        image = await self._images.brings(inspected["Image"])
        running = await seen_of(self._engine, inspected, task, self._address, image.healthcheck)
        if running.has_network:
            running = replace(running, image_port=image.port_of(inspected["Config"]))
        reached, openings = self._networks.zones.reached, self._openings
        running = reached(inspected, await self._routes.with_routes(inspected, running))
        await self._former.follow(inspected)
        near = await self._routes.seen_from_node(inspected)
        running = reached(inspected, openings.look(near, running)) if openings else running
        self._task_ports.note(inspected, running.ports)
        running = await self._ends.checked(running)
        if running.is_gone or not running.running:
            return running
        running = await with_losses(self._engine, inspected, running)
        differing = remark_on_networks(inspected["Config"].get("Labels"))
        discarded = self._creations.discarded.get(task)
        remarks = (running.remark or remark_on_ipv6(inspected), differing, discarded)
        return replace(running, remark="; ".join(filter(None, remarks)))
