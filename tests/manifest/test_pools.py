"""An override file changes the address pools of a network."""

from pathlib import Path

import pytest

from orb.manifest import load

HEAD = "services: {web: {image: i}}\nnetworks: {default: {enable_ipv6: true, ipam: {config: "
BASE = "[{subnet: '${NET:-10.1.0.0/16}', gateway: 10.1.0.9, aux_addresses: {a: 10.1.0.2}}]"
SAME = "subnet: 10.1.0.0/16"
KEPT = ("10.1.0.0/16", "10.1.0.9", ["a"])


@pytest.mark.parametrize(
    ("over", "wanted"),
    [
        ("[{subnet: '${NET:-10.2.0.0/16}'}]", [("10.2.0.0/16", "", [])]),
        ("[{subnet: 'fd00::/64'}]", [KEPT, ("fd00::/64", "", [])]),
        (f"[{{{SAME}, ip_range: 10.1.5.0/24}}]", [KEPT]),
        (f"[{{{SAME}, gateway: null}}]", [KEPT]),
        (f"[{{{SAME}, aux_addresses: {{b: 10.1.0.3}}}}]", [(*KEPT[:2], ["a", "b"])]),
        (f"[{{{SAME}, gateway: !reset null}}]", [("10.1.0.0/16", "", ["a"])]),
        (f"[!override {{{SAME}}}]", [("10.1.0.0/16", "", [])]),
        ("[!reset {subnet: 10.2.0.0/16}]", [KEPT]),
        ("[]", [KEPT]),
    ],
)
def test_another_subnet_replaces_a_pool_and_the_same_one_is_merged(
    tmp_path: Path, over: str, wanted: list
) -> None:
    (tmp_path / "a.yaml").write_text(HEAD + BASE + "}}}\n")
    (tmp_path / "b.yaml").write_text(HEAD + over + "}}}\n")
    app = load([tmp_path / "a.yaml", tmp_path / "b.yaml"], environment={}).app
    (network,) = app.services[0].task.container.networking.networks
    found = [(one.subnet, one.gateway, sorted(one.aux_addresses)) for one in network.ipam.pools]
    assert found == wanted
