"""Asks the nodes and their registries what the names of images mean."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from cli.image_choice import Pin
from cli.queries import ImageAnswer, ImageQuestion, Query
from orb.images import host_of, login_name

if TYPE_CHECKING:
    from cli.client import Client

ASK_SECONDS: Final = 90.0
"""The timeout for the answers of nodes, in seconds: they ask registries, which may be slow."""


async def in_private_registries(
    client: Client, environment: str, found: Mapping[ImageQuestion, Pin]
) -> dict[ImageQuestion, Pin]:
    """The images of this machine that a registry has too, if it is asked with the environment's
    login. The engine here has asked without one."""
    doubtful = {
        question: pin.if_private
        for question, pin in found.items()
        if pin.if_private and question.pull_policy != "never"
    }
    secrets = await client.get(Query(kind="secrets", environment=environment)) if doubtful else ()
    names = {getattr(secret, "name", "") for secret in secrets}
    asked = {
        question: question._replace(image=pin.digest)
        for question, pin in doubtful.items()
        if login_name(host_of(question.image)) in names
    }
    answers = await ask_registries(client, environment, [*asked.values()])
    return {question: doubtful[question] for question, one in asked.items() if answers[one].pin}


async def ask_registries(
    client: Client, environment: str, questions: Sequence[ImageQuestion]
) -> dict[ImageQuestion, ImageAnswer]:
    """The answers of registries alone."""
    asked = [question._replace(pull_policy="always") for question in questions]
    answers = await ask(client, environment, asked) if asked else ()
    return dict(zip(questions, answers, strict=True))


async def ask(
    client: Client, environment: str, questions: Sequence[ImageQuestion]
) -> list[ImageAnswer]:
    """The answers of nodes and registries to each question."""
    from orb.v1 import control_pb2 as pb

    request = pb.FindImagesRequest(
        environment=environment,
        questions=[pb.ImageQuestion(**question._asdict()) for question in questions],
    )
    reply = await client.channels.call("FindImages", request, pb.FindImagesReply, ASK_SECONDS)
    return [ImageAnswer(one.pin, one.platform, one.why, one.received) for one in reply.answers]
