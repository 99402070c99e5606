"""A task is told to stop only once no proxy brings it requests and none is under way."""

from dataclasses import dataclass, field, replace

import pytest

from controlplane.dispatcher.connection_draining import (
    ACKNOWLEDGE_MS_MAX,
    ALONE_MS_MAX,
    REQUESTS_MS_MAX,
    Handover,
)
from controlplane.dispatcher.routes import Routes
from controlplane.state.tables import State, Task
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Desired, NodeStatus, TaskState
from orb.resources import Resources
from orb.routes import Seen
from orb.spec import Dependency, Placement
from tests.dispatcher.traffic_scene import a_scene, fall_silent, move, serving
from tests.factories import NOW

GRACE_MS = 10_000


@dataclass
class Scene:
    """A leader's memory, and what happens to it; time goes on when it is told to."""

    state: State = field(default_factory=a_scene)
    now: Millis = Millis(1_000_000)

    def __post_init__(self) -> None:
        self.routes = Routes(self.state)
        self.handover = Handover(self.state, self.routes)
        self.catch_up()

    def catch_up(self) -> None:
        if self.routes.catch_up():
            self.handover.routes_changed(self.now)

    def connect(self, *nodes: str) -> None:
        for node in nodes:
            self.handover.connected(NodeName(node), self.now)

    def say(
        self, node: str, version: int, settled: int | None = None, busy: tuple[int, ...] = ()
    ) -> None:
        done = version if settled is None else settled
        tasks = tuple(TaskId(task) for task in busy)
        self.handover.heard(NodeName(node), Seen(version=version, settled=done, busy=tasks))

    def stop(self, task: int) -> bool:
        """A task is to stop; whether it is held back."""
        told = move(self.state, task, desired=Desired.STOP)
        self.catch_up()
        return self.handover.holds(told)

    def released(self, after_ms: int = 0) -> list[int]:
        self.now = Millis(self.now + after_ms)
        return [task.id for task in self.handover.release(self.now)]

    def late(self) -> dict[str, bool]:
        return dict(self.handover.newly_late(self.now))


def all_seeing(version: int = 100) -> Scene:
    """Two proxies that know all routes up to *version*."""
    scene = Scene()
    scene.connect("n1", "n2")
    scene.say("n1", version)
    scene.say("n2", version)
    return scene


def test_a_task_goes_when_the_last_proxy_knows_and_nothing_is_under_way() -> None:
    scene = all_seeing()
    assert scene.stop(1)
    assert scene.released() == []
    scene.say("n1", 101)
    assert scene.released() == []
    scene.say("n2", 101)
    assert scene.released() == [1]
    assert not scene.handover.holds(scene.state.tasks[TaskId(1)])
    assert scene.released() == []


def test_a_task_that_was_told_to_stop_before_it_was_known_to_serve_is_not_held_back_later() -> None:
    scene = all_seeing()
    serves = scene.state.tasks[TaskId(1)]
    move(scene.state, 1, state=TaskState.STARTING, ready=False, ready_since=None, ports=())
    assert not scene.stop(1)
    told = move(scene.state, 1, state=serves.state, ready=True, ready_since=NOW, ports=serves.ports)
    assert not scene.handover.holds(told)


def test_requests_under_way_have_the_grace_period_from_the_last_acknowledgement() -> None:
    scene = all_seeing()
    scene.stop(1)
    assert scene.released(5_000) == []
    scene.say("n1", 101, busy=(1,), settled=100)
    scene.say("n2", 101)
    assert scene.released() == []
    assert scene.released(GRACE_MS - 1) == []
    assert scene.released(1) == [1]


def test_they_may_end_sooner() -> None:
    scene = all_seeing()
    scene.stop(1)
    scene.say("n1", 101, busy=(1,), settled=100)
    scene.say("n2", 101)
    assert scene.released(100) == []
    scene.say("n1", 101)
    assert scene.released(100) == [1]


def test_a_long_request_holds_up_only_the_task_it_is_at() -> None:
    scene = all_seeing()
    scene.stop(1)
    scene.stop(2)
    for node in ("n1", "n2"):
        scene.say(node, 102, busy=(1,), settled=100)
    assert scene.released() == [2]


def test_a_proxy_that_names_nobody_is_waited_for_by_its_version() -> None:
    scene = all_seeing()
    scene.stop(1)
    scene.stop(2)
    scene.say("n1", 102, settled=101)
    scene.say("n2", 102)
    assert scene.released() == [1]
    scene.say("n1", 102)
    assert scene.released() == [2]


@pytest.mark.parametrize("status", [NodeStatus.SUSPECT, NodeStatus.DOWN])
def test_a_node_that_is_silent_is_not_waited_for(status: NodeStatus) -> None:
    scene = all_seeing()
    scene.stop(1)
    scene.say("n1", 101)
    assert scene.released() == []
    fall_silent(scene.state, "n2", status)
    scene.catch_up()
    scene.say("n1", scene.routes.version)
    assert scene.released() == [1]


def test_the_proxy_of_an_agent_that_is_restarted_is_waited_for_but_not_for_ever() -> None:
    scene = all_seeing()
    scene.handover.disconnected(NodeName("n2"), scene.now)
    fall_silent(scene.state, "n2", NodeStatus.SUSPECT)
    scene.stop(1)
    scene.say("n1", scene.routes.version)
    assert scene.released(ACKNOWLEDGE_MS_MAX - 1) == []
    assert scene.released(1) == [1]


def test_a_proxy_whose_agent_is_just_back_is_waited_for_before_its_node_is_said_to_answer() -> None:
    scene = all_seeing()
    fall_silent(scene.state, "n2", NodeStatus.DOWN)
    scene.connect("n2")
    scene.stop(1)
    scene.say("n1", scene.routes.version)
    assert scene.released() == []
    scene.say("n2", scene.routes.version)
    assert scene.released() == [1]


def test_an_agent_that_is_restarted_twice_in_a_row_is_waited_for_too() -> None:
    scene = all_seeing()
    fall_silent(scene.state, "n2", NodeStatus.SUSPECT)
    scene.connect("n2")
    scene.handover.disconnected(NodeName("n2"), scene.now)
    scene.stop(1)
    scene.say("n1", scene.routes.version)
    assert scene.released(ACKNOWLEDGE_MS_MAX - 1) == []
    assert scene.released(1) == [1]


def test_a_machine_that_falls_silent_before_its_session_ends_is_not_waited_for() -> None:
    scene = all_seeing()
    fall_silent(scene.state, "n2", NodeStatus.SUSPECT)
    scene.handover.disconnected(NodeName("n2"), scene.now)
    scene.stop(1)
    scene.say("n1", scene.routes.version)
    assert scene.released() == [1]


def test_a_node_without_a_proxy_is_not_waited_for() -> None:
    scene = all_seeing()
    node = scene.state.nodes[NodeName("n2")]
    scene.state.nodes[node.name] = replace(node, facts=replace(node.facts, proxy=""))
    scene.stop(1)
    scene.say("n1", 101)
    assert scene.released() == [1]


def test_a_node_without_a_session_is_waited_for_while_it_may_come_back() -> None:
    scene = all_seeing()
    scene.handover.disconnected(NodeName("n2"), scene.now)
    scene.stop(1)
    scene.say("n1", 101)
    assert scene.released(2_900) == []
    scene.connect("n2")
    assert scene.released() == []
    scene.say("n2", 101)
    assert scene.released() == [1]


def test_a_proxy_that_lives_and_takes_nothing_is_passed_over_and_said_to_be_late() -> None:
    scene = all_seeing()
    scene.stop(1)
    scene.say("n1", 101)
    assert scene.released(ACKNOWLEDGE_MS_MAX - 1) == []
    assert scene.late() == {}
    assert scene.released(1) == [1]
    assert scene.late() == {"n2": True}
    assert scene.late() == {}
    scene.stop(2)
    scene.say("n1", 102)
    assert scene.released() == [2]
    scene.say("n2", 102)
    assert scene.late() == {"n2": False}


def test_what_people_know_of_a_late_proxy_stays_while_its_node_is_silent_and_comes_back() -> None:
    scene = all_seeing()
    scene.stop(1)
    scene.say("n1", 101)
    scene.released(ACKNOWLEDGE_MS_MAX)
    assert scene.late() == {"n2": True}
    fall_silent(scene.state, "n2")
    assert scene.late() == {}
    scene.handover.disconnected(NodeName("n2"), scene.now)
    fall_silent(scene.state, "n2", NodeStatus.READY)
    scene.connect("n2")
    assert scene.late() == {}
    scene.catch_up()
    scene.say("n2", scene.routes.version)
    assert scene.late() == {"n2": False}


def test_a_proxy_that_is_always_a_little_behind_is_not_late() -> None:
    scene = all_seeing()
    scene.stop(1)
    scene.released(6_000)
    scene.say("n1", 101)
    scene.say("n2", 101)
    scene.stop(2)
    assert scene.released(6_000) == [1]
    assert scene.late() == {}


def test_a_new_leader_waits_for_proxies_that_it_has_not_heard_yet() -> None:
    state = a_scene()
    move(state, 1, desired=Desired.STOP)
    scene = Scene(state)
    assert scene.handover.holds(state.tasks[TaskId(1)])
    scene.connect("n1")
    scene.say("n1", scene.routes.version)
    assert scene.released() == []
    scene.connect("n2")
    scene.say("n2", 100)
    assert scene.released() == []
    scene.say("n2", scene.routes.version)
    assert scene.released() == [1]


def test_a_new_leader_waits_for_the_proxy_of_an_agent_that_had_stopped_before() -> None:
    scene = Scene()
    scene.connect("n1")
    scene.stop(1)
    scene.say("n1", scene.routes.version)
    fall_silent(scene.state, "n2", NodeStatus.SUSPECT)
    assert scene.released() == []
    assert scene.released(ACKNOWLEDGE_MS_MAX - 1) == []
    assert scene.released(1) == [1]


def test_who_is_still_in_the_routes_waits_for_routes_without_it() -> None:
    scene = all_seeing()
    told = move(scene.state, 1, desired=Desired.STOP)
    assert scene.handover.holds(told)
    assert scene.released() == []
    scene.catch_up()
    assert scene.released() == []
    scene.say("n1", 101)
    scene.say("n2", 101)
    assert scene.released() == [1]


def test_where_nobody_has_a_proxy_nobody_waits() -> None:
    scene = Scene()
    for node in list(scene.state.nodes.values()):
        scene.state.nodes[node.name] = replace(node, facts=replace(node.facts, proxy=""))
    scene.stop(1)
    assert scene.released() == [1]


@pytest.mark.parametrize(
    "task",
    [
        replace(serving(1), ports=()),
        replace(serving(1), state=TaskState.STOPPING, ready=False, ready_since=None),
        replace(serving(1), state=TaskState.FAILED, ready=False, ready_since=None),
    ],
)
def test_who_can_get_no_requests_is_not_held_back(task: Task) -> None:
    scene = Scene(a_scene(task))
    assert not scene.stop(1)


def test_who_begins_to_stop_by_itself_needs_no_leave() -> None:
    scene = all_seeing()
    scene.stop(1)
    move(scene.state, 1, state=TaskState.STOPPING, ready=False, ready_since=None)
    assert scene.released() == []
    assert scene.handover.leaving == {}


def test_who_was_told_by_another_leader_is_not_held_back() -> None:
    scene = all_seeing()
    scene.handover.let_go(TaskId(1))
    assert not scene.stop(1)


def test_who_got_nothing_for_long_is_not_held_up_by_newer_routes() -> None:
    scene = all_seeing()
    move(scene.state, 1, ready=False, ready_since=None)
    scene.catch_up()
    scene.say("n1", 101)
    scene.say("n2", 101)
    move(scene.state, 2, ready=False, ready_since=None)
    scene.catch_up()
    scene.stop(1)
    assert scene.released() == [1]


def test_what_is_gone_is_forgotten() -> None:
    scene = all_seeing()
    scene.stop(1)
    scene.say("n1", 101)
    scene.say("n2", 101)
    scene.released()
    del scene.state.tasks[TaskId(1)]
    scene.handover.disconnected(NodeName("n2"), scene.now)
    del scene.state.nodes[NodeName("n2")]
    scene.handover.forget()
    assert list(scene.handover.proxies) == ["n1"]
    assert scene.handover._released == {}


def replaced(*tasks: Task) -> Scene:
    """Two proxies, and a download from task 1 in whose place the next version serves."""
    newer = serving(3)
    newer = replace(newer, replica=serving(1).replica, revision=2)
    scene = Scene(a_scene(serving(1), serving(2, "n2"), newer, *tasks))
    scene.connect("n1", "n2")
    for node in ("n1", "n2"):
        scene.say(node, 100)
    scene.stop(1)
    return scene


def download(scene: Scene, *, requests: tuple[int, ...] = (1,)) -> None:
    said = Seen(
        version=scene.state.index,
        settled=100,
        busy=(TaskId(1),),
        requests=tuple(map(TaskId, requests)),
    )
    scene.handover.heard(NodeName("n1"), said)
    scene.say("n2", scene.state.index)


def test_a_download_goes_on_when_the_next_version_serves() -> None:
    scene = replaced()
    download(scene)
    assert scene.released() == []
    assert scene.released(REQUESTS_MS_MAX - 1) == []
    assert scene.released(1) == [1]


def test_a_connection_of_another_protocol_may_last_for_ever_and_has_the_grace_period() -> None:
    scene = replaced()
    download(scene, requests=())
    assert scene.released() == []
    assert scene.released(GRACE_MS) == [1]


def test_other_clients_of_a_database_do_not_wait_until_its_connections_end() -> None:
    scene = Scene(a_scene(serving(1), serving(2, service="db")))
    scene.connect("n1", "n2")
    scene.stop(1)
    download(scene, requests=())
    assert scene.released() == []
    assert scene.released(ALONE_MS_MAX - 1) == []
    assert scene.released(1) == [1]


def with_websocket(scene: Scene, node: str) -> None:
    one = (TaskId(1),)
    said = Seen(version=scene.state.index, settled=100, busy=one, requests=one, endless=one)
    scene.handover.heard(NodeName(node), said)


def test_other_clients_of_the_only_replica_do_not_wait_for_a_websocket() -> None:
    scene = Scene(a_scene(serving(1), serving(2, service="db")))
    scene.connect("n1", "n2")
    scene.stop(1)
    download(scene)
    with_websocket(scene, "n2")
    assert scene.released() == []
    assert scene.released(ALONE_MS_MAX) == [], "another proxy still has a request"
    with_websocket(scene, "n1")
    assert scene.released() == [1]


def test_a_websocket_goes_on_when_the_next_version_serves() -> None:
    scene = replaced()
    download(scene)
    with_websocket(scene, "n1")
    assert scene.released() == []
    assert scene.released(REQUESTS_MS_MAX - 1) == []
    assert scene.released(1) == [1]


def test_a_download_has_the_grace_period_if_nobody_takes_its_place_or_its_room_is_needed() -> None:
    scene = all_seeing()
    scene.stop(1)
    download(scene)
    assert (scene.released(), scene.released(GRACE_MS)) == ([], [1])

    waiting = replace(serving(4), node=None, state=TaskState.NEW, ready=False, ports=())
    scene = replaced(waiting)
    download(scene)
    assert (scene.released(), scene.released(GRACE_MS)) == ([], [1])


@pytest.mark.parametrize(
    ("share", "home", "constraints", "released"),
    [
        (0.3, None, (), [1]),
        (0.3, "n1", (), [1]),
        (0.3, "n2", (), []),
        (0.3, None, ("node.labels.gpu==1",), []),
        (0.1, None, (), []),
        (0.7, None, (), []),
    ],
)
def test_a_download_has_the_grace_period_if_another_service_lacks_only_its_room(
    share, home, constraints, released
) -> None:
    waiting = replace(serving(4, service="db"), node=None, state=TaskState.NEW, ready=False)
    scene = replaced(waiting)
    state = scene.state
    whole = state.nodes["n1"].facts.capacity.memory_bytes
    for key, spec in state.specs.items():
        needs = Resources(memory_bytes=int(whole * (share if key[0].service == "db" else 0.4)))
        placement = Placement(constraints=constraints)
        state.specs[key] = replace(spec, reservations=needs, placement=placement)
    state.reserved["n1"] = Resources(memory_bytes=2 * int(whole * 0.4))
    state.replicas[waiting.replica] = replace(state.replicas[waiting.replica], home=home)
    download(scene)
    assert (scene.released(), scene.released(GRACE_MS)) == ([], released)


def test_a_download_has_the_grace_period_if_a_database_waits_for_its_end() -> None:
    scene = replaced(serving(4, service="db"))
    order, web = scene.routes.order, scene.state.services[serving(1).replica.owner]
    order.learn(replace(web, spec=replace(web.spec, depends_on=(Dependency(service="db"),))))
    assert order.holds(move(scene.state, 4, desired=Desired.STOP))
    download(scene)
    assert order.expire(scene.now, scene.handover.is_held) == []
    assert (scene.released(), scene.released(GRACE_MS)) == ([], [1])


@pytest.mark.parametrize("has_left", [False, True])
def test_an_overloaded_leader_waits_longer_for_a_proxy(has_left) -> None:
    scene = all_seeing()
    scene.handover.patience = 4
    if has_left:
        scene.handover.disconnected(NodeName("n2"), scene.now)
        fall_silent(scene.state, "n2", NodeStatus.SUSPECT)
    scene.stop(1)
    scene.say("n1", scene.routes.version)
    assert (scene.released(4 * ACKNOWLEDGE_MS_MAX - 1), scene.released(1)) == ([], [1])
