"""Servers reach each other by IPv4 although they also have IPv6."""

import asyncio
import random
import socket
import ssl

import pytest

from controlplane.raft.links import NEXT_ADDRESS_S, Link
from controlplane.raft.peer_listener import listen
from orb.concurrency import run_until_first_ends
from tests.virtual_time import run


def test_a_silent_address_of_a_name_does_not_hide_the_next_one():
    tried = []

    async def look_up(_host, port, **_):
        ips = ("127.0.0.2", "127.0.0.3")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (ip, port)) for ip in ips]

    async def story():
        async def connect(_socket, place):
            tried.append((place[0], loop.time() - began))
            await asyncio.Event().wait()

        loop = asyncio.get_running_loop()
        loop.getaddrinfo, loop.sock_connect, began = look_up, connect, loop.time()
        link = Link("s1", ["s1:1"], ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), random.Random(1))
        await run_until_first_ends(link.keep(lambda: None), asyncio.sleep(1))

    run(story())
    assert tried == [("127.0.0.2", 0), ("127.0.0.3", pytest.approx(NEXT_ADDRESS_S))]


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="this machine has no IPv6")
async def test_all_ipv6_addresses_include_those_of_ipv4():
    (listener,) = await listen("[::]:0", 1)
    with listener, socket.create_connection(("127.0.0.1", listener.getsockname()[1])):
        accepted, (caller, *_) = await asyncio.get_running_loop().sock_accept(listener)
        accepted.close()
    assert caller == "::ffff:127.0.0.1"
