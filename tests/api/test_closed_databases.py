"""A kept database does not show as ready if only another program of its network answers."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from controlplane.api.look import Filter
from controlplane.api.replicas import replicas
from controlplane.api.rollouts import rollouts
from controlplane.api.status import status
from controlplane.dispatcher.answering_ports import MISSES
from controlplane.dispatcher.sessions import Session, Sessions
from controlplane.dispatcher.witnesses import EVERY_S, Witnesses
from controlplane.pace import Pace
from orb.lifecycle import TaskState
from orb.v1 import agent_pb2 as pb
from orb.work import Report
from tests.factories import joining
from tests.reconcilers.test_kept_databases import (
    ANSWERS,
    NFS,
    OLD,
    PORT,
    WHY,
    Cluster,
    a_database,
    behind_a_vpn,
)

EXPORTER = joining("exporter", "db", replicas=1)
KEPT = (
    "on n1, whose agent does not answer; it may still write, so it is not replaced while its "
    "network answers ({}); start that agent, or switch n1 off"
)
CLOSED = "no longer accepts connections at port 5432 " + KEPT.format("port 9187")
DOUBT = "shop.db/1 may no longer accept connections at its own port " + KEPT
AS_BEFORE = (True, f"shop.{ANSWERS}")
each_owner = pytest.mark.parametrize(
    "services", [(a_database(), EXPORTER), behind_a_vpn()], ids=["joined by", "joins"]
)


class Scene(Sessions):
    """The agent of n1 has stopped. Other nodes reach its containers at the ports of that node."""

    def __init__(self, *services, ports=(5432, 9187)):
        super().__init__(lambda _: None)
        bound = tuple(replace(PORT, container=at, host=at + 1, address="192.0.2.1") for at in ports)

        def runs(task):
            own = () if task.beside else bound
            return Report(task=task.id, state=TaskState.RUNNING, ready=True, ports=own)

        self.cluster = cluster = Cluster(nodes=3, behaviour=runs)
        cluster.apply_app(*services)
        cluster.run(30, 2_000)
        cluster.silent, self.listening, self.names_ports = ["n1"], (), True
        clock = SimpleNamespace(monotonic=lambda: cluster.now / 1_000)
        self.witnesses = Witnesses(cluster.state, self, clock, Pace())
        for name in cluster.state.nodes:
            self.enter(Session(name, ()))

    def tell(self, node, message):
        asked = (one for one in message.try_tasks.endpoints if one.address != PORT.direct)
        for one in asked:  # each in a message of its own
            if one.port - 1 in self.listening:
                self.witnesses.heard(node, [one.task], [one] * self.names_ports)

    def answer(self, *ports, rounds=20):
        self.listening = ports
        for _ in range(rounds):
            self.witnesses.ask()
            self.cluster.reached = self.witnesses.reached()
            self.cluster.run(EVERY_S, 2_000)
        return self

    def look(self):
        return replace(self.cluster.look(), ports=self.witnesses.ports.known())

    def replica(self):
        (view,) = replicas(self.look(), Filter(service="db"))
        return view

    def shown(self):
        problems = status(self.look(), Filter()).problems
        (line,) = (one for one in problems if one.startswith("shop.db/1 "))
        return self.replica().ready, line


def configured(**changes):
    db = a_database()
    return replace(db, task=replace(db.task, container=replace(db.task.container, **changes)))


@each_owner
@pytest.mark.parametrize("before", [(5432, 9187), (9187,)], ids=["later", "before any question"])
def test_it_is_kept_but_not_ready_after_a_crash(services, before):
    scene = Scene(*services).answer(*before).answer(9187)
    assert scene.shown() == (False, f"shop.db/1 {CLOSED}")
    assert scene.replica().message == f"it {CLOSED}"
    assert f"shop.db: 1 of 1 not ready: it {CLOSED}" in status(scene.look(), Filter()).problems
    assert [one for one in scene.cluster.living() if one.startswith("db/")] == OLD


@each_owner
def test_nothing_changes_if_only_the_sidecar_ends(services):
    assert Scene(*services).answer(5432, 9187).answer(5432).shown() == AS_BEFORE


def test_a_waiting_release_does_not_say_that_a_crashed_one_accepts_connections():
    scene = Scene(a_database(), EXPORTER).answer(5432, 9187).answer(9187)
    scene.cluster.apply_app(a_database(image="postgres:17"), EXPORTER)
    look = scene.answer(9187).look()
    assert WHY in [one.cause for one in rollouts(look, Filter())]
    assert "still accepts" not in str(status(look, Filter()))


def test_a_few_missing_answers_do_not_count_and_a_new_one_does():
    scene = Scene(a_database(), EXPORTER).answer(5432, 9187)
    assert scene.answer(9187, rounds=MISSES - 1).shown() == AS_BEFORE
    assert scene.answer(9187, rounds=1).shown() == (False, f"shop.db/1 {CLOSED}")
    assert scene.answer(5432, 9187, rounds=1).shown() == AS_BEFORE


def test_older_agents_name_no_ports():
    scene = Scene(a_database(), EXPORTER)
    scene.names_ports = False
    assert scene.answer(9187).shown() == AS_BEFORE


def test_its_own_agent_knows_better_as_soon_as_it_returns():
    scene = Scene(a_database(), EXPORTER).answer(9187)
    scene.cluster.silent = []
    scene.cluster.run(1)
    assert (scene.replica().ready, scene.replica().message) == (True, "")


def test_answers_for_which_nobody_has_asked_are_skipped():
    scene = Scene(a_database(), EXPORTER).answer(9187)
    (task,) = scene.witnesses.reached()
    others = [pb.TaskEndpoint(task=task, port=5432), pb.TaskEndpoint(task=12345, port=5432)]
    scene.witnesses.heard("n2", [task], others)
    assert scene.shown() == (False, f"shop.db/1 {CLOSED}")


def test_without_sidecars_only_a_port_that_has_answered_counts():
    scene = Scene(a_database())
    assert scene.answer(9187).shown() == (True, DOUBT.format("port 9187"))  # a file may set it
    assert scene.answer(5432, 9187).answer(9187).shown() == (False, f"shop.db/1 {CLOSED}")


@pytest.mark.parametrize(
    "db",
    [configured(command=("postgres", "-p5433")), configured(environment={"PGPORT": "5433"})],
    ids=["command", "variable"],
)
def test_the_manifest_may_set_another_port(db):
    assert Scene(db, ports=(5432, 5433)).answer(5433).shown() == AS_BEFORE
    scene = Scene(db, EXPORTER, ports=(5432, 5433, 9187))
    assert scene.answer(5433, 9187).shown() == (True, DOUBT.format("ports 5433, 9187"))
    assert scene.answer(9187).shown() == (False, f"shop.db/1 {CLOSED.replace('5432', '5433')}")


def test_a_shared_file_of_variables_may_name_the_port_of_the_sidecar():
    scene = Scene(configured(environment={"EXPORTER_PORT": "9187"}), EXPORTER)
    assert scene.answer(5432, 9187).answer(9187).shown() == (False, f"shop.db/1 {CLOSED}")


def test_it_is_in_doubt_if_its_port_is_not_tried():
    scene = Scene(a_database(), EXPORTER, ports=(9187,)).answer(9187)
    assert scene.shown() == (True, DOUBT.format("port 9187"))


def test_it_is_in_doubt_if_the_sidecar_is_removed_but_still_runs():
    scene = Scene(a_database(), EXPORTER).answer(9187)
    scene.cluster.apply_app(a_database())
    assert scene.answer(9187).shown() == (True, DOUBT.format("port 9187"))


@pytest.mark.parametrize(
    ("image", "folder", "port"),
    [
        ("shop-db:1", "/var/lib/mysql", 3306),
        ("percona/percona-server-mongodb:7", "/data/db", 27017),
        ("registry.test:5000/redis/valkey:8", "/data", 6379),
    ],
)
def test_its_image_or_its_folder_tells_its_port(image, folder, port):
    db = a_database(replace(NFS, target=folder), image=image)
    scene = Scene(db, EXPORTER, ports=(port, 9187)).answer(9187)
    assert scene.shown() == (False, f"shop.db/1 {CLOSED.replace('5432', str(port))}")


def test_it_is_kept_if_it_has_joined_a_container_that_has_joined_another():
    db, pause = behind_a_vpn()[0], replace(behind_a_vpn()[1], name="pause")
    scene = Scene(db, joining("vpn", "pause", replicas=1), pause)
    assert scene.answer(5432, 9187).shown() == AS_BEFORE
    assert scene.answer(9187).shown() == (False, f"shop.db/1 {CLOSED}")


def test_its_default_port_is_tried_although_sidecars_have_eight_lower_ones():
    scene = Scene(a_database(), EXPORTER, ports=(*range(1_000, 1_020, 2), 5432))
    assert scene.answer(5432).shown() == AS_BEFORE
