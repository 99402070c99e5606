"""Containers that have started before a change of the network of services."""

from ipaddress import IPv4Network

import pytest

from agent.runtime.containers.body import Owner, container_body
from agent.runtime.containers.former_networks import FormerNetworks, translations
from agent.runtime.containers.tasks import asking
from agent.runtime.names import Resolver
from tests.agent.builders import an_assignment


@pytest.mark.parametrize(
    ("former", "network", "wanted"),
    [
        ("10.210.0.0/16", "10.99.0.0/16", {"10.210.0.0/16": "10.99.0.0/16"}),
        ("10.210.0.0/16", "10.99.7.0/24", {"10.210.0.0/24": "10.99.7.0/24"}),
        ("10.99.7.0/24", "10.210.0.0/16", {"10.99.7.0/24": "10.210.0.0/24"}),
        ("10.210.0.0/16", "10.210.7.0/24", {"10.210.0.0/24": "10.210.7.0/24"}),
        ("10.210.0.0/16", "10.210.0.0/15", {}),
        ("10.210.7.0/24", "10.210.0.0/16", {}),
    ],
)
def test_former_addresses_lead_to_the_same_places_unless_services_may_have_them_now(
    former: str, network: str, wanted: dict[str, str]
) -> None:
    found = translations([IPv4Network(former)], IPv4Network(network))
    assert {str(old): str(new) for old, new in found.items()} == wanted


async def test_containers_that_cannot_be_led_to_the_new_network_are_a_trouble() -> None:
    old, new = (Resolver(f"{start}.1", (), f"{start}.0/16") for start in ("10.210.0", "10.99.0"))
    former = FormerNetworks(lambda: new)

    async def trouble(*resolvers: Resolver | None) -> str:
        former.keep(())
        for number, resolver in enumerate(resolvers):
            task = asking(an_assignment(), resolver) if resolver else an_assignment()
            body = container_body("1.41", Owner("cluster", "n1"), task, "127.0.0.1", ())
            state = {"Pid": 2**22 + 1}  # no process has this number
            await former.follow({**body, "Id": f"c{number}", "Config": body, "State": state})
        return former.trouble

    assert await trouble(old, old, new) == (
        "containers of shop.web find no service by name: they have started before "
        "`service-network` was changed; run `orbctl restart` for their apps"
    )
    assert await trouble(new, None) == ""
