"""Asks the nodes and their registries what the names of images mean."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from cli.queries import ImageAnswer, ImageQuestion

if TYPE_CHECKING:
    from cli.client import Client

ASK_SECONDS: Final = 90.0
"""The timeout for the answers of nodes, in seconds: they ask registries, which may be slow."""


async def ask_registries(
    client: "Client", environment: str, questions: Sequence[ImageQuestion]
) -> dict[ImageQuestion, ImageAnswer]:
    """The answers of registries alone."""
    asked = [question._replace(pull_policy="always") for question in questions]
    answers = await ask(client, environment, asked) if asked else ()
    return dict(zip(questions, answers, strict=True))


async def ask(
    client: "Client", environment: str, questions: Sequence[ImageQuestion]
) -> list[ImageAnswer]:
    """The answers of nodes and registries to each question."""
    from orb.v1 import control_pb2 as pb

    request = pb.FindImagesRequest(
        environment=environment,
        questions=[pb.ImageQuestion(**question._asdict()) for question in questions],
    )
    reply = await client.channels.call("FindImages", request, pb.FindImagesReply, ASK_SECONDS)
    return [ImageAnswer(one.pin, one.platform, one.why) for one in reply.answers]
