"""A recovered server keeps running beside its former majority, and reports it."""

from pathlib import Path

import pytest

from tests.cluster.harness import Cluster, a_cluster, free_port, patiently
from tests.cluster.test_backup import recovered

pytestmark = [pytest.mark.slow]


async def store(cluster: Cluster, name: str, *servers: str) -> None:
    async with cluster.client(*servers) as client:

        async def stored() -> bool:
            await client.set_secret("default", name, name.encode())
            return True

        await patiently(stored)


async def test_a_former_majority_that_has_changed_its_members_is_reported(tmp_path: Path) -> None:
    """It does not believe that it was removed: its own change of the members is the later one."""
    with a_cluster(tmp_path) as cluster:
        await store(cluster, "before")
        await cluster.digests_agree()
        cluster.kill("s1")
        for number in range(10):
            await store(cluster, f"theirs{number}", "s2", "s3")
        async with cluster.client("s2", "s3") as client:
            await client.add_server("s4", *(f"127.0.0.1:{free_port()}" for _ in range(2)))
        cluster.kill("s2", "s3")
        recovered(cluster, "s1")
        cluster.start("s1")
        await store(cluster, "own", "s1")

        cluster.start("s2", "s3")
        await store(cluster, "later", "s2", "s3")

        cluster.names = ("s1",)

        async def is_reported() -> bool:
            return "knows it with another data folder" in (await cluster.orbctl("status"))[1]

        await patiently(is_reported)
        listed = (await cluster.orbctl("secret", "ls"))[1].splitlines()[1:]
        assert [line.split()[1] for line in listed] == ["before", "own"]
