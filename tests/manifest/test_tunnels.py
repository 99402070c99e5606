"""Warnings about VPN clients, whose tunnels have other effects in a cluster than under Compose."""

import pytest

from tests.manifest.loading import warnings_of

CUT_OFF = (
    "compose.yaml:2:3: warning: if vpn sends all traffic through a tunnel or has a kill switch, "
    "app cannot reach other services: they are outside of its subnet\n"
    "  Exempt the cluster's `service-network` and `container-network`, and name the resolver of "
    "the VPN in `dns` (docs/moving.md)."
)
JOINS = "network_mode: 'service:vpn'"


@pytest.mark.parametrize(
    ("vpn", "app", "db", "is_warned"),
    [
        ("cap_add: [NET_ADMIN]", JOINS, "", True),
        ("privileged: true, devices: [/dev/net/tun]", JOINS, "", True),
        ("privileged: true", JOINS, "", False),
        ("cap_add: [NET_ADMIN]", "", "", False),
        ("cap_add: [NET_ADMIN]", JOINS, JOINS, False),
        ("", JOINS, "", False),
    ],
)
def test_a_vpn_client_with_sidecars_gets_a_warning(tmp_path, vpn, app, db, is_warned):
    lines = {"vpn": vpn, "app": app, "db": db}
    text = "".join(f"  {name}: {{image: i, {more}}}\n" for name, more in lines.items())
    assert warnings_of(tmp_path, f"services:\n{text}") == [CUT_OFF] * is_warned


@pytest.mark.parametrize(
    ("vpn", "app", "remedy"),
    [
        ("network_mode: bridge, dns: [192.0.2.1]", "", "Remove `network_mode: bridge`."),
        ("network_mode: bridge", "", ""),
        ("network_mode: 'service:app'", "dns: [192.0.2.1]", "Give app `cap_add: [NET_ADMIN]` too."),
        ("network_mode: 'service:app'", "dns: [192.0.2.1], cap_add: [NET_ADMIN]", ""),
        ("network_mode: 'service:app'", "", ""),
    ],
)
def test_lookups_that_bypass_a_tunnel_get_a_warning(tmp_path, vpn, app, remedy):
    text = (
        f"services:\n  vpn: {{{vpn}, image: i, cap_add: [NET_ADMIN]}}\n  app: {{image: i, {app}}}\n"
    )
    said = "if vpn has a tunnel, lookups do not use it to reach the `dns` servers"
    found = [one.partition(": warning: ")[2] for one in warnings_of(tmp_path, text)]
    assert found == [f"{said}\n  {remedy}"] * bool(remedy)
