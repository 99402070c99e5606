"""The ports that the proxy leaves to servers."""

import asyncio
import socket
import threading
from pathlib import Path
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
    servers = ServerPorts([Address(host, 7400)], config=__file__)
    with pytest.raises(TimeoutError):
        asyncio.run(servers.run(cast("Any", Once())))

    wanted = [Place(ip, port) for ip in ("127.0.0.1", "192.0.2.1") for port in range(7399, 7403)]
    assert servers.refused(wanted) == {Place("127.0.0.1", 7400): WHY, Place("127.0.0.1", 7401): WHY}


def test_a_service_may_be_the_balancer_in_front_of_servers() -> None:
    servers = ServerPorts([Address("192.0.2.1", 443)], config=__file__)

    assert servers.refused([Place("192.0.2.1", port) for port in (443, 7400)]) == {}


def test_the_usual_ports_are_left_only_where_a_server_is_installed(tmp_path: Path) -> None:
    config, place = tmp_path / "server.toml", Place("192.0.2.1", 7400)
    servers = ServerPorts([Address("192.0.2.1", 7400)], config=str(config))

    assert servers.refused([place]) == {}
    config.touch()
    assert servers.refused([place]) == {place: WHY}


def test_the_agent_ends_while_a_lookup_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    asked, ended, answered = threading.Event(), threading.Event(), threading.Event()

    def look_up(*_: object, flags: int, **__: object) -> None:
        if not flags:
            asked.set()
            ended.wait(10)
            answered.set()
        raise socket.gaierror

    async def story() -> None:
        servers = ServerPorts([Address("s1.example", 7400)], config=__file__)
        async with asyncio.TaskGroup() as group:
            running = group.create_task(servers.run(cast("Any", Once())))
            assert await asyncio.to_thread(asked.wait, 10)
            running.cancel()

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    asyncio.run(story())
    assert not answered.is_set()
    ended.set()
