"""Builds the reports of tasks from what the runtime shows, within the servers' limits.

If a task that has ended shows only a symptom, the report names the cause and the remedy.
"""

import asyncio
import contextlib
import errno
import os
import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from agent.lifecycle import EXIT_KILLED
from agent.runtime.base import Running, Runtime, RuntimeFailure
from agent.runtime.placeholders import with_placeholders
from agent.runtime.strict_paths import exists, is_dir
from agent.runtime.task_files import is_needless
from orb.host_paths import is_a_file
from orb.lifecycle import Desired, TaskState
from orb.lookups import Lookups
from orb.passwords import discreet
from orb.spec import MountKind, Port
from orb.work import (
    MESSAGE_CHARACTERS_MAX,
    REPORT_FOLDERS_MAX,
    REPORT_PORTS_MAX,
    Assignment,
    Report,
)

LINES: Final = 10
"""The last lines of output that are searched for known errors."""
LINE_CHARACTERS_MAX: Final = 2_000
"""A longer line is not a known error, and slow to search."""
READ_SECONDS: Final = 2.0
PATHS_AT_ONCE: Final = 32
"""The bound paths of a task that are looked at together: each that hangs keeps a thread."""
UNEXPECTED_TRIES_MAX: Final = 5
"""Consecutive unexpected errors after which a preparation or a start has failed."""
EXIT_NOT_EXECUTABLE: Final = 126
"""The exit code of a shell that may not execute a program. With another code, the same message is
about reading or writing a file."""
OF_EACH_NODE: Final = "{{.Node.ID}}"
"""Stays in paths with the name of the node: another node has its own, which hides nothing."""

GONE: Final = "its node no longer has it"
WINDOWS: Final = (
    "a script has Windows line ends: save it with Unix ones, as `dos2unix` does, and build its"
    " image or apply again"
)
NO_INTERPRETER: Final = (
    "the first line of its script names a program that is not in the image; with Windows line ends"
    " no script finds its program: save it with Unix ones, as `dos2unix` does"
)
NOT_EXECUTABLE: Final = (
    "the file has no execute bit: run `chmod +x` on it, and build its image or apply again"
)
WRONG_FORMAT: Final = (
    "the program is for another processor, or a script that does not begin with `#!/bin/sh`"
)
IGNORES: Final = (
    "it did not end after {} within {:g} s and was killed: raise `stop_grace_period` if it needs"
    " longer; otherwise let its script start the program by `exec`, or set `init: true` or another"
    " `stop_signal`"
)

_BROKEN: Final = (errno.EIO, errno.ESTALE, errno.ENOTCONN, errno.EHOSTDOWN, errno.ETIMEDOUT)
"""The errors of a file system whose disk or server is away."""
_RETURN: Final = r"(?:\r|\\r)['\u2019]?"
"""A carriage return, as shells show it in the name of a command."""
_SIGNS: Final = (
    (re.compile(rf"{_RETURN}: (?:command |No such |not )|[Ii]llegal option -\r?$"), WINDOWS),
    (re.compile(r"^exec (?:\S+|user process caused): no such file or directory"), NO_INTERPRETER),
    (re.compile(r"^exec (?:\S+|user process caused): exec format error"), WRONG_FORMAT),
    (re.compile(r"(?:^exec|^cannot start it: exec|sh: ).*: [Pp]ermission denied$"), NOT_EXECUTABLE),
)


def fitting(report: Report, named: Sequence[Port]) -> Report:
    """The report without passwords, and within the size limits. The ports that the service has
    *named* come first."""
    if report.message:  # first: a cut may remove the words by which a password is known
        report = replace(report, message=discreet(report.message))
    folders = report.keeps or ()
    if (
        len(report.message) <= MESSAGE_CHARACTERS_MAX
        and len(report.ports) <= REPORT_PORTS_MAX
        and len(folders) <= REPORT_FOLDERS_MAX
    ):
        return report
    targets = {port.target for port in named}
    ports = sorted(report.ports, key=lambda port: port.container not in targets)
    return replace(
        report,
        message=cut(report.message),
        ports=tuple(ports[:REPORT_PORTS_MAX]),
        keeps=report.keeps and report.keeps[:REPORT_FOLDERS_MAX],
    )


def cut(message: str) -> str:
    """Shorten a message to MESSAGE_CHARACTERS_MAX by cutting from its middle."""
    if len(message) <= MESSAGE_CHARACTERS_MAX:
        return message
    half = (MESSAGE_CHARACTERS_MAX - len(" … ")) // 2
    return f"{message[:half]} … {message[-half:]}"


def recalled(made: Assignment, seen: Running | None) -> Report | None:
    """The state of a task without a record here, if it has started before: its end if it has no
    container, or that its `post_start` was not seen to succeed."""
    if seen is not None and made.starting and made.spec.container.post_start:
        return Report(task=made.task, state=TaskState.STARTING)
    if seen is not None or not made.started or made.desired is not Desired.RUN:
        return None
    return Report(task=made.task, state=TaskState.FAILED, message=GONE, unseen=True, gone=True)


def run_of(seen: Running | None) -> object:
    """A value that changes when the container ends, vanishes, restarts, or has a new problem."""
    return seen and (seen.running, seen.is_gone, seen.started_at, seen.remark, seen.fault)


def with_facts(report: Report, seen: Running | None) -> Report:
    """Update a report from a listing. A running container that the engine lists but cannot inspect
    changes nothing."""
    if seen is None:
        return report
    is_shown = not seen.running or seen.started_at is not None or report.started_at is None
    if not is_shown and seen.container_id == report.container_id:
        return report
    return replace(
        report,
        container_id=seen.container_id,
        image_id=seen.image_id,
        keeps=seen.keeps,
        ports=seen.ports,
        ports_unused=seen.ports_unused,
        started_at=seen.started_at,
        finished_at=seen.finished_at,
        exit_code=seen.exit_code,
        oom_killed=seen.oom_killed,
    )


def has_files(bound: Sequence[str]) -> bool:
    """Whether all paths exist, and one is a file or a folder with files. One that cannot be read
    may have some."""
    try:
        return all(exists(Path(path)) for path in bound) and any(map(_has_content, bound))
    except OSError:
        return True


def _has_content(path: str) -> bool:
    if not is_dir(Path(path)):
        return True
    with os.scandir(path) as entries:
        return any(entries)


def _is_missing(path: str) -> bool:
    try:
        os.lstat(path)
    except (OSError, ValueError) as error:
        return isinstance(error, FileNotFoundError)
    return False


def _is_filled(path: str) -> bool:
    """Whether the path has content. One on a broken file system may have some."""
    try:
        os.lstat(path)
    except (OSError, ValueError) as error:
        return isinstance(error, OSError) and error.errno in _BROKEN
    return has_files((path,))


def _bound(made: Assignment) -> tuple[str, ...]:
    """The paths that a task binds; not those with placeholders."""
    binds = (one for one in made.spec.container.mounts if one.kind is MountKind.BIND)
    paths = {one.source for one in binds if "{{" not in one.source and not is_needless(one)}
    return tuple(sorted(paths))[:REPORT_FOLDERS_MAX]


def _creatable(made: Assignment) -> tuple[str, ...]:
    """Those that this node may create."""
    paths = {one.source for one in made.spec.container.mounts if one.create_host_path}
    return tuple(
        one for one in _bound(made) if one in paths and made.may_make(one) and not is_a_file(one)
    )


class Lacks:
    """Reports what this machine lacks for a task that it cannot start."""

    def __init__(self, look: Callable[[Sequence[str]], bool] = has_files) -> None:
        self._look = look
        self._lookups: Lookups[bool] = Lookups()

    async def told(self, report: Report, failure: RuntimeFailure, made: Assignment) -> Report:
        """The report with the cause of the failure. The exit code of a container that was stopped
        for it is left out: it is not the cause."""
        paths, creatable = _bound(made) if failure.path_missing else (), _creatable(made)
        needed = () if failure.no_room else tuple(one for one in paths if one not in creatable)
        return replace(
            with_facts(report, failure.ended),
            exit_code=None,
            image_missing=failure.image_missing,
            path_missing=failure.path_missing,
            has_paths=failure.no_room and await self._has_paths(made),
            missing_paths=await self._those(_is_missing, needed),
            found_paths=await self._those(_is_filled, paths, if_silent=True),
        )

    async def folders_to_make(self, made: Assignment) -> tuple[str, ...]:
        """The missing folders that the start of a task may create."""
        return await self._those(_is_missing, _creatable(made))

    async def existing(self, folders: tuple[str, ...]) -> tuple[str, ...]:
        """Those of the folders that exist. An agent that does not see the files of its engine finds
        none, also after the start."""
        return await self._those(os.path.isdir, folders)

    async def _those(
        self, test: Callable[[str], bool], paths: tuple[str, ...], *, if_silent: bool = False
    ) -> tuple[str, ...]:
        """The paths that pass the *test*. One that does not answer hides no other; after
        PATHS_AT_ONCE of those, the rest count as silent too."""
        left, passes = iter(paths), dict.fromkeys(paths, if_silent)

        async def look_until_one_hangs() -> None:
            with contextlib.suppress(TimeoutError):
                for path in left:
                    passes[path] = await self._lookups.result((test, path), partial(test, path))

        await asyncio.gather(*(look_until_one_hangs() for _ in paths[:PATHS_AT_ONCE]))
        return tuple(path for path in paths if passes[path])

    async def _has_paths(self, made: Assignment) -> bool:
        mounts = with_placeholders(made, OF_EACH_NODE).spec.container.mounts
        binds = (one for one in mounts if one.kind is MountKind.BIND and not is_needless(one))
        bound = tuple(one.source for one in binds)
        try:
            return bool(bound) and await self._lookups.result(bound, partial(self._look, bound))
        except TimeoutError:
            return True


def unexpected(error: Exception, tries: int) -> RuntimeFailure:
    """The failure for a bug of the agent or a library. It may be transient, so there is a limited
    number of *tries*."""
    words = f"{type(error).__name__}: {error}".removesuffix(": ")
    message = f"unexpected error in the agent: {words}; the agent's log has the details"
    return RuntimeFailure(message, temporary=tries < UNEXPECTED_TRIES_MAX)


def hint(line: str) -> str:
    """The cause that a line of output or a failed start points to; else empty."""
    if len(line) > LINE_CHARACTERS_MAX:
        return ""
    return next((meaning for sign, meaning in _SIGNS if sign.search(line)), "")


def with_hint(message: str) -> str:
    """The reason for a failed start, with the remedy if it is known."""
    meaning = hint(message)
    return f"{message}; {meaning}" if meaning else message


async def explained(
    runtime: Runtime,
    made: Assignment,
    seen: Running | None,
    end: tuple[TaskState, str],
    *,
    outlasted: bool = True,
) -> str:
    """The message about the end of a task, with its cause if the last output lines or the exit code
    show it. *outlasted*: it still ran when its grace period was over."""
    message = await _with_cause(runtime, made, seen, end, outlasted=outlasted)
    return "; ".join(filter(None, (message, seen.hook_failure if seen else "")))


async def _with_cause(
    runtime: Runtime,
    made: Assignment,
    seen: Running | None,
    end: tuple[TaskState, str],
    *,
    outlasted: bool,
) -> str:
    state, message = end
    container = made.spec.container
    if made.desired is Desired.STOP and seen and seen.exit_code == EXIT_KILLED and outlasted:
        signal = container.declared_stop_signal or seen.stop_signal or "SIGTERM"
        is_told = signal not in {"SIGKILL", "KILL", "9"} and container.stop_grace_period_ms
        return IGNORES.format(signal, container.stop_grace_period_ms / 1000) if is_told else message
    if state is not TaskState.FAILED or seen is None or not seen.exit_code:
        return message
    with contextlib.suppress(RuntimeFailure, TimeoutError):
        async with asyncio.timeout(READ_SECONDS):
            lines = runtime.logs(made.task, tail=LINES, since=None, follow=False)
            found = [meaning async for line in lines if (meaning := hint(line.text))]
        if seen.exit_code != EXIT_NOT_EXECUTABLE:
            found = [meaning for meaning in found if meaning != NOT_EXECUTABLE]
        return f"{message}; {found[-1]}" if found else message
    return message
