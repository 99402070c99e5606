"""A node gets only the targets that it lacks, and ends with the routes of the leader."""

from dataclasses import replace
from random import Random

import pytest

from agent.network import route_table
from agent.network.route_table import RoutesIntake
from controlplane.dispatcher import route_messages
from controlplane.dispatcher.route_messages import OLDER, Receiver, RouteMessages
from controlplane.dispatcher.routes import Routes
from orb.checksums import GROUPS, group_of, usable
from orb.errors import InvalidInput
from orb.lifecycle import Desired
from orb.routes import Route, Target
from orb.v1 import agent_pb2 as pb
from orb.work import BoundPort
from tests.dispatcher.traffic_scene import a_scene, move, serving
from tests.factories import a_service_key

NEWER = Receiver(takes_changes=True)


class Node:
    def __init__(self, *, is_older=False):
        self.intake, self.is_older, self.table = RoutesIntake(), is_older, None
        self.connect()

    def connect(self):
        checksums = self.intake.begin()
        self.told = None
        self.receiver = OLDER if self.is_older else NEWER._replace(checksums=checksums)

    def hear(self, source, version, parts=None):
        """Returns the tasks that were sent as targets."""
        messages = [one.routes for one in source(self.told, self.receiver)][:parts]
        self.told = version
        for one in messages:
            self.table = self.intake.take(pb.Routes.FromString(one.SerializeToString()))
        routes = [r for one in messages for r in (*one.set, *(c.route for c in one.changes))]
        return [target.task for route in routes for target in route.targets]

    def follow(self, routes):
        routes.catch_up()
        sent = self.hear(routes.messages, routes.version)
        assert self.table.routes == routes.of
        return sent


def many(count):
    return a_scene(*(serving(number) for number in range(1, count + 1)))


def test_a_change_of_a_large_service_names_only_the_tasks_that_changed():
    state, node = many(20), Node()
    routes = Routes(state)
    assert node.follow(routes) == list(range(1, 21))
    move(state, 3, ready=False)
    assert node.follow(routes) == []
    move(state, 3, ready=True)
    routes.catch_up()
    move(state, 4, desired=Desired.STOP)
    assert node.follow(routes) == [3]


def test_an_older_agent_gets_whole_routes_beside_a_newer_one():
    state, newer, older = many(20), Node(), Node(is_older=True)
    routes = Routes(state)
    newer.follow(routes), older.follow(routes)
    move(state, 20, desired=Desired.STOP)
    assert (newer.follow(routes), older.follow(routes)) == ([], list(range(1, 20)))


def test_a_new_leader_sends_no_target_that_the_node_has():
    state, node = many(600), Node()
    node.follow(Routes(state))
    node.connect()
    state.index += 1
    assert (node.follow(Routes(state)), node.table.version) == ([], state.index)


def test_a_new_leader_sends_the_groups_that_changed_meanwhile():
    state, node = many(600), Node()
    move(state, 7, ready=False)
    node.follow(Routes(state))
    node.connect()
    move(state, 7, ready=True)
    move(state, 8, desired=Desired.STOP)
    groups = {group_of("7"), group_of("8")}
    expected = [task for task in range(1, 601) if task != 8 and group_of(str(task)) in groups]
    assert node.follow(Routes(state)) == expected


def test_a_node_with_few_routes_sends_no_checksums():
    node = Node()
    node.follow(Routes(many(20)))
    assert node.intake.begin() == b""


def test_checksums_count_only_for_the_first_list_of_a_session():
    state, node = many(600), Node()
    routes = Routes(state)
    node.follow(routes)
    node.connect()
    move(state, 1, ready=False)
    node.follow(routes)
    move(state, 1, ready=True)  # as in its checksums
    state.network = "10.9.0.0/16"
    assert len(node.follow(routes)) == 600


def test_a_node_of_another_cluster_gets_the_whole_list():
    routes = Routes(many(20))
    routes.catch_up()
    assert routes.messages(None, NEWER._replace(checksums=b"\1" * 8 * GROUPS)) == routes.messages(
        None
    )


@pytest.mark.parametrize("size", [1, 8 * GROUPS - 1, 8 * GROUPS + 8])
def test_checksums_of_another_format_are_not_used(size):
    assert usable(b"\1" * size) == b""


def test_the_groups_are_those_of_released_agents():
    assert [group_of(key) for key in ("n1", "default/shop/web", "4711")] == [236, 872, 119]


def test_a_change_of_an_unknown_route_ends_the_session():
    intake = RoutesIntake()
    intake.take(pb.Routes(version=1, full=True))
    message = pb.Routes(version=2)
    message.changes.add().route.service.service = "web"
    with pytest.raises(InvalidInput, match="came before that route"):
        intake.take(message)


class Leader:
    def __init__(self, routes, version):
        self.routes, self.version = {}, version
        self.messages = RouteMessages(self.routes)
        self.messages.start_afresh(version, "10.210.0.0/16")
        for key, route in routes.items():
            self.put(key, route)

    def put(self, key, route):
        if self.routes.get(key) != route:
            self.version += 1
            self.messages.note(key, self.routes.pop(key, None), route, self.version)
            self.routes.update({key: route} if route else {})

    def tell(self, node, parts=None):
        return node.hear(self.messages.since, self.version, parts)


def a_target(task, address="10.0.0.1", weight=100):
    port = BoundPort(container=80, host=30_000, address=address)
    return Target(task=task, number=1, revision=1, node="n1", ports=(port,), weight=weight)


def test_a_refused_route_returns_whole_when_its_wrong_target_leaves():
    key, node = a_service_key("web"), Node()
    good = Route(service=key, place=2, targets=tuple(map(a_target, range(1, 20))))
    leader = Leader({key: replace(good, targets=(*good.targets, a_target(20, "nowhere")))}, 1)
    leader.tell(node)
    assert node.table.refused == {key: "'nowhere' is no IP address"}
    leader.put(key, good)
    assert (leader.tell(node), node.table.routes, node.table.refused) == ([], {key: good}, {})


def test_a_node_that_has_missed_more_changes_than_targets_gets_the_whole_route():
    key, node, leader = a_service_key("web"), Node(), Leader({}, 1)
    for first in range(1, 30):
        targets = tuple(map(a_target, range(first, first + 10)))
        leader.put(key, Route(service=key, place=2, targets=targets))
        if first == 1:
            leader.tell(node)
    [message] = leader.messages.since(node.told, NEWER)
    assert (len(message.routes.set), list(message.routes.changes)) == (1, [])


def test_a_new_network_of_services_reaches_a_node_although_no_route_changes():
    leader, node = Leader({}, 1), Node()
    leader.tell(node)
    leader.version = 2
    leader.messages.start_afresh(2, "10.9.0.0/16")
    leader.tell(node)
    assert (node.table.version, node.table.network) == (2, "10.9.0.0/16")


@pytest.mark.parametrize("is_connected", [True, False])
def test_a_removed_route_leaves_the_checksums(is_connected):
    key, node = a_service_key("web"), Node()
    leader = Leader({key: Route(service=key, place=2, targets=(*map(a_target, range(600)),))}, 1)
    leader.tell(node)
    leader.put(key, None)
    if not is_connected:
        node.connect()
    leader.tell(node)
    assert node.intake.begin() == b""


def changed(route, key, first, chance):
    if chance.random() < 0.1:
        return None
    targets = {one.task: one for one in route.targets} if route else {}
    for _ in range(chance.choice([0, 1, 1, 3, 30])):
        task = first + chance.randrange(40)
        targets[task] = a_target(task, weight=chance.choice([100, 100, 5]))
        if chance.random() < 0.4:
            del targets[task]
    ordered = tuple(targets[task] for task in sorted(targets))
    return Route(service=key, place=chance.choice([2, 2, 2, 3]), targets=ordered)


@pytest.mark.parametrize("seed", range(12))
def test_after_any_changes_and_broken_sessions_a_node_has_the_routes(seed, monkeypatch):
    monkeypatch.setattr(route_table, "FEW_ENTRIES", 0)
    monkeypatch.setattr(route_messages, "ROUTES_PER_MESSAGE_MAX", 2)
    monkeypatch.setattr(route_messages, "GONE_MAX", seed % 3)
    monkeypatch.setattr("orb.route_checksums.group_of", lambda key: group_of(key) % 16)
    chance, leader = Random(seed), Leader({}, 1)
    nodes, keys = [Node(), Node(), Node(is_older=True)], [*map(a_service_key, "abcde")]
    for action in chance.choices(["change", "tell", "break", "elect"], [12, 6, 2, 1], k=300):
        node, number = chance.choice(nodes), chance.randrange(len(keys))
        if action == "change":
            key = keys[number]
            leader.put(key, changed(leader.routes.get(key), key, 100 * number, chance))
        elif action == "tell":
            if node.told != leader.version:
                leader.tell(node)
                assert (node.table.routes, node.table.version) == (leader.routes, leader.version)
        elif action == "break":
            leader.tell(node, parts=1)
            node.connect()
        else:
            leader = Leader(leader.routes, leader.version)
            for each in nodes:
                each.connect()
