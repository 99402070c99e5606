"""Starts, finds, checks and ends the HAProxy processes of this machine.

They run in a session of their own, so that they outlive the agent, and have their own folder.
"""

import asyncio
import contextlib
import os
import pwd
import re
import resource
import shutil
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from agent.network.addresses import Holder
from agent.network.base import ProxyFailure, RejectedCertificate
from agent.network.layout import Place
from agent.network.proxy import former_workers as former
from agent.network.proxy.held_sockets import GIVEN, HeldSockets
from agent.network.proxy.lists import LISTS
from agent.network.proxy.own_messages import OwnMessages
from agent.network.proxy.socket import MasterSocket, Processes
from agent.runtime.programs import kill_program, with_system_folders

FILE: Final = "haproxy.cfg"
GOOD_FILE: Final = "haproxy.good.cfg"
"""The last configuration that is known to work."""
CANDIDATE_FILE: Final = "haproxy.next.cfg"
FOLDER_MODE: Final = 0o711
PID_FILE: Final = "haproxy.pid"
SOCKET: Final = "master.sock"
SPARE_FILES: Final = tuple(f"spare-{number}" for number in range(6))
"""Empty files that reserve inodes for the next start, which has some sockets twice for a moment."""
OLDEST: Final = (2, 6)
CHECK_SECONDS: Final = 60.0
USER: Final = "haproxy"
"""The user of the workers if the agent runs as root and this user exists."""
START_SECONDS: Final = 60.0
"""An HAProxy that accepts no connections after this time is ended."""
LOOK_SECONDS: Final = 0.02
ENDING_LOOKS: Final = 25
"""Checks until a worker has ended: it closes its socket shortly before."""
CONNECTIONS_MAX: Final = 20_000
_FOLLOWS: Final = re.compile("fatal|failed to start their listeners", re.IGNORECASE)
"""Errors that only follow from others."""
_BLAMED: Final = re.compile(r"^\[ALERT\].*?\b([0-9a-f]{64})\.pem", re.MULTILINE)
"""An error that names the file of a certificate, with its digest."""


class HaproxyProcess:
    """An HAProxy whose files are in *folder*, which is created. Its messages are in *memory*."""

    def __init__(self, folder: Path, memory: str = "") -> None:
        self.messages = OwnMessages(folder, memory)
        self.folder = folder
        self.socket = MasterSocket(folder / SOCKET)
        self.held = HeldSockets(folder)
        self._child: subprocess.Popen[bytes] | None = None

    has_lua = True
    """Whether it can hold requests; set by `version`."""

    @property
    def program(self) -> str:
        """The path of HAProxy; empty: not installed."""
        return shutil.which("haproxy", path=with_system_folders(os.environ.get("PATH", ""))) or ""

    async def version(self) -> str:
        """The version, such as `2.6.12`; empty if there is no usable one."""
        if not self.program:
            return ""
        code, said = await self._run(self.program, "-vv")
        words = said.split()
        if code or "version" not in words[:-1]:
            return ""
        self.has_lua = "+LUA" in words
        return words[words.index("version") + 1].partition("-")[0]

    async def check(self, text: str) -> None:
        """Let HAProxy validate a configuration. Raises ProxyFailure."""
        candidate = self.folder / CANDIDATE_FILE
        write(candidate, text)
        code, said = await self._run(self.program, "-c", "-f", candidate.name)
        if not code:
            return
        message = f"HAProxy rejects its configuration: {_first_alert(said)}"
        blamed = _BLAMED.search(said)
        raise RejectedCertificate(message, blamed[1]) if blamed else ProxyFailure(message)

    def use(self, text: str) -> None:
        """Write the configuration for the next start or reload."""
        write(self.folder / FILE, text)
        with contextlib.suppress(OSError):
            # Its workers run without privileges and reach each other through sockets in this
            # folder. Only a change may write: the agent would wait for a disk that hangs.
            if self.folder.stat().st_mode & 0o7777 != FOLDER_MODE:
                self.folder.chmod(FOLDER_MODE)

    def put(self, name: str, text: str) -> None:
        """Write a file that the configuration refers to."""
        write(self.folder / name, text)

    def read(self, name: str) -> str:
        """The content of such a file; empty: it does not exist."""
        with contextlib.suppress(OSError):
            return (self.folder / name).read_text(errors="replace")
        return ""

    def is_good(self, text: str) -> None:
        """Record that the configuration works, and delete lists that it does not refer to."""
        self._reserve_inodes()  # it may have been started by an earlier release
        write(self.folder / GOOD_FILE, text)
        for path in self.folder.glob(LISTS):
            if path.name not in text:
                path.unlink(missing_ok=True)

    @property
    def good(self) -> str:
        """The last configuration that worked; empty: none."""
        with contextlib.suppress(OSError):
            return (self.folder / GOOD_FILE).read_text(errors="replace")
        return ""

    async def start(self) -> Processes:
        """Start HAProxy. Raises ProxyFailure and then leaves no process behind."""
        self.kill()
        self._make_room()
        try:
            if not self.held:
                return await self._start()
            async with self.held.given():
                return await self._start("-x", GIVEN)
        finally:
            self._reserve_inodes()

    def _make_room(self) -> None:
        """Delete the spare files and what the ended process has left. HAProxy creates its sockets
        before it deletes the former ones, which fails if the disk has no inodes left."""
        files = (self.folder / name for name in (CANDIDATE_FILE, *SPARE_FILES))
        for path in (*self.folder.glob("*.sock"), *files):
            with contextlib.suppress(OSError):
                path.unlink()

    def _reserve_inodes(self) -> None:
        with contextlib.suppress(OSError):
            for name in SPARE_FILES:
                if not (self.folder / name).exists():
                    (self.folder / name).touch(mode=0o600)

    async def _start(self, *more: str) -> Processes:
        place = f"unix@{SOCKET},mode,600,level,admin"
        command = [self.program, "-W", "-S", place, "-f", FILE, *more]
        with self.messages.open() as log:
            try:
                self._child = subprocess.Popen(  # noqa: ASYNC220, S603 - the loop's would end it with the agent; all words are ours
                    command,
                    cwd=self.folder,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
            except OSError as error:
                raise ProxyFailure(f"HAProxy does not start: {error}") from error
        with contextlib.suppress(ProxyFailure):  # its socket also shows the process
            write(self.folder / PID_FILE, str(self._child.pid))
        return await self._until_started(self._child)

    async def _until_started(self, child: subprocess.Popen[bytes]) -> Processes:
        try:
            async with asyncio.timeout(START_SECONDS):
                while True:
                    if child.poll() is not None:
                        raise ProxyFailure(f"HAProxy does not start: {self.last_alert()}")
                    if self.socket.owner() == child.pid:
                        with contextlib.suppress(ProxyFailure):
                            processes = await self.socket.processes()
                            if processes.workers and await self._is_ready(processes.workers[0]):
                                return processes
                    await asyncio.sleep(LOOK_SECONDS)
        except TimeoutError:
            self.kill()
            raise ProxyFailure(f"HAProxy does not start within {START_SECONDS:g} s") from None

    async def _is_ready(self, worker: int) -> bool:
        """Whether a worker itself answers. Newer masters list it before it has read the
        configuration and opened the ports. Raises ProxyFailure."""
        (answer,) = await self.socket.ask([f"@!{worker} show info"])
        return f"Pid: {worker}" in answer.splitlines()

    async def reload(self) -> Processes:
        """Reload the configuration; open connections continue. Raises ProxyFailure."""
        before = await self.socket.processes()
        await self.socket.reload()
        try:
            async with asyncio.timeout(START_SECONDS):
                while True:
                    await asyncio.sleep(LOOK_SECONDS)
                    if state_of(before.master) in {"", "Z", "X"}:
                        raise ProxyFailure("HAProxy has ended during a reload")
                    with contextlib.suppress(ProxyFailure):
                        now = await self.socket.processes()
                        if now.failed_reloads:
                            break
                        if now.workers and now.workers[0] not in before.all_workers:
                            former.end_surplus(now.former)
                            return now
        except TimeoutError:
            raise ProxyFailure(f"HAProxy does not reload within {START_SECONDS:g} s") from None
        raise ProxyFailure(f"HAProxy rejects its configuration: {self.last_alert()}")

    def running(self) -> int:
        """The PID of the running master, even if it is stopped (SIGSTOP); 0: none."""
        if self._child is not None and self._child.poll() is not None:
            self._child = None
        owner = self.socket.owner()
        if owner and state_of(owner) not in {"", "Z", "X"}:
            return owner
        with contextlib.suppress(OSError, ValueError):
            written = int((self.folder / PID_FILE).read_text())
            if state_of(written) not in {"", "Z", "X"} and self._is_ours(written):
                return written
        return 0

    def left_over(self, holders: Mapping[Place, Holder]) -> frozenset[Place]:
        """The places of processes that the next start ends, as one whose files were deleted. If
        only its socket is lost, it is started again because it does not answer."""
        if not holders or self.socket.owner():
            return frozenset()
        return frozenset(at for at, holder in holders.items() if self._is_ours(holder.process))

    async def has_ended(self, worker: int) -> bool:
        """Whether a worker that does not answer has ended; waits a moment for its end."""
        for _ in range(ENDING_LOOKS):
            if state_of(worker) in {"", "Z", "X"}:
                return True
            await asyncio.sleep(LOOK_SECONDS)
        return False

    def is_outdated(self) -> bool:
        """Whether the file of the running program was replaced, as by an upgrade."""
        with contextlib.suppress(OSError):
            return str(Path(f"/proc/{self.running()}/exe").readlink()).endswith(" (deleted)")
        return False

    def is_of_former_user(self, master: int) -> bool:
        """Whether an agent that was not root has started it, and this one is: it cannot read the
        files of root."""
        if self._child is not None or os.geteuid() != 0:
            return False
        with contextlib.suppress(OSError):
            status = Path(f"/proc/{master}/status").read_bytes()
            return b"\nUid:\t0\t" not in status and self._is_ours(master)
        return False

    def wake(self, master: int) -> None:
        """Continue stopped processes."""
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(master, signal.SIGCONT)

    def kill(self) -> None:
        """Kill HAProxy with all its connections, including workers without a master."""
        for entry in Path("/proc").iterdir():
            if entry.name.isdigit() and self._is_ours(int(entry.name)):
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.kill(int(entry.name), signal.SIGKILL)
        if self._child is not None:
            self._child.kill()  # otherwise the whole agent might wait for it
            self._child.wait()
            self._child = None

    def last_alert(self) -> str:
        """The last error message in its log."""
        try:
            return _first_alert(self.messages.end(self.running()), last=True)
        except OSError as error:
            return str(error)

    def _is_ours(self, process: int) -> bool:
        """Whether a process is an HAProxy in our folder: PIDs are reused."""
        with contextlib.suppress(OSError):
            if Path(f"/proc/{process}/comm").read_bytes() == b"haproxy\n":
                folder = str(Path(f"/proc/{process}/cwd").readlink())
                return folder.removesuffix(" (deleted)") == str(self.folder.resolve())
        return False

    async def _run(self, *command: str) -> tuple[int, str]:
        """The exit code and the output."""
        try:
            process = await asyncio.create_subprocess_exec(
                *command,
                cwd=self.folder if self.folder.is_dir() else None,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.STDOUT,
            )
        except OSError as error:
            return 1, str(error)
        try:
            async with asyncio.timeout(CHECK_SECONDS):
                said, _ = await process.communicate()
        except TimeoutError:
            await kill_program(process)
            return 1, f"it did not answer within {CHECK_SECONDS:g} s"
        except asyncio.CancelledError:
            await kill_program(process)
            raise
        return process.returncode or 0, said.decode(errors="replace")


def is_too_old(version: str) -> bool:
    """Whether an HAProxy of that version rejects every configuration of Orb."""
    found = re.match(r"(\d+)\.(\d+)", version)
    return found is not None and tuple(map(int, found.groups())) < OLDEST


def state_of(process: int) -> str:
    """The kernel's state letter: R, S, D, T (stopped), Z (ended); empty: there is no such
    process."""
    try:
        stat = Path(f"/proc/{process}/stat").read_text(errors="replace")  # it has a name
    except OSError:
        return ""
    return stat.rpartition(")")[2].split()[0]


def connections_max() -> int:
    """The number of connections that the limit of open files permits: each needs two."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    room = CONNECTIONS_MAX if hard == resource.RLIM_INFINITY else (hard - 1_000) // 3
    return max(100, min(CONNECTIONS_MAX, room))


def worker_user() -> str:
    """The user of the workers: code that parses untrusted data should not run as root."""
    try:
        pwd.getpwnam(USER)
    except KeyError:
        return ""
    return USER if os.geteuid() == 0 else ""


def write(path: Path, text: str) -> None:
    """Write a file atomically and create its folder. An unchanged file is not written, so a full
    disk does not matter for it. Raises ProxyFailure."""
    with contextlib.suppress(OSError, ValueError):
        if path.read_text() == text:
            return
    partial = path.with_name(f".{path.name}.partial")
    try:
        path.parent.mkdir(mode=FOLDER_MODE, parents=True, exist_ok=True)
        partial.write_text(text)
        partial.chmod(0o600)
        partial.replace(path)
    except OSError as error:
        raise ProxyFailure(f"cannot write {path}: {error}") from error


def _first_alert(said: str, *, last: bool = False) -> str:
    """The log line with the error."""
    alerts = [line for line in said.splitlines() if "[ALERT]" in line]
    telling = [line for line in alerts if not _FOLLOWS.search(line)] or alerts
    if not telling:
        return said.strip()[-200:] or "it gives no reason"
    return telling[-1 if last else 0].partition(" : ")[2][:300]
