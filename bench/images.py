"""Copying an image to another engine, compared with `docker save | docker load`.

Repeat with: python -m bench.images [megabytes] [rounds]. Needs a Docker Engine, orb-example:1, and
root for the second engine. Measures the whole image, and the same image with one more small layer
when the second engine has the rest. Both ways take turns, and the ratio of the medians counts.
"""

import asyncio
import secrets
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import docker

from cli import engine
from cli.client import Client
from cli.image_push import bring
from tests.cluster.harness import Cluster, a_cluster, patiently
from tests.docker.engines import Engine, an_engine

HERE = "unix:///var/run/docker.sock"
BASE = "orb-example:1"


def main() -> None:
    megabytes, rounds = (int(word) for word in (*sys.argv[1:], "200", "3")[:2])
    here = docker.DockerClient(base_url=HERE)
    with an_engine() as there, tempfile.TemporaryDirectory(prefix="orb-bench-") as name:
        folder = Path(name)
        large = build(here, folder, BASE, megabytes * 1_000_000)
        larger = build(here, folder, large, 1_000)
        try:
            with a_cluster(folder) as cluster:
                asyncio.run(measure(cluster, there, (large, larger), rounds))
        finally:
            for image in (larger, large):
                here.images.remove(image, force=True)
            here.close()


def build(here: docker.DockerClient, folder: Path, base: str, size: int) -> str:
    name = f"orb-bench-{secrets.token_hex(4)}:1"
    context = folder / "image"
    context.mkdir(exist_ok=True)
    (context / "blob").write_bytes(secrets.token_bytes(size))
    (context / "Dockerfile").write_text(f"FROM {base}\nCOPY blob /blob-{size}\n")
    here.images.build(path=str(context), tag=name, rm=True)
    return name


async def measure(cluster: Cluster, there: Engine, images: tuple[str, str], rounds: int) -> None:
    cluster.start_agent("n1", "--runtime=docker", "--proxy=off")
    cluster.start_agent("n2", "--runtime=docker", "--proxy=off", f"--docker-host={there.host}")
    large, larger = images
    times: dict[str, list[float]] = {}
    async with cluster.client() as client:

        async def ready() -> bool:
            return [view.state for view in await client.nodes()] == ["ready", "ready"]

        await patiently(ready, 60)
        for _ in range(rounds):
            for what, image, below in (("whole", large, ""), ("one layer more", larger, large)):
                for way in ("raw", "ours"):
                    empty(there)
                    if below:
                        raw(below, there)
                    seconds = raw(image, there) if way == "raw" else await ours(client, image)
                    times.setdefault(f"{what}, {way}", []).append(seconds)
    for what in ("whole", "one layer more"):
        beside, took = (statistics.median(times[f"{what}, {way}"]) for way in ("raw", "ours"))
        print(f"{what}: {took:.2f} s beside {beside:.2f} s: {took / beside:.2f} times")
        print(f"    all: {times[f'{what}, ours']} beside {times[f'{what}, raw']}")


def raw(image: str, there: Engine) -> float:
    started = time.monotonic()
    save = subprocess.Popen(["docker", "save", image], stdout=subprocess.PIPE)
    load = ["docker", "--host", there.host, "load", "--quiet"]
    subprocess.run(load, stdin=save.stdout, stdout=subprocess.DEVNULL, check=True)
    assert save.wait() == 0
    return round(time.monotonic() - started, 2)


async def ours(client: Client, image: str) -> float:
    local = engine.image(HERE, image)
    assert local is not None
    started = time.monotonic()
    await bring(client, HERE, image, local)
    return round(time.monotonic() - started, 2)


def empty(there: Engine) -> None:
    for image in there.client.images.list():
        image.remove(force=True)


if __name__ == "__main__":
    main()
