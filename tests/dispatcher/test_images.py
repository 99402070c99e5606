"""Images between real agents through a real server; the engines alone are made up."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from agent.agent import Agent, AgentParts
from agent.files import MemoryFiles
from agent.link import dial_with
from agent.runtime.fake import FakeRuntime
from agent.store import MemoryStore
from cli.engine import LocalImage
from cli.image_push import send_image
from controlplane.dispatcher import logins
from orb.clock import SystemClock
from orb.errors import Unavailable
from orb.ids import NodeName, TaskId
from orb.image_archive import parts_of
from orb.images import Login, login_name, received_name
from orb.spec import AppSpec
from orb.tls import Identity
from orb.v1 import agent_pb2, types_pb2
from orb.v1 import control_pb2 as pb
from orb.wire import to_message
from orb.work import NodeFacts, Usage
from tests.agent.fake_images import FakeImages, identity_of
from tests.factories import a_service_spec, a_task_spec, an_app_spec, some_facts
from tests.serving import Serving, serve, until

ARCHIVE = b"an image" * 300_000
PIN = identity_of(ARCHIVE)
LOGIN = Login("me", "hush")


@dataclass
class Machine:
    """A node with a made-up engine."""

    images: FakeImages
    runtime: FakeRuntime
    folder: Path

    @property
    def partial(self) -> Path:
        return self.folder / f"{PIN.partition(':')[2]}.part"


class Facts:
    def __init__(self, name: str) -> None:
        self._name = name

    async def read(self) -> NodeFacts:
        return replace(some_facts(self._name), runtime="docker")


class Meter:
    def read(self, tasks: int) -> Usage:
        return Usage(tasks=tasks)


@asynccontextmanager
async def nodes(served: Serving, **images: FakeImages) -> AsyncIterator[dict[str, Machine]]:
    """Agents that run, by name."""
    machines = {}
    async with asyncio.TaskGroup() as group:
        running = []
        for name, store in images.items():
            folder = served._folder / f"node-{name}"
            served._authority.issue(Identity("node", name), folder)
            clock = SystemClock()
            runtime = FakeRuntime(clock)
            runtime.images = store
            machines[name] = Machine(store, runtime, folder / "images")
            parts = AgentParts(
                addresses=[f"127.0.0.1:{served.port}"],
                dial=dial_with(folder),
                clock=clock,
                chance=Random(name),
                runtime=runtime,
                store=MemoryStore(),
                files=MemoryFiles(),
                facts=Facts(name),
                meter=Meter(),
                image_folder=folder / "images",
            )
            running.append(group.create_task(Agent(parts).run()))
        await until(lambda: set(images) <= set(served.state.nodes))
        yield machines
        for task in running:
            task.cancel()


def told(
    folder: Path,
    story: Callable[[Serving, dict[str, Machine]], Awaitable[Any]],
    **images: FakeImages,
) -> Any:
    async def whole(served: Serving) -> Any:
        async with nodes(served, **images) as machines:
            return await story(served, machines)

    return serve(folder, whole)


def the_app(replicas: int = 1, pin: str = PIN) -> AppSpec:
    task = a_task_spec(image="app:v1")
    pinned = replace(task, container=replace(task.container, image_digest=pin))
    return an_app_spec(a_service_spec(replicas=replicas, task=pinned))


async def apply(served: Serving, spec: AppSpec) -> None:
    message = to_message(spec, types_pb2.AppSpec)
    await served.control().Apply(pb.ApplyRequest(spec=message), timeout=10)


def ready(served: Serving, count: int) -> bool:
    return sum(task.ready for task in served.state.tasks.values()) == count


async def push(
    served: Serving,
    archive: bytes = ARCHIVE,
    *,
    pin: str = PIN,
    stop_after: int = 1 << 60,
    arrived: Callable[[int], bool] = lambda _: True,
) -> tuple[list[str], int]:
    """As orbctl does; who has it then, and how much was sent. It breaks off after *stop_after*
    bytes, once they have *arrived*."""

    async def blocks() -> AsyncGenerator[bytes]:
        yield archive

    call = served.control().PushImage()
    start = pb.PushImageStart(image="app:v1", pin=pin, platform="linux/amd64", size_bytes=5)
    await call.write(pb.PushImageInput(start=start))
    sent = 0
    while (said := await call.read()) is not grpc.aio.EOF:
        match said.WhichOneof("output"):
            case "wish":
                async for part in parts_of(blocks, said.wish, 5):
                    await call.write(pb.PushImageInput(part=part))
                    sent += len(part.chunk.data)
                    if sent >= stop_after:
                        await until(partial(arrived, sent))
                        call.cancel()
                        return [], sent
            case "done":
                return list(said.done.nodes), sent
    raise AssertionError(await call.details())


def test_an_image_comes_to_two_nodes_and_goes_on_to_the_others_that_need_it(
    tmp_path: Path,
) -> None:
    async def story(served: Serving, machines: dict[str, Machine]) -> None:
        holders, sent = await push(served)
        assert (len(holders), sent) == (2, len(ARCHIVE))
        assert sorted(name for name, one in machines.items() if one.images.archives) == sorted(
            holders
        )
        assert sum(one.images.saves for one in machines.values()) == 1
        again, sent = await push(served)
        assert (sorted(again), sent) == (sorted(holders), 0)
        await apply(served, the_app(replicas=4))
        await until(lambda: ready(served, 4))
        users = {task.node for task in served.state.tasks.values()}
        assert len(users) == 4
        assert all(one.images.archives == {PIN: ARCHIVE} for one in machines.values())
        assert all(one.images.names == {"app:v1": PIN} for one in machines.values())

    told(tmp_path, story, **{f"n{number}": FakeImages() for number in range(1, 5)})


def test_a_push_that_broke_goes_on_at_the_node_that_has_a_part(tmp_path: Path) -> None:
    async def story(served: Serving, machines: dict[str, Machine]) -> None:
        def parts() -> dict[str, int]:
            there = {name: one.partial for name, one in machines.items() if one.partial.exists()}
            return {name: path.stat().st_size for name, path in there.items()}

        _, has = await push(
            served, stop_after=len(ARCHIVE) // 2, arrived=lambda sent: [*parts().values()] == [sent]
        )
        (begun,) = parts()
        assert not machines[begun].images.archives
        holders, sent = await push(served)
        assert (holders[0], sent) == (begun, len(ARCHIVE) - has)

    told(tmp_path, story, n1=FakeImages(), n2=FakeImages(), n3=FakeImages())


def test_a_node_without_room_is_heard_although_the_user_is_still_sending(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def endless(*_: object) -> AsyncGenerator[bytes]:
        while True:
            yield ARCHIVE

    async def story(served: Serving, _machines: dict[str, Machine]) -> None:
        async def converse(*_: object) -> object:
            call = served.control().PushImage()

            async def read() -> object:
                try:
                    return await call.read()
                except grpc.aio.AioRpcError:  # as gRPC does if the call ends during a write
                    nothing = grpc.aio.Metadata()
                    raise grpc.aio.AioRpcError(grpc.StatusCode.INTERNAL, nothing, nothing) from None

            return SimpleNamespace(read=read, write=call.write, cancel=call.cancel)

        client = SimpleNamespace(
            channels=SimpleNamespace(converse=converse, follow=lambda _: False)
        )
        local = LocalImage(PIN, (), "linux/amd64", len(ARCHIVE), ())
        with pytest.raises(Unavailable, match=r"needs 262 MiB of free space .* which has 1 MiB"):
            await send_image(client, "engine", "app:v1", local)

    monkeypatch.setattr("agent.partials.Partials.free_bytes", lambda *_: 1 << 20)
    monkeypatch.setattr("cli.engine.archive", endless)
    monkeypatch.setattr("cli.image_push.TRIES_MAX", 1)
    told(tmp_path, story, n1=FakeImages())


def test_a_node_that_needs_it_gets_it_from_one_that_can_send_it(tmp_path: Path) -> None:
    broken = FakeImages(app=ARCHIVE)
    broken.breaks_after = 1_000_000

    async def story(served: Serving, machines: dict[str, Machine]) -> None:
        await apply(served, the_app(replicas=3))
        await until(lambda: ready(served, 3))
        assert machines["n3"].images.archives == {PIN: ARCHIVE}

    told(tmp_path, story, n1=broken, n2=FakeImages(app=ARCHIVE), n3=FakeImages())


def test_what_nobody_uses_is_not_given_out(tmp_path: Path) -> None:
    other = 2 * ARCHIVE  # arrives later than what is asked for before it

    async def story(served: Serving, machines: dict[str, Machine]) -> None:
        images = served.server._dispatcher.images
        images.heard(
            NodeName("n2"),
            agent_pb2.AgentMessage(need_image=agent_pb2.NeedImage(pin=PIN, task=1)),
        )
        await apply(served, the_app(replicas=2, pin=identity_of(other)))
        await until(lambda: ready(served, 2))
        assert machines["n2"].images.archives == {identity_of(other): other}

    told(tmp_path, story, n1=FakeImages(app=ARCHIVE, other=other), n2=FakeImages())


REGISTRY_PIN = f"reg.example/app@sha256:{'a' * 64}"


def of_registry(replicas: int) -> AppSpec:
    """An app whose image a registry has."""
    spec = the_app(replicas, REGISTRY_PIN)
    (service,) = spec.services
    container = replace(service.task.container, image="reg.example/app:v1")
    return replace(
        spec, services=(replace(service, task=replace(service.task, container=container)),)
    )


def test_nodes_pass_on_what_its_registry_refuses_and_status_says_who_is_refused(
    tmp_path: Path,
) -> None:
    holder, other = FakeImages(), FakeImages()
    for name in (REGISTRY_PIN, f"reg.example/app:v1@sha256:{'a' * 64}"):
        holder.names[name] = holder.add("pulled", ARCHIVE)
    other.login = LOGIN  # the registry knows nobody else, and no login is stored

    async def story(served: Serving, machines: dict[str, Machine]) -> None:
        await apply(served, of_registry(replicas=2))
        await until(lambda: ready(served, 2))
        assert machines["n2"].images.archives == {PIN: ARCHIVE}
        assert machines["n2"].images.names == {received_name(REGISTRY_PIN): PIN}
        reply = await served.control().Get(pb.GetRequest(kind=pb.KIND_STATUS), timeout=10)
        assert [one for one in reply.status.problems if "registry" in one] == [
            (
                "n2 cannot pull images from the registry reg.example without a login:"
                " authentication required (`orbctl registry login reg.example` stores another"
                " login)"
            )
        ]

    told(tmp_path, story, n1=holder, n2=other)


def test_status_names_a_refusing_registry_only_while_a_service_uses_it(tmp_path: Path) -> None:
    machine = FakeImages(app=ARCHIVE)
    machine.login = LOGIN

    async def refusals(served: Serving) -> int:
        reply = await served.control().Get(pb.GetRequest(kind=pb.KIND_STATUS), timeout=10)
        return sum("cannot pull images" in one for one in reply.status.problems)

    async def story(served: Serving, _machines: dict[str, Machine]) -> None:
        await apply(served, of_registry(replicas=1))
        await until(lambda: any(one.image_missing for one in served.state.tasks.values()))
        assert await refusals(served) == 1
        await apply(served, the_app(replicas=1))
        await until(lambda: ready(served, 1))
        assert await refusals(served) == 0

    told(tmp_path, story, n1=machine)


def test_an_image_that_neither_registry_nor_node_has_fails_its_task_with_both_reasons(
    tmp_path: Path,
) -> None:
    refused = FakeImages()
    refused.login = LOGIN

    async def story(served: Serving, _machines: dict[str, Machine]) -> None:
        await apply(served, of_registry(replicas=1))
        await until(lambda: any(one.image_missing for one in served.state.tasks.values()))
        failed = next(one for one in served.state.tasks.values() if one.image_missing)
        assert failed.message == "authentication required; no other node has it"

    told(tmp_path, story, n1=refused)


async def found(served: Serving, image: str, policy: str = "") -> tuple[str, str]:
    question = pb.ImageQuestion(image=image, pull_policy=policy)
    reply = await served.control().FindImages(
        pb.FindImagesRequest(questions=[question]), timeout=10
    )
    (answer,) = reply.answers
    return answer.pin, answer.why


def test_a_name_is_what_the_nodes_agree_on_else_what_its_registry_has(tmp_path: Path) -> None:
    one, other = FakeImages(app=ARCHIVE, mixed=b"one"), FakeImages(mixed=b"other")
    digest = f"sha256:{'a' * 64}"
    for store in (one, other):
        store.registry["reg.example/app:v1"] = digest
        store.login = LOGIN

    async def story(served: Serving, _machines: dict[str, Machine]) -> None:
        assert await found(served, "app:v1") == (PIN, "")
        pin, why = await found(served, "mixed:v1", "never")
        assert (pin, why) == ("", "n1 and n2 have different images of that name")
        pin, why = await found(served, "app:v1", "always")
        assert (pin, why) == ("", "docker.io said to n2: authentication required")
        pin, why = await found(served, "reg.example/app:v1")
        assert why == (
            "no node has it under that name; reg.example said to n2: authentication required"
        )
        request = pb.SetSecretRequest(name=login_name("reg.example"), content=LOGIN.content)
        await served.control().SetSecret(request, timeout=10)
        assert await found(served, "reg.example/app:v1") == (f"reg.example/app@{digest}", "")
        assert await found(served, "reg.example/app:v1", "never") == (
            "",
            "no node has it under that name",
        )

    told(tmp_path, story, n1=one, n2=other)


def test_a_copy_of_the_nodes_comes_with_the_refusal_of_its_registry(tmp_path: Path) -> None:
    store, pin = FakeImages(), f"reg.example/app@sha256:{'a' * 64}"
    store.names["reg.example/app:v1"], store.login = pin, LOGIN

    async def story(served: Serving, _machines: dict[str, Machine]) -> None:
        refusal = "reg.example said to n1: authentication required"
        assert await found(served, "reg.example/app:v1") == (pin, refusal)
        assert await found(served, "reg.example/app:v1", "never") == (pin, "")

    told(tmp_path, story, n1=store)


def test_a_task_is_pulled_as_its_environment_logs_in(tmp_path: Path) -> None:
    store = FakeImages()
    store.login = LOGIN
    pin = f"reg.example/app@sha256:{'a' * 64}"

    async def story(served: Serving, _machines: dict[str, Machine]) -> None:
        request = pb.SetSecretRequest(name=login_name("reg.example"), content=LOGIN.content)
        await served.control().SetSecret(request, timeout=10)
        spec = the_app()
        (service,) = spec.services
        container = replace(service.task.container, image="reg.example/app:v1", image_digest=pin)
        service = replace(service, task=replace(service.task, container=container))
        await apply(served, replace(spec, services=(service,)))
        await until(lambda: any(task.ready for task in served.state.tasks.values()))
        assert store.pulled == [(f"reg.example/app:v1@sha256:{'a' * 64}", LOGIN)]
        (task,) = served.state.tasks.values()
        node = NodeName("n1")
        assert logins.for_task(served.state, node, task.id, "reg.example") == LOGIN.content
        assert logins.for_task(served.state, node, task.id, "docker.io") == b""
        assert logins.for_task(served.state, NodeName("n2"), task.id, "reg.example") == b""
        assert logins.for_task(served.state, node, TaskId(999), "reg.example") == b""

    told(tmp_path, story, n1=store)


@pytest.mark.parametrize(
    ("start", "code", "words"),
    [
        (
            pb.PushImageStart(image="app:v1", pin="sha256:x"),
            grpc.StatusCode.INVALID_ARGUMENT,
            "'sha256:x' is not an image digest",
        ),
        (
            pb.PushImageStart(image="app:v1", pin=PIN, platform="linux/s390x"),
            grpc.StatusCode.FAILED_PRECONDITION,
            "no node for linux/s390x is connected and has room",
        ),
    ],
)
def test_a_push_that_cannot_be_is_refused(
    tmp_path: Path, start: pb.PushImageStart, code: grpc.StatusCode, words: str
) -> None:
    async def story(served: Serving, _machines: dict[str, Machine]) -> tuple[Any, str]:
        call = served.control().PushImage()
        await call.write(pb.PushImageInput(start=start))
        return await call.code(), await call.details()

    assert told(tmp_path, story, n1=FakeImages()) == (code, words)


def test_a_login_that_is_none_is_not_stored(tmp_path: Path) -> None:
    async def story(served: Serving) -> str:
        request = pb.SetSecretRequest(name="registry/reg.example", content=b"hush")
        call = served.control().SetSecret(request, timeout=10)
        return await call.details()

    said = serve(tmp_path, story)
    assert said == "the stored login for this registry is damaged"
