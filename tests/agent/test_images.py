"""What an agent does until a task has its image."""

import asyncio
import io
import json
import os
import resource
import tarfile
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from agent import images
from agent.execs import Execs
from agent.image_streams import receive_image, send_image
from agent.images import Images
from agent.partials import Partial, Partials
from agent.runtime.base import RuntimeFailure, without_room
from agent.runtime.fake import FakeRuntime
from agent.streams import Streams
from orb.clock import SystemClock
from orb.ids import Millis
from orb.image_archive import sha256
from orb.images import Login, received_name
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.fake_images import FakeImages, identity_of
from tests.agent.fake_link import FakeExchange, FakeLink
from tests.serving import until
from tests.virtual_time import LoopClock, run

ARCHIVE = b"an image" * 200_000
PIN = identity_of(ARCHIVE)


class Bench:
    """The images of one agent, and what it says."""

    def __init__(self, folder: Path, store: FakeImages) -> None:
        self.store = store
        self.partials = Partials(folder)
        self._has_questions = asyncio.Event()
        self.images = Images(store, self.partials, self._has_questions.set, SystemClock())
        self.said: list[str] = []

    async def have(self, assignment: Assignment) -> None:
        await self.images.have(assignment, self.said.append)

    async def asked(self) -> list[pb.AgentMessage]:
        """The next messages for the server, once there are some."""
        await self._has_questions.wait()
        self._has_questions.clear()
        return self.images.questions()

    async def transfers_end(self) -> None:
        await until(lambda: not self.images._receiving)

    def stream(self) -> FakeExchange[types_pb2.ImageWord, types_pb2.ImagePart]:
        return FakeExchange()

    async def receive(self, exchange: FakeExchange, pin: str = PIN, image: str = "app:v1") -> None:  # type: ignore[type-arg]
        start = pb.StartReceiveImage(stream=1, pin=pin, image=image)
        setattr(start, "from", "n1")
        await receive_image(self.images, exchange, start, SystemClock())


def with_bench(
    folder: Path, story: Callable[[Bench], Awaitable[None]], store: FakeImages | None = None
) -> None:
    async def main() -> None:
        bench = Bench(folder / "images", store or FakeImages())
        async with asyncio.TaskGroup() as group:
            running = group.create_task(bench.images.run())
            await asyncio.sleep(0)
            async with asyncio.timeout(20):
                await story(bench)
            running.cancel()

    asyncio.run(main())


def pinned(pin: str = PIN, **container: object) -> Assignment:
    made = an_assignment(image="app:v1")
    spec = made.spec
    changed = replace(spec.container, image_digest=pin, **container)
    return replace(made, spec=replace(spec, container=changed))


ABOUT = types_pb2.ImagePart(about=types_pb2.ImageAbout(layers=[PIN]))


def head(offset: int = 0) -> types_pb2.ImagePart:
    size = len(ARCHIVE)
    return types_pb2.ImagePart(head=types_pb2.ImageHead(offset=offset, size_bytes=size))


def chunk(data: bytes) -> types_pb2.ImagePart:
    return types_pb2.ImagePart(chunk=types_pb2.ImageChunk(data=data, sha256=sha256(data)))


def end(size: int = len(ARCHIVE)) -> types_pb2.ImagePart:
    return types_pb2.ImagePart(end=types_pb2.ImageEnd(size_bytes=size))


def words(exchange: FakeExchange) -> list[types_pb2.ImageWord]:  # type: ignore[type-arg]
    """What was said beside how much has come."""
    return [word for word in exchange.sent if word.WhichOneof("word") != "received_bytes"]


def test_an_image_that_is_there_is_not_asked_for(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        await bench.have(pinned())
        assert (bench.images.questions(), bench.said) == ([], [])

    with_bench(tmp_path, story, FakeImages(app=ARCHIVE))


def test_a_task_waits_for_an_image_from_another_node_and_says_so(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        waiting = asyncio.ensure_future(bench.have(pinned()))
        need = pb.NeedImage(pin=PIN, task=1)
        assert await bench.asked() == [pb.AgentMessage(need_image=need)]
        bench.images.restart()
        assert bench.images.questions() == [pb.AgentMessage(need_image=need)]
        exchange = bench.stream()
        for part in (ABOUT, head(), chunk(ARCHIVE), end(), None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        await waiting
        wish, loaded = words(exchange)
        assert (wish, loaded.loaded) == (types_pb2.ImageWord(wish=types_pb2.ImageWish()), True)
        assert bench.store.archives == {PIN: ARCHIVE}
        assert bench.store.names == {"app:v1": PIN}
        assert bench.said == ["waiting for the image app:v1 from another node"]
        assert bench.partials.size(PIN) == 0

    with_bench(tmp_path, story)


@pytest.mark.parametrize("image", [PIN, PIN[:19]])
def test_an_image_that_the_manifest_names_by_its_id_gets_a_tag_that_engines_accept(
    tmp_path: Path, image: str
) -> None:
    async def story(bench: Bench) -> None:
        exchange = bench.stream()
        for part in (ABOUT, head(), chunk(ARCHIVE), end(), None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange, image=image)
        assert bench.store.names == {received_name(PIN): PIN}

    with_bench(tmp_path, story)


def test_an_engine_may_give_the_same_image_another_identity(tmp_path: Path) -> None:
    configuration = b'{"rootfs": {"type": "layers", "diff_ids": []}}'
    pin = identity_of(configuration)
    manifest = json.dumps({"config": {"digest": pin}}).encode()
    whole = io.BytesIO()
    with tarfile.open(fileobj=whole, mode="w") as archive:
        for name, content in (("one.json", configuration), ("two.json", manifest)):
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    store = FakeImages()
    store.calls = lambda _: identity_of(manifest)

    async def story(bench: Bench) -> None:
        size = len(whole.getvalue())
        for wanted in (pin, identity_of(manifest), identity_of(b"another")):
            exchange = bench.stream()
            start = types_pb2.ImagePart(head=types_pb2.ImageHead(size_bytes=size))
            for part in (ABOUT, start, chunk(whole.getvalue()), end(size), None):
                exchange.said.put_nowait(part)
            await bench.receive(exchange, wanted)
            *_, last = words(exchange)
            assert last.loaded is (wanted != identity_of(b"another"))
            assert bool(await store.identity(wanted)) is last.loaded
        await bench.have(pinned(pin))
        assert bench.said == []

    with_bench(tmp_path, story, store)


def test_a_registry_that_does_not_answer_is_not_the_tasks_fault(tmp_path: Path) -> None:
    store = FakeImages()
    store.away = True

    async def story(bench: Bench) -> None:
        waiting = asyncio.ensure_future(bench.have(pinned("")))
        need = pb.NeedLogin(task=1, host="docker.io")
        assert await bench.asked() == [pb.AgentMessage(need_login=need)]
        bench.images.take(pb.ServerMessage(login=pb.Login(task=1, host="docker.io")))
        with pytest.raises(RuntimeFailure) as caught:
            await waiting
        assert (caught.value.image_missing, caught.value.temporary) == (True, True)

    with_bench(tmp_path, story, store)


@pytest.mark.parametrize(("unknown", "told"), [(True, 0), (False, 1)])
def test_a_registry_that_lacks_an_image_refuses_nobody(
    tmp_path: Path, *, unknown: bool, told: int
) -> None:
    """`status` would advise another login for a whole day."""
    store = FakeImages()
    store.unknown, store.away = unknown, not unknown

    async def story(bench: Bench) -> None:
        waiting = asyncio.ensure_future(bench.have(pinned("")))
        await bench.asked()
        bench.images.take(pb.ServerMessage(login=pb.Login(task=1, host="docker.io")))
        with pytest.raises(RuntimeFailure):
            await waiting
        assert len(bench.images.questions()) == told

    with_bench(tmp_path, story, store)


def test_what_has_come_counts_after_a_break(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        first, second = bench.stream(), bench.stream()
        for part in (ABOUT, head(), chunk(ARCHIVE[:1000]), chunk(ARCHIVE[1000:5000]), None):
            first.said.put_nowait(part)
        with pytest.raises(Exception, match="the server closed the stream"):
            await bench.receive(first)
        assert bench.partials.size(PIN) == 5000
        for part in (ABOUT, head(5000), chunk(ARCHIVE[5000:]), end(), None):
            second.said.put_nowait(part)
        await bench.receive(second)
        wish = types_pb2.ImageWish(offset=5000, sha256=sha256(ARCHIVE[:5000]))
        assert words(second) == [
            types_pb2.ImageWord(wish=wish),
            types_pb2.ImageWord(loaded=True),
        ]
        assert bench.store.archives == {PIN: ARCHIVE}

    with_bench(tmp_path, story)


def test_what_another_agent_of_this_machine_left_counts_too(tmp_path: Path) -> None:
    (tmp_path / "images").mkdir()
    (tmp_path / "images" / f"{PIN.partition(':')[2]}.part").write_bytes(ARCHIVE[:700])

    async def story(bench: Bench) -> None:
        exchange = bench.stream()
        for part in (ABOUT, head(700), chunk(ARCHIVE[700:]), end(), None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        assert bench.store.archives == {PIN: ARCHIVE}

    with_bench(tmp_path, story)


def test_a_source_with_another_archive_begins_anew(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        first, second, third = bench.stream(), bench.stream(), bench.stream()
        for part in (ABOUT, head(), chunk(b"of another engine"), None):
            first.said.put_nowait(part)
        with pytest.raises(Exception, match="the server closed the stream"):
            await bench.receive(first)
        second.said.put_nowait(ABOUT)
        second.said.put_nowait(head(0))
        second.said.put_nowait(None)
        await bench.receive(second)
        assert (
            words(second)[-1].error
            == "the received part belongs to another archive: the transfer restarts"
        )
        await bench.transfers_end()
        for part in (ABOUT, head(), chunk(ARCHIVE), end(), None):
            third.said.put_nowait(part)
        await bench.receive(third)
        assert bench.store.archives == {PIN: ARCHIVE}

    with_bench(tmp_path, story)


@pytest.mark.parametrize(
    ("parts", "says", "kept"),
    [
        (
            [
                ABOUT,
                head(),
                types_pb2.ImagePart(chunk=types_pb2.ImageChunk(data=b"x", sha256=b"y")),
            ],
            "a part of it was damaged during the transfer",
            0,
        ),
        (
            [ABOUT, head(), chunk(ARCHIVE[:10]), end()],
            f"10 of {len(ARCHIVE)} bytes were received",
            10,
        ),
        ([ABOUT, head(), chunk(b"no image"), end(8)], "this is no archive of an image", 0),
        ([ABOUT, head(), chunk(b"other"), end(5)], f"what came is not {PIN[:19]}", 0),
        ([ABOUT, types_pb2.ImagePart(error="its engine is gone")], "its engine is gone", 0),
        (
            [ABOUT, types_pb2.ImagePart(head=types_pb2.ImageHead(size_bytes=1 << 60))],
            "the image app:v1 needs",
            0,
        ),
    ],
)
def test_what_is_no_image_is_refused_and_not_kept(
    tmp_path: Path, parts: list[types_pb2.ImagePart], says: str, kept: int
) -> None:
    async def story(bench: Bench) -> None:
        exchange = bench.stream()
        for part in (*parts, None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        assert words(exchange)[-1].error.startswith(says)
        assert (PIN in bench.store.archives, bench.partials.size(PIN)) == (False, kept)

    with_bench(tmp_path, story)


class SetClock(SystemClock):
    """Its monotonic time is what a test sets."""

    seconds = 0.0

    def monotonic(self) -> float:
        return self.seconds


def rejected() -> list[types_pb2.ImagePart | None]:
    """A transfer whose content the engine rejects."""
    return [ABOUT, head(), chunk(b"no image"), end(8), None]


def test_an_image_that_the_engine_rejects_is_requested_again_after_growing_pauses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(images, "SAY_EVERY_SECONDS", 0.01)

    async def story(bench: Bench) -> None:
        clock = bench.images._clock = SetClock()
        waiting = asyncio.ensure_future(bench.have(pinned()))
        need = pb.NeedImage(pin=PIN, task=1)
        for pause in (20, 40, 80, 160, 320, 600, 600):
            assert await bench.asked() == [pb.AgentMessage(need_image=need)]
            exchange = bench.stream()
            for part in rejected():
                exchange.said.put_nowait(part)
            await bench.receive(exchange)
            await bench.transfers_end()
            clock.seconds += pause - 1
            said = len(bench.said)
            await until(lambda said=said: len(bench.said) > said)  # type: ignore[misc]
            assert bench.images.questions() == []
            clock.seconds += 1
        why = "the image app:v1 did not arrive, retrying: this is no archive of an image"
        assert bench.said[-1] == why
        waiting.cancel()

    with_bench(tmp_path, story)


def test_a_task_fails_where_the_disk_has_no_room_for_its_image(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another node may have room; a task that waited would stay here for ever."""
    monkeypatch.setattr(Partials, "free_bytes", lambda *_: 200 << 20)

    async def story(bench: Bench) -> None:
        waiting = asyncio.ensure_future(bench.have(pinned()))
        await bench.asked()
        exchange = bench.stream()
        for part in (ABOUT, head(), None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        why = "the image app:v1 needs 260 MiB of free space on the disk of the agent, which has 200"
        assert words(exchange)[-1].error.startswith(why)
        with pytest.raises(RuntimeFailure, match=why) as failed:
            await waiting
        assert (failed.value.temporary, failed.value.path_missing) == (False, True)

    with_bench(tmp_path, story)


def test_a_task_fails_where_no_file_can_be_created_for_its_image(tmp_path: Path) -> None:
    """As on a disk that has no inodes left, or has become read-only."""
    (tmp_path / "images").write_text("no folder can be made here")

    async def story(bench: Bench) -> None:
        waiting = asyncio.ensure_future(bench.have(pinned()))
        await bench.asked()
        exchange = bench.stream()
        for part in (ABOUT, None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        with pytest.raises(RuntimeFailure) as failed:
            await waiting
        error = f"[Errno 17] File exists: '{tmp_path / 'images'}'"
        assert (str(failed.value), failed.value.temporary, failed.value.path_missing) == (
            f"the agent cannot create a file for the image app:v1: {error}",
            False,
            True,
        )

    with_bench(tmp_path, story)


def test_a_task_fails_where_the_engine_has_no_room_for_its_image(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An image may be larger unpacked than was expected."""

    async def load(archive: AsyncIterator[bytes]) -> None:
        async for _ in archive:
            pass
        raise without_room(RuntimeFailure("no space left on device"))

    async def story(bench: Bench) -> None:
        monkeypatch.setattr(bench.store, "load", load)
        waiting = asyncio.ensure_future(bench.have(pinned()))
        await bench.asked()
        exchange = bench.stream()
        for part in (ABOUT, head(), chunk(ARCHIVE), end(), None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        with pytest.raises(RuntimeFailure, match="no space left") as failed:
            await waiting
        assert failed.value.path_missing

    with_bench(tmp_path, story)


def test_a_disk_that_became_read_only_does_not_end_the_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: Partial) -> None:
        raise OSError(30, "Read-only file system")

    monkeypatch.setattr(Partial, "clear", refuse)
    monkeypatch.setattr(Partial, "remove", refuse)

    async def story(bench: Bench) -> None:
        exchange = bench.stream()
        for part in rejected():
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        assert words(exchange)[-1].error == "this is no archive of an image"
        (bench.partials.made_folder() / f"{PIN.partition(':')[2]}.part").unlink()
        exchange = bench.stream()
        for part in (ABOUT, head(), chunk(ARCHIVE), end(), None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        assert words(exchange)[-1].loaded

    with_bench(tmp_path, story)


def test_an_image_that_cannot_be_sent_from_a_full_disk_does_not_end_the_session(
    tmp_path: Path,
) -> None:
    (tmp_path / "images").write_text("no folder can be made here")

    async def story(bench: Bench) -> None:
        link = FakeLink("a:1")
        streams = Streams(link, FakeRuntime(SystemClock()), bench.images, SystemClock(), Execs())
        serving = asyncio.ensure_future(streams.run())
        await asyncio.sleep(0)
        wanted = pb.StartSendImage(stream=1, pin=PIN)
        streams.hear(pb.ServerMessage(start_send_image=wanted))
        link.images_out[1].said.put_nowait(types_pb2.ImageWord(wish=types_pb2.ImageWish()))
        await until(lambda: link.images_out[1].finished)
        assert "File exists" in link.images_out[1].sent[-1].error
        assert not serving.done()
        serving.cancel()

    with_bench(tmp_path, story, FakeImages(app=ARCHIVE))


def test_one_stream_at_a_time_brings_an_image(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        first, second = bench.stream(), bench.stream()
        bringing = asyncio.ensure_future(bench.receive(first))
        await until(lambda: PIN in bench.images._receiving)
        second.said.put_nowait(None)
        await bench.receive(second)
        assert words(second)[-1].error == "app:v1 is already being received from n1"
        bringing.cancel()

    with_bench(tmp_path, story)


def test_an_image_that_nobody_has_fails_its_task(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        waiting = asyncio.ensure_future(bench.have(pinned()))
        await bench.asked()
        why = "no connected node has it"
        bench.images.take(pb.ServerMessage(no_image=pb.NoImage(pin=PIN, why=why)))
        with pytest.raises(RuntimeFailure) as caught:
            await waiting
        assert caught.value.image_missing
        name = f"app:v1 ({PIN[:19]})"
        assert (
            str(caught.value)
            == f"the image {name} is not on this node and not available elsewhere: {why}"
        )

    with_bench(tmp_path, story)


def test_an_image_of_a_registry_that_must_not_be_pulled_names_the_remedy(tmp_path: Path) -> None:
    """`apply` does not send an image that the user's machine has pulled."""

    async def story(bench: Bench) -> None:
        task, pin = pinned(), f"app@{PIN}"
        container = replace(task.spec.container, image_digest=pin, pull_policy="never")
        task = replace(task, spec=replace(task.spec, container=container))
        waiting = asyncio.ensure_future(bench.have(task))
        await bench.asked()
        bench.images.take(pb.ServerMessage(no_image=pb.NoImage(pin=pin, why="nobody has it")))
        with pytest.raises(RuntimeFailure) as caught:
            await waiting
        assert str(caught.value) == (
            f"the image app:v1 ({PIN[:19]}) is not on this node and not available elsewhere: "
            "nobody has it; `pull_policy` is never: remove it, or send the image with "
            "`apply --from-here`"
        )

    with_bench(tmp_path, story)


def test_an_image_is_sent_from_where_it_is_wished(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        exchange: FakeExchange[types_pb2.ImagePart, types_pb2.ImageWord] = FakeExchange()
        wish = types_pb2.ImageWish(offset=3, sha256=sha256(ARCHIVE[:3]))
        exchange.said.put_nowait(types_pb2.ImageWord(wish=wish))
        exchange.said.put_nowait(None)
        await send_image(bench.store, exchange, pb.StartSendImage(stream=1, pin=PIN), tmp_path)
        about, first, *chunks, last = exchange.sent
        assert (about, first, last) == (ABOUT, head(3), end())
        assert b"".join(part.chunk.data for part in chunks) == ARCHIVE[3:]

    with_bench(tmp_path, story, FakeImages(app=ARCHIVE))


@pytest.mark.parametrize(
    ("pin", "why"),
    [(PIN, "the engine broke off"), (f"sha256:{'0' * 64}", "the image is no longer here")],
)
def test_an_image_that_cannot_be_sent_is_an_error(tmp_path: Path, pin: str, why: str) -> None:
    store = FakeImages(app=ARCHIVE)
    store.breaks_after = 500_000

    async def story(bench: Bench) -> None:
        exchange: FakeExchange[types_pb2.ImagePart, types_pb2.ImageWord] = FakeExchange()
        exchange.said.put_nowait(types_pb2.ImageWord(wish=types_pb2.ImageWish()))
        exchange.said.put_nowait(None)
        await send_image(bench.store, exchange, pb.StartSendImage(stream=1, pin=pin), tmp_path)
        assert exchange.sent[-1].error == why

    with_bench(tmp_path, story, store)


def test_a_registry_is_asked_as_the_environment_says(tmp_path: Path) -> None:
    login = Login("me", "hush")
    pin = f"reg.example/app@sha256:{'a' * 64}"
    store = FakeImages()
    store.login = login

    async def story(bench: Bench) -> None:
        assignment = pinned(pin, image="reg.example/app:v1")
        waiting = asyncio.ensure_future(bench.have(assignment))
        need = pb.NeedLogin(task=1, host="reg.example")
        assert await bench.asked() == [pb.AgentMessage(need_login=need)]
        answer = pb.Login(task=1, host="reg.example", content=login.content)
        bench.images.take(pb.ServerMessage(login=answer))
        await waiting
        assert store.pulled == [(f"reg.example/app:v1@sha256:{'a' * 64}", login)]
        assert bench.said == ["pulling the image reg.example/app:v1 from reg.example"]

    with_bench(tmp_path, story, store)


def test_questions_are_answered_from_the_engine_and_the_registry(tmp_path: Path) -> None:
    store = FakeImages(app=ARCHIVE)
    store.registry["reg.example/app:v1"] = f"sha256:{'a' * 64}"
    store.login = Login("me", "hush")
    other = f"sha256:{'0' * 64}"

    async def story(bench: Bench) -> None:
        asked = [
            pb.AskImage(question=1, pin=PIN),
            pb.AskImage(question=2, image="app:v1"),
            pb.AskImage(question=3, image="app:v2"),
            pb.AskImage(
                question=4, image="reg.example/app:v1", registry=True, login=store.login.content
            ),
            pb.AskImage(question=5, image="reg.example/app:v1", registry=True),
            pb.AskImage(question=6, image="reg.example/app:v1", registry=True, login=b"hush"),
            pb.AskImage(question=7, pin=other),
        ]
        for question in asked:
            await bench.images.answer(question)
        *answers, last = [each.image_found for each in bench.images.questions()]
        assert answers == [
            pb.ImageFound(question=1, pin=PIN, identity=PIN),
            pb.ImageFound(question=2, pin=PIN, platform="linux/amd64"),
            pb.ImageFound(question=3),
            pb.ImageFound(question=4, pin=f"reg.example/app@sha256:{'a' * 64}"),
            pb.ImageFound(question=5, why="authentication required"),
            pb.ImageFound(question=6, why="the stored login for this registry is damaged"),
        ]
        assert (last.question, last.pin, last.free_bytes > 0) == (7, "", True)

    with_bench(tmp_path, story, store)


def test_only_so_many_partial_images_are_kept(tmp_path: Path) -> None:
    partials = Partials(tmp_path)
    for number in range(12):
        partials.open(f"sha256:{number:064x}").close()
    assert len(list(tmp_path.glob("*.part"))) == 8


def test_a_partial_image_is_deleted_a_day_after_its_transfer_stopped(tmp_path: Path) -> None:
    async def main() -> list[int]:
        clock, partials = LoopClock(), Partials(tmp_path)
        partial = partials.open(PIN)
        partial.close()
        os.truncate(partial.path, 1)
        os.utime(partial.path, (clock.now() / 1000,) * 2)
        running = asyncio.ensure_future(Images(None, partials, lambda: None, clock).run())
        found = []
        for hours in (23, 3):
            await clock.sleep(hours * 3600)
            found.append(partials.size(PIN))
        running.cancel()
        return found

    assert run(main()) == [1, 0]


def test_a_partial_image_in_transfer_is_kept_however_old(tmp_path: Path) -> None:
    partials = Partials(tmp_path)
    partial = partials.open(PIN)
    partial.close()
    os.utime(partial.path, (0, 0))
    partials.remove_abandoned(SystemClock().now(), in_transfer=[PIN])
    assert list(tmp_path.iterdir()) == [partial.path]


def test_what_a_full_disk_took_of_a_part_does_not_count(tmp_path: Path) -> None:
    begun = 2**33
    """Larger than any other file that is written meanwhile: the limit is for all."""
    path = tmp_path / f"{'a' * 64}.part"
    path.touch()
    os.truncate(path, begun)
    partial = Partials(tmp_path).open(f"sha256:{'a' * 64}")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)

    async def main() -> None:
        resource.setrlimit(resource.RLIMIT_FSIZE, (begun + 1_000, limits[1]))
        try:
            with pytest.raises(OSError, match="File too large"):
                await partial.write(b"a" * 2_000)
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        await partial.write(b"b")

    asyncio.run(main())
    partial.close()
    assert path.stat().st_size == partial.written == begun + 1


def test_a_part_that_is_being_written_when_its_stream_breaks_counts(tmp_path: Path) -> None:
    partial = Partials(tmp_path).open(PIN)

    async def main() -> bytes:
        thread = ThreadPoolExecutor(1)
        asyncio.get_running_loop().set_default_executor(thread)
        await partial.write(b"first")
        writing = asyncio.ensure_future(partial.write(b"second"))
        await asyncio.sleep(0)
        thread.submit(int).result()  # the part is on the disk, and the loop does not know yet
        writing.cancel()
        await asyncio.wait([writing])
        return await partial.digest()

    digest = asyncio.run(main())
    partial.close()
    kept = b"firstsecond"
    assert (partial.path.read_bytes(), partial.written, digest) == (kept, len(kept), sha256(kept))


def test_an_image_that_a_release_may_be_about_to_use_is_needed_again(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        ledger = bench.images._ledger
        ledger.brought(PIN, "app:v1", Millis(0))
        await bench.images.answer(pb.AskImage(image="app:v1"))
        assert ledger.images[PIN].needed_at > 0

    with_bench(tmp_path, story, FakeImages(app=ARCHIVE))


@pytest.mark.parametrize(("brought_as", "is_moved"), [("app:v1", True), ("other:v1", False)])
def test_a_name_returns_to_a_former_image_that_is_deployed_again(
    tmp_path: Path, brought_as: str, *, is_moved: bool
) -> None:
    store = FakeImages(app=ARCHIVE)
    withdrawn = store.add("app:v1", b"a later build")

    async def story(bench: Bench) -> None:
        bench.images._ledger.brought(PIN, brought_as, Millis(0))
        await bench.images.answer(pb.AskImage(pin=PIN))
        assert store.names == {"app:v1": withdrawn}
        await bench.images.answer(pb.AskImage(pin=PIN, image="app:v1"))
        assert store.names == {"app:v1": PIN if is_moved else withdrawn}

    with_bench(tmp_path, story, store)


@pytest.mark.parametrize("brought_as", ["app:v1", "other:v1", ""])
def test_a_node_says_whether_it_received_an_image_under_that_name(
    tmp_path: Path, brought_as: str
) -> None:
    async def story(bench: Bench) -> None:
        if brought_as:
            bench.images._ledger.brought(PIN, brought_as, Millis(0))
        await bench.images.answer(pb.AskImage(image="app:v1"))
        found = pb.ImageFound(pin=PIN, platform="linux/amd64", received=brought_as == "app:v1")
        assert [each.image_found for each in bench.images.questions()] == [found]

    with_bench(tmp_path, story, FakeImages(app=ARCHIVE))


class Confused(FakeImages):
    """Its engine answers in words that nobody knows."""

    async def load(self, archive: AsyncIterator[bytes]) -> None:
        await super().load(archive)
        raise ValueError("this is no JSON")


def test_an_engine_that_answers_in_unknown_words_costs_the_agent_no_more_than_the_image(
    tmp_path: Path,
) -> None:
    async def story(bench: Bench) -> None:
        exchange = bench.stream()
        for part in (ABOUT, head(), chunk(ARCHIVE), end(), None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        assert words(exchange)[-1].error == "unexpected error in the agent: this is no JSON"

    with_bench(tmp_path, story, Confused())


@pytest.mark.parametrize(
    ("question", "reserved"),
    [
        pytest.param(pb.AskImage(pin=PIN, image="app:v1"), {"app:v1": PIN}, id="deployed"),
        pytest.param(pb.AskImage(image="app:v1"), {"app:v1": PIN}, id="looked up"),
        pytest.param(pb.AskImage(pin=PIN), {}, id="wanted by another node"),
        pytest.param(pb.AskImage(image="app:v2"), {}, id="missing"),
    ],
)
def test_the_image_of_a_release_is_reserved_before_its_first_task(
    tmp_path: Path, question: pb.AskImage, reserved: dict[str, str]
) -> None:
    async def story(bench: Bench) -> None:
        await bench.images.answer(question)
        assert bench.store.reserved == reserved

    with_bench(tmp_path, story, FakeImages(app=ARCHIVE))


def test_a_received_image_is_reserved_before_its_first_task(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        exchange = bench.stream()
        for part in (ABOUT, head(), chunk(ARCHIVE), end(), None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        await bench.transfers_end()
        assert bench.store.reserved == {"app:v1": PIN}

    with_bench(tmp_path, story)


def test_an_image_is_recorded_if_its_task_ends_during_the_pull(tmp_path: Path) -> None:
    pin, has_begun = f"app@{PIN}", asyncio.Event()

    class Slow(FakeImages):
        async def pull(self, *_: object) -> None:
            has_begun.set()
            await asyncio.Event().wait()

    async def story(bench: Bench) -> None:
        waiting = asyncio.ensure_future(bench.have(pinned(pin)))
        await bench.asked()
        bench.images.take(pb.ServerMessage(login=pb.Login(task=1, host="docker.io")))
        await has_begun.wait()
        waiting.cancel()
        await asyncio.wait([waiting])
        assert [*bench.images._ledger.images] == [pin]

    with_bench(tmp_path, story, Slow())


def test_a_build_on_this_machine_is_recorded_without_the_name_of_its_user(tmp_path: Path) -> None:
    store = FakeImages()
    store.add("app:v1", ARCHIVE)

    async def story(bench: Bench) -> None:
        await bench.have(pinned())
        assert [one.name for one in bench.images._ledger.images.values()] == [received_name(PIN)]

    with_bench(tmp_path, story, store)


def test_a_pull_without_room_starts_the_cleanup(tmp_path: Path) -> None:
    class Full(FakeImages):
        async def pull(self, *_: object) -> None:
            raise without_room(RuntimeFailure("no space left on device"))

    async def story(bench: Bench) -> None:
        fetch = {"image": "app:v2", "environment": "default"}
        await bench.images.answer(pb.AskImage(pin=f"app@{PIN}", fetch=fetch))
        assert bench.images._cleanup._needs_room.is_set()

    with_bench(tmp_path, story, Full())


def test_a_task_whose_pull_lacks_room_gets_a_spare_image_removed(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("agent.image_cleanup.LOOK_AGAIN_SECONDS", 0)
    monkeypatch.setattr("agent.image_cleanup._free_share", lambda _: 0.2)

    class Full(FakeImages):
        async def pull(self, *_: object) -> None:
            raise without_room(RuntimeFailure("no space left on device", temporary=True))

    async def story(bench: Bench) -> None:
        old = bench.store.add("app:v0", b"old")
        bench.images._ledger.brought(old, "app:v0", Millis(0))
        waiting = asyncio.ensure_future(bench.have(pinned(f"app@{PIN}")))
        await bench.asked()
        bench.images.take(pb.ServerMessage(login=pb.Login(task=1, host="docker.io")))
        with pytest.raises(RuntimeFailure, match="no space"):
            await waiting
        for _ in ("unneeded", "spare"):
            assert await bench.asked() == [pb.AgentMessage(held_images={"pins": [old]})]
            bench.images.take(pb.ServerMessage(unneeded_images={"spare": [old]}))
        await until(lambda: not bench.store.archives)

    with_bench(tmp_path, story, Full())


@pytest.mark.parametrize(("is_shared", "wanted_mib"), [(True, [260]), (False, [])])
def test_only_a_full_disk_of_the_engine_starts_the_cleanup(
    tmp_path, monkeypatch, is_shared, wanted_mib
) -> None:
    wanted = []
    monkeypatch.setattr(Partials, "free_bytes", lambda *_: 200 << 20)
    monkeypatch.setattr(Partials, "are_on_the_disk_of", lambda *_: is_shared)

    async def story(bench: Bench) -> None:
        monkeypatch.setattr(bench.images._cleanup, "make_room", wanted.append)
        exchange = bench.stream()
        for part in (ABOUT, head(), None):
            exchange.said.put_nowait(part)
        await bench.receive(exchange)
        await bench.transfers_end()

    with_bench(tmp_path, story)
    assert [one >> 20 for one in wanted] == wanted_mib


def test_an_image_that_the_manifest_names_by_its_id_stays_the_users(tmp_path: Path) -> None:
    store = FakeImages()
    store.add(PIN, ARCHIVE)

    async def story(bench: Bench) -> None:
        await bench.have(pinned(image=PIN))
        assert bench.images._ledger.images == {}

    with_bench(tmp_path, story, store)
