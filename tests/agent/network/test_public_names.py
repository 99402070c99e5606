"""An alias or `hostname` that is also a domain of the internet, such as `example.com`."""

import pytest

from agent.network.dns_packet import Answer, Kind, Question, Service
from agent.network.names import Names
from agent.runtime.names import NoCallers
from orb.ids import ServiceKey
from tests.agent.network.builders import a_route, a_table

NS, TXT, TLSA, CAA = 2, 16, 52, 257
PRIVATE = ["api.internal", "api.local"]
NAMES = Names(a_table(a_route("web", names=["www", "Example.com", *PRIVATE])), NoCallers().here)
ADDRESS = Answer(addresses=("10.210.0.2",))
PORT = Answer(services=(Service(80, "web.shop.default.orb"),))


def answer(name: str, kind: int) -> Answer | None:
    return NAMES.answer(Question(1, 0, name, kind, b""), ServiceKey("default", "shop", "web"))


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        *(("example.com", kind) for kind in (NS, Kind.SOA, TXT, CAA, Kind.SRV)),
        ("_xmpp-server._tcp.example.com", Kind.SRV),
        ("_25._tcp.example.com", TLSA),
    ],
)
def test_other_resolvers_answer_for_the_records_of_the_domain(name: str, kind: int) -> None:
    assert answer(name, kind) is None


@pytest.mark.parametrize(
    ("name", "kind", "said"),
    [
        ("example.com", Kind.A, ADDRESS),
        ("example.com", Kind.ANY, ADDRESS),
        ("example.com", Kind.AAAA, Answer()),
        ("example.com", Kind.MX, Answer()),
        ("_80._tcp.example.com", Kind.SRV, PORT),
    ],
)
def test_the_name_leads_only_to_the_service(name: str, kind: int, said: Answer) -> None:
    assert answer(name, kind) == said


@pytest.mark.parametrize(
    "name", ["web", "www", "web.shop", "example.com.shop.default.orb", *PRIVATE]
)
def test_other_names_of_the_service_stay_on_the_node(name: str) -> None:
    assert [answer(name, TXT), answer(f"_http._tcp.{name}", Kind.SRV)] == [Answer(), PORT]
