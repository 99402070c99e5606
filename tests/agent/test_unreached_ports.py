"""A port counts only if a program listens where the connections to its service arrive."""

import socket
from contextlib import ExitStack

import pytest

from agent.runtime.containers import listeners
from agent.runtime.containers.listeners import Listener, listeners_in
from agent.runtime.containers.unreached_ports import why_unreached
from orb.work import BoundPort
from tests.agent.test_openings import INSPECTED, FakeKernel, a_running, openings

ANY = "0.0.0.0"  # noqa: S104 - nothing is bound
REMEDY = f"let it listen on {ANY}"


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="this machine has no IPv6")
@pytest.mark.parametrize("sockets", ["dual stack", "IPv6", "one of each"])
def test_the_kernel_tells_whether_a_socket_of_ipv6_takes_ipv4_too(sockets):
    with ExitStack() as stack:
        both = sockets == "dual stack"
        door = socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=both)
        port = stack.enter_context(door).getsockname()[1]
        asked = stack.enter_context(listeners._socket())
        found = list(listeners_in(b"".join(listeners._ask(asked, socket.AF_INET6))))
    found += [Listener(1, port, bytes(4), is_only_ipv6=False)] * (sockets == "one of each")
    why = f"it listens on [::]:{port} only, but connections arrive over IPv4: {REMEDY}"
    assert why_unreached(found, port, ()) == (why if sockets == "IPv6" else "")


class Kernel(FakeKernel):
    def __init__(self, *sockets):
        super().__init__()
        self.sockets = sockets

    def listeners(self, _pid, _container):
        return self.sockets


async def closed():
    return False, "closed"


async def test_a_high_port_that_opens_during_the_probe_is_judged_too():
    kernel = Kernel()
    here = openings("127.0.0.1", kernel)
    here.look(INSPECTED, a_running())

    async def opens():
        kernel.sockets = [Listener(1, 50_051, bytes(16), is_only_ipv6=True)]
        return True, ""

    why = f"it listens on [::]:50051 only, but connections arrive over IPv4: {REMEDY}"
    assert await here.answer_at("c0ffee", 50_051, opens) == (False, why)


NETWORKS = {
    "a-first": {"IPAddress": "172.18.0.2"},
    "default-route": {"IPAddress": "172.19.0.2", "Gateway": "172.19.0.1"},
    "direct": {"IPAddress": "172.20.0.2", "Gateway": "172.20.0.1"},
    "fixed": {"IPAddress": "172.21.0.2", "IPAMConfig": {"IPv4Address": "172.21.0.2"}},
    "other": {"IPAddress": "172.22.0.2", "Gateway": "172.22.0.1", "IPAMConfig": None},
}


@pytest.mark.parametrize("network", [None, *NETWORKS])
async def test_only_an_address_that_nothing_leads_to_does_not_count(network):
    address = NETWORKS[network]["IPAddress"] if network else ANY
    here = openings(
        "127.0.0.1", Kernel(Listener(1, 8000, socket.inet_aton(address), is_only_ipv6=False))
    )
    port = BoundPort(container=8000, host=40_000, address="127.0.0.1", direct="172.20.0.2")
    here.look({**INSPECTED, "NetworkSettings": {"Networks": NETWORKS}}, a_running(port))
    why = f"it listens on {address}:8000 only, but connections arrive on another network: {REMEDY}"
    answer = (False, why) if network == "other" else (True, "")
    assert [await here.answer_at("c0ffee", at, closed) for at in (8000, 9)] == [
        answer,
        (False, "closed"),
    ]
