"""The files of one process task: its plan, its output, and its supervisor's record."""

import asyncio
import contextlib
import errno
import os
import signal
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from pathlib import Path
from typing import IO, Final

import msgspec

from agent.runtime.base import OutputLine, Running, RuntimeFailure
from agent.runtime.log_rotation import open_after
from agent.runtime.processes.plan import MARK, MOUNT_PREFIX, Plan
from agent.runtime.processes.removal import remove_folder
from agent.runtime.processes.supervisor import boot, start_time
from orb.errors import Conflict
from orb.ids import Millis, TaskId
from orb.system_calls import pidfd_open, pidfd_send_signal

READ_LINES_MAX: Final = 2_000
"""Lines that are read in one call, outside the event loop."""
END_BYTES: Final = 64 * 1024
"""The end of a log, in which its last lines are looked for first."""
FOLLOW_SECONDS: Final = 0.2
"""How often a follower checks for new lines."""
OUTPUT: Final = "output.log"
"""The newest output file of a task; the previous one has the suffix `.1`."""
STREAMS: Final = {b"o": "stdout", b"e": "stderr"}
DAMAGED: Final = "its files are damaged: the machine has probably lost power"
LOST_PLAN: Final = Plan(
    command=[], environment={}, directory="", user=None, cgroups=[], image="", ports=[]
)
"""Stands for the instructions of a task that started, if they are unreadable now."""


class State(msgspec.Struct):
    """The supervisor's record: the content of state.json."""

    boot: str
    supervisor: int
    supervisor_start: int
    """In clock ticks since boot. Identifies the process, since PIDs are reused."""
    pid: int
    pid_start: int
    started_at: int
    exit_code: int | None = None
    finished_at: int | None = None
    oom_killed: bool = False

    @property
    def lives(self) -> bool:
        """Whether the supervisor still runs; the command then runs too or is just ending."""
        return self.boot == boot() and start_time(self.supervisor) == self.supervisor_start


class Folder:
    """The folder of one task."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.task = TaskId(int(path.name))

    def plan(self) -> Plan | None:
        """The supervisor's instructions; None if there are none."""
        return _read(self.path / "task.json", Plan)

    def write_plan(self, plan: Plan) -> None:
        """Write the supervisor's instructions."""
        partial = self.path / "task.partial"
        partial.write_bytes(msgspec.json.encode(plan))
        partial.chmod(0o600)
        partial.replace(self.path / "task.json")

    def state(self) -> State | None:
        """The supervisor's record; None if it has not written one."""
        return _read(self.path / "state.json", State)

    @property
    def has_record(self) -> bool:
        """Whether the supervisor has written its record, which a power failure may have emptied."""
        return (self.path / "state.json").exists()

    def look(self) -> Running | None:
        """The state of the task; None if it was not created completely."""
        has_record, plan = self.has_record, self.plan()
        if not has_record:
            if plan is None:
                return None
            return Running(task=self.task, container_id="", started=False, running=False)
        plan, state = plan or LOST_PLAN, self.state()
        lives = state is not None and state.lives
        if not lives:
            # The supervisor may have written its last record between the two checks.
            state = self.state()
        if state is None:
            return Running(
                task=self.task, container_id="", started=True, running=False, error=DAMAGED
            )
        has_ended = state.exit_code is not None
        error = "" if has_ended or lives else _lost(state)
        return Running(
            task=self.task,
            container_id=f"pid-{state.pid}",
            pid=state.pid,
            started=True,
            running=lives and not has_ended,
            exit_code=state.exit_code,
            oom_killed=state.oom_killed,
            # The end of the machine stops everything; else a command has ended by itself.
            stopped=state.boot != boot() if state.exit_code == 0 else None,
            error=error,
            started_at=Millis(state.started_at),
            finished_at=None if state.finished_at is None else Millis(state.finished_at),
            image_id=plan.image,
            remark=plan.remark,
            ports=tuple(plan.ports),
            keeps=None if plan.keeps is None else tuple(plan.keeps),
            sources=tuple(
                path for name, path in plan.environment.items() if name.startswith(MOUNT_PREFIX)
            ),
            stop_grace_ms=Millis(plan.stop_grace_ms),
        )

    def open_supervisor(self) -> int | None:
        """A pidfd of the running supervisor, which the caller closes; None if it has ended."""
        state = self.state()
        return None if state is None else _open(state, state.supervisor, state.supervisor_start)

    def signal_command(self, number: int) -> None:
        """Send a signal to the command itself, if it still runs."""
        state = self.state()
        descriptor = None if state is None else _open(state, state.pid, state.pid_start)
        if descriptor is not None:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                pidfd_send_signal(descriptor, number)
            os.close(descriptor)

    def kill_leftovers(self) -> int:
        """Kill all processes that have the task's mark or are in its control groups. Returns their
        number."""
        count = 0
        for descriptor in self._marked():
            with contextlib.suppress(ProcessLookupError):
                pidfd_send_signal(descriptor, signal.SIGKILL)
            os.close(descriptor)
            count += 1
        return count

    def remove(self) -> None:
        """Remove the folder with everything in it, except what is mounted there."""
        remove_folder(self.path)

    def _marked(self) -> Iterator[int]:
        grouped = self.grouped()
        for path in Path("/proc").iterdir():
            name = path.name
            if not name.isdigit():
                continue
            try:
                descriptor = pidfd_open(int(name))
            except OSError:
                continue
            # Check again: the PID may have been reused before it was opened.
            is_grouped = name in grouped and name in self.grouped()
            if is_grouped or self._is_marked(name):
                yield descriptor
            else:
                os.close(descriptor)

    def _is_marked(self, process: str) -> bool:
        """Whether a process has the mark, or none of any kind and works in this folder: it has no
        environment while it begins to execute a program."""
        if environment := _environment(process):
            return f"{MARK}={self.path}".encode() in environment.split(b"\0")
        with contextlib.suppress(OSError):
            return Path("/proc", process, "cwd").readlink().is_relative_to(self.path)
        return False

    def grouped(self) -> frozenset[str]:
        """The processes in its control groups: some programs overwrite their environment."""
        plan = self.plan()
        found: set[str] = set()
        for group in plan.cgroups if plan else ():
            with contextlib.suppress(OSError):
                found.update((Path(group) / "cgroup.procs").read_text().split())
        return frozenset(found)


class Spares:
    """Copies of the plans and records of running tasks. A cleaner of old files deletes those of a
    task that runs for long, which would then be started a second time."""

    def __init__(self) -> None:
        self._copies: dict[Path, bytes] = {}

    def keep(self, running: Iterable[Folder]) -> None:
        """Copy the files of these tasks, write deleted ones again, and forget other tasks."""
        paths = [each.path / name for each in running for name in ("task.json", "state.json")]
        self._copies = {path: self._copies[path] for path in paths if path in self._copies}
        for path in paths:
            with contextlib.suppress(OSError):
                if path not in self._copies:
                    self._copies[path] = path.read_bytes()
                elif not path.exists():
                    path.parent.mkdir(parents=True, exist_ok=True)
                    # The supervisor may just have written the end, which must stay.
                    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
                    with os.fdopen(descriptor, "wb") as file:
                        file.write(self._copies[path])


def folders(directory: Path) -> Iterator[Folder]:
    """The folders of all tasks below *directory*."""
    if directory.is_dir():
        for path in sorted(directory.iterdir()):
            if path.name.isdigit():
                yield Folder(path)


def is_used_by_others(data: Path) -> bool:
    """Whether *data* is open, and tasks of other users than root run in it. Those that could reach
    their folders when they started have no mounts of them, and lose them if the way is closed."""
    if not (data.is_dir() and data.stat().st_mode & 0o011):
        return False
    for folder in folders(data / "tasks"):
        plan, state = folder.plan(), folder.state()
        if plan and plan.user and plan.user[0] != 0 and state and state.lives:
            return True
    return False


def check_not_copied(data: Path) -> None:
    """Raise Conflict if *data* is a copy that was made while tasks with volumes ran: they still
    write to the former folder, and the next ones would start with the older copy."""
    volumes = data / "volumes"
    if not (volumes.is_dir() and any(volumes.iterdir())):
        return
    for folder in folders(data / "tasks"):
        state = folder.state()
        if state is None or not state.lives:
            continue
        here = Path("/proc", str(state.supervisor), "cwd")
        with contextlib.suppress(OSError):
            used = here.stat()
            if used.st_nlink and not os.path.samestat(used, folder.path.stat()):
                former = here.readlink().parent.parent
                raise Conflict(
                    f"{data} is a copy: tasks of this node still write to {former}",
                    remedy=(
                        "start the agent with the former folder, stop the services with volumes by "
                        "`orbctl scale`, stop the agent, and move the folder then"
                    ),
                )


def _open(state: State, pid: int, start: int) -> int | None:
    """A pidfd of a process in the record; None if it has ended."""
    if state.boot != boot():
        return None
    try:
        descriptor = pidfd_open(pid)
    except ProcessLookupError:
        return None
    # Compare after opening: only then is it certain that the PID was not reused.
    with contextlib.ExitStack() as unless_returned:
        unless_returned.callback(os.close, descriptor)
        if start_time(pid) == start:
            unless_returned.pop_all()
            return descriptor
    return None


def _lost(state: State) -> str:
    if state.boot != boot():
        return "the machine was started again"
    return "its supervisor was killed, and the command with it"


def _environment(pid: str) -> bytes:
    try:
        return Path("/proc", pid, "environ").read_bytes()
    except OSError:
        return b""


def _read[T](path: Path, kind: type[T]) -> T | None:
    """Read a file that may not exist yet, or be incomplete because the supervisor died.

    Raises RuntimeFailure(temporary=True) if the agent can open no file at all.
    """
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except (OSError, msgspec.DecodeError) as error:
        if isinstance(error, OSError) and error.errno in {errno.EMFILE, errno.ENFILE, errno.ENOMEM}:
            raise RuntimeFailure(f"cannot read {path}: {error.strerror}", temporary=True) from error
        return None


async def read_lines(
    folder: Path, *, tail: int | None, since: Millis | None, follow: bool, lives: Callable[[], bool]
) -> AsyncIterator[OutputLine]:
    """The stored lines: the last *tail* of those after *since*; with *follow* also new ones, until
    *lives* returns False."""
    reader = _Reader(folder)
    try:
        if tail is not None:
            for line in await asyncio.to_thread(_last, reader, tail, since):
                yield line
        while True:
            lived = lives()
            while lines := await asyncio.to_thread(reader.read):
                for line in lines:
                    if since is None or line.at >= since:
                        yield line
            if not (follow and lived):
                return
            await asyncio.sleep(FOLLOW_SECONDS)
    finally:
        reader.close()


def _last(reader: _Reader, tail: int, since: Millis | None) -> list[OutputLine]:
    if reader.begin_near_end() and len(last := _last_of_rest(reader, tail, since)) == tail:
        return last
    reader.rewind()
    return _last_of_rest(reader, tail, since)


def _last_of_rest(reader: _Reader, tail: int, since: Millis | None) -> list[OutputLine]:
    last: deque[OutputLine] = deque(maxlen=tail)
    while lines := reader.read():
        last.extend(line for line in lines if since is None or line.at >= since)
    return list(last)


class _Reader:
    """Reads all stored lines and follows the log rotation."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / OUTPUT
        self._file: IO[bytes] | None = None
        self._held = b""

    def begin_near_end(self) -> bool:
        """Begin with a line near the end of the newest file; False if there is none."""
        try:
            self._file = self._path.open("rb")
        except FileNotFoundError:
            return False
        start = self._file.seek(max(0, self._file.seek(0, os.SEEK_END) - END_BYTES))
        return start == 0 or self._file.readline().endswith(b"\n")

    def rewind(self) -> None:
        """Begin again with the oldest line."""
        self.close()
        self._held = b""

    def read(self) -> list[OutputLine]:
        """The next lines; empty if there are none now."""
        lines = list(self._some())
        while not lines and (newer := open_after(self._path, self._file)) is not None:
            if lines := list(self._some()):  # written just before the file was renamed
                newer.close()
                return lines
            self.close()
            self._file = newer
            lines = list(self._some())
        return lines

    def close(self) -> None:
        """Close the file."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def _some(self) -> Iterator[OutputLine]:
        for _ in range(READ_LINES_MAX):
            raw = self._file.readline() if self._file is not None else b""
            if not raw:
                return
            self._held += raw
            if self._held.endswith(b"\n"):
                line, self._held = self._held[:-1], b""
                yield _parse(line)


def _parse(line: bytes) -> OutputLine:
    """Parse `milliseconds o|e text`; a corrupt line is returned unchanged."""
    stamp, _, rest = line.partition(b" ")
    stream, _, text = rest.partition(b" ")
    if not stamp.isdigit() or stream not in STREAMS:
        return OutputLine(Millis(0), "stdout", line.decode(errors="replace"))
    return OutputLine(Millis(int(stamp)), STREAMS[stream], text.decode(errors="replace"))
