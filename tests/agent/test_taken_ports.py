"""Starts that fail because a port of the node is in use."""

import asyncio

import pytest

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.engine import refusal
from agent.runtime.containers.taken_ports import REPEATS_MAX, Adjust, past_taken_ports
from orb.spec import Port, PublishMode
from orb.work import Assignment
from tests.docker.test_docker_runtime import assignment

NAMED = "listen tcp4 192.0.2.1:40000: bind: address already in use"
UNNAMED = "failed to listen on TCP socket: address already in use"


@pytest.mark.parametrize(
    ("why", "port", "repeats"),
    [
        (NAMED, Port(target=80), REPEATS_MAX),
        (NAMED, Port(target=80, published=40_000), REPEATS_MAX),
        (NAMED, Port(target=80, published=80, mode=PublishMode.HOST), REPEATS_MAX),
        (NAMED, Port(target=80, published=40_000, mode=PublishMode.HOST), 0),
        (UNNAMED, Port(target=80, published=0, mode=PublishMode.HOST), REPEATS_MAX),
        (UNNAMED, Port(target=80, published=80, mode=PublishMode.HOST), 0),
        ("no space left on device", Port(target=80), 0),
    ],
)
def test_a_start_is_repeated_only_if_the_engine_has_chosen_the_port(
    why: str, port: Port, repeats: int
) -> None:
    attempts: list[Assignment] = []

    async def start(wanted: Assignment, _: Adjust) -> Running:
        attempts.append(wanted)
        raise refusal(why, 500)

    with pytest.raises(RuntimeFailure) as raised:
        asyncio.run(past_taken_ports(start, assignment(ports=(port,))))

    assert (len(attempts), raised.value.no_room) == (1 + repeats, True)
