"""A withdrawn certificate is refused by servers that have not applied their log yet."""

import asyncio

import pytest

from cli.client import Client
from cli.contexts import Context
from cli.queries import Query
from orb.errors import Denied, Unavailable
from orb.tls import Identity
from tests.cluster.harness import a_cluster, patiently

pytestmark = [pytest.mark.slow]


def test_a_restarted_server_refuses_a_withdrawn_user_before_it_has_a_majority(tmp_path):
    async def asked_by(cluster, user, server):
        address = f"{cluster.address}:{cluster.ports[server][0]}"
        folder = cluster.folder / "certs" / user
        client = Client(Context(name="test", servers=(address,), certificates=folder))
        try:
            await client.get(Query(kind="services", stale=True))
        except Denied:
            return "denied"
        except Unavailable:
            return None
        finally:
            await client.close()
        return "answered"

    async def story(cluster):
        cluster.authority.issue(Identity("user", "ann"), cluster.folder / "certs" / "ann")
        leader = await cluster.leader()

        async def forgotten():
            async with cluster.client() as client:
                await client.forget_user("user:ann")
            return await asked_by(cluster, "ann", leader) == "denied" or None

        await patiently(forgotten)
        cluster.kill(*cluster.names)
        cluster.start(leader)
        admin = await patiently(lambda: asked_by(cluster, "admin", leader))
        return admin, await asked_by(cluster, "ann", leader)

    with a_cluster(tmp_path) as cluster:
        assert asyncio.run(story(cluster)) == ("answered", "denied")
