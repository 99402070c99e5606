"""Talks to the Docker Engine: SDK calls in threads with a limit, streams on the event loop.

The SDK's own streams block a thread each, ignore its timeout, and lose bytes that arrive together
with the headers of an upgraded connection; so streams use HTTP directly.
"""

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncIterator, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final
from urllib.parse import urlencode, urlsplit

import docker
import docker.errors
import requests
import urllib3.exceptions

from agent.runtime.base import RuntimeFailure, WrongEngine, without_room
from agent.runtime.containers.direct_client import DirectClient
from agent.runtime.containers.short_calls import ShortCalls

ARCHIVE_SECONDS_MAX: Final = 1_800
"""An engine writes the whole archive to disk before it sends the first byte, and unpacks the whole
one before it answers."""
CALL_SECONDS_MAX: Final = 60
"""A call that takes longer has failed: the engine hangs."""
CLOSE_SECONDS_MAX: Final = 1
"""A socket stays open until all its data is taken, and a command may never read its input."""
PULL_SECONDS_MAX: Final = 300
"""The first pull of an image has failed if it reports no progress for this long."""
CHANGES_AT_ONCE_MAX: Final = 8
"""More concurrent creates and starts do not make an engine faster; further ones wait."""
READS_AT_ONCE_MAX: Final = 16
"""Concurrent inspections; further ones wait, unless these hang."""
KILLS_AT_ONCE_MAX: Final = 8
"""Concurrent kills, which have their own threads: the engine answers once the container has ended,
and one that waits for a file server or a disk does not end. Further ones wait."""
PULLS_AT_ONCE_MAX: Final = 8
"""Concurrent pulls, which have their own threads because registries may be slow; further ones
wait."""
FRAME_BYTES_MAX: Final = 1024 * 1024
"""A larger frame means that the stream is out of sync: it is closed."""
BAD_REQUEST: Final = 400
HEADER_BYTES_MAX: Final = 64 * 1024
"""The size limit of an answer's headers."""

_BROKEN: Final = (
    docker.errors.DockerException,
    docker.errors.StreamParseError,
    requests.RequestException,
    urllib3.exceptions.HTTPError,  # from the SDK's streams, such as pulls
)
"""Errors that the SDK raises if an engine ends while it answers."""


_STREAM_NAMES: Final = {0: "stdout", 1: "stdout", 2: "stderr"}
_ENGINE_ERRORS: Final = 3
"""The stream in which the engine says why it cannot go on."""
_NOT_STARTED: Final = re.compile(
    r".*(?:unable to start container process|starting container process caused): (?P<why>.+?)"
    r"(?:: unknown)?",
    re.DOTALL,
)
"""The prefixes that programs between the engine and the process add to an error, and the error
itself."""
_PORT_TAKEN: Final = re.compile(
    r":(\d+)(?:: bind: address already in use| failed: port is already allocated)"
    r"|bind host port (?:for )?(?:[\d.]+|\[\S*?\]):(\d+)\S*: address already in use"
)
"""Another program, or another container, uses the port. The second line is of Docker 28 and
later."""
_SOME_PORT_TAKEN: Final = re.compile(r"(?:socket|bind host port for \S+): address already in use")
"""The same without a number. Docker 28 names none if it has chosen the port itself."""

_DISK_FULL: Final = "no space left on device"
_LONG_HOST_NAME: Final = "sethostname: invalid argument"

MAKES_PATHS: Final = "1.45"
"""The API version since which a mount can create a missing path. Docker 23 to 25.0.3 know the
option, but reject the path before they would create it."""
ANNOTATIONS: Final = "1.43"
SEVERAL_NETWORKS: Final = "1.44"
"""The API version since which a container can be created on all of its networks, with a MAC address
on each."""
READ_ONLY_RECURSIVE: Final = "1.44"
SUBPATH: Final = "1.45"
GATEWAY_PRIORITY: Final = "1.48"


def in_short(explanation: str) -> str:
    """The engine's error message without the names of the programs that passed it on."""
    if taken := _PORT_TAKEN.search(explanation):
        return f"port {taken[1] or taken[2]} is taken on this machine"
    if _LONG_HOST_NAME in explanation:
        return "cannot start it: its `hostname` has more than 64 characters"
    if explanation.strip() == "Address already in use":
        return "Address already in use: another container on its network has its fixed address"
    found = _NOT_STARTED.fullmatch(explanation.strip())
    return f"cannot start it: {found['why']}" if found else explanation


def refusal(explanation: str, status: int = 0, *, temporary: bool = False) -> RuntimeFailure:
    """The failure for an engine's error message. If a disk is full, or a port is taken, another
    node may have room."""
    failure = RuntimeFailure(in_short(explanation), status=status, temporary=temporary)
    taken = _PORT_TAKEN.search(explanation)
    if is_taken := taken or _SOME_PORT_TAKEN.search(explanation):
        failure.taken_port = int(taken[1] or taken[2]) if taken else 0
    return without_room(failure) if is_taken or _DISK_FULL in explanation else failure


class Engine:
    """A Docker Engine at *host*, an address in the format of DOCKER_HOST."""

    def __init__(self, host: str) -> None:
        self.host = host
        self._changes = ThreadPoolExecutor(CHANGES_AT_ONCE_MAX, "docker-change")
        self._mounts = ThreadPoolExecutor(CHANGES_AT_ONCE_MAX, "docker-mount")
        self._removals = ThreadPoolExecutor(CHANGES_AT_ONCE_MAX, "docker-remove")
        self._reads = ShortCalls(READS_AT_ONCE_MAX, "docker-read")
        self._kills = ThreadPoolExecutor(KILLS_AT_ONCE_MAX, "docker-kill")
        self._registry = ThreadPoolExecutor(PULLS_AT_ONCE_MAX, "docker-pull")
        self._lookups = ShortCalls(PULLS_AT_ONCE_MAX, "docker-lookup")
        self._api: docker.APIClient | None = None
        self._pulls: dict[int, docker.APIClient] = {}

    async def connect(self) -> docker.APIClient:
        """The SDK's client, created at first use. Raises RuntimeFailure(temporary=True)."""
        if self._api is None:
            # The SDK does not close a socket that fails to connect, so the connection is tested
            # first.
            async with closing((await self._dial())[1]):
                pass
            made = await self._in(self._reads, self._client, CALL_SECONDS_MAX)
            self._api = _first(self._api, made)
        return self._api

    async def version(self) -> str:
        """The version of the engine. Raises RuntimeFailure, also if it is Podman."""
        said = await self.read((await self.connect()).version)
        if any(part.get("Name") == "Podman Engine" for part in said.get("Components") or ()):
            why = f"{self.host} belongs to Podman, which cannot replace the Docker Engine"
            raise WrongEngine(f"{why}: install Docker, or set `docker-host`", temporary=True)
        return str(said["Version"])

    async def pulls(self, seconds: int = PULL_SECONDS_MAX) -> docker.APIClient:
        """A separate client for pulls, whose answers may take so many *seconds*."""
        if seconds not in self._pulls:
            made = await self._in(self._reads, self._client, seconds)
            self._pulls[seconds] = _first(self._pulls.get(seconds), made)
        return self._pulls[seconds]

    async def change[**P, T](self, call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run an SDK call that changes something. Raises RuntimeFailure; passes on NotFound."""
        return await self._in(self._changes, call, *args, **kwargs)

    async def mount[**P, T](self, call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run an SDK call that may wait for a file server, to mount a volume, without delaying
        other calls. Raises RuntimeFailure; passes on NotFound."""
        return await self._in(self._mounts, call, *args, **kwargs)

    async def remove[**P, T](self, call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Like `mount`, to remove a container; it does not wait behind the mounts of others."""
        return await self._in(self._removals, call, *args, **kwargs)

    async def read[**P, T](self, call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run a cheap SDK call, such as a read. Raises RuntimeFailure; passes on NotFound."""
        return await self._in(self._reads, call, *args, **kwargs)

    async def end[**P, T](self, call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run an SDK call that waits for the end of a container, without delaying other calls.
        Raises RuntimeFailure; passes on NotFound."""
        return await self._in(self._kills, call, *args, **kwargs)

    async def pull[**P, T](self, call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run an SDK call that waits for a registry, without delaying other calls. Raises
        RuntimeFailure; passes on NotFound."""
        return await self._in(self._registry, call, *args, **kwargs)

    async def look_up[T](self, call: Callable[[], T]) -> T:
        """Like `pull`, for a question to a registry. It does not wait behind pulls: without an
        answer in time, a release takes the nodes' copy of the image, which may be older."""
        return await self._in(self._lookups, call)

    async def open(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        body: Mapping[str, object] | None,
        seconds: float = CALL_SECONDS_MAX,
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Send a request whose answer is a stream; with *body* the connection is upgraded.

        Raises RuntimeFailure with the engine's own message if it refuses.
        """
        reader, writer = await self._dial()
        try:
            writer.write(_request(method, f"{path}?{urlencode(query)}", body))
            await writer.drain()
            async with asyncio.timeout(seconds):
                await _accepted(reader)
        except (OSError, ValueError, IndexError, EOFError, TimeoutError) as error:
            writer.close()
            raise RuntimeFailure(
                f"the Docker Engine closed the connection: {error}", temporary=True
            ) from error
        except BaseException:
            writer.close()
            raise
        return reader, writer

    async def upload(self, path: str, data: AsyncIterator[bytes]) -> bytes:
        """Post *data* while it arrives; return the engine's final answer.

        Raises RuntimeFailure with the engine's own message if it refuses.
        """
        reader, writer = await self._dial()
        async with closing(writer):
            try:
                writer.write(_upload_head(path))
                await _send_chunks(writer, data)
                async with asyncio.timeout(ARCHIVE_SECONDS_MAX):
                    await _accepted(reader)
                    return await reader.read()
            except (OSError, ValueError, IndexError, EOFError, TimeoutError) as error:
                why = f"the Docker Engine closed the connection: {error}"
                raise RuntimeFailure(why, temporary=True) from error

    async def close(self) -> None:
        """End the threads without waiting for running calls."""
        changes = (self._changes, self._mounts, self._removals, self._kills)
        for pool in (*changes, self._reads.threads, self._lookups.threads, self._registry):
            pool.shutdown(wait=False, cancel_futures=True)
        self._forget_clients()

    def _forget_clients(self) -> None:
        """Drop the clients; new ones are created when needed."""
        for client in (self._api, *self._pulls.values()):
            if client is not None:
                client.close()
        self._api, self._pulls = None, {}

    async def _dial(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        url = urlsplit(self.host)
        try:
            if url.scheme == "unix":
                return await asyncio.open_unix_connection(url.path, limit=HEADER_BYTES_MAX)
            return await asyncio.open_connection(url.hostname, url.port, limit=HEADER_BYTES_MAX)
        except OSError as error:
            raise RuntimeFailure(self._silent(error), temporary=True) from error

    def _client(self, timeout: int) -> docker.APIClient:
        return DirectClient(base_url=self.host, version="auto", timeout=timeout, max_pool_size=32)

    async def _in[**P, T](
        self,
        pool: ThreadPoolExecutor | ShortCalls,
        call: Callable[P, T],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        loop, work = asyncio.get_running_loop(), partial(call, *args, **kwargs)
        try:
            return await (
                pool.run(work) if isinstance(pool, ShortCalls) else loop.run_in_executor(pool, work)
            )
        except docker.errors.NotFound:
            raise
        except docker.errors.APIError as error:
            status, was_replaced = int(error.status_code or 0), _is_of_another_version(error)
            if was_replaced:
                self._forget_clients()
            message = str(error.explanation or error)
            raise refusal(message, status, temporary=was_replaced) from error
        except (*_BROKEN, OSError) as error:
            raise RuntimeFailure(self._silent(error), temporary=True) from error

    def _silent(self, error: Exception) -> str:
        cause: BaseException = error
        while cause.__context__ is not None:
            cause = cause.__context__
        why = (cause.strerror if isinstance(cause, OSError) else None) or error
        return f"the Docker Engine at {self.host} does not answer: {why}"


def _first(kept: docker.APIClient | None, made: docker.APIClient) -> docker.APIClient:
    """The client to use if several calls have created one at the same time. The others are closed:
    their sockets would stay open."""
    if kept is None:
        return made
    made.close()
    return kept


def _is_of_another_version(error: docker.errors.APIError) -> bool:
    """Whether the engine's version has changed, as by an upgrade, since the clients asked for it:
    it may reject requests for another API version."""
    answer = error.response
    if answer is None or answer.status_code != BAD_REQUEST:
        return False
    version = answer.headers.get("Api-Version", "")
    return bool(version) and f"/v{version}/" not in str(answer.url)


@contextlib.asynccontextmanager
async def closing(writer: asyncio.StreamWriter) -> AsyncIterator[None]:
    """Close the connection at the end, and wait briefly until its socket is closed."""
    try:
        yield
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            async with asyncio.timeout(CLOSE_SECONDS_MAX):
                await writer.wait_closed()


async def frames(
    reader: asyncio.StreamReader, *, multiplexed: bool
) -> AsyncIterator[tuple[str, bytes]]:
    """Yield (stream, bytes) of an attached container or command until its output ends."""
    try:
        while multiplexed:
            head = await reader.readexactly(8)
            size = int.from_bytes(head[4:], "big")
            if head[0] == _ENGINE_ERRORS and size <= FRAME_BYTES_MAX:
                said = (await reader.readexactly(size)).decode(errors="replace").strip()
                raise RuntimeFailure(f"the Docker Engine cannot send the output: {said}")
            if head[0] not in _STREAM_NAMES or size > FRAME_BYTES_MAX:
                raise RuntimeFailure("the Docker Engine sent output that is not framed")
            yield _STREAM_NAMES[head[0]], await reader.readexactly(size)
        while data := await reader.read(HEADER_BYTES_MAX):
            yield "stdout", data
    except asyncio.IncompleteReadError, ConnectionError:
        return


def _request(method: str, target: str, body: Mapping[str, object] | None) -> bytes:
    """HTTP/1.0 avoids a chunked answer; an upgrade needs 1.1."""
    if body is None:
        return f"{method} {target} HTTP/1.0\r\nHost: docker\r\n\r\n".encode()
    payload = json.dumps(body).encode()
    head = (
        f"{method} {target} HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(payload)}\r\n\r\n"
    )
    return head.encode() + payload


def _upload_head(path: str) -> bytes:
    """HTTP/1.1 allows chunked data of unknown length."""
    return (
        f"POST {path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n"
        "Content-Type: application/x-tar\r\nTransfer-Encoding: chunked\r\n\r\n"
    ).encode()


async def _send_chunks(writer: asyncio.StreamWriter, data: AsyncIterator[bytes]) -> None:
    """An engine that rejects the data closes the connection; its answer then has the reason."""
    async for block in data:
        writer.write(b"%x\r\n%b\r\n" % (len(block), block))
        try:
            await writer.drain()
        except ConnectionError:
            return
    writer.write(b"0\r\n\r\n")


async def _accepted(reader: asyncio.StreamReader) -> None:
    """Read the answer's headers. Raises RuntimeFailure if it is a refusal."""
    header = await reader.readuntil(b"\r\n\r\n")
    status = int(header.split(b" ", 2)[1])
    if status not in {101, 200}:
        message = _refusal(await reader.read(HEADER_BYTES_MAX), status)
        raise RuntimeFailure(message, status=status)


def _refusal(body: bytes, status: int) -> str:
    text = body.partition(b"\r\n\r\n")[2] or body
    try:
        return str(json.loads(text)["message"])
    except ValueError, KeyError, TypeError:
        return f"the Docker Engine refused with status {status}"


def at_least(version: str, wanted: str) -> bool:
    """Whether an engine's API has this version or a newer one."""
    return _numbers(version) >= _numbers(wanted)


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split("."))
