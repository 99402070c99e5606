"""Where a container asks for names, and which domains it tries for short ones."""

from dataclasses import replace

import pytest

from agent.runtime.containers.body import Owner, container_body
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images
from agent.runtime.containers.tasks import Callers, asking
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


def test_containers_that_ask_in_a_former_network_of_services_are_a_trouble() -> None:
    owner, engine = Owner("cluster", "n1"), Engine("unix:///nowhere")
    old, new = Resolver("10.210.0.1"), Resolver("10.99.0.1")
    callers = Callers(engine, owner, Images(engine), resolving=lambda: new)

    def trouble(*resolvers: Resolver | None) -> str:
        tasks = (asking(an_assignment(), one) if one else an_assignment() for one in resolvers)
        bodies = (container_body("1.41", owner, task, "127.0.0.1", ()) for task in tasks)
        callers.take([{**body, "NetworkSettings": {"Networks": {}}} for body in bodies])
        return callers.trouble

    assert trouble(old, old, new) == (
        "containers of shop.web find no service by name: they have started before "
        "`service-network` was changed; run `orbctl restart` for their apps"
    )
    assert trouble(new, None) == ""
