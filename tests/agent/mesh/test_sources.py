"""The rules that replace the addresses of callers."""

from ipaddress import IPv4Network

from agent.mesh.sources import changing_sources
from tests.agent.mesh.builders import a_peer, a_plan


def test_silent_peers_that_lack_the_same_blocks_share_a_rule() -> None:
    newer = (IPv4Network("10.234.1.64/26"), IPv4Network("10.234.1.128/25"))
    silent = [a_peer(number, unknown_blocks=newer) for number in (2, 3)]
    plan = a_plan(1, [*silent, a_peer(4), a_peer(5, kept=1, unknown_blocks=newer)])

    assert set(changing_sources(plan)) - set(changing_sources(a_plan(1))) == {
        "ip saddr @own ip daddr { 10.234.5.0/24 } snat to 10.234.1.1",
        (
            "ip saddr { 10.234.1.64/26, 10.234.1.128/25 } "
            "ip daddr { 10.234.2.0/24, 10.234.3.0/24 } snat to 10.234.1.1"
        ),
    }
