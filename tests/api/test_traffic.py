"""Traffic as people see it."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from controlplane.api.describe import describe
from controlplane.api.look import Filter, Look
from controlplane.api.names import Asked
from controlplane.api.nodes import nodes
from controlplane.api.services import services
from controlplane.api.status import status
from controlplane.api.traffic import Proxies, problems
from controlplane.dispatcher.connection_draining import Leaving
from controlplane.routing.outages import Outages
from controlplane.state.tables import State
from controlplane.state.view import Measured, Outage
from orb.cluster import EndpointView, PublishedView, RuleView, TrafficView
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Desired
from orb.routes import LATENCY_BOUNDS_MS, NO_REVISION, Traffic, Trouble
from orb.spec import Port
from orb.traffic import Ingress
from tests.api.looks import a_look
from tests.dispatcher.traffic_scene import a_scene, proxied, serving
from tests.factories import NOW, a_service, a_service_key, a_service_spec, a_state_with, a_task_spec

WEB = a_service_key("web")
TAKEN = Trouble(service=WEB, message="it does not answer on :80: it is taken")


def looking(state: State, proxies: Proxies) -> Look:
    return replace(a_look(state), proxies=proxies)


def test_a_service_shows_its_address_its_ports_and_its_ways_in() -> None:
    ports = (Port(target=80, published=0), Port(target=81, published=8081))
    spec = replace(
        a_service_spec(task=a_task_spec(ports=ports)),
        ingress=(Ingress(host="a.example", path="/x", port=81, tls="off"),),
    )
    service = replace(a_service(spec=spec), place=258, chosen={"80/tcp": 30_001})
    (view,) = services(a_look(a_state_with(service)), Filter())
    assert (view.address, view.ports, view.rules) == (
        "10.210.1.2",
        (PublishedView(target=80, published=30_001), PublishedView(target=81, published=8081)),
        (RuleView(host="a.example", path="/x", port=81, tls="off"),),
    )


def test_a_service_shows_what_was_counted_of_all_its_revisions() -> None:
    counts = [0] * (len(LATENCY_BOUNDS_MS) + 1)
    counts[LATENCY_BOUNDS_MS.index(5)], counts[LATENCY_BOUNDS_MS.index(200)] = 180, 20
    seen = Measured(requests=200, errors=3, latency_ms=tuple(counts))
    look = looking(a_scene(), Proxies(measured={(WEB, 1): seen}, measured_ms=20_000))
    db, web = services(look, Filter())
    assert db.traffic is None
    assert web.traffic == TrafficView(
        seconds=20.0,
        requests=200,
        requests_per_second=10.0,
        error_ratio=0.015,
        p50_ms=5,
        p99_ms=200,
    )


def test_a_service_shows_the_requests_that_reached_no_task() -> None:
    measured = {(WEB, NO_REVISION): Measured(requests=60, errors=60)}
    _, web = services(looking(a_scene(), Proxies(measured=measured, measured_ms=20_000)), Filter())
    assert web.traffic == TrafficView(
        seconds=20.0, requests=60, requests_per_second=3.0, error_ratio=1.0
    )


def test_a_described_service_shows_who_serves_and_who_leaves() -> None:
    leaving = replace(serving(3), desired=Desired.STOP)
    state = a_scene(serving(1), serving(2, "n2"), leaving)
    held = {TaskId(3): Leaving(index=100, grace_ms=Millis(1), version=100)}
    found = describe(looking(state, Proxies(leaving=held)), Asked("default", "web"))
    assert [replace(one, ports=()) for one in found.services[0].endpoints] == [
        EndpointView(replica="web/1", node="n1", release=1, state="serving", weight=0.5),
        EndpointView(replica="web/2", node="n2", release=1, state="serving", weight=0.5),
        EndpointView(replica="web/3", node="n1", release=1, state="leaving", weight=0.0),
    ]
    told = describe(looking(state, Proxies(leaving=held)), Asked("default", "web/3"))
    assert told.explanation[0] == "web/3 is to stop, and is told so once every proxy knows"


def test_troubles_are_shown_with_the_service_the_node_and_the_cluster() -> None:
    n1, n2 = NodeName("n1"), NodeName("n2")
    look = looking(a_scene(), Proxies(troubles={n1: (TAKEN,)}, late=frozenset({n2})))
    (web,) = services(look, Filter(service="web"))
    assert web.troubles == ("n1: it does not answer on :80: it is taken",)
    first, second = nodes(look, Filter())
    assert (first.troubles, first.proxy_late, first.proxy) == (
        ("shop.web: it does not answer on :80: it is taken",),
        False,
        "haproxy 2.6.12",
    )
    assert (second.troubles, second.proxy_late) == ((), True)
    told = [one for one in status(look, Filter()).problems if not one.startswith("shop.")]
    assert told == [
        "node n1: shop.web: it does not answer on :80: it is taken",
        "the proxy of n2 takes no new routes: the log of the agent there says why",
    ]


def test_the_first_problem_of_a_node_does_not_hide_the_next_ones() -> None:
    found = tuple(Trouble(service=a_service_key(name), message="it fails") for name in "abcde")
    assert list(problems(Proxies(troubles={NodeName("n1"): found}))) == [
        "node n1: shop.a: it fails",
        "node n1: shop.b: it fails",
        "node n1: shop.c: it fails (and 2 more)",
    ]


def test_where_a_published_port_does_not_answer_for_want_of_a_proxy_is_said() -> None:
    spec = a_service_spec(replicas=0, task=a_task_spec(ports=(Port(target=80, published=80),)))
    state = a_state_with(a_service(spec=spec), proxied("n1"), proxied("n2", ""))
    found = describe(a_look(state), Asked("default", "web"))
    advice = "no proxy: apt-get install haproxy, unless the agent has `proxy = off`"
    assert found.explanation == (f"it does not answer on n2: {advice}",)
    node = describe(a_look(state), Asked("default", "n2"))
    assert node.explanation == (f"it does not forward requests to services: {advice}",)


def test_that_nothing_published_answers_is_a_problem_of_the_cluster() -> None:
    spec = a_service_spec(task=a_task_spec(ports=(Port(target=80, published=8080),)))
    without, one = proxied("n1", proxy=""), proxied("n2")
    told = (
        "published ports and host names do not answer on any node: no proxy: apt-get install "
        "haproxy, unless the agent has `proxy = off`"
    )

    def problems(*records: object) -> tuple[str, ...]:
        return status(a_look(a_state_with(*records)), Filter()).problems

    published = a_service(spec=spec, replicas=0)
    assert told in problems(published, without)
    assert told not in problems(published, without, one)
    assert told not in problems(a_service(replicas=0), without)


@pytest.mark.parametrize(
    ("refused_s", "answered_s", "is_problem"),
    [
        (range(1, 20), (), True),
        (range(1, 20), (0,), True),
        (range(1, 20), (19,), False),
        (range(-30, 7), (), False),
        ((1, 15), (), False),
    ],
    ids=["refused", "answered before", "answered since", "not ready then", "too few"],
)
def test_a_ready_service_whose_requests_reach_no_replica_is_a_problem(
    refused_s: Sequence[int], answered_s: Sequence[int], *, is_problem: bool
) -> None:
    outages = Outages()
    for second in range(-30, 20):
        traffic = [Traffic(service=WEB, revision=NO_REVISION, requests=1, errors=1)] * (
            second in refused_s
        )
        traffic += [Traffic(service=WEB, revision=1, requests=1)] * (second in answered_s)
        outages.add(traffic, Millis(NOW + second * 1_000))
    said = (
        "shop.web: it is ready, but its last 19 requests reached no replica; "
        "check that it listens on its ports"
    )
    for second, expected in ((20, [said] * is_problem), (80, [])):
        look = looking(a_scene(), Proxies(outages=outages.known(Millis(NOW + second * 1_000))))
        assert [one for one in status(look, Filter()).problems if "requests" in one] == expected


def test_refused_requests_point_to_what_a_proxy_reports() -> None:
    outage = Outage(first=NOW, since=NOW, last=Millis(NOW + 20_000), requests=19)
    full = {NodeName("n1"): (Trouble(service=WEB, message="it is full"),)}
    look = looking(a_scene(), Proxies(outages={WEB: outage}, troubles=full))
    said = (
        "shop.web: it is ready, but its last 19 requests reached no replica; "
        "a proxy may be the cause (n1: it is full); if not, check that it listens on its ports"
    )
    assert [one for one in status(look, Filter()).problems if "requests" in one] == [said]


def test_requests_that_were_refused_while_the_nodes_were_silent_are_no_problem() -> None:
    state, back = a_scene(), Millis(NOW + 20_000)
    for name, node in state.nodes.items():
        state.nodes[name] = replace(node, status_since=back)
    outage = Outage(first=NOW, since=NOW, last=back, requests=20)
    look = looking(state, Proxies(outages={WEB: outage}))
    assert [one for one in status(look, Filter()).problems if "requests" in one] == []


@pytest.mark.parametrize(
    ("revision", "requests", "errors", "is_told"),
    [(1, 20, 20, True), (1, 19, 19, False), (1, 200, 199, False), (7, 20, 20, False)],
)
def test_a_ready_version_that_fails_all_requests_is_a_problem(revision, requests, errors, is_told):
    measured = {(WEB, revision): Measured(requests=requests, errors=errors)}
    look = looking(a_scene(), Proxies(measured=measured, measured_ms=20_000))
    said = (
        "all 20 recent requests to its current version have failed; check its output with "
        "`orbctl logs`, and the protocol at its port"
    )
    found = [one for one in status(look, Filter()).problems if "requests" in one]
    assert found == [f"shop.web: {said}"] * is_told
    (web,) = services(look, Filter(service="web"))
    assert web.troubles == (said,) * is_told
