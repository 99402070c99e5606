"""Keeps the DNS port open while the agent restarts.

Otherwise the kernel would refuse queries meanwhile, and containers would ask a resolver that denies
that the services exist. So a small helper process shares the sockets, and queries wait in their
buffers. The process ends some time after the agent.
"""

import contextlib
import os
import select
import signal
import socket
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from orb.system_calls import pidfd_getfd, pidfd_open

KEPT_SECONDS: Final = 15
"""The helper process waits this long for the next agent. Then queries are refused, and clients ask
other resolvers."""
END_MS: Final = 1_000
"""The time limit for its end after SIGKILL."""
MARK: Final = "ORB_NAMES_AT"
"""The environment variable of the process that says where the sockets listen."""
_SCRIPT: Final = f"echo; read -r _; exec sleep {KEPT_SECONDS}"
"""The program of the helper process. Its line says that it runs: until then, /proc does not show
its environment. Its standard input closes when the agent ends, for any reason."""


class KeptPort:
    """The UDP and TCP sockets of one address and port, shared with the helper process."""

    def __init__(self, cluster: str, address: str, port: int) -> None:
        """Take over the sockets of an earlier agent of the cluster, else open new ones. Raises
        OSError."""
        place = (address, port)
        mark = f"{cluster}@{address}:{port}@{_network()}"
        found = {one.type: one for one in _left(mark, place)}
        self.sockets: list[socket.socket] = []
        try:
            for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
                self.sockets.append(found.pop(kind) if kind in found else _new(kind, place))
        except OSError:
            self._close()
            raise
        finally:
            for other in found.values():
                other.close()
        self._keeper = subprocess.Popen(  # noqa: S603 - all words are ours
            ["/bin/sh", "-c", _SCRIPT],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            pass_fds=[one.fileno() for one in self.sockets],
            env={MARK: mark, "PATH": os.defpath},
            start_new_session=True,
        )
        if output := self._keeper.stdout:
            output.readline()

    def end(self) -> None:
        """Close the port for good."""
        self._keeper.kill()
        self._keeper.communicate()
        self._close()

    def _close(self) -> None:
        for one in self.sockets:
            one.close()


def let_go(address: str) -> None:
    """End the helper processes at *address* whose agents are gone for good, so that an agent of
    another cluster can use the port at once."""
    start, end = f"{MARK}=".encode(), f"@{_network()}".encode()
    for process in Path("/proc").iterdir():
        if process.name.isdigit() and any(
            one.startswith(start) and one.endswith(end) and f"@{address}:".encode() in one
            for one in _environment(process)
        ):
            _end(int(process.name))


def _end(process: int) -> None:
    """Kill a process. Wait for its end if the kernel has pidfds."""
    with contextlib.suppress(OSError):
        os.kill(process, signal.SIGKILL)
        descriptor = pidfd_open(process)
        try:
            ended = select.poll()
            ended.register(descriptor, select.POLLIN)
            ended.poll(END_MS)
        finally:
            os.close(descriptor)


def _network() -> int:
    """The inode of our network namespace: agents in other namespaces may use the same addresses."""
    return Path("/proc/self/ns/net").stat().st_ino


def _new(kind: int, place: tuple[str, int]) -> socket.socket:
    made = socket.socket(socket.AF_INET, kind)
    try:
        if kind == socket.SOCK_STREAM:
            made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        made.bind(place)
    except OSError:
        made.close()
        raise
    return made


def _left(mark: str, place: tuple[str, int]) -> Sequence[socket.socket]:
    """The sockets of helper processes of an earlier agent; the processes are ended."""
    variable = f"{MARK}={mark}".encode()
    found: list[socket.socket] = []
    for process in Path("/proc").iterdir():
        if process.name.isdigit() and variable in _environment(process):
            with contextlib.suppress(OSError):
                for one in _sockets_of(process):
                    if one.getsockname() == place:
                        found.append(one)
                    else:
                        one.close()
            _end(int(process.name))  # a socket that was not duplicated is free only after that
    return found


def _environment(process: Path) -> Sequence[bytes]:
    try:
        return (process / "environ").read_bytes().split(b"\0")
    except OSError:
        return ()


def _sockets_of(process: Path) -> Iterator[socket.socket]:
    """Duplicate the sockets of a process into this one. Raises OSError."""
    descriptor = pidfd_open(int(process.name))
    try:
        for file in (process / "fd").iterdir():
            if file.is_socket():
                try:
                    number = pidfd_getfd(descriptor, int(file.name))
                except OSError:
                    continue
                yield socket.socket(fileno=number)
    finally:
        os.close(descriptor)
