"""Pulls images from registries, and gives up on a registry that stops sending."""

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

import docker.errors
import requests
import urllib3.exceptions

from agent.runtime.base import RuntimeFailure, without_room
from agent.runtime.containers.engine import PULL_SECONDS_MAX, Engine, refusal
from agent.runtime.containers.logins import PULL_HELPER_SECONDS, Logins
from agent.runtime.containers.registry_errors import is_about_image, is_passing, without_queries
from orb.images import Login

STALLED: Final = "the pull has made no progress"
LONGEST_SECONDS: Final = 16 * PULL_SECONDS_MAX
"""The time without progress doubles up to this."""

_Key = tuple[str, str, Login | None]


class Pulls:
    """The pulls of one engine."""

    def __init__(self, engine: Engine, logins: Logins) -> None:
        self._engine, self._logins = engine, logins
        self._running: dict[_Key, asyncio.Task[None]] = {}
        self._limits_s: dict[str, int] = {}
        """The time without progress for images whose pulls have stalled; it doubles each time. An
        engine may be silent while it unpacks a layer or serves other pulls, and the next pull
        starts over: with a fixed limit, a large image on a slow disk would never arrive."""

    async def pull(self, image: str, platform: str, login: Login | None) -> None:
        """Pull the image; that goes on if the caller is cancelled. Raises RuntimeFailure.

        Replicas share one pull. Registries count each request, and an engine keeps a stalled
        download for as long as any pull waits for it.
        """
        key = image, platform, login
        if key not in self._running:
            pulling = self._pull(*key)
            self._running[key] = asyncio.create_task(pulling)  # noqa: TID251 - `close` waits for it
            self._running[key].add_done_callback(lambda _: self._forget(key))
        pull = self._running[key]
        await asyncio.wait({pull})
        pull.result()

    async def close(self) -> None:
        """Give up the pulls that are under way."""
        for pull in self._running.values():
            pull.cancel()
        await asyncio.gather(*self._running.values(), return_exceptions=True)

    def _forget(self, key: _Key) -> None:
        pull = self._running.pop(key)
        if not pull.cancelled():
            pull.exception()  # nobody may wait for it any more

    async def _pull(self, image: str, platform: str, login: Login | None) -> None:
        limit_s = self._limits_s.get(image, PULL_SECONDS_MAX)
        api = await self._engine.pulls(limit_s)

        def pull() -> str | None:
            """The error; empty if there is none, and None if the pull has stalled."""
            try:
                with self._logins.attempt(image, login, PULL_HELPER_SECONDS) as auth:
                    steps = api.pull(
                        image, stream=True, decode=True, platform=platform or None, auth_config=auth
                    )
                return first_error(steps, limit_s)
            except requests.ReadTimeout, urllib3.exceptions.ReadTimeoutError:
                return None

        try:
            error = await self._engine.pull(pull)
        except docker.errors.NotFound as missing:
            error = str(missing.explanation)
        except RuntimeFailure as failure:
            if failure.temporary:
                raise
            error = str(failure)
        has_stalled = error is None
        if error is None:
            self._limits_s[image] = min(2 * limit_s, LONGEST_SECONDS)
            error = f"{STALLED} for {limit_s // 60} minutes"
        if error := without_queries(error):
            for_it = f" for {platform}" if platform else ""
            message = f"the image {image} is not on this node{for_it} and cannot be pulled: {error}"
            failed = RuntimeFailure(
                message,
                image_missing=True,
                image_unknown=is_about_image(error),
                temporary=has_stalled or is_passing(error),
            )
            raise without_room(failed) if refusal(error).no_room else failed
        self._limits_s.pop(image, None)


def first_error(
    steps: Iterable[Mapping[str, Any]], limit_s: int, now_s: Callable[[], float] = time.monotonic
) -> str | None:
    """The error that ends the progress messages of a pull; empty if it succeeds, and None if it
    stalls. The containerd image store repeats the last message of a stalled layer."""
    last: dict[object, Mapping[str, Any]] = {}
    moved_s = now_s()
    for step in steps:
        if error := error_in(step):
            return error
        if last.get(step.get("id")) != step:
            last[step.get("id")], moved_s = step, now_s()
        elif now_s() - moved_s > limit_s:
            return None
    return ""


def error_in(step: Mapping[str, Any]) -> str:
    """The error in a message of a progress stream; empty: none. Engines before API 1.48 use
    `error`."""
    detail = step.get("errorDetail")
    said = detail.get("message") if isinstance(detail, Mapping) else None
    return str(said or step.get("error") or ("" if detail is None else "unknown error"))
