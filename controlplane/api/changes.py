"""Handles changes: converts each request to a command for the log."""

import asyncio
from dataclasses import replace
from typing import Final, Protocol
from weakref import WeakValueDictionary

from controlplane.api import checks
from controlplane.api.app_origins import becomes_origin, notes_on_same_project
from controlplane.api.awaited_rules import await_rules
from controlplane.api.checks import check_declared
from controlplane.api.former_images import check_former_images
from controlplane.api.former_secrets import (
    still_restored,
    warnings_of_old_tasks,
    warnings_of_waiting_versions,
)
from controlplane.api.given_up_data import given_up, warnings_of_return
from controlplane.api.kept_settings import with_kept_settings
from controlplane.api.label_effects import effects_of_labels
from controlplane.api.leader_proposer import Propose
from controlplane.api.look import Look
from controlplane.api.lost_names import notes_on_lost_names, spec_now
from controlplane.api.majorities import risks_of_change, warnings_of
from controlplane.api.node_requests import labels_command, remove_command, rename_command
from controlplane.api.one_time_work import (
    check_no_work_stops,
    warnings_of_completed_work,
    warnings_of_stopped_work,
)
from controlplane.api.outside_volumes import (
    meets_outside_data,
    notes_on_outside_volumes,
    rehearsed_in_time,
)
from controlplane.api.renamed_nodes import warnings_of_name
from controlplane.api.replaced_data import notes_on_replaced_data
from controlplane.api.requests import (
    app_named,
    app_of,
    apply_command,
    environment_of,
    reason_of,
    scale_command,
    trust_command,
    undo_command,
)
from controlplane.api.retries import Numbered, Warnings, check_numbered, first_answer, is_stored
from controlplane.api.secret_certificates import notes_on_certificates, warnings_of_certificates
from controlplane.api.setup_steps import warnings_of_early_steps
from controlplane.api.shared_storage import Turns
from controlplane.api.sidecar_folders import may_leave_folders, notes_on_sidecar_folders
from controlplane.api.spec_notes import notes_on_spec
from controlplane.api.unchecked_ports import notes_on_unchecked_ports
from controlplane.api.unsaved_data import warnings_of_unsaved, with_unsaved_data
from controlplane.dispatcher.images import Images
from controlplane.proposer import done
from controlplane.rehearse.play import fork
from controlplane.state.commands import (
    Applied,
    Command,
    DeleteApp,
    ForgetUser,
    RemoveSecret,
    RestartServices,
    SetAvailability,
    SetSecret,
    Steering,
    SteerRollout,
)
from controlplane.state.forgotten import FORGETTING_RULES, USER, key_of
from controlplane.state.nodes import JOBS_RULES
from controlplane.state.secrets import ROLLED_MAX
from controlplane.state.tables import State
from orb import telemetry
from orb.clock import Clock
from orb.errors import Conflict, InvalidInput, NotFound, OrbError
from orb.ids import AppKey, Millis, NodeName
from orb.lifecycle import Availability
from orb.logs import Logger
from orb.v1 import control_pb2 as pb
from orb.validate.contents import check_secret

log = Logger("api")

JOB_TIMEOUT_MS_MAX: Final = 366 * 24 * 3_600_000
"""The longest time limit for the jobs of a drain."""


_SECONDS: Final = telemetry.Histogram(
    "orb.api.change",
    "s",
    "From a change that was asked for to its being agreed on",
    telemetry.SECONDS,
)


class Looks(Protocol):
    """Provides a state that contains all acknowledged changes."""

    async def look(self, *, stale: bool) -> Look:
        """The current state. Raises OrbError if no leader can confirm it."""
        ...


class Changes:
    """Checks requests and proposes their commands for the caller. All methods raise OrbError."""

    def __init__(
        self, proposer: Propose, reading: Looks, clock: Clock, images: Images | None = None
    ) -> None:
        self._proposer = proposer
        self._reading = reading
        self._clock = clock
        self._images = images
        self._secrets = WeakValueDictionary[tuple[str, str], asyncio.Lock]()
        self._warnings = Warnings()
        self._turns = Turns()

    async def apply(self, request: pb.ApplyRequest, author: str, trace: str) -> pb.ApplyReply:
        """Create or update an app to match the spec."""
        command = apply_command(request)
        async with self._turns.of(command.spec):
            look = await self._reading.look(stale=False)
            state, app = look.state, app_named(command)
            if first := first_answer(state, request):
                return _reply(app.app, first, self._warnings.of(request))
            command = with_kept_settings(state, command, request)
            await check_declared(state, command, request, look.now)
            notes = notes_on_same_project(state, app, request)
            notes += notes_on_spec(state, app, command.spec)
            notes += notes_on_replaced_data(state, app, command.spec)
            notes += notes_on_unchecked_ports(state, app, command.spec)
            may_warn = meets_outside_data(state, app, command.spec)
            may_warn = may_warn or may_leave_folders(state, app, command.spec)
            before = fork(state) if may_warn else None
            if becomes_origin(state, app, request):
                command = replace(command, origin=request.origin)
            self._warnings.add(request, notes)  # the caller may give up while the release is made
            reply = await self._released(state, app, command, request, author, trace)
        if reply.changed:
            notes += notes_on_certificates(state, app)
            self._warnings.add(request, notes)
        if before is not None:  # only now: the checks above must not grow old
            course = await rehearsed_in_time(before, command, app, look.now)
            notes += notes_on_outside_volumes(course, command.spec)
            notes += notes_on_sidecar_folders(course)
            self._warnings.add(request, notes)
        reply.changes.extend(notes)
        return reply

    async def scale(self, request: pb.ScaleRequest, author: str, trace: str) -> pb.ApplyReply:
        """Change the numbers of replicas of an app's services."""
        command = scale_command(request)
        app = command.service.app
        if not (any(command.others.values()) or request.replicas):
            return _reply(app, await self._measured(command, request, author, trace))
        state = (await self._reading.look(stale=False)).state
        if first := first_answer(state, request):
            return _reply(app, first, self._warnings.of(request))
        checks.check_scale(state, command)
        return await self._released(state, command.service.owner, command, request, author, trace)

    async def undo(self, request: pb.UndoRequest, author: str, trace: str) -> pb.ApplyReply:
        """Restore an app to a kept release."""
        command = undo_command(request)
        state = (await self._reading.look(stale=False)).state
        if first := first_answer(state, request):
            return _reply(command.app.app, first, self._warnings.of(request))
        await check_former_images(state, self._images, command)
        async with self._turns.lock:
            await checks.check_undo(state, command)
            old = spec_now(state, command.app)
            reply = await self._released(state, command.app, command, request, author, trace)
        notes = notes_on_certificates(state, command.app) if reply.changed else ()
        notes += notes_on_lost_names(state, command.app, old, spec_now(state, command.app))
        self._warnings.add(request, notes)
        reply.changes.extend(notes)
        return reply

    async def restart(self, request: pb.RestartRequest, author: str, trace: str) -> pb.ApplyReply:
        """Replace the tasks of services without a change of their specs."""
        command = RestartServices(
            app=app_of(request.app),
            services=tuple(request.services),
            reason=reason_of(request.reason),
        )
        state = (await self._reading.look(stale=False)).state
        if first := first_answer(state, request):
            return _reply(command.app.app, first, self._warnings.of(request))
        checks.check_restart(state, command)
        return await self._released(state, command.app, command, request, author, trace)

    async def steer(self, request: pb.SteerRequest, author: str) -> pb.SteerReply:
        """Pause, resume or promote a rollout."""
        wish = {int(each): each for each in Steering}.get(int(request.wish))
        if wish is None:
            raise InvalidInput("`wish` must be pause, resume, promote or finish")
        expected = request.expected_release if request.HasField("expected_release") else None
        command = SteerRollout(app=app_of(request.app), wish=wish, expected_release=expected)
        applied = await self._proposed(command, request, author)
        return pb.SteerReply(
            release=applied.number, changed=applied.changed, services=applied.details
        )

    async def delete(self, request: pb.DeleteRequest, author: str, trace: str) -> pb.DeleteReply:
        """Stop and delete an app."""
        command = DeleteApp(app=app_of(request.app))
        applied = await self._measured(command, request, author, trace)
        return pb.DeleteReply(tasks=applied.number)

    async def set_secret(
        self, request: pb.SetSecretRequest, author: str, trace: str
    ) -> pb.SetSecretReply:
        """Store a secret; new content updates the services that use it."""
        check_secret(request.name, request.content)
        environment = environment_of(request.environment)
        # The parts of two contents would replace each other without end.
        async with self._secrets.setdefault((environment, request.name), asyncio.Lock()):
            return await self._set_secret(environment, request, author, trace)

    async def _set_secret(
        self, environment: str, request: pb.SetSecretRequest, author: str, trace: str
    ) -> pb.SetSecretReply:
        command = SetSecret(environment=environment, name=request.name, content=request.content)
        look = await self._reading.look(stale=False)
        if (first := first_answer(look.state, request)) and not is_stored(look.state, command):
            return pb.SetSecretReply(changed=first.changed, changes=first.details)
        await checks.check_stored(look.state, environment, request.name, request.content)
        warnings = tuple(warnings_of_waiting_versions(look.state, environment, request.name))
        warnings += tuple(warnings_of_old_tasks(look.state, environment, request.name))
        warnings += tuple(warnings_of_completed_work(look.state, command))
        warnings += tuple(warnings_of_certificates(look.state, command, look.now))
        if request.spare_work:
            check_no_work_stops(look.state, command)
            warnings += warnings_of_stopped_work(look.state, command)
        with telemetry.span("SetSecret", trace, author=author) as span:
            applied = await self._proposed(command, request, author, span.traceparent)
            changes, rolled = [*applied.details], applied.number
            while rolled >= ROLLED_MAX:  # other requests get their turn in between
                answer = self._proposer.propose(command, author=author, trace=span.traceparent)
                more = done(await answer)
                changes, rolled = [*changes, *more.details], more.number
        changes += warnings
        if not applied.changed:
            changes = [*still_restored(look.state, environment, request.name)]
        return pb.SetSecretReply(changed=applied.changed, changes=changes)

    async def remove_secret(
        self, request: pb.RemoveSecretRequest, author: str
    ) -> pb.RemoveSecretReply:
        """Delete a stored secret that is not in use."""
        environment = environment_of(request.environment)
        command = RemoveSecret(environment=environment, name=request.name)
        try:
            await self._proposed(command, request, author)
        except NotFound as error:
            remedy = "`orbctl secret ls` lists secrets, and `orbctl registry ls` logins"
            raise NotFound(f"{error.message} in environment {environment}", remedy=remedy) from None
        return pb.RemoveSecretReply()

    async def set_trust(self, request: pb.SetTrustRequest, author: str) -> pb.SetTrustReply:
        """Grant and revoke permissions of an environment."""
        command = trust_command(request)
        applied = await self._proposed(command, request, author)
        return pb.SetTrustReply(changed=applied.changed, allowed=applied.details)

    async def set_availability(
        self, request: pb.SetAvailabilityRequest, author: str
    ) -> pb.SetAvailabilityReply:
        """Cordon, drain or uncordon a node."""
        allowed = {item.value: item for item in Availability}
        if request.availability not in allowed:
            raise InvalidInput("`availability` must be active, cordoned or draining")
        command = SetAvailability(
            node=NodeName(request.node),
            availability=allowed[request.availability],
            job_timeout_ms=await self._job_timeout(request),
        )
        applied = await self._proposed(command, request, author)
        return pb.SetAvailabilityReply(changed=applied.changed)

    async def _job_timeout(self, request: pb.SetAvailabilityRequest) -> Millis | None:
        if not request.HasField("job_timeout_ms"):
            return None
        if not 0 <= request.job_timeout_ms <= JOB_TIMEOUT_MS_MAX:
            raise InvalidInput("`job_timeout_ms` is out of range")
        if (await self._reading.look(stale=False)).state.rules < JOBS_RULES:
            raise Conflict(
                "a drain with a time limit for jobs needs newer servers",
                remedy="upgrade all servers first: `orbctl server list` shows their versions",
            )
        return Millis(request.job_timeout_ms)

    async def set_labels(self, request: pb.SetLabelsRequest, author: str) -> pb.SetLabelsReply:
        """Add and remove labels of a node."""
        command = labels_command(request)
        effects = effects_of_labels((await self._reading.look(stale=False)).state, command)
        if request.keep_databases and effects.moves_databases:
            return pb.SetLabelsReply(changed=False, warnings=effects.warnings)
        changed = (await self._proposed(command, request, author)).changed
        return pb.SetLabelsReply(changed=changed, warnings=effects.warnings if changed else ())

    async def remove_node(self, request: pb.RemoveNodeRequest, author: str) -> pb.RemoveNodeReply:
        """Remove a node."""
        await self._proposed(remove_command(request), request, author)
        state = (await self._reading.look(stale=True)).state
        return pb.RemoveNodeReply(refused=request.node in state.forgotten)

    async def rename_node(self, request: pb.RenameNodeRequest, author: str) -> pb.RenameNodeReply:
        """Rename a node."""
        command = rename_command(request)
        await self._proposed(command, request, author)
        state = (await self._reading.look(stale=True)).state
        return pb.RenameNodeReply(warnings=warnings_of_name(state, command))

    async def forget_user(self, request: pb.ForgetUserRequest, author: str) -> None:
        """Refuse the certificates of a user."""
        await self._proposed(ForgetUser(user=request.user.removeprefix(USER)), request, author)

    async def forget_server(self, name: str, author: str, *, is_repeated: bool = False) -> None:
        """Refuse the certificates of a server that was removed: its machine may be sold. If the
        request *is_repeated*, only if an interruption has prevented that, and not while outdated
        servers make it impossible."""
        state = (await self._reading.look(stale=True)).state
        is_done = key_of(f"server:{name}") in state.forgotten or state.rules < FORGETTING_RULES
        if is_repeated and is_done:
            return
        try:
            await await_rules(self._reading.look, self._clock, FORGETTING_RULES)
            await self._proposer.propose(ForgetUser(user=f"server:{name}"), author=author)
        except OrbError as error:  # the server is removed in any case
            log.warning("a new server of that name would renew the access", name=name, why=error)

    async def _released(
        self, state: State, app: AppKey, command: Command, request: Numbered, *origin: str
    ) -> pb.ApplyReply:
        """Propose a release, and warn if it endangers data, a majority or a setup step."""
        risks, data = risks_of_change(state, app), given_up(state, app)
        unsaved = with_unsaved_data(state, app)
        reply = _reply(app.app, await self._measured(command, request, *origin))
        if risks or data.nodes or reply.changed:
            after = (await self._reading.look(stale=True)).state
            warnings = (*warnings_of(risks, after), *warnings_of_return(data, after))
            if reply.changed:
                warnings += tuple(warnings_of_unsaved(unsaved, after))
                warnings += tuple(warnings_of_early_steps(after, app, reply.release))
            self._warnings.add(request, warnings)
            reply.changes.extend(warnings)
        return reply

    async def _proposed(
        self, command: Command, request: Numbered, author: str, trace: str = ""
    ) -> Applied:
        """Propose a command that gets the same answer each time it is sent."""
        check_numbered(request)
        answer = await self._proposer.propose(
            command,
            author=author,
            trace=trace,
            client=request.client,
            sequence=request.sequence,
        )
        return done(answer)

    async def _measured(
        self, command: Command, request: Numbered, author: str, parent: str
    ) -> Applied:
        """Like `_proposed`, with a trace span and a measured duration; for changes of apps."""
        checks.check_nothing_lost(await self._reading.look(stale=True))
        started = self._clock.monotonic()
        with telemetry.span(type(command).__name__, parent, author=author) as span:
            applied = await self._proposed(command, request, author, span.traceparent)
        _SECONDS.record(self._clock.monotonic() - started)
        return applied


def _reply(app: str, applied: Applied, warnings: tuple[str, ...] = ()) -> pb.ApplyReply:
    changes = (*applied.details, *warnings)
    return pb.ApplyReply(app=app, release=applied.number, changed=applied.changed, changes=changes)
