"""Other nodes are asked whether the databases of a silent node accept connections."""

from dataclasses import replace
from types import SimpleNamespace

from controlplane.dispatcher.sessions import Session, Sessions
from controlplane.dispatcher.witnesses import COUNTS_S, Witnesses
from controlplane.pace import Pace
from controlplane.state.kept_databases import PORTS_MAX
from orb.work import TRIED_ENDPOINTS_MAX
from tests.reconcilers.test_kept_databases import PORT, a_database, without_agent


class Scene(Sessions):
    def __init__(self, nodes=3, replicas=1):
        super().__init__(lambda _: None)
        self.cluster = without_agent(a_database(replicas=replicas), nodes=nodes)
        self.tasks = list(self.cluster.state.tasks_on_node["n1"])
        self.seconds, self.told = 0.0, {}
        clock = SimpleNamespace(monotonic=lambda: self.seconds)
        self.witnesses = Witnesses(self.cluster.state, self, clock, Pace())
        for name in self.cluster.state.nodes:
            self.enter(Session(name, ()))

    def tell(self, node, message):
        self.told[node] = [one.task for one in message.try_tasks.endpoints]

    def ask(self):
        self.told = {}
        self.witnesses.ask()
        return self.told


def test_nodes_that_answer_are_asked_while_one_is_silent():
    scene = Scene()
    assert {node: {*tasks} for node, tasks in scene.ask().items()} == {
        "n2": {*scene.tasks},
        "n3": {*scene.tasks},
    }
    scene.cluster.silent = []
    scene.cluster.run(1)
    assert scene.ask() == {}


def test_an_answer_counts_for_a_while_even_if_all_agents_reconnect():
    scene = Scene()
    scene.ask()
    scene.witnesses.heard("n2", [*scene.tasks, 12345])
    for session in scene:
        scene.leave(session)
    scene.seconds = COUNTS_S
    scene.ask()
    assert scene.witnesses.reached() == {*scene.tasks}
    scene.seconds += 1
    assert scene.witnesses.reached() == set()


def test_nodes_take_turns_and_one_that_has_reached_the_task_stays():
    scene = Scene(nodes=10)
    assert {node for _ in range(3) for node in scene.ask()} == {f"n{at}" for at in range(2, 11)}
    scene.witnesses.heard("n7", scene.tasks)
    assert ["n7" in scene.ask() for _ in range(3)] == [True] * 3


def test_tasks_beyond_the_limit_come_first_in_the_next_round():
    scene = Scene(nodes=2, replicas=2 * (TRIED_ENDPOINTS_MAX // PORTS_MAX + 1))
    tasks = scene.cluster.state.tasks
    ports = tuple(replace(PORT, container=at) for at in range(1, 20))
    tasks.update({task: replace(tasks[task], ports=ports) for task in scene.tasks})
    first, second = scene.ask()["n2"], scene.ask()["n2"]
    assert (len(first), {*first, *second}) == (TRIED_ENDPOINTS_MAX, {*scene.tasks})
