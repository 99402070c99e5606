"""Options of a bridge that do not have the effect that they have with Compose."""

from pathlib import Path

import pytest

from tests.manifest.loading import warnings_of

OWN = "ipam: {config: [{subnet: 172.30.0.0/24}]}"


@pytest.mark.parametrize(
    ("option", "more", "start"),
    [
        ("bridge.inhibit_ipv4: 'true'", "", "with `inhibit_ipv4`, containers do not reach"),
        ("bridge.inhibit_ipv4: 'false'", "", ""),
        ("bridge.inhibit_ipv4: 'true', com.docker.network.bridge.name: br0", OWN, ""),
        ("enable_ipv4: 'false'", "", "without IPv4 on this network"),
        ("bridge.gateway_mode_ipv4: isolated", "internal: true", "the gateway mode `isolated`"),
        ("bridge.enable_icc: 0", "", "`enable_icc: false` does not keep"),
        ("bridge.enable_icc: 0", "driver: other", ""),
        ("bridge.gateway_mode_ipv4: routed", "", "`gateway_mode_ipv4: routed` has no effect"),
        ("bridge.gateway_mode_ipv4: routed", OWN, ""),
        ("bridge.gateway_mode_ipv6: routed", "", ""),
        ("bridge.enable_ip_masquerade: false", "", "`enable_ip_masquerade: false` has no effect"),
        ("bridge.enable_ip_masquerade: false", OWN, ""),
        ("bridge.enable_ip_masquerade: false", "internal: true", ""),
    ],
)
def test_they_are_warned_of(tmp_path: Path, option: str, more: str, start: str) -> None:
    network = f"{{driver_opts: {{com.docker.network.{option}}}, {more}}}"
    text = f"services: {{web: {{image: i}}}}\nnetworks: {{default: {network}}}\n"
    assert [start in one for one in warnings_of(tmp_path, text)] == ([True] if start else [])
