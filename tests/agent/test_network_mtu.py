"""The MTU of a network that is part of the container network."""

import pytest

from agent.runtime.containers.network_settings import settings_of
from agent.runtime.zones import LABEL_ZONE
from orb.container import NetworkSpec

MTU = "com.docker.network.driver.mtu"


def mtu_of(tunnel: int, asked: str = "", *, has_ipv6: bool = False) -> str:
    spec = NetworkSpec(
        name="back",
        labels={LABEL_ZONE: "prod/shop/back"},
        driver_opts={MTU: asked} if asked else {},
        enable_ipv6=has_ipv6,
    )
    settings = settings_of("back", spec, "c", tunnel, "1.41", is_walled=False)
    return str(settings["options"].get(MTU, ""))


def test_a_network_with_ipv6_is_never_too_small_for_it() -> None:
    """One node behind a VPN makes the tunnels of all nodes that small."""
    found = [mtu_of(tunnel, has_ipv6=True) for tunnel in (0, 1200, 1420)]
    assert (found, mtu_of(1200)) == (["", "1280", "1420"], "1200")


@pytest.mark.parametrize(
    ("asked", "found"), [("1300", "1300"), ("9000", "1420"), ("0", "1420"), ("large", "1420")]
)
def test_only_a_smaller_mtu_of_the_manifest_applies(asked: str, found: str) -> None:
    assert mtu_of(1420, asked) == found
