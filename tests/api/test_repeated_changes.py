"""A change whose answer was lost is neither refused nor made again, whatever happened since."""

import asyncio
import contextlib
from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from controlplane.api.retries import WARNED_MAX, Warnings
from controlplane.state.apply import apply
from controlplane.state.commands import Entry
from controlplane.state.secrets import ROLLED_MAX
from orb.clock import SystemClock
from orb.container import Security
from orb.spec import ContainerSpec, TaskSpec
from orb.traffic import Ingress
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.api.test_files import a_shop
from tests.api.test_majorities import Server
from tests.api.test_service import apply_request
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.test_joiners import Real
from tests.serving import serve

WEB = {"app": "shop", "service": "web"}


def privileged(image):
    container = ContainerSpec(image=image, security=Security(privileged=True))
    return apply_request(an_app_spec(a_service_spec(task=TaskSpec(container=container))))


@pytest.mark.parametrize(
    ("method", "sent"),
    [
        ("Apply", privileged("app:v2")),
        ("Restart", pb.RestartRequest(app={"app": "shop"})),
        ("Scale", pb.ScaleRequest(service=WEB, replicas=9)),
    ],
)
def test_a_retry_gets_the_first_answer_although_it_is_forbidden_now(tmp_path, method, sent):
    async def story(served):
        control = served.control()
        await control.SetTrust(pb.SetTrustRequest(allow=["privileged"]))
        await control.Apply(privileged("app:v1"))
        sent.client, sent.sequence = "c", 1
        first = await getattr(control, method)(sent)
        await control.Scale(pb.ScaleRequest(service=WEB, replicas=1))
        await control.SetTrust(pb.SetTrustRequest(deny=["privileged"]))
        return first, await getattr(control, method)(sent)

    first, retry = serve(tmp_path, story)
    assert (first.release, retry) == (2, first)


def secret(content):
    return pb.SetSecretRequest(name="pass", content=content.encode(), client=content, sequence=1)


class WithDelay:
    """Stands for the log and the reads. Other requests get their turn before each entry."""

    def __init__(self):
        self.toy, self.entries = Real(nodes=1), 0
        self.look = Server(self.toy).look

    async def propose(self, command, **origin):
        await asyncio.sleep(0)
        self.entries += 1
        assert self.entries < ROLLED_MAX + 20, "the requests do not end"
        state = self.toy.state
        return apply(state, Entry(command=command, now=state.latest, **origin), state.index + 1)


async def many_apps():
    server = WithDelay()
    changes = Changes(server, server, SystemClock())
    await changes.set_secret(secret("old"), "ann", "")
    for number in range(ROLLED_MAX + 1):
        spec = to_message(replace(a_shop(), name=f"app{number}"), types_pb2.AppSpec)
        await changes.apply(pb.ApplyRequest(spec=spec, contents=[b"one"]), "ann", "")
    return server, changes


@pytest.mark.parametrize("rounds", [("a", "b", "a"), ("ab",)], ids=["retry", "at once"])
async def test_two_contents_of_a_secret_of_many_apps_make_two_releases(rounds):
    server, changes = await many_apps()
    for contents in rounds:
        await asyncio.gather(*(changes.set_secret(secret(one), "ann", "") for one in contents))
    assert {app.release for app in server.toy.state.apps.values()} == {3}


@pytest.mark.parametrize("has_new_leader", [False, True])
async def test_the_retry_of_a_cancelled_call_brings_a_secret_to_the_other_apps(has_new_leader):
    server, changes = await many_apps()
    call = asyncio.ensure_future(changes.set_secret(secret("a"), "ann", ""))
    for _ in range(2):
        await asyncio.sleep(0)
    call.cancel()
    assert {app.release for app in server.toy.state.apps.values()} == {1, 2}
    changes = Changes(server, server, SystemClock()) if has_new_leader else changes
    reply = await changes.set_secret(secret("a"), "ann", "")
    assert [*reply.changes] == [f"app{number}: release 2" for number in range(ROLLED_MAX + 1)]


@pytest.mark.parametrize(
    ("client", "sequences", "releases"),
    [("", (0, 0), [1, 2]), ("", (1, 1), [1, 2]), ("c", (0, 0), [1, 1]), ("c", (0, 1), [1, 2])],
)
async def test_only_the_same_number_of_a_named_client_is_a_retry(client, sequences, releases):
    server, made = WithDelay(), []
    changes = Changes(server, server, SystemClock())
    for replicas, sequence in enumerate(sequences, 1):
        request = apply_request(an_app_spec(a_service_spec(replicas=replicas)))
        request.client, request.sequence = client, sequence
        made.append((await changes.apply(request, "ann", "")).release)
    assert made == releases


class Unanswered(WithDelay):
    """The caller gives up once the change with the number 2 is made."""

    async def propose(self, command, **origin):
        answer = await super().propose(command, **origin)
        if origin["sequence"] == 2:
            raise asyncio.CancelledError
        return answer


def at_port(port, sequence):
    rule = Ingress(host="shop.example", port=port)
    request = apply_request(an_app_spec(replace(a_service_spec(), ingress=(rule,))))
    request.client, request.sequence = "c", sequence
    return request


async def test_a_repeated_apply_has_its_warnings():
    replies = []
    for server in (WithDelay(), Unanswered()):
        changes = Changes(server, server, SystemClock())
        await changes.apply(at_port(80, 1), "ann", "")
        for _ in range(2):
            with contextlib.suppress(asyncio.CancelledError):
                replies.append(await changes.apply(at_port(81, 2), "ann", ""))
    assert replies[0].changes[-1].startswith("warning: requests for shop.example")
    assert replies == [replies[0]] * 3


def test_only_the_newest_warnings_are_remembered():
    warnings, sent = Warnings(), [at_port(80, number) for number in range(WARNED_MAX + 1)]
    for request in (*sent, sent[-1]):
        warnings.add(request, ["careful"])
    assert [*map(warnings.of, sent)] == [(), *[("careful",)] * WARNED_MAX]
