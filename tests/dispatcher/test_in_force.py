"""Who must know the routes before a challenge is answered: every proxy that is waited for."""

import asyncio

import pytest

from controlplane.dispatcher.messages import Encoder
from controlplane.dispatcher.sessions import Session, Sessions
from controlplane.dispatcher.traffic import Traffic
from orb.clock import SystemClock
from orb.ids import NodeName
from orb.lifecycle import Desired
from orb.routes import Seen, Trouble
from tests.dispatcher.traffic_scene import a_scene, fall_silent, move
from tests.factories import a_service_key

N1, N2 = NodeName("n1"), NodeName("n2")


def test_routes_are_in_force_once_every_proxy_that_is_waited_for_has_them() -> None:
    scene = a_scene()
    traffic = Traffic(scene, SystemClock(), Sessions(lambda _: None), lambda _: None)
    asyncio.run(traffic.begin())
    version = traffic.routes.version
    assert traffic.in_force(version) is False, "nobody has said anything"
    for name in (N1, N2):
        traffic.connected(name)
    traffic.seen(N1, Seen(version=version))
    assert traffic.in_force(version) is False
    traffic.seen(N2, Seen(version=version))
    assert traffic.in_force(version) is True
    traffic.handover.proxies[N2].late = True
    move(scene, 1, desired=Desired.STOP)
    assert traffic.in_force(scene.index) is False, "the routes have not followed yet"
    traffic.routes.catch_up()
    assert traffic.in_force(scene.index) is False
    traffic.seen(N1, Seen(version=scene.index))
    assert traffic.in_force(scene.index) is True
    for name in ("n1", "n2"):
        fall_silent(scene, name)
    assert traffic.in_force(version) is None


def test_a_node_hears_where_services_answer_before_it_hears_of_tasks() -> None:
    scene = a_scene()
    session = Session(N1, [])
    session.takes_routes = True
    traffic = Traffic(scene, SystemClock(), Sessions(lambda _: None), lambda _: None)
    asyncio.run(traffic.begin())
    told = [one.WhichOneof("message") for one in session.messages(scene, Encoder(), traffic)]
    assert told == ["routes", "assignments"]


def test_what_one_node_can_do_is_no_trouble_of_the_others() -> None:
    scene = a_scene(nodes=3)
    traffic = Traffic(scene, SystemClock(), Sessions(lambda _: None), lambda _: None)
    asyncio.run(traffic.begin())
    lack = Trouble(service=a_service_key("web"), message="no node has it", elsewhere=True)
    names = [NodeName(f"n{number}") for number in range(1, 4)]
    for name in names[:2]:
        traffic.seen(name, Seen(version=1, troubles=(lack,)))
    assert traffic.troubles == {}
    traffic.seen(names[2], Seen(version=1, troubles=(lack,)))
    assert traffic.troubles == dict.fromkeys(names, (lack,))
    traffic.seen(names[2], Seen(version=2))
    assert traffic.troubles == dict.fromkeys(names, ())


def test_a_trouble_of_one_node_costs_no_look_at_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """All nodes of a large cluster may report one at the same moment."""
    scene = a_scene(nodes=3)
    traffic = Traffic(scene, SystemClock(), Sessions(lambda _: None), lambda _: None)
    asyncio.run(traffic.begin())
    monkeypatch.delattr(Traffic, "_weigh")
    own = Trouble(service=a_service_key("web"), message="no route")
    for name in (N1, N2):
        traffic.seen(name, Seen(version=1, troubles=(own,)))
    traffic.seen(N1, Seen(version=2))
    assert traffic.troubles == {N1: (), N2: (own,)}


def test_nor_does_an_address_that_one_node_of_many_has(monkeypatch: pytest.MonkeyPatch) -> None:
    scene, shown = a_scene(nodes=50), []
    traffic = Traffic(scene, SystemClock(), Sessions(lambda _: None), lambda _: None)
    monkeypatch.setattr(traffic, "_show", lambda node, *_: shown.append(node))
    lack = Trouble(service=a_service_key("web"), message="no node has it", elsewhere=True)
    others = list(scene.nodes)[1:]
    for name in others:
        traffic.seen(name, Seen(version=1, troubles=(lack,)))
    assert shown == others


def test_a_node_that_reconnects_lacks_an_address_only_once() -> None:
    scene = a_scene()
    traffic = Traffic(scene, SystemClock(), Sessions(lambda _: None), lambda _: None)
    lack = Trouble(service=a_service_key("web"), message="no node has it", elsewhere=True)
    for _ in range(2):
        traffic.seen(N1, Seen(version=1, troubles=(lack,)))
        assert traffic.troubles == {}
        traffic.left(N1)
    fall_silent(scene, N2)
    traffic.seen(N1, Seen(version=1, troubles=(lack,)))
    assert traffic.troubles == {N1: (lack,)}


def test_a_server_that_leads_again_counts_lacking_addresses_anew() -> None:
    traffic = Traffic(a_scene(), SystemClock(), Sessions(lambda _: None), lambda _: None)
    lack = Trouble(service=a_service_key("web"), message="no node has it", elsewhere=True)
    for _ in range(2):
        asyncio.run(traffic.begin())
        traffic.seen(N1, Seen(version=1, troubles=(lack,)))
    assert traffic.troubles == {}
