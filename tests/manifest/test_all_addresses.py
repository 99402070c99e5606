"""Ports whose `host_ip` means all addresses."""

from pathlib import Path

import pytest

from orb.spec import Port, PublishMode
from tests.manifest.loading import loaded

BOTH = """\
services:
  web:
    image: i
    ports:
      - {mode: ingress, host_ip: 0.0.0.0, target: 80, published: "8080", protocol: tcp}
      - {mode: ingress, host_ip: "::", target: 80, published: "8080", protocol: tcp}
"""


def test_a_port_for_ipv4_and_ipv6_as_compose_prints_it_counts_once(tmp_path: Path) -> None:
    found = loaded(tmp_path, BOTH)

    assert found.app.services[0].task.ports == (Port(target=80, published=8080),)


@pytest.mark.parametrize(
    ("address", "mode", "is_warned"),
    [
        ("::", "host", True),
        ("::", "ingress", False),
        ("0.0.0.0", "host", False),  # noqa: S104 - nothing is bound
        ("2001:db8::1", "host", False),
    ],
)
def test_a_port_in_host_mode_that_misses_ipv6_addresses_is_warned_of(
    tmp_path: Path, address: str, mode: str, *, is_warned: bool
) -> None:
    port = f"{{target: 80, published: 8080, host_ip: '{address}', mode: {mode}}}"

    found = loaded(tmp_path, f"services: {{web: {{image: i, ports: [{port}]}}}}")

    warning = (
        "with `mode: host`, `::` means all IPv4 addresses of the node: "
        "clients that use IPv6 may not reach the port"
    )
    assert [each.message for each in found.warnings] == [warning] * is_warned


def test_ports_without_a_published_number_stay_apart(tmp_path: Path) -> None:
    ports = "[{target: 80, host_ip: 0.0.0.0, mode: host}, {target: 80}]"

    found = loaded(tmp_path, f"services: {{web: {{image: i, ports: {ports}}}}}")

    assert found.app.services[0].task.ports == (
        Port(target=80, published=0, mode=PublishMode.HOST),
        Port(target=80, published=0),
    )
