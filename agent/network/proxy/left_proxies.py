"""Finds the proxies that ended agents of the cluster have left running on this machine."""

import contextlib
import ipaddress
import os
import signal
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

from agent.folder_lock import is_locked
from agent.network.base import ProxyFailure
from agent.network.layout import Place
from agent.network.proxy.config import binds_of
from agent.network.proxy.process import PID_FILE, HaproxyProcess
from orb.logs import Logger

_LOG: Final = "    log abns@"
"""The prefix of the socket name at which an agent receives its proxy's log while it lives."""

log = Logger("services")


def is_served(mark: str, network: str, own: Path | None) -> bool:
    """Whether the proxy of another agent of the cluster *mark* accepts connections in *network*.
    The asking agent's own proxy is in the folder *own*."""
    texts = (HaproxyProcess(folder).good for folder in _folders(own))
    return any(_without(text, network) != text and _is_left(text, mark, ()) for text in texts)


async def close_left(mark: str, network: str, held: Collection[str], own: Path | None) -> None:
    """Stop the proxies of ended agents from accepting connections in *network*: they do not know
    newer tasks, and they block the addresses. Their other ports stay open.

    *mark* identifies the cluster; *held* are the socket names at which programs of this machine
    listen. An agent that has just started does not listen yet, so its proxy, in the folder *own*,
    is spared.
    """
    for folder in _folders(own):
        process = HaproxyProcess(folder)
        text = process.good
        rest = _without(text, network)
        if rest == text or not _is_left(text, mark, held):
            continue
        log.warning("takes over services from the proxy of a stopped agent", folder=folder)
        try:
            process.use(rest)
            await process.reload()
            process.is_good(rest)
        except ProxyFailure as failure:
            log.warning("that proxy was stopped", folder=folder, why=str(failure))
            process.kill()


async def end_moved(log_socket: str, own: HaproxyProcess) -> None:
    """End the proxy that this agent left in another folder before its data was moved: it gets no
    more routes, but keeps the ports. *log_socket* is unique to the agent."""
    here = own.folder.resolve()
    ended = []
    for process, folder in tuple(_running()):
        if folder != here and _has_moved(process, folder, log_socket, here):
            log.warning("ends its proxy in a former folder", folder=folder, pid=process)
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
                ended.append(process)
    for process in ended:
        await own.has_ended(process)  # its ports are free then


def _has_moved(process: int, folder: Path, log_socket: str, own: Path) -> bool:
    if str(folder).endswith(" (deleted)"):
        with contextlib.suppress(OSError, ValueError):
            # The PID of the master came along. Its workers are in its session.
            return os.getsid(process) == int((own / PID_FILE).read_text())
        return False
    return log_socket in _log_sockets(HaproxyProcess(folder).good) and not is_locked(folder.parent)


def _folders(own: Path | None) -> Collection[Path]:
    """The folders of all HAProxy processes in this network namespace, except *own*."""
    found = {folder for process, folder in _running() if _shares_network(process)}
    return found if own is None else found - {own.resolve()}


def _shares_network(process: int) -> bool:
    """In another namespace, a proxy blocks no address here, and its living agent is invisible."""
    with contextlib.suppress(OSError):
        return Path(f"/proc/{process}/ns/net").samefile("/proc/thread-self/ns/net")
    return False


def _running() -> Iterator[tuple[int, Path]]:
    """All HAProxy processes on this machine, with their folders."""
    for process in Path("/proc").iterdir():
        with contextlib.suppress(OSError):  # the process may have ended, or belong to another user
            if process.name.isdigit() and (process / "comm").read_bytes() == b"haproxy\n":
                yield int(process.name), (process / "cwd").readlink()


def _is_left(text: str, mark: str, held: Collection[str]) -> bool:
    """Whether the file belongs to an agent of the cluster that has ended."""
    names = _log_sockets(text)
    return any(name.startswith(f"orb-{mark}-") and name not in held for name in names)


def _log_sockets(text: str) -> Collection[str]:
    return [line.removeprefix(_LOG).split()[0] for line in text.splitlines() if _LOG in line]


def _without(text: str, network: str) -> str:
    """The file without the places in that network."""
    closed = {str(place.joined) for place in _within(binds_of(text), network)}
    lines = (line for line in text.splitlines(keepends=True) if not _binds_one_of(line, closed))
    return "".join(lines)


def _within(places: Collection[Place], network: str) -> Iterator[Place]:
    wanted = ipaddress.IPv4Network(network)
    for place in places:
        with contextlib.suppress(ipaddress.AddressValueError):
            if ipaddress.IPv4Address(place.address) in wanted:
                yield place


def _binds_one_of(line: str, places: Collection[str]) -> bool:
    return line.startswith("    bind ") and line.split()[1] in places
