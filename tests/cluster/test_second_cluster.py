"""A server founds a second cluster by mistake, because its file names only itself."""

import asyncio
import shutil
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from controlplane.main import EXIT_NOT_MEMBER
from tests.cluster.harness import PATIENCE_SECONDS, Cluster, a_cluster, an_app, patiently

pytestmark = pytest.mark.slow

CLAIMED = "server s1 has a cluster of its own, but the cluster of s2"


async def grow_and_lose_the_first(cluster: Cluster, *names: str) -> None:
    await cluster.leader()
    for name in names:
        cluster.join(name)
        code, said = await cluster.orbctl("server", "add", f"{name}={cluster.place(name)}")
        assert code == 0, said
    cluster.kill("s1")
    shutil.rmtree(cluster.folder / "s1")


async def problems_of_s1(cluster: Cluster) -> list[str]:
    async with cluster.client("s1") as client:
        return [one for one in (await client.status()).problems if one.startswith(CLAIMED)]


@pytest.mark.parametrize("others", [("s2",), ("s2", "s3")], ids=["no leader", "a leader"])
async def test_its_empty_cluster_ends_at_every_start(
    tmp_path: Path, others: tuple[str, ...]
) -> None:
    with a_cluster(tmp_path, ("s1",)) as cluster:
        await grow_and_lose_the_first(cluster, *others)
        for _ in range(2):
            cluster.kill(*others)  # until s1 leads: before, it would admit them as guests
            cluster.start("s1")
            async with cluster.client("s1") as client:
                await patiently(client.status)
            cluster.start(*others)
            code = await asyncio.to_thread(cluster.processes["s1"].wait, PATIENCE_SECONDS)
            del cluster.processes["s1"]
            assert code == EXIT_NOT_MEMBER, cluster.log("s1")
        assert "orbctl server replace s1 s1=HOST" in cluster.log("s1")


async def test_a_cluster_in_use_continues_and_reports_the_other_one(tmp_path: Path) -> None:
    with a_cluster(tmp_path, ("s1",)) as cluster:
        await grow_and_lose_the_first(cluster, "s2")
        cluster.kill("s2")
        cluster.start("s1")
        async with cluster.client("s1") as client:
            await patiently(client.status)
            await client.apply("default", an_app())

        cluster.start("s2")
        await patiently(lambda: problems_of_s1(cluster))
        assert cluster.terminate("s1") == 0
        cluster.start("s1")
        await patiently(lambda: problems_of_s1(cluster))
        assert cluster.terminate("s1") == 0


async def test_a_new_server_that_was_first_started_without_join_must_empty_its_folder(
    tmp_path: Path,
) -> None:
    """With that folder it would keep the entries of its own cluster in place of the leader's."""
    cluster = Cluster(tmp_path, ("s1", "s2"))
    both = ",".join(f"{name}={cluster.place(name)}" for name in cluster.names)

    def start(name: str, *options: str) -> None:
        cluster._run(
            name, "controlplane", [f"--name={name}", f"--data={tmp_path / name}", *options]
        )

    with closing(cluster):
        for name in cluster.names:
            start(name, f"--servers={name}={cluster.place(name)}")
            async with cluster.client(name) as client:
                await patiently(partial(client.apply, "default", an_app(f"of-{name}")))
        cluster.terminate("s2")
        async with cluster.client("s1") as client:
            await patiently(client.status)
            await client.add_server("s2", *(f"127.0.0.1:{port}" for port in cluster.ports["s2"]))

        start("s2", "--join", f"--servers={both}")

        code = await asyncio.to_thread(cluster.processes["s2"].wait, PATIENCE_SECONDS)
        assert code == EXIT_NOT_MEMBER, cluster.log("s2")
        assert "empty the folder of s2, start it with `join`" in cluster.log("s2")
