"""A fixed address belongs to the bridge of one node."""

from pathlib import Path

import pytest

from orb.manifest import load
from tests.manifest.loading import warnings_of

APART = (
    "compose.yaml:2:29: warning: services on other nodes do not reach db at 10.7.0.5\n"
    "  Let them use the name db, or give all services of the network the same constraint, such as "
    "`node.name == n1`."
)
SHARED = (
    "compose.yaml:2:29: warning: all replicas of db have the address 10.7.0.5: a second one on a "
    "node fails to start\n"
    "  Run one replica, or remove the address and use the name of the service."
)
OWN = "ipam: {config: [{subnet: 10.7.0.0/24}]}"
JOINS = "networks: [back]"


def manifest(db: str, web: str, network: str = OWN) -> str:
    return (
        "services:\n"
        f"  db: {{image: i, networks: {{back: {{ipv4_address: 10.7.0.5}}}}, {db}}}\n"
        f"  web: {{image: i, {web}}}\n"
        f"networks: {{back: {{{network}}}}}\n"
    )


def on(constraint: str) -> str:
    return f"deploy: {{placement: {{constraints: [{constraint}]}}}}"


@pytest.mark.parametrize(
    ("db", "web", "expected"),
    [
        ("", JOINS, [APART]),
        (on("node.name == n1"), JOINS, [APART]),
        (on("node.name == n1"), f"{JOINS}, {on('node.name == n2')}", [APART]),
        (on("node.name != n1"), f"{JOINS}, {on('node.name != n1')}", [APART]),
        (on("node.name == n1"), f"{JOINS}, {on('node.hostname==N1')}", []),
        (on("node.name == n1"), f"{JOINS}, {on('node.name in (n1)')}", []),
        (on("'node.name in (n1, n2)'"), f"{JOINS}, {on('node.name == n1')}", [APART]),
        ("scale: 0", JOINS, []),
        ("", f"{JOINS}, scale: 0", []),
        ("x-orb: {autoscale: {min: 1, max: 1, cpu: 50%}}, cpus: 1", JOINS, [APART]),
        ("deploy: {mode: global}", JOINS, []),
        ("pre_start: [{command: migrate}]", "", []),
        ("", "network_mode: 'service:db'", []),
        ("scale: 2", "", [SHARED]),
        ("x-orb: {autoscale: {min: 1, max: 3, cpu: 50%}}, cpus: 1", "", [SHARED]),
        ("deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}", "", []),
    ],
)
def test_an_address_that_may_fail_on_a_cluster_gets_a_warning(
    tmp_path: Path, db: str, web: str, expected: list[str]
) -> None:
    assert warnings_of(tmp_path, manifest(db, web)) == expected


@pytest.mark.parametrize("network", ["external: true", f"driver: macvlan, {OWN}"])
def test_other_networks_may_span_nodes(tmp_path: Path, network: str) -> None:
    assert warnings_of(tmp_path, manifest("", JOINS, network)) == []


@pytest.mark.parametrize(("web", "count"), [(JOINS, 1), ("", 0)])
def test_an_external_network_may_be_a_bridge(tmp_path: Path, web: str, count: int) -> None:
    path = tmp_path / "compose.yaml"
    path.write_text(manifest("", web, "external: true"))
    said = "if the network back is a bridge, services on other nodes do not reach db at 10.7.0.5"
    notes = [one.message for one in load([path], environment={}).notes]
    assert [one for one in notes if "10.7.0.5" in one] == [said] * count


def test_on_the_only_node_all_services_reach_the_address(tmp_path: Path) -> None:
    path = tmp_path / "compose.yaml"
    path.write_text(manifest("", JOINS))
    assert load([path], environment={}, here=True).warnings == ()


LAN = f"driver: macvlan, driver_opts: {{parent: eth0}}, {OWN}"
ON_THE_LAN = (
    "compose.yaml:2:29: warning: all replicas of db have the address 10.7.0.5: those on different "
    "nodes disturb each other on the LAN\n"
    "  Run one replica, or use an external network that has another `--ip-range` on each node."
)
CHOSEN_TWICE = (
    "compose.yaml:4:12: warning: containers on different nodes may get the same address in the "
    "network back: each node assigns them by itself\n"
    "  Give each an `ipv4_address`, keep them on one node, or use an external network that has "
    "another `--ip-range` on each node."
)


@pytest.mark.parametrize(
    ("db", "web", "expected"),
    [
        ("", JOINS, []),
        ("deploy: {mode: global}", "", [ON_THE_LAN]),
        ("deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}", "", [ON_THE_LAN]),
        ("deploy: {mode: global, placement: {constraints: [node.name == n1]}}", "", []),
        (f"scale: 2, {on('node.name == n1')}", "", [SHARED]),
        ("", f"{JOINS}, scale: 2", [CHOSEN_TWICE]),
        ("", f"{JOINS}, deploy: {{mode: global}}", [CHOSEN_TWICE]),
        ("", f"{JOINS}, scale: 2, {on('node.name == n1')}", []),
        ("", f"{JOINS}, pre_start: [{{command: migrate}}]", []),
    ],
)
def test_an_address_that_two_nodes_may_use_on_their_lan_gets_a_warning(
    tmp_path: Path, db: str, web: str, expected: list[str]
) -> None:
    assert warnings_of(tmp_path, manifest(db, web, LAN)) == expected


def test_two_services_without_addresses_on_a_lan_get_one_warning(tmp_path: Path) -> None:
    text = manifest("", JOINS, LAN).replace("ipv4_address: 10.7.0.5", "")
    assert warnings_of(tmp_path, text) == [CHOSEN_TWICE]


@pytest.mark.parametrize(
    ("web", "is_warned"),
    [
        (f"{JOINS}, ports: ['80:80']", True),
        (f"{JOINS}, x-orb: {{ingress: {{host: a.example, port: 80}}}}", True),
        (f"{JOINS}, expose: [80]", False),
        ("networks: [back, default], ports: ['80:80']", False),
    ],
)
def test_ports_of_a_service_that_is_only_on_a_lan_get_a_warning(
    tmp_path: Path, web: str, *, is_warned: bool
) -> None:
    warning = (
        "compose.yaml:3:19: warning: published ports and `ingress` do not reach web: it has only "
        "`macvlan` or `ipvlan` networks\n"
        "  Add the network `default`, or let clients use its address on the LAN."
    )
    assert warnings_of(tmp_path, manifest("", web, LAN)) == [warning] * is_warned


@pytest.mark.parametrize(("web", "is_told"), [(JOINS, True), ("", False)])
def test_calls_by_name_are_said_to_come_from_the_gateway(tmp_path: Path, web, is_told) -> None:
    (path := tmp_path / "compose.yaml").write_text(manifest("", web))
    told = [one.remedy for one in load([path], environment={}).notes if one.place.line == 4]
    assert (
        told == ["For an allow list, call a fixed address or a replica, such as 1.web."] * is_told
    )


@pytest.mark.parametrize(
    ("web", "is_warned"),
    [
        (f"{JOINS}, ports: ['80:80', '81:81']", True),
        (f"{JOINS}, ports: ['80']", True),
        (f"{JOINS}, ports: ['127.0.0.1:80:80']", False),
        (f"{JOINS}, expose: [80]", False),
        ("networks: [back, default], ports: ['80:80']", False),
        ("ports: ['80:80']", False),
    ],
)
def test_ports_that_compose_keeps_closed_get_a_warning(tmp_path: Path, web, is_warned) -> None:
    text = f"services:\n  web: {{image: i, {web}}}\nnetworks: {{back: {{internal: true}}}}\n"
    warning = (
        "compose.yaml:2:45: warning: other machines can reach the `ports` of web: Compose keeps "
        "them closed, because it has only `internal` networks\n"
        "  Remove `ports`, or add a network that is not `internal`."
    )
    assert warnings_of(tmp_path, text) == [warning] * is_warned
