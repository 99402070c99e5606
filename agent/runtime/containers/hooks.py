"""Runs a service's commands after the start and before the stop of its container, and stops the
container.

A stop runs these commands, then sends the signal, and finally kills. The commands and the program
each have the grace period: commands often wait until no more requests arrive.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import docker.errors
import msgspec

from agent.lifecycle import ENDED_IN_START, EXIT_KILLED
from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.body import LABEL_PRE_STOP
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images
from agent.runtime.containers.observed import was_paused
from agent.runtime.containers.sent_signals import SentSignal
from agent.runtime.containers.streams import Command, reach_containerd
from orb.clock import SystemClock
from orb.concurrency import run_until_first_ends
from orb.container import Hook
from orb.ids import Millis, TaskId
from orb.logs import Logger
from orb.passwords import discreet
from orb.work import Assignment

HOOK_SECONDS_MAX: Final = 600
"""A command after the start that takes longer has failed, and so has the task."""
ANSWER_BYTES_MAX: Final = 1_024
"""Earlier output of a failing command is discarded: its error comes last."""
TOLD_CHARACTERS_MAX: Final = 150
"""Earlier output of a failed `pre_stop` is only logged: an event has little room."""
REPEAT_SECONDS: Final = (1, 2, 4)
"""The pauses before further attempts if the engine has not answered. Then the step has failed."""

_HOOKS: Final = msgspec.json.Decoder(tuple[Hook, ...])
log = Logger("docker")

STOP_POLL_SECONDS: Final = 0.2
PAUSE_POLL_SECONDS: Final = 1.0
END_POLLS_MAX: Final = 10
"""The engine reports the end of a container a little after that of the commands in it."""
DEFAULT_SIGNAL: Final = "SIGTERM"
KILL: Final = "SIGKILL"
UNKNOWN: Final = 400
"""The engine's answer to an unknown signal."""
_UNSUPPORTED: Final = "does not support signal"
"""Its message for a number that is no signal, such as 99. That has the status of any error."""
CONFLICT: Final = 409
"""The engine's answer if the container's state does not permit the request."""


async def after_start(engine: Engine, container: str, hooks: tuple[Hook, ...]) -> None:
    """Run the commands one after another. Raises RuntimeFailure if one fails, unless the container
    has crashed: then its own exit code and output show the cause."""
    try:
        await _run_all(engine, container, hooks)
    except RuntimeFailure as failure:
        if failure.temporary or (code := await _exit_code(engine, container)) is None:
            raise
        if not code:
            raise RuntimeFailure("the container ended before its `post_start` did") from failure


def check_ended(seen: Running, assignment: Assignment) -> Running:
    """The container of a start that was broken off, which has ended since. Raises RuntimeFailure if
    it would count as completed although its commands cannot run any more."""
    if assignment.spec.container.post_start and seen.exit_code == 0 and seen.stopped is False:
        failure = RuntimeFailure(ENDED_IN_START)
        failure.ended = seen
        raise failure
    return seen


async def _exit_code(engine: Engine, container: str) -> int | None:
    """The exit code of a container; None if it still runs or is gone. Raises RuntimeFailure."""
    api = await engine.connect()
    with contextlib.suppress(docker.errors.NotFound):
        for _ in range(END_POLLS_MAX):
            state = (await engine.read(api.inspect_container, container))["State"]
            if not state["Running"]:
                return int(state["ExitCode"])
            await asyncio.sleep(STOP_POLL_SECONDS)
    return None


async def _run_all(engine: Engine, container: str, hooks: tuple[Hook, ...]) -> None:
    for hook in hooks:
        while True:
            while (await state_of(engine, container)).get("Paused"):  # noqa: ASYNC110 - the engine's state
                await asyncio.sleep(PAUSE_POLL_SECONDS)
            began = SystemClock().now()
            try:
                await _run_well(engine, container, hook)
                break
            except RuntimeFailure as failure:
                # A pause refuses the command, ends its start, or uses up its time.
                if failure.temporary or not await was_paused(engine, container, began):
                    raise


async def _run_well(engine: Engine, container: str, hook: Hook) -> None:
    try:
        async with asyncio.timeout(HOOK_SECONDS_MAX):
            code, answer = await _run(engine, container, hook)
    except TimeoutError:
        await reach_containerd(engine, container)  # else the command may have ended long ago
        code, answer = -1, f"it took more than {HOOK_SECONDS_MAX} s"
    if code:
        name = hook.command[0]
        raise RuntimeFailure(f"`post_start`: {name} failed with {code}: {answer}".strip(": "))


async def before_stop(
    engine: Engine, container: str, labels: Mapping[str, str], seconds: float | None = None
) -> str:
    """Run the commands in the container's labels, for at most *seconds* in each attempt. One that
    fails does not delay the stop. One that the engine breaks off runs again. Returns the first
    failure, for users; empty: none."""
    try:
        left = [*_HOOKS.decode(labels.get(LABEL_PRE_STOP) or "[]")]
    except msgspec.DecodeError as error:  # of a newer agent: the container must stop all the same
        log.warning("the `pre_stop` commands of a container cannot be read", why=error)
        return "`pre_stop` did not run: this agent cannot read it"
    failures: list[str] = []

    async def attempt() -> None:
        async with asyncio.timeout(seconds):
            while left:
                failures.append(await _run_before_stop(engine, container, left[0]))
                del left[0]

    try:
        await _repeated(attempt)
    except RuntimeFailure as failure:  # each attempt has logged it
        failures.append(_told(left[0], "was broken off", str(failure)))
    except TimeoutError:
        log.warning("`pre_stop` was ended after the grace period", container=container)
        failures.append("`pre_stop` did not end within `stop_grace_period`")
    return next(filter(None, failures), "")


async def _run_before_stop(engine: Engine, container: str, hook: Hook) -> str:
    """How the command has failed; empty: it has not. Raises RuntimeFailure(temporary=True) only."""
    try:
        code, answer = await _run(engine, container, hook)
    except RuntimeFailure as failure:
        _log_failure(hook, -1, str(failure))
        if failure.temporary:
            raise
        return _told(hook, "failed", str(failure))
    if not code:
        return ""
    _log_failure(hook, code, answer)
    if code == EXIT_KILLED:  # as is usual for a command that shuts the program down
        return _told(hook, "ended with its container or was killed", answer)
    return _told(hook, f"failed with {code}", answer)


def _told(hook: Hook, how: str, answer: str) -> str:
    last = " ".join(discreet(answer).split())[-TOLD_CHARACTERS_MAX:]
    return f"`pre_stop`: {hook.command[0]} {how}: {last}".removesuffix(": ")


def _log_failure(hook: Hook, code: int, why: str) -> None:
    log.warning("a `pre_stop` command has failed", command=hook.command[0], code=code, why=why)


async def _repeated[T](step: Callable[[], Awaitable[T]]) -> T:
    """The result of a step, which is tried a few times if the engine does not answer."""
    for pause in REPEAT_SECONDS:
        try:
            return await step()
        except RuntimeFailure as failure:
            if not failure.temporary:
                raise
        await asyncio.sleep(pause)
    return await step()


async def _run(engine: Engine, container: str, hook: Hook) -> tuple[int, str]:
    running = await Command.start(
        engine, container, hook.command, tty=False, stdin=False, hook=hook
    )
    said = bytearray()

    async def read() -> None:
        async for _, chunk in running.output():
            said.extend(chunk)
            del said[:-ANSWER_BYTES_MAX]

    try:
        await run_until_first_ends(read(), running.until_end_is_missed())
        await _repeated(running.is_running)  # not `wait`: it must see that containerd is away
        return await running.wait(), said.decode(errors="replace").strip()
    except RuntimeFailure as failure:
        if failure.temporary or not await _runs(engine, container):
            raise
        why = f"the Docker Engine has lost track of the command {hook.command[0]}"
        raise RuntimeFailure(f"{why}, perhaps by a restart", temporary=True) from failure
    finally:
        with contextlib.suppress(RuntimeFailure):
            await running.close()


async def stop(
    engine: Engine,
    found: Mapping[str, Any],
    signal: str,
    grace_ms: Millis,
    sent: SentSignal | None = None,
) -> None:
    """Run the commands before the stop of a listed container, send the signal, wait up to the grace
    period, then kill it. A program that was *sent* the signal before only gets the period anew."""
    api = await engine.connect()
    loop = asyncio.get_running_loop()
    sent = sent or SentSignal(None, TaskId(0))
    is_told = await _has_got(engine, found["Id"], sent, grace_ms)
    if not is_told:
        await _unpause_for_hooks(engine, found)
        why = await before_stop(engine, found["Id"], found["Labels"], grace_ms / 1_000)
        sent.note_hook_failure(why)
    deadline = loop.time() + grace_ms / 1_000
    if not is_told:
        await send(engine, found["Id"], signal)
    while loop.time() < deadline:
        try:
            state = await state_of(engine, found["Id"])
            if not state.get("Running"):
                return
            sent.note(str(state.get("StartedAt", "")))
        except RuntimeFailure as failure:
            if not failure.temporary:  # else go on: a new stop would send a second signal
                raise
        await asyncio.sleep(min(STOP_POLL_SECONDS, max(0.0, deadline - loop.time())))
    await send(engine, found["Id"], KILL)
    with contextlib.suppress(docker.errors.NotFound):
        await engine.end(api.wait, found["Id"])


async def _unpause_for_hooks(engine: Engine, found: Mapping[str, Any]) -> None:
    """No command runs in a paused container, and the signal ends the pause anyway."""
    if found.get("State") == "paused" and (found["Labels"].get(LABEL_PRE_STOP) or "[]") != "[]":
        api = await engine.connect()
        with contextlib.suppress(RuntimeFailure, docker.errors.NotFound):  # the hook then fails
            await engine.read(api.unpause, found["Id"])


async def _has_got(engine: Engine, identity: str, sent: SentSignal, grace_ms: Millis) -> bool:
    """Whether the present program of a container has got its stop signal. Raises
    RuntimeFailure(temporary=True)."""
    sent.expire(grace_ms)
    start = sent.start()
    try:
        return bool(start) and (await state_of(engine, identity)).get("StartedAt") == start
    except RuntimeFailure as failure:
        if failure.temporary:
            raise
        return False  # a damaged container must be stopped too


async def own_signal(engine: Engine, images: Images, found: Mapping[str, Any]) -> str:
    """The stop signal of a listed container if the manifest names none: the one it was created
    with, else that of its image. Raises RuntimeFailure."""
    api = await engine.connect()
    try:
        inspected = await engine.read(api.inspect_container, found["Id"])
        said = str(inspected["Config"].get("StopSignal") or DEFAULT_SIGNAL)
    except docker.errors.NotFound:
        return DEFAULT_SIGNAL
    except RuntimeFailure as failure:
        if failure.temporary:
            raise
        said = DEFAULT_SIGNAL  # a damaged container must be stopped too
    if said != DEFAULT_SIGNAL:
        return said
    return (await images.brings(found["ImageID"])).stop_signal or said


async def send(engine: Engine, identity: str, signal: str) -> None:
    """Send the signal; ignore that the container has ended meanwhile. If the image names an unknown
    signal, send the default one. Raises RuntimeFailure."""
    api = await engine.connect()
    with contextlib.suppress(docker.errors.NotFound):
        try:
            call = engine.end if signal == KILL else engine.read
            await call(api.kill, identity, signal)
        except RuntimeFailure as failure:
            is_unknown = failure.status == UNKNOWN or _UNSUPPORTED in str(failure)
            if is_unknown and signal != DEFAULT_SIGNAL:
                await _send_default(engine, identity)
            elif failure.status != CONFLICT:
                raise


async def _send_default(engine: Engine, identity: str) -> None:
    """Send the default signal; the engine refuses every signal but SIGKILL if the container has an
    unknown stop signal. Raises RuntimeFailure."""
    try:
        await send(engine, identity, DEFAULT_SIGNAL)
    except RuntimeFailure as failure:
        if failure.temporary:
            raise
        log.warning("a container gets no signal to stop: it is killed", why=failure)
        await send(engine, identity, KILL)


async def _runs(engine: Engine, identity: str) -> bool:
    return bool((await state_of(engine, identity)).get("Running"))


async def state_of(engine: Engine, identity: str) -> Mapping[str, Any]:
    """The state of a container; empty if it is gone."""
    api = await engine.connect()
    try:
        inspected = await engine.read(api.inspect_container, identity)
    except docker.errors.NotFound:
        return {}
    return dict(inspected["State"])
