"""An image that comes before its release is recorded, and takes no name."""

from pathlib import Path

import pytest

from agent.image_cleanup import ImageLedger
from agent.image_streams import receive_image
from agent.images import RECEIVING_MAX
from agent.registry_answers import RegistryAnswers
from agent.runtime.base import RuntimeFailure, without_room
from orb.clock import SystemClock
from orb.images import Login
from orb.v1 import agent_pb2 as pb
from tests.agent.fake_images import FakeImages
from tests.agent.test_images import ABOUT, ARCHIVE, PIN, Bench, chunk, end, head, pinned, with_bench


def recorded(bench: Bench) -> dict[str, str]:
    return {pin: one.name for pin, one in ImageLedger(bench.partials.folder).images.items()}


def test_a_received_image_takes_its_name_when_a_task_needs_it(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        before, exchange = dict(bench.store.names), bench.stream()
        for part in (ABOUT, head(), chunk(ARCHIVE), end(), None):
            exchange.said.put_nowait(part)
        start = pb.StartReceiveImage(stream=1, pin=PIN, image="app:v1", is_early=True)
        await receive_image(bench.images, exchange, start, SystemClock())
        await bench.transfers_end()
        assert (bench.store.names, bench.store.reserved, recorded(bench)) == (before, {}, {PIN: ""})
        await bench.have(pinned())
        assert (bench.store.names, recorded(bench)) == ({"app:v1": PIN}, {PIN: "app:v1"})

    with_bench(tmp_path, story, FakeImages(app=b"the image that runs"))


def test_only_an_image_that_was_pulled_stays_recorded(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        bench.store.login = Login("me", "hush")
        question = pb.AskImage(pin=f"app@{PIN}", fetch=pb.FetchImage(image="app:v1"))
        await bench.images.answer(question)
        refused = pb.ImageFound(why="authentication required", lack=pb.LACK_PULL_FAILED)
        assert (bench.images.questions()[-1].image_found, recorded(bench)) == (refused, {})

        question.login = bench.store.login.content
        await bench.images.answer(question)
        assert bench.store.pulled == [(f"app:v1@{PIN}", bench.store.login)]
        assert recorded(bench) == {f"app@{PIN}": f"app:v1@{PIN}"}

    with_bench(tmp_path, story)


def test_an_abandoned_transfer_gives_way_to_another_image(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        pins = [f"sha256:{number:064}" for number in range(RECEIVING_MAX)]
        coming = [bench.images.receive(pb.StartReceiveImage(pin=pin)) for pin in pins]
        for one in coming:
            await one.write(b"a part")
        await coming[0].end(6)
        coming[0].leave()  # the engine has yet to unpack it
        with pytest.raises(RuntimeFailure, match="already receives 4 images"):
            bench.images.receive(pb.StartReceiveImage(pin=PIN))

        coming[1].leave()
        coming[2].leave()
        bench.images.receive(pb.StartReceiveImage(pin=PIN))
        await coming[1].over.wait()
        assert [one.failure for one in coming] == ["", "the rest of it is not being sent", "", ""]
        assert bench.partials.size(pins[1]) == 6

    with_bench(tmp_path, story)


def test_a_full_disk_is_no_refusal_of_the_registry() -> None:
    told: list[pb.AgentMessage] = []
    full = without_room(RuntimeFailure("no space left on device", image_missing=True))
    RegistryAnswers(told.append, SystemClock()).heard("default", "registry.test", "", full)
    assert told == []
