"""Names by which a container finds another app on a shared network."""

from dataclasses import replace

import pytest

from agent.network.dns_packet import Kind, Question
from agent.network.names import Names
from orb.ids import ServiceKey
from orb.routes import Alias
from tests.agent.network.builders import a_route, a_table
from tests.agent.network.test_names import question

TABLE = a_table(
    a_route("nginx", app="edge", networks=["/proxy"]),
    a_route("web", app="my-blog", place=3, networks=["default", "/proxy"]),
    a_route("db", app="my-blog", place=4, networks=["default", "/other"]),
    a_route("web", app="wiki", place=5, networks=["/proxy"]),
    a_route("old", app="docs", place=6, networks=["/proxy"], names=["wiki-web-2"]),
)


@pytest.mark.parametrize(
    ("name", "addresses"),
    [
        ("my-blog-web-1", ("10.210.0.3",)),
        ("my-blog_web_1", ("10.210.0.3",)),
        ("wiki-web-1", ("10.210.0.5",)),
        ("wiki-web-2", ("10.210.0.6",)),
        ("my-blog-web", None),
        ("my-blog_web", ("10.210.0.3",)),  # as Swarm names services
        ("my-blog_db", None),
        ("my-blog-db-1", None),
    ],
)
def test_the_name_that_compose_gives_a_container_leads_to_its_service(
    name: str, addresses: tuple[str, ...] | None
) -> None:
    asked = Question(1, 0, name, Kind.A, b"")
    answer = Names(TABLE, lambda _: {}).answer(asked, ServiceKey("default", "edge", "nginx"))
    assert (answer and answer.addresses) == addresses


def test_the_name_of_swarm_leads_to_no_alias_on_another_network() -> None:
    other = a_route("other", place=5, networks=["front", "back"], names=["db"])
    web = a_route("web", place=4, networks=["front"])
    table = a_table(
        a_route("db", place=3, networks=["front"]),
        replace(other, aliases=(Alias(name="db", networks=("back",)),)),
        web,
    )
    asked = question(f"{web.service.app}_db")
    assert Names(table, lambda _: {}).answer(asked, web.service).addresses == ("10.210.0.3",)
