"""Servers that know each other by name find a leader while DNS is slow or fails."""

import asyncio
import random

import pytest

from controlplane.raft.log import Role
from controlplane.raft.syncobj import open_log
from orb.concurrency import run_until_first_ends
from orb.server_names import FILE
from tests.agent.test_server_names import Dns
from tests.raft.ledger import Ledger, Machine
from tests.raft.test_transport import until
from tests.sharing import free_ports


@pytest.fixture
def dns(monkeypatch):
    made = Dns(monkeypatch)
    yield made
    made.is_up.set()


def a_log(contexts, folder, name, peers, bind):
    return open_log(
        name=name,
        peers=peers,
        bind=bind,
        directory=folder / name,
        machine=Machine(name, Ledger()),
        server_tls=contexts[name][0],
        client_tls=contexts[name][1],
        rng=random.Random(name),
    )


async def elect(contexts, folder, ports):
    """Run both servers until one leads and both have stored an answer of DNS."""
    peers = {name: f"{name}:{port}" for name, port in ports.items()}
    logs = [a_log(contexts, folder, name, peers, f"127.0.0.1:{at}") for name, at in ports.items()]

    async def leads(log):
        async for status in log.changes():
            if status.role is Role.LEADER:
                await until(lambda: all((folder / name / FILE).exists() for name in ports))
                return

    async with asyncio.timeout(60):
        await run_until_first_ends(*(log.run() for log in logs), *map(leads, logs))
    return {log.status().role for log in logs}


@pytest.mark.parametrize("how", ["fails", "hangs"])
@pytest.mark.parametrize("ips", [("127.0.0.1",), ("127.0.0.2", "127.0.0.1")])
async def test_servers_that_restart_use_the_last_answers(contexts, dns, tmp_path, how, ips):
    ports = dict(zip(("s1", "s2"), free_ports(2), strict=True))
    dns.hosts = dict.fromkeys(ports, ips)
    await elect(contexts, tmp_path, ports)
    dns.break_down(how)

    assert await elect(contexts, tmp_path, ports) == {Role.LEADER, Role.FOLLOWER}
