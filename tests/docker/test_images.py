"""Images that are in no registry, between real engines: built here, run everywhere, the same."""

import asyncio
import re
import secrets
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import docker
import pytest

from agent.runtime.containers.images import CONTAINERD
from cli.client import Client
from orb.tls import cluster_mark
from tests.cluster.harness import SERVERS, Cluster, a_cluster, patiently
from tests.docker.commands import run_in
from tests.docker.conftest import IMAGE
from tests.docker.engines import HOST, Engine, an_engine, limited_answers

pytestmark = [pytest.mark.docker, pytest.mark.slow]

LARGE_BYTES = 20_000_000
"""More than what is on its way between two nodes at one time."""


@dataclass(frozen=True)
class Lab:
    """n1 has the machine's engine, n2 one of its own."""

    folder: Path
    cluster: Cluster
    client: Client
    here: docker.DockerClient
    there: Engine
    name: str
    """Of the app and of its images: nobody else has it."""
    tag: str = "v1"

    @property
    def image(self) -> str:
        return f"{self.name}:{self.tag}"

    def compose(self, text: str) -> Path:
        path = self.folder / "compose.yaml"
        path.write_text(f"name: {self.name}\n{text}")
        return path

    def build(self, size: int = 0) -> str:
        """An image of that name with so many random bytes; its identity."""
        context = self.folder / "image"
        context.mkdir(exist_ok=True)
        (context / "blob").write_bytes(secrets.token_bytes(size + 16))
        (context / "Dockerfile").write_text(f"FROM {IMAGE}\nCOPY blob /blob\n")
        image, _ = self.here.images.build(path=str(context), tag=self.image, rm=True)
        return str(image.id)

    async def apply(self, path: Path, *options: str) -> str:
        code, said = await self.cluster.orbctl("apply", "-f", str(path), *options)
        assert code == 0, said
        return said


SERVICE = """
services:
  web:
    image: {image}
    command: [sleep, "1000"]
    healthcheck: {{disable: true}}
    stop_grace_period: 0s
    deploy: {{mode: global, update_config: {{monitor: 0s, parallelism: 0}}}}
"""


@pytest.fixture
def there() -> Iterator[Engine]:
    with an_engine() as engine:
        yield engine


@asynccontextmanager
async def lab(
    folder: Path,
    here: docker.DockerClient,
    there: Engine,
    host: str = HOST,
    servers: tuple[str, ...] = ("s1",),
) -> AsyncIterator[Lab]:
    """n1 reaches the machine's engine at *host*."""
    name = f"orb-test-{secrets.token_hex(4)}"
    with a_cluster(folder, servers) as cluster:
        cluster.start_agent("n1", "--runtime=docker", "--proxy=off", f"--docker-host={host}")
        cluster.start_agent("n2", "--runtime=docker", "--proxy=off", f"--docker-host={there.host}")
        try:
            async with cluster.client() as client:
                await patiently(lambda: both_ready(client))
                yield Lab(folder, cluster, client, here, there, name)
        finally:
            cluster.close()
            clean(here, cluster_mark(folder / "certs" / "admin" / "ca.pem"), name)


async def both_ready(client: Client) -> bool:
    return [view.state for view in await client.nodes()] == ["ready", "ready"]


def clean(here: docker.DockerClient, mark: str, name: str) -> None:
    ours = {"label": f"orb.cluster={mark}"}
    for container in here.api.containers(all=True, filters=ours):
        here.api.remove_container(container["Id"], force=True, v=True)
    for network in here.networks.list(filters=ours):
        network.remove()
    for image in here.images.list(name):
        here.images.remove(image.id, force=True)


@pytest.mark.long
async def test_what_is_built_here_runs_the_same_everywhere(
    tmp_path: Path, engine: docker.DockerClient, there: Engine
) -> None:
    """Releases of one app, on one cluster. The last part costs it a node."""
    async with lab(tmp_path, engine, there) as made:
        await a_change_is_a_release(made)
        await building_and_bringing_is_one_command(replace(made, tag="v2"))
        await an_image_that_no_node_has_any_more_fails_its_task(replace(made, tag="v3"))


async def a_change_is_a_release(made: Lab) -> None:
    there = made.there
    path = made.compose(SERVICE.format(image=made.image))
    code, said = await made.cluster.orbctl("apply", "-f", str(path))
    assert code == 1
    assert f"compose.yaml:5:5: the image {made.image} of web is not available" in said

    first = made.build()
    assert "web: added" in await made.apply(path)
    assert there.running() == [first]
    assert "nothing has changed" in await made.apply(path)

    second = made.build()
    said = await made.apply(path)
    assert f"web: image {made.image} {first[:19]} -> {second[:19]}" in said
    await patiently(lambda: running(there, [second]))
    assert there.client.images.get(made.image).id == second

    there.client.images.prune()
    assert there.has(first), "an undo needs it"

    sent = [
        int(each) for each in re.findall(r"was received .* bytes=(\d+)", made.cluster.log("n2"))
    ]
    needs_all = CONTAINERD in str(there.client.info()["DriverStatus"])
    assert (sent[0] > 1_000_000, sent[1] < 100_000) == (True, not needs_all), "only what is new"

    made.build()  # the tag moves on, and the release does not
    there.client.containers.list()[0].kill()
    await patiently(lambda: running(there, [second]))


async def running(engine: Engine, wanted: list[str]) -> bool:
    return engine.running() == wanted


async def building_and_bringing_is_one_command(made: Lab) -> None:
    there = made.there
    folder = made.folder / "web"
    folder.mkdir()
    (folder / "Dockerfile").write_text(f"FROM {IMAGE}\nARG WORD\nRUN echo $WORD >/word\n")
    service = SERVICE.format(image=made.image)
    path = made.compose(f"{service}    build: {{context: web, args: {{WORD: hello}}}}\n")
    code, said = await made.cluster.orbctl("apply", "-f", str(path))
    assert (code, "add `--build` to your `apply` to build it" in said) == (1, True)
    await made.apply(path, "--build")
    identity = str(made.here.images.get(made.image).id)
    await patiently(lambda: running(there, [identity]))
    (container,) = there.client.containers.list()
    assert run_in(container, "cat", "/word").output == b"hello\n"
    assert "nothing has changed" in await made.apply(path, "--build")


async def an_image_that_no_node_has_any_more_fails_its_task(made: Lab) -> None:
    """The error has the name of the image."""
    identity = made.build()
    path = made.compose(SERVICE.format(image=made.image).replace("mode: global, ", ""))
    await made.apply(path)
    made.cluster.kill("n1")
    for one in (made.here, made.there.client):
        for container in one.containers.list(filters={"ancestor": identity}):
            container.remove(force=True)
        with_tags = [image for image in one.images.list(made.name) if image.id == identity]
        for image in with_tags:
            one.images.remove(image.id, force=True)

    async def says_why() -> bool:
        _, said = await made.cluster.orbctl("events")
        return f"the image {made.image} ({identity[:19]}) is not on this node" in said

    assert await patiently(says_why)


@pytest.mark.long
async def test_a_transfer_goes_on_where_it_broke_also_through_another_leader(
    tmp_path: Path, engine: docker.DockerClient, there: Engine
) -> None:
    goes_on = asyncio.Event()
    async with (
        limited_answers(there.folder, LARGE_BYTES // 2, goes_on) as host,
        lab(tmp_path, engine, there, host, SERVERS) as made,
    ):
        identity = await asyncio.to_thread(made.build, LARGE_BYTES)
        path = made.compose(SERVICE.format(image=made.image))
        partial = tmp_path / "n2" / "images" / f"{identity.partition(':')[2]}.part"
        async with asyncio.TaskGroup() as group:
            applying = group.create_task(made.apply(path, "--timeout", "120"))
            await patiently(lambda: has_bytes(partial, LARGE_BYTES // 10))
            made.cluster.kill(await made.cluster.leader())
            goes_on.set()
        assert "done:" in applying.result()
        await patiently(lambda: running(there, [identity]))
        assert not await has_bytes(partial, 0)
        resumed = [line for line in made.cluster.log("n2").splitlines() if "was received" in line]
        assert [int(line.partition("resumed=")[2].split()[0]) > 0 for line in resumed] == [True]


async def has_bytes(path: Path, count: int) -> bool:
    return await asyncio.to_thread(lambda: path.exists() and path.stat().st_size >= count)
