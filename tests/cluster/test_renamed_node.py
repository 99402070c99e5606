"""A node is renamed as the manual says, with a real server and agent."""

from pathlib import Path

import pytest

from tests.cluster.harness import a_cluster, patiently
from tests.cluster.test_workloads import nodes_ready

pytestmark = pytest.mark.slow

MANIFEST = """
name: shop
services:
  db:
    image: db
    command: [sh, -c, 'echo start >>$$ORB_VOLUME_DATA/rows; exec sleep 1000']
    volumes: [data:/data]
volumes: {data: {}}
"""


async def test_a_replica_continues_with_its_data_on_the_renamed_node(tmp_path: Path) -> None:
    manifest = tmp_path / "compose.yaml"
    manifest.write_text(MANIFEST)

    async def orbctl(*words: str) -> None:
        code, said = await cluster.orbctl(*words)
        assert code == 0, said

    async def is_renamed() -> bool:
        return (await cluster.orbctl("rename", "n3", "db1", "-y"))[0] == 0

    async def has_started(node: str, times: int) -> bool:
        rows = tmp_path / node / "processes" / "volumes" / "default.shop.data" / "rows"
        return rows.exists() and rows.read_text() == "start\n" * times

    with a_cluster(tmp_path, ("s1",)) as cluster:
        async with cluster.client() as client:
            cluster.start_agent("n3", "--runtime=process", "--proxy=off")
            await nodes_ready(client, 1)
            await orbctl("apply", "-d", "-f", str(manifest))
            await patiently(lambda: has_started("n3", 1))
            await orbctl("scale", "shop.db=0")
            await orbctl("drain", "n3", "-y")
            cluster.leave("n3")
            await patiently(is_renamed)

            (tmp_path / "n3").rename(tmp_path / "db1")  # it keeps its data folder
            cluster.start_agent("db1", "--runtime=process", "--proxy=off")
            await nodes_ready(client, 1)
            await orbctl("uncordon", "db1")
            await orbctl("scale", "-d", "shop.db=1")
            await patiently(lambda: has_started("db1", 2))
            assert [one.name for one in await client.nodes()] == ["db1"]
