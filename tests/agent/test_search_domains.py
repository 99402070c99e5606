"""Where a container asks for names, and which domains it tries for short ones."""

from dataclasses import replace

import pytest

from agent.runtime.containers.tasks import asking
from agent.runtime.names import Resolver
from orb.container import Networking
from tests.agent.builders import an_assignment

OWN = ("shop.default.orb", "default.orb")


@pytest.mark.parametrize(
    ("networking", "domains"),
    [
        (Networking(), ()),  # the engine then takes those of the machine, as for Compose
        (Networking(dns_search=("corp.example",)), ("corp.example",)),
        (Networking(dns_opt=("ndots:2",)), OWN),
        (Networking(mode="bridge", dns_search=("corp.example",)), (*OWN, "corp.example")),
        (Networking(mode="host"), OWN),
    ],
)
def test_domains_of_the_cluster_are_tried_only_where_a_short_name_is_not_enough(
    networking: Networking, domains: tuple[str, ...]
) -> None:
    task = an_assignment()
    container = replace(task.spec.container, networking=networking)
    task = replace(task, spec=replace(task.spec, container=container))
    told = asking(task, Resolver("10.210.0.1", ())).spec.container.networking
    assert told.dns_search == domains
