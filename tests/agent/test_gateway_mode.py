"""The gateway mode of a network that is part of the container network."""

from agent.runtime.containers.network_settings import settings_of
from agent.runtime.zones import GATEWAY_MODE, LABEL_ZONE
from orb.container import NetworkSpec


def test_only_an_engine_that_knows_the_mode_is_asked_for_it() -> None:
    """Docker 27, with the API versions 1.46 and 1.47, would refuse to create the network."""
    spec = NetworkSpec(name="back", labels={LABEL_ZONE: "prod/shop/back"})
    found = {
        api: settings_of("back", spec, "c", 0, api, is_walled=False)["options"].get(GATEWAY_MODE)
        for api in ("1.46", "1.47", "1.48")
    }
    assert found == {"1.46": None, "1.47": None, "1.48": "nat-unprotected"}
