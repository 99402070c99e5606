"""The plan of a large app takes longer than other answers."""

import asyncio
from dataclasses import replace

import pytest

from cli.channels import Channels
from cli.client import Client
from cli.contexts import Context
from cli.formatting import now
from cli.rpc_errors import ANSWER_S
from cli.undo_questions import Target, target_of
from orb.errors import Unavailable
from orb.v1 import control_pb2 as pb
from tests.cli.fake_control import a_release_view
from tests.virtual_time import run

ROLLBACK = a_release_view(3, automatic=True, restores=1, time=0)


def slow_client(certificates, takes, notes):
    class Slow(Channels):
        async def call(self, method, request, answer, seconds=ANSWER_S):
            del method, request
            await asyncio.sleep(min(takes, seconds))
            if takes > seconds:
                raise Unavailable("too slow")
            return answer(plan={"app": "shop"})

    class RolledBack(Client):
        async def get(self, query):
            return (ROLLBACK,) if query.kind == "releases" else ()

    context = Context(name="c", servers=(), certificates=certificates["user"].ca.parent)
    return RolledBack(context, Slow(context, warn=notes.append))


@pytest.mark.parametrize(
    ("takes", "expected"), [(1, []), (100, ["Waiting up to 5 minutes for the server's plan …"] * 2)]
)
def test_a_plan_is_awaited_with_a_note(certificates, takes, expected):
    notes = []
    client = slow_client(certificates, takes, notes)

    async def ask():
        plans = await client.plan(pb.ApplyRequest()), await client.plan_undo("default", "shop", 1)
        await asyncio.sleep(60)
        return [plan.app for plan in plans]

    assert (run(ask()), notes) == (["shop", "shop"], expected)


def test_undo_after_a_rollback_does_not_need_the_plan(certificates):
    client = slow_client(certificates, 1_000, [])
    assert run(target_of(client, "default", "shop", (), None)) == Target("shop", (), ROLLBACK)


@pytest.mark.parametrize(
    ("part", "same_as", "question"),
    [("web", 1, {"undone": 2}), ("secret key", 2, {"secret": "key"})],
)
def test_the_questions_of_undo_need_no_simulation(certificates, part, same_as, question):
    current = replace(a_release_view(3, parts=(part,)), time=now())

    class Large(Channels):
        async def plan(self, request):
            await asyncio.sleep(0 if request.checks_only else 100)
            return pb.PlanReply(plan={"changed": request.undo.release != same_as})

    class Changed(Client):
        async def get(self, query):
            return (current,) if query.kind == "releases" else ()

    context = Context(name="c", servers=(), certificates=certificates["user"].ca.parent)
    found = run(target_of(Changed(context, Large(context)), "default", "shop", (), None))
    assert found == Target("shop", (), current, **question)
