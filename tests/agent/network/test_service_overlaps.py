"""Which routes of a machine keep it from answering at the addresses of services."""

from pathlib import Path

from agent.network.used_networks import overlaps

ROUTES = """\
Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
eth0 00000000 010012C6 0003 0 0 0 00000000 0 0 0
tun0 00000000 010013C6 0003 0 0 0 00000080 0 0 0
tun0 00000080 010013C6 0003 0 0 0 00000080 0 0 0
eth1 0000000A 010112C6 0003 0 0 0 000000FF 0 0 0
"""


def test_a_vpn_that_takes_all_traffic_does_not_use_the_network_of_services(tmp_path: Path) -> None:
    routes = tmp_path / "route"
    routes.write_text(ROUTES)

    assert list(overlaps("203.0.113.0/24", routes)) == []
    assert list(overlaps("10.253.254.0/24", routes)) == ["10.0.0.0/8 on eth1"]
