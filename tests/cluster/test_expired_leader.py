"""The cluster stays usable when only the certificate of its leader expires."""

import asyncio

import pytest

from orb.tls import Identity
from tests.cluster.harness import a_cluster, patiently
from tests.cluster.test_workloads import nodes_ready

pytestmark = pytest.mark.slow

VALID_S = 20
"""A server must find the certificate before it ends, and looks every ten seconds."""


def test_another_server_leads_and_new_agents_connect(tmp_path, monkeypatch):
    async def story(cluster):
        cluster.start_agent("n1", "--runtime=process")
        async with cluster.client() as client:
            await nodes_ready(client, 1)
        first = await cluster.leader()
        with monkeypatch.context() as patch:
            patch.setattr("orb.tls.LEAF_DAYS", VALID_S / 86_400)
            folder = tmp_path / "certs" / first
            cluster.authority.issue(Identity("server", first), folder, [cluster.address])

        async def is_replaced():
            return await cluster.leader() != first

        await patiently(is_replaced, 4 * VALID_S)
        cluster.start_agent("n2", "--runtime=process")
        async with cluster.client() as client:
            await nodes_ready(client, 2)

    with a_cluster(tmp_path) as cluster:
        asyncio.run(story(cluster))
