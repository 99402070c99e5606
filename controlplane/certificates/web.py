"""HTTP requests that do not block the event loop, with limits of time and size."""

import asyncio
import http.client
import threading
import urllib.error
import urllib.request
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

from orb.clock import Clock
from orb.machine_cas import client_context

ASK_SECONDS: Final = 15.0
"""The timeout for the connection, and for each part of the answer."""
ANSWER_BYTES_MAX: Final = 1024 * 1024
"""A longer answer is an error."""


class Unreachable(Exception):
    """The server did not answer; the message gives the reason, for people."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WebAnswer:
    """An HTTP response."""

    status: int
    headers: Mapping[str, str] = field(default_factory=dict)
    """The headers, with names in lower case."""
    body: bytes = field(default=b"", repr=False)


class Web(Protocol):
    """Sends HTTP requests."""

    async def ask(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
    ) -> WebAnswer:
        """Send one request; redirects are returned, not followed. Raises Unreachable."""
        ...


class Aside(Protocol):
    """Runs blocking work outside of the event loop."""

    def __call__[T](self, work: Callable[[], T]) -> Awaitable[T]:
        """Returns or raises what *work* does."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Outside:
    """The external dependencies of the certificates package."""

    web: Web
    clock: Clock
    aside: Aside


class SystemWeb:
    """Sends requests through the proxies that the environment variables name. *ca* is a file of
    trusted CAs that replaces the system's."""

    def __init__(self, ca: Path | None) -> None:
        self._ca = ca
        self._opener: urllib.request.OpenerDirector | None = None

    async def ask(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
    ) -> WebAnswer:
        """Send one request. Raises Unreachable."""
        request = urllib.request.Request(url, body, dict(headers), method=method)  # noqa: S310 - the address of a directory is https, which is checked where it is set
        return await off_the_loop(lambda: self._ask(request))

    def _ask(self, request: urllib.request.Request) -> WebAnswer:
        if self._opener is None:
            self._opener = _opener(self._ca)
        try:
            with self._opener.open(request, timeout=ASK_SECONDS) as reply:
                body = reply.read(ANSWER_BYTES_MAX + 1)
                if reply.length and len(body) <= ANSWER_BYTES_MAX:  # `read` does not tell
                    raise Unreachable(f"{request.host} has broken off its answer")
                headers = {name.lower(): value for name, value in reply.headers.items()}
                answer = WebAnswer(status=reply.status, headers=headers, body=body)
        except (OSError, http.client.HTTPException, ValueError) as error:
            reason = error.reason if isinstance(error, urllib.error.URLError) else error
            raise Unreachable(f"{request.host} does not answer: {reason}") from error
        if len(answer.body) > ANSWER_BYTES_MAX:
            raise Unreachable(f"{request.host} answers with more than {ANSWER_BYTES_MAX} bytes")
        return answer


async def off_the_loop[T](work: Callable[[], T]) -> T:
    """Run blocking work in a thread of its own. Unlike the threads of the loop's pool, it never
    delays the end of the process."""
    loop = asyncio.get_running_loop()
    done: asyncio.Future[T] = loop.create_future()

    def finish(result: T | None, error: BaseException | None) -> None:
        if done.cancelled():
            return
        if error is not None:
            done.set_exception(error)
        else:
            done.set_result(result)  # type: ignore[arg-type]  # without an error there is one

    def run() -> None:
        result, failure = None, None
        try:
            result = work()
        except BaseException as error:  # noqa: BLE001 - it is raised where the work is waited for
            failure = error
        with suppress(RuntimeError):  # the loop is closed: the result is not needed
            loop.call_soon_threadsafe(finish, result, failure)

    threading.Thread(target=run, daemon=True).start()
    return await done


def _opener(ca: Path | None) -> urllib.request.OpenerDirector:
    """An opener that returns every response: no redirects, no exceptions for error statuses."""
    try:
        context = client_context(ca)
    except OSError as error:
        raise Unreachable(f"the file in `acme-ca` ({ca}) cannot be used: {error}") from error
    opener = urllib.request.OpenerDirector()
    opener.add_handler(urllib.request.ProxyHandler())
    opener.add_handler(urllib.request.HTTPSHandler(context=context))
    opener.add_handler(urllib.request.UnknownHandler())
    return opener
