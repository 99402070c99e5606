"""The ports that the proxy leaves to servers."""

import asyncio
from typing import Any, cast

import pytest

from agent.network.parts import Place
from agent.network.server_ports import WHY, ServerPorts
from orb.config_kinds import Address


class Once:
    """A clock that ends the first wait."""

    async def sleep(self, seconds: float) -> None:
        raise TimeoutError(seconds)


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_both_usual_ports_of_a_server_are_left_at_its_address_only(host: str) -> None:
    servers = ServerPorts([Address(host, 7400)])
    with pytest.raises(TimeoutError):
        asyncio.run(servers.run(cast("Any", Once())))

    wanted = [Place(ip, port) for ip in ("127.0.0.1", "192.0.2.1") for port in range(7399, 7403)]
    assert servers.refused(wanted) == {Place("127.0.0.1", 7400): WHY, Place("127.0.0.1", 7401): WHY}
