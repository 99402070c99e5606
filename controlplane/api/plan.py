"""Previews a change: makes its checks and simulates it on a copy of the state."""

import asyncio
import threading
from contextlib import nullcontext
from dataclasses import replace
from typing import Final

from controlplane.api.app_origins import notes_on_same_project
from controlplane.api.capacity import idle_though_full
from controlplane.api.changes import Looks
from controlplane.api.checks import (
    as_understood,
    check_declared,
    check_nothing_lost,
    check_undo,
)
from controlplane.api.former_images import check_former_images
from controlplane.api.given_up_data import given_up, warnings_of_return
from controlplane.api.kept_settings import with_kept_settings
from controlplane.api.lost_names import notes_on_lost_names, spec_now
from controlplane.api.majorities import risks_of_change, warnings_of
from controlplane.api.outside_volumes import notes_on_outside_volumes
from controlplane.api.replaced_data import notes_on_other_apps, notes_on_replaced_data
from controlplane.api.requests import app_named, app_of, apply_command, undo_command
from controlplane.api.secret_certificates import notes_on_certificates
from controlplane.api.setup_steps import warnings_of_early_steps
from controlplane.api.sidecar_folders import notes_on_sidecar_folders
from controlplane.api.spec_notes import notes_on_spec
from controlplane.api.unchecked_ports import notes_on_unchecked_ports
from controlplane.api.undone_databases import risks_of_undo
from controlplane.api.unsaved_data import warnings_of_unsaved, with_unsaved_data
from controlplane.dispatcher.images import Images
from controlplane.proposer import refusal
from controlplane.rehearse.outcome import plan_of
from controlplane.rehearse.play import answer_to, fork, play
from controlplane.state import releases, restored
from controlplane.state.commands import ApplyApp, Refused, UndoRelease
from controlplane.state.tables import State
from orb.cluster import PlanView
from orb.concurrency import run_to_its_end
from orb.errors import InvalidInput
from orb.ids import AppKey, Millis
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message

PLANS_AT_ONCE: Final = 2
"""Simulations that a server runs at the same time; more wait."""


class Plans:
    """Simulates changes without writing anything to the log."""

    def __init__(self, reading: Looks, images: Images | None = None) -> None:
        self._images = images
        self._reading = reading
        self._turn = asyncio.Semaphore(PLANS_AT_ONCE)

    async def plan(self, request: pb.PlanRequest) -> pb.PlanReply:
        """The effects of the change. Raises the errors that the change itself would raise."""
        if request.WhichOneof("change") == "delete":
            return await self._of_deletion(app_of(request.delete))
        command, app = _change(request)
        notes: tuple[str, ...] = ()
        async with nullcontext() if request.checks_only else self._turn:
            look = await self._reading.look(stale=False)
            check_nothing_lost(look)
            if isinstance(command, ApplyApp):
                command = with_kept_settings(look.state, command, request.apply)
                await check_declared(look.state, command, request.apply, look.now)
                notes = notes_on_same_project(look.state, app, request.apply)
                notes = notes or notes_on_other_apps(look.state, app, command.spec)
                notes += notes_on_spec(look.state, app, command.spec)
            else:
                await check_former_images(look.state, self._images, command)
                await check_undo(look.state, command)
                if not request.checks_only and (back := restored.target(look.state, command)):
                    now = spec_now(look.state, app)
                    notes = notes_on_lost_names(look.state, app, now, back.spec)
            command = as_understood(look, command)
            if request.checks_only:
                view = _without_simulation(look.state, command, app, look.now)
                return pb.PlanReply(plan=to_message(view, types_pb2.PlanView))
            copy = fork(look.state)  # before any await: the thread must not see later changes
            # A thread cannot be cancelled, so the turn lasts until it has ended. It must end
            # soon after the caller has gone: other plans wait for it.
            gone = threading.Event()
            simulation = asyncio.to_thread(_rehearse, copy, command, app, look.now, gone)
            view = await run_to_its_end(simulation, on_cancel=gone.set)
            if view.lacking and (why := idle_though_full(look)):
                view = replace(view, notes=(*view.notes, why))
            view = replace(view, notes=(*view.notes, *notes))
        return pb.PlanReply(plan=to_message(view, types_pb2.PlanView))

    async def _of_deletion(self, app: AppKey) -> pb.PlanReply:
        state = (await self._reading.look(stale=False)).state
        now = spec_now(state, app)
        notes = notes_on_lost_names(state, app, now, replace(now, services=()))
        plan = types_pb2.PlanView(environment=app.environment, app=app.app, notes=notes)
        return pb.PlanReply(plan=plan)


def _change(request: pb.PlanRequest) -> tuple[ApplyApp | UndoRelease, AppKey]:
    which = request.WhichOneof("change")
    if which == "apply":
        declared = apply_command(request.apply)
        return declared, app_named(declared)
    if which == "undo":
        undone = undo_command(request.undo)
        return undone, undone.app
    raise InvalidInput("`change` is neither an apply nor an undo")


def _without_simulation(
    state: State, command: ApplyApp | UndoRelease, app: AppKey, now: Millis
) -> PlanView:
    answer = answer_to(state, command, now)
    if isinstance(answer, Refused):
        raise refusal(answer)
    number = state.apps[app].release if app in state.apps else 0
    return PlanView(
        environment=app.environment,
        app=app.app,
        release=number,
        changed=answer.changed,
        risks=_risks(state, command),
    )


def _risks(state: State, command: ApplyApp | UndoRelease) -> tuple[str, ...]:
    if isinstance(command, ApplyApp):
        return ()
    now, back = releases.current(state, command.app), restored.target(state, command)
    return tuple(risks_of_undo(state, now, back.spec)) if now and back else ()


def _rehearse(
    state: State, command: ApplyApp | UndoRelease, app: AppKey, now: Millis, gone: threading.Event
) -> PlanView:
    course = play(state, command, app, now, is_late=gone.is_set)
    if isinstance(course.answer, Refused):
        raise refusal(course.answer)
    view = replace(plan_of(course), risks=_risks(state, command))
    warnings = warnings_of(risks_of_change(state, app), course.after)
    warnings += tuple(warnings_of_unsaved(with_unsaved_data(state, app), course.after))
    warnings += _warnings_at_start(state, command, app, now)
    warnings = (*warnings, *notes_on_sidecar_folders(course))
    if view.changed and (made := releases.current(course.after, app)) is not None:
        warnings = (*warnings, *notes_on_replaced_data(state, app, made.spec))
        warnings = (*warnings, *notes_on_unchecked_ports(state, app, made.spec))
        warnings = (*warnings, *notes_on_certificates(course.after, app))
    notes = notes_on_outside_volumes(course, command.spec) if isinstance(command, ApplyApp) else ()
    return replace(view, changes=(*view.changes, *warnings), notes=(*view.notes, *notes))


def _warnings_at_start(
    state: State, command: ApplyApp | UndoRelease, app: AppKey, now: Millis
) -> tuple[str, ...]:
    """As of the start of the release, like those of the change itself: it may be rolled back."""
    start = play(state, command, app, now, is_late=lambda: True)
    warnings = warnings_of_return(given_up(state, app), start.after)
    if isinstance(start.answer, Refused) or not start.answer.changed:
        return warnings
    return (*warnings, *warnings_of_early_steps(start.after, app, start.answer.number))
