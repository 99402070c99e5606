"""Waits until nodes have the images of replicas that stop first."""

import time
from typing import TYPE_CHECKING, Final

import click

from cli.formatting import duration, plain
from cli.queries import Failed, Unreachable, Unsupported
from cli.screen import note
from orb.errors import Conflict, Denied, InvalidInput, OrbError, Unavailable

if TYPE_CHECKING:
    from asyncio import Event
    from collections.abc import Awaitable, Callable

    from cli.client import Client
    from orb.spec import AppSpec
    from orb.v1.control_pb2 import ApplyRequest, FetchImagesReply, FetchImagesRequest

TELL_EVERY_S: Final = 10.0
FETCHING: Final = "fetching images before replicas stop (--no-fetch does not wait)"
DOWN: Final = "replicas that stop first will be down until their nodes have the new image"
MAY_BE_DOWN: Final = "replicas that stop first may be down while their nodes get new images"
MOVED_DOWN: Final = "replicas that stop first may be down until their next nodes have their images"

no_fetch_option = click.option(
    "--no-fetch",
    is_flag=True,
    help="Do not wait until nodes have the new images of replicas that stop first.",
)


async def fetch_images(
    client: Client,
    asked: FetchImagesRequest,
    before_wait: Callable[[], Awaitable[list[str]]] | None = None,
) -> bool:
    """Have the nodes get the images; return whether that took time. *before_wait* returns advice
    that a refusal repeats. Raises Failed if the release would stop a replica and then fail, and
    what the servers would answer to the release too."""
    from orb.v1 import control_pb2 as pb

    last, told_s, advice = pb.FetchImagesReply(), None, list[str]()
    try:
        async for last in client.channels.stream("FetchImages", asked, pb.FetchImagesReply):
            if not last.done and (told_s is None or time.monotonic() - told_s >= TELL_EVERY_S):
                advice = await before_wait() if before_wait and told_s is None else advice
                note(f"{FETCHING}:{_lines(last)}")
                told_s = time.monotonic()
    except Unsupported, InvalidInput:
        return False  # the servers are older, or refuse the release too
    except OrbError as error:
        if told_s is None and isinstance(error, Conflict | Denied | Unavailable | Unreachable):
            raise  # the release would fail in the same way
        note(f"warning: {MAY_BE_DOWN}: {plain(error.message)}")
    if any(one.fails_release for one in last.missing):
        raise _refusal(asked, last, advice)
    if last.done and last.missing:
        note(f"warning: {DOWN}:{_lines(last)}")
    return told_s is not None


async def fetch_for_drain(
    client: Client,
    nodes: tuple[str, ...],
    seconds: float,
    before_wait: Callable[[], Awaitable[None]],
    hurry: Event,
) -> float:
    """Have other nodes get the images of the replicas that will stop first, for at most *seconds*
    or until *hurry* is set; return how long it waited for them. A failure is only a warning."""
    import asyncio

    from orb.concurrency import run_until_first_ends
    from orb.v1 import control_pb2 as pb

    asked, last = pb.FetchImagesRequest(drain=nodes), pb.FetchImagesReply()
    began_s, why = time.monotonic(), ""
    told_s: float | None = None

    async def follow() -> None:
        nonlocal last, told_s
        async for last in client.channels.stream("FetchImages", asked, pb.FetchImagesReply):
            if not last.done and (told_s is None or time.monotonic() - told_s >= TELL_EVERY_S):
                if told_s is None:
                    await before_wait()
                note(f"{FETCHING}:{_lines(last)}")
                told_s = time.monotonic()

    try:
        async with asyncio.timeout(seconds):
            await run_until_first_ends(follow(), hurry.wait())
        why = _lines(last) if last.done or hurry.is_set() else ""
    except TimeoutError:
        why = f" the wait for them ends after {duration(round(seconds * 1000))}{_lines(last)}"
    except OrbError as error:
        is_old = isinstance(error, Unsupported | InvalidInput)
        why = " the servers are too old to fetch them" if is_old else f" {plain(error.message)}"
        why = "" if isinstance(error, Denied) else why  # the drain is refused too
    if why:
        note(f"warning: {MOVED_DOWN}:{why}")
    return 0 if told_s is None else time.monotonic() - began_s


def question(request: ApplyRequest, base: AppSpec | None) -> FetchImagesRequest:
    """Names only the images that the request changes in *base*: the others keep what later releases
    have given them."""
    from orb.v1 import control_pb2 as pb

    asked = pb.FetchImagesRequest(environment=request.environment, spec=request.spec)
    had = {one.name: one.task.container.image_digest for one in base.services} if base else {}
    for one in asked.spec.services:
        if one.task.container.image_digest == had.get(one.name):
            one.task.container.image_digest = ""
    return asked


def _refusal(asked: FetchImagesRequest, reply: FetchImagesReply, advice: list[str]) -> Failed:
    why = f"because replicas would stop without their new image:{_lines(reply)}"
    anyway = "with --no-fetch they stop anyway"
    if asked.HasField("undo"):
        remedy = "\n    ".join((f"correct that and undo again; {anyway}", *advice))
        return Failed(f"nothing was undone, {why}", remedy=remedy)
    return Failed(f"nothing was applied, {why}", remedy=f"correct that and apply again; {anyway}")


def _lines(reply: FetchImagesReply) -> str:
    lines = [
        f"{one.image} on {one.node}{': ' if one.why else ''}{one.why}" for one in reply.missing
    ]
    if reply.count > len(lines):
        lines.append(f"and {reply.count - len(lines)} more")
    return "".join(f"\n  {plain(line)}" for line in lines)
