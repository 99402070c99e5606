"""Agents find another leader if theirs still runs, but cannot serve them."""

import os
import re
import resource
import socket
from contextlib import ExitStack

import pytest

from orb.tls import Credentials
from tests.cluster.harness import a_cluster, patiently
from tests.cluster.test_workloads import nodes_ready

pytestmark = pytest.mark.slow

FILES_MAX = 100


async def server_of(cluster, node):
    """The server of the agent's last session; empty before the first."""
    names = {f"server=127.0.0.1:{ports[0]}": name for name, ports in cluster.ports.items()}
    lines = [line for line in cluster.log(node).splitlines() if "in session" in line]
    return next(names[word] for word in lines[-1].split() if word in names) if lines else ""


async def has_left(cluster, node, server):
    return await server_of(cluster, node) not in {"", server}


@pytest.mark.long
async def test_an_agent_leaves_a_leader_whose_event_loop_hangs(tmp_path):
    with a_cluster(tmp_path) as cluster:
        cluster.start_agent("n1", "--runtime=process")
        await patiently(lambda: server_of(cluster, "n1"))
        await cluster.digests_agree()
        first = await cluster.leader()
        path = Credentials.in_directory(cluster.folder / "certs" / first).certificate
        os.mkfifo(path.with_name("pipe"))  # it hangs like a file on a dead file server
        path.with_name("pipe").replace(path)

        await patiently(lambda: has_left(cluster, "n1", first))

        async with cluster.client() as client:
            await nodes_ready(client, 1)
        assert cluster.processes[first].poll() is None


async def test_an_agent_connects_although_the_leader_has_no_free_descriptor(tmp_path):
    with a_cluster(tmp_path) as cluster, ExitStack() as held:
        first = await cluster.leader()
        await cluster.digests_agree()
        limits = (FILES_MAX, FILES_MAX)
        resource.prlimit(cluster.processes[first].pid, resource.RLIMIT_NOFILE, limits)
        for _ in range(FILES_MAX):
            held.enter_context(socket.create_connection(("127.0.0.1", cluster.ports[first][0])))

        cluster.start_agent("n1", "--runtime=process")

        await patiently(lambda: has_left(cluster, "n1", first))
        held.close()
        assert await cluster.digests_agree()


@pytest.mark.long
async def test_a_follower_takes_over_from_a_leader_that_listens_elsewhere(tmp_path):
    async def follower():
        roles = {
            name: re.findall("server: (.*) term=", cluster.log(name)) for name in cluster.names
        }
        return next((name for name, said in roles.items() if "follows" in "".join(said[-1:])), "")

    async def is_served_by(name):
        return await server_of(cluster, "n1") == name

    with a_cluster(tmp_path) as cluster:
        cluster.start_agent("n1", "--runtime=process")
        async with cluster.client() as client:
            await nodes_ready(client, 1)
        cluster.kill(*cluster.names, "n1")
        for log in tmp_path.glob("*.log"):
            log.write_text("")
        cluster.start(host="127.0.0.2")
        reachable = await patiently(follower)
        cluster.kill(reachable)
        cluster.start(reachable)

        cluster.start_agent("n1")

        await patiently(lambda: is_served_by(reachable))
