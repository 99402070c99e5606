"""The supervisor of one task's command: a separate program, so that the command outlives the agent.

It needs only the standard library and little memory. `supervisor.py run FOLDER` starts the command
in FOLDER/task.json, reports on standard output whether that succeeded, and keeps running: it writes
the command's output to FOLDER/output.log, forwards signals to it, and records its end in
FOLDER/state.json. `supervisor.py enter FOLDER WORD…` becomes another command with the same user,
environment, working directory and limits.
"""

from __future__ import annotations

import errno
import fcntl
import json
import os
import select
import signal
import sys
import termios
import time

# Importing the real module costs a megabyte for each task.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import NoReturn

    from agent.runtime.processes.plan import Task
if TYPE_CHECKING or __package__:
    from agent.runtime.processes.entering import EXIT_CANNOT_RUN, become, prctl
    from agent.runtime.processes.output_log import Lines, Log, now
else:  # as a program it does not find the package
    sys.path.append(os.path.dirname(__file__))
    from entering import EXIT_CANNOT_RUN, become, prctl
    from output_log import Lines, Log, now

STARTED = "started"
ALREADY = "already"
"""The task was started before, or is starting."""
NO_ROOM = "the disk has no room for its record"
KILL_SIGNAL = signal.SIGRTMAX - 1
"""Tells the supervisor to kill the command and its descendants; others are forwarded."""
DRAIN_SECONDS = 1.0
"""How long output is still read after the command has ended."""
ORPHANS_POLL_MS = 250
EXIT_NOT_FOUND = 127
TERMINAL_OPTION, OTHERWISE = "--terminal", "ORB_ENTER"

FORWARDED = (
    set(signal.valid_signals())
    - {signal.SIGKILL, signal.SIGSTOP, signal.SIGCHLD, signal.SIGPIPE, signal.SIGSEGV}
    - {signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGABRT, signal.SIGTRAP}
)
_PR_SET_CHILD_SUBREAPER = 36


def main() -> int:
    """Run the subcommand in the arguments."""
    verb, folder, *words = sys.argv[1:]
    os.chdir(folder)
    with open("task.json", encoding="utf-8") as file:
        task = json.load(file)
    return enter(task, words) if verb == "enter" else run(task)


def run(task: Task) -> int:
    """Start the supervisor, and wait until it reports whether the command runs."""
    heard, said = os.pipe()
    if os.fork():
        os.close(said)
        with os.fdopen(heard, encoding="utf-8") as pipe:
            sys.stdout.write(pipe.read() or "the supervisor ended without an answer")
        return 0
    os.close(heard)
    os.setsid()
    lock = os.open("lock", os.O_CREAT | os.O_WRONLY, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if not os.path.exists("state.json"):
            Supervisor(task).supervise(said)
            os._exit(0)
    except BlockingIOError:
        pass
    os.write(said, ALREADY.encode())
    os._exit(0)


def enter(task: Task, words: list[str]) -> int:
    """Execute a command beside the task's own; OTHERWISE overrides settings, as JSON."""
    task.update(json.loads(os.environ.get(OTHERWISE, "{}")))
    if words[0] == TERMINAL_OPTION:
        words = words[1:]
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    try:
        become(task, words)
    except OSError as error:
        sys.stderr.write(f"{words[0]}: {error.strerror}\n")
        return EXIT_NOT_FOUND if error.errno == errno.ENOENT else EXIT_CANNOT_RUN


class Supervisor:
    """Starts one command and watches it until its end."""

    def __init__(self, task: Task) -> None:
        self.task, self.pid = task, 0
        self.forwarded: set[int] = set()
        self.fatal = 0
        """The forwarded signal that has killed the command, while its descendants run on."""
        self.deadline = 0.0
        """The end of their grace period: no agent ends it if the signal came from elsewhere."""
        self.told: set[int] = set()
        """Their process groups that have got that signal."""
        me = os.getpid()
        self.state: dict[str, str | int | bool] = {"boot": boot(), "supervisor": me}
        self.state["supervisor_start"] = start_time(me)

    def supervise(self, said: int) -> None:
        """Start the command, report the result to *said*, and wait for the end."""
        prctl(_PR_SET_CHILD_SUBREAPER, 1)
        signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED | {signal.SIGCHLD})
        output: dict[int, Lines] = {}
        error = reserve_record() or self.start(output)
        if error:
            os.write(said, error.encode())
            return
        self.state.update(pid=self.pid, pid_start=start_time(self.pid), started_at=now())
        self.save()
        os.write(said, STARTED.encode())
        os.close(said)
        quiet()
        self.attend(output)
        self.save()

    def start(self, output: dict[int, Lines]) -> str:
        """Fork and execute the command. Returns the error, or an empty text."""
        failed, failing = os.pipe()
        pipes = {name: os.pipe() for name in ("o", "e")}
        parent = os.getpid()
        self.pid = os.fork()
        if self.pid == 0:
            self.be_child(failing, parent, pipes)
        os.close(failing)
        for name, (readable, writable) in pipes.items():
            os.close(writable)
            os.set_blocking(readable, False)
            output[readable] = Lines(name)
        with os.fdopen(failed, encoding="utf-8", errors="replace") as pipe:
            error = pipe.read()
        if error:
            os.waitpid(self.pid, 0)
        return error

    def be_child(self, failing: int, parent: int, pipes: dict[str, tuple[int, int]]) -> NoReturn:
        """Execute the command in the child process; never returns."""
        try:
            os.setsid()
            nothing = os.open(os.devnull, os.O_RDONLY)
            for source, target in ((nothing, 0), (pipes["o"][1], 1), (pipes["e"][1], 2)):
                os.dup2(source, target)
            become(self.task, self.task["command"], parent)
        except OSError as error:
            name = error.filename if isinstance(error.filename, str) else self.task["command"][0]
            os.write(failing, f"{name}: {error.strerror}".encode())
        except BaseException as error:  # noqa: BLE001 - the child must not go on as a second supervisor
            os.write(failing, repr(error).encode())
        os._exit(EXIT_CANNOT_RUN)

    def attend(self, output: dict[int, Lines]) -> None:
        """Write the output and forward signals until the command has ended."""
        poll = select.poll()
        for descriptor in output:
            poll.register(descriptor, select.POLLIN)
        log = Log()
        waking = wake_on_signals()
        poll.register(waking, select.POLLIN)
        while "exit_code" not in self.state:
            for descriptor, _ in poll.poll(ORPHANS_POLL_MS if self.fatal else None):
                if descriptor == waking:
                    self.hear(os.read(waking, 4096))
                else:
                    take(descriptor, output, log, poll)
            if self.fatal and time.monotonic() > self.deadline:
                self.hear(bytes([KILL_SIGNAL]))
        poll.unregister(waking)
        drain(output, log, poll)

    def hear(self, signals: bytes) -> None:
        """Forward signals to the command only, as Docker does, and check whether it has ended."""
        for number in signals:
            if number == KILL_SIGNAL:
                self.kill_all()
                if self.fatal:
                    self.conclude(signal.SIGKILL)
            elif number not in {signal.SIGCHLD, self.fatal}:  # a repeat would kill their helpers
                self.forwarded.add(number)
                for target in groups_of_children() if self.fatal else [-self.pid]:
                    send(target, number)
        if self.reap():
            end = time.monotonic() + DRAIN_SECONDS
            while self.kill_all() and time.monotonic() < end:
                self.reap()  # their orphaned children now belong to the supervisor

    def reap(self) -> bool:
        """Reap ended processes. Returns whether the command has ended."""
        try:
            while (found := os.waitpid(-1, os.WNOHANG)) != (0, 0):
                if found[0] == self.pid and os.WTERMSIG(found[1]) in self.forwarded:
                    self.fatal = os.WTERMSIG(found[1])
                    self.deadline = time.monotonic() + self.task.get("stop_grace_ms", 0) / 1000
                elif found[0] == self.pid:
                    self.conclude(found[1])
        except ChildProcessError:
            if self.fatal:
                self.conclude(self.fatal)
        if self.fatal:  # a shell does not tell its programs
            for group in groups_of_children() - self.told:
                self.told.add(group)
                send(group, self.fatal)
        return "exit_code" in self.state

    def conclude(self, status: int) -> None:
        """Record the command's end."""
        code, self.fatal = os.waitstatus_to_exitcode(status), 0
        self.state.update(
            exit_code=128 - code if code < 0 else code,
            finished_at=now(),
            oom_killed=any(oom_kills(group) for group in self.task["cgroups"]),
        )

    def kill_all(self) -> bool:
        """Kill the command, its group and its orphans. Returns whether any were left."""
        if not self.told:  # otherwise the group may be long gone, and its number reused
            send(self.pid, signal.SIGKILL)
        left = list(children())
        for pid in left:
            send(pid, signal.SIGKILL)
            send(-pid, signal.SIGKILL)
        return bool(left)

    def save(self) -> None:
        """Replace state.json atomically. If the disk is full, overwrite the old file."""
        text = json.dumps(self.state).ljust(512)
        try:
            with open("state.partial", "w", encoding="utf-8") as file:
                file.write(text)
            os.replace("state.partial", "state.json")
        except OSError:
            os.pwrite(os.open("state.json", os.O_WRONLY), text.encode(), 0)


def reserve_record() -> str:
    """Take the room for state.json before the command runs. Returns the error, or an empty text."""
    try:
        with open("state.partial", "wb") as file:
            file.write(b" ")
    except OSError as error:
        return NO_ROOM if error.errno in {errno.ENOSPC, errno.EDQUOT} else str(error)
    return ""


def wake_on_signals() -> int:
    """Write received signals into a pipe from now on; returns its reading end."""
    waking, wake = os.pipe()
    for descriptor in (waking, wake):
        os.set_blocking(descriptor, False)
    signal.set_wakeup_fd(wake, warn_on_full_buffer=False)
    for number in FORWARDED | {signal.SIGCHLD}:
        signal.signal(number, lambda *_: None)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED | {signal.SIGCHLD})
    return waking


def take(descriptor: int, output: dict[int, Lines], log: Log, poll: select.poll) -> None:
    """Read from one of the command's streams, and write complete lines."""
    lines = output[descriptor]
    try:
        data = os.read(descriptor, 65536)
    except BlockingIOError:
        return
    log.write(lines.name, lines.add(data, end=not data))
    if not data:
        poll.unregister(descriptor)
        os.close(descriptor)
        del output[descriptor]


def drain(output: dict[int, Lines], log: Log, poll: select.poll) -> None:
    """Write the rest of the output."""
    end = time.monotonic() + DRAIN_SECONDS
    while output and time.monotonic() < end:
        for descriptor, _ in poll.poll(100):
            take(descriptor, output, log, poll)
    for lines in output.values():
        log.write(lines.name, lines.add(b"", end=True))


def quiet() -> None:
    """Close the streams to the agent, which it no longer reads."""
    nothing = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(nothing, descriptor)


def send(group: int, number: int) -> None:
    """Signal a process group, or one process if the number is negative; no error if it is gone."""
    try:
        os.kill(-group, number)
    except ProcessLookupError, PermissionError:
        pass


def children() -> Iterator[int]:
    """The child processes of this one."""
    me = str(os.getpid())
    for name in os.listdir("/proc"):
        if name.isdigit() and stat(int(name))[1:2] == [me]:
            yield int(name)


def groups_of_children() -> set[int]:
    """The process groups of the child processes. A child keeps its number until it is reaped."""
    return set(map(os.getpgid, children()))


def start_time(pid: int) -> int:
    """The start time of a process, in ticks since boot; 0 if it has ended."""
    fields = stat(pid)
    return int(fields[19]) if fields and fields[0] not in "ZX" else 0


def stat(pid: int) -> list[str]:
    """The fields of /proc/PID/stat after the name, which may contain any character."""
    try:
        with open(f"/proc/{pid}/stat", encoding="utf-8", errors="replace") as file:
            return file.read().rpartition(")")[2].split()
    except FileNotFoundError, ProcessLookupError, PermissionError:  # others do not mean its end
        return []


def boot() -> str:
    """The boot ID: PIDs are meaningless after a reboot."""
    with open("/proc/sys/kernel/random/boot_id", encoding="ascii") as file:
        return file.read().strip()


def oom_kills(group: str) -> int:
    """The number of OOM kills in a cgroup, version 2 or 1."""
    for name in ("memory.events", "memory.oom_control"):
        try:
            with open(f"{group}/{name}", encoding="ascii") as file:
                words = file.read().split()
            return int(words[words.index("oom_kill") + 1])
        except OSError, ValueError, IndexError:
            continue
    return 0


if __name__ == "__main__":
    sys.exit(main())
