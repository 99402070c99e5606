"""The port of the tunnel, which programs and services may want too."""

from pathlib import Path

import pytest

from agent.mesh.plan import PORT
from agent.mesh.port import AGAIN_SECONDS, Port, PortTaken
from agent.network.parts import Machine, Place
from agent.network.route_ports import Ports
from agent.network.service_firewall import SHIFT
from orb.ids import ServiceKey
from orb.routes import Listen, Route
from tests.test_leader import ManualClock


async def test_a_vpn_gets_its_port_back_after_a_reboot(tmp_path: Path) -> None:
    clock, opened = ManualClock(), list[str]()

    async def taken() -> None:
        raise PortTaken("a VPN has it")

    async def free() -> None:
        opened.append("tunnel")

    with pytest.raises(PortTaken):
        await Port(clock, tmp_path / "mesh").use(taken)
    clock.seconds += 10 * AGAIN_SECONDS
    rebooted = Port(clock, tmp_path / "mesh")
    with pytest.raises(PortTaken, match="a VPN has it"):
        await rebooted.use(free)
    clock.seconds += AGAIN_SECONDS
    await rebooted.use(free)
    await Port(clock, tmp_path / "mesh").use(free)
    assert opened == ["tunnel", "tunnel"]


@pytest.mark.parametrize("target", [PORT, PORT - SHIFT])
@pytest.mark.parametrize(("protocol", "port"), [("udp", 65_535), ("tcp", PORT)])
def test_the_address_of_a_service_leaves_it_to_the_tunnel(
    protocol: str, port: int, target: int
) -> None:
    listens = (Listen(target=target, protocol=protocol, published=PORT + 1),)
    route = Route(service=ServiceKey("default", "vpn", "wg"), place=2, listens=listens)
    machine = Machine(addresses=("192.0.2.1",), network="10.210.0.0/16", shift=SHIFT)
    places = Ports(route, protocol).places(target, machine)
    assert places == [Place("10.210.0.2", port), Place("192.0.2.1", PORT + 1)]
