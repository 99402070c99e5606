"""Which nodes that are down may still have containers of an app."""

from dataclasses import replace

import pytest

from controlplane.api.get import filter_of
from controlplane.api.nodes import nodes
from controlplane.state import events
from controlplane.state.commands import DeleteApp, RegisterNode
from controlplane.state.tables import EVENTS_MAX
from orb.v1 import control_pb2 as pb
from tests.api.looks import a_look
from tests.factories import a_service_spec, some_facts
from tests.reconcilers.test_kept_databases import SHOP, a_database, without_agent
from tests.reconcilers.test_removed_data_user import on

WEB = on("n1", a_service_spec("web", replicas=2))


def deleted(*services):
    """The app ran on n1. That node and n3 are down."""
    cluster = without_agent(*services)
    cluster.do(RegisterNode(facts=some_facts("n4")))
    cluster.do(RegisterNode(facts=some_facts("n5")))
    cluster.silent = ["n1", "n3"]
    cluster.run(60, 2_000)
    cluster.do(DeleteApp(app=SHOP))
    cluster.run(60, 2_000)
    return cluster.state


def unreached(state, app: str = "shop") -> list[str]:
    request = pb.GetRequest(environment="default", app=app, unreached=True)
    return [view.name for view in nodes(a_look(state), filter_of(request))]


@pytest.mark.parametrize("service", [WEB, a_database()], ids=["lost", "kept"])
def test_only_nodes_that_had_its_tasks_count(service) -> None:
    state = deleted(service)
    assert (unreached(state), unreached(state, "blog")) == (["n1"], [])


def test_all_count_if_the_events_since_their_loss_are_no_longer_kept() -> None:
    state = deleted(WEB)
    for _ in range(EVENTS_MAX):
        events.keep(state, replace(state.events[-1], kind="task.failed", app="other"))
    assert unreached(state) == ["n1", "n3"]


def test_all_count_if_older_servers_did_not_note_the_nodes() -> None:
    state = deleted(WEB)
    for number, event in enumerate([*state.events]):
        state.events[number] = replace(event, nodes=())
    assert unreached(state) == ["n1", "n3"]


def with_events_from(state, kind: str, node: str):
    """Other events have displaced all before the last one of that kind about the node."""
    first = [one for one in state.events if (one.kind, one.node) == (kind, node)][-1]
    while len(state.events) < EVENTS_MAX or state.events[0] is not first:
        events.keep(state, replace(state.events[-1], kind="task.failed", app="other"))
    return state


def test_dropped_events_from_before_its_silence_do_not_matter() -> None:
    state = with_events_from(deleted(WEB), "node.suspect", "n1")
    assert (unreached(state), unreached(state, "blog")) == (["n1"], [])


def test_a_node_counts_that_was_back_for_a_moment_long_after_its_loss() -> None:
    cluster = without_agent(WEB)
    cluster.run(60, 2_000)
    cluster.do(DeleteApp(app=SHOP))
    cluster.run(60, 2_000)
    cluster.do(RegisterNode(facts=cluster.state.nodes["n1"].facts))
    cluster.run(60, 2_000)
    assert unreached(with_events_from(cluster.state, "node.ready", "n1")) == ["n1"]


def test_all_count_if_an_event_has_no_room_for_more_nodes() -> None:
    state, many = deleted(WEB), tuple(f"m{n}" for n in range(events.NODES_PER_EVENT_MAX))
    lost = next(one for one in state.events if one.kind == "task.lost")
    events.keep(state, replace(lost, app="blog", nodes=many))
    assert unreached(state, "blog") == ["n1", "n3"]


def test_the_event_about_a_single_task_names_its_node() -> None:
    assert unreached(deleted(on("n1", a_service_spec("web", replicas=1)))) == ["n1"]


def test_a_task_that_is_still_there_needs_no_event() -> None:
    state = without_agent(a_database()).state
    state.events.clear()
    assert (unreached(state), unreached(state, "blog")) == (["n1"], [])
