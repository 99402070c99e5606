"""A renamed service keeps answering although its successor needs its room."""

from dataclasses import replace
from itertools import product

import pytest

from controlplane.scheduler import schedule
from controlplane.scheduler.one_pass import OTHERS_FIRST
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Mode, Port, Priority, UpdateConfig, UpdateOrder
from orb.traffic import Ingress, RolloutSpec
from orb.work import BoundPort, Report
from tests.factories import a_service_spec, a_task_spec, a_volume, joining, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

BOUND = (BoundPort(container=80, host=32_000, address=""),)
START_MS = 5_000


def server(name, replicas, *, image="good", cpus=60, entry="port", port=8080):
    ports = (Port(target=80, published=port if entry == "port" else None),)
    task = a_task_spec(image=image, needs=some_resources(cpus=cpus), ports=ports)
    if entry == "alias":
        named = replace(task.container, container_name="api")
        task = replace(task, container=named)
    return replace(
        a_service_spec(name, replicas=replicas or 1, task=task),
        mode=Mode.REPLICATED if replicas else Mode.GLOBAL,
        ingress=(Ingress(host="shop.test"),) if entry == "host" else (),
        rollout=RolloutSpec(deadline_ms=60_000),
    )


class Full(Real):
    """Tasks need some seconds to become ready."""

    def start(self, *services):
        self.started, self.behaviour = {}, self._behave
        self.apply_app(*services)
        self.run(60, 4_000)
        return self

    def _behave(self, task):
        image = self.state.spec_of(task).container.image
        is_due = self.now - self.started.setdefault(task.id, self.now) >= START_MS
        if is_due and image in {"crashes", f"crashes as {task.replica.number}"}:
            return failed(task)
        is_ready = is_due and image != "hangs"
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready, ports=BOUND)

    def ready(self, name):
        tasks = (task for task in self.state.tasks.values() if task.ready and task.wanted)
        return [task for task in tasks if task.replica.service == name]

    def fewest(self, *groups, seconds=100):
        """For each group of services, the fewest ready tasks that the better one had."""
        seen = []
        for _ in range(seconds):
            self.run(1, 1_000)
            seen.append([max(len(self.ready(name)) for name in names) for names in groups])
        return [min(counts) for counts in zip(*seen, strict=True)]


@pytest.mark.parametrize(
    ("nodes", "is_global", "is_slow"), list(product([2, 3, 4], [False, True], [False, True]))
)
def test_half_of_the_replicas_answer_throughout(nodes, is_global, is_slow):
    replicas = 0 if is_global else nodes
    toy = Full(nodes=nodes, stops_slowly=is_slow).start(server("old", replicas))
    toy.apply_app(server("new", replicas))
    assert toy.fewest(["old", "new"]) == [nodes // 2]
    assert (toy.release()[:2], len(toy.ready("new"))) == ((2, ReleaseStatus.DONE), nodes)


@pytest.mark.parametrize("entry", ["port", "host", "alias", None])
def test_the_successor_has_its_entry_point_or_else_its_image(entry):
    toy = Full(nodes=2).start(server("old", 2, entry=entry))
    toy.apply_app(server("new", 2, entry=entry, image="other" if entry else "good:2"))
    assert toy.fewest(["old", "new"]) == [1]


@pytest.mark.parametrize(("image", "replicas"), list(product(["hangs", "crashes"], [0, 4])))
def test_a_broken_successor_leaves_half_of_the_old_replicas(image, replicas):
    toy = Full(nodes=4, stops_slowly=True).start(server("old", replicas))
    toy.apply_app(server("new", replicas, image=image))
    assert toy.fewest(["old"], seconds=120) == [2]
    assert (toy.release()[:2], len(toy.ready("old"))) == ((3, ReleaseStatus.DONE), 4)


def test_the_other_replicas_say_why_they_wait():
    toy = Full(nodes=2).start(server("old", 2))
    toy.apply_app(server("new", 2, image="hangs"))
    toy.run(10)
    pending = schedule(toy.state, toy.now).pending
    (why,) = (why for one, why in pending.items() if toy.state.tasks[one].revision == 2)
    assert why == (
        "waits until the first replicas of new are ready: it needs the room of old, which keeps "
        "running until then"
    )


def test_two_renamed_services_both_answer():
    toy = Full(nodes=4).start(server("a", 2), server("b", 2, port=8081))
    toy.apply_app(server("c", 2), server("d", 2, port=8081))
    assert toy.fewest(["a", "c"], ["b", "d"]) == [1, 1]
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)


def test_room_is_left_for_a_renamed_worker():
    toy = Full(nodes=3).start(server("a", 2), server("b", 1, entry=None))
    toy.apply_app(server("c", 2), server("d", 1, entry=None))
    assert toy.fewest(["a", "c"]) == [1]


def test_the_replicas_that_stay_keep_their_sidecars():
    def unit(name):
        side = joining(f"{name}-side", name, replicas=2, needs=some_resources(cpus=16))
        return server(name, 2, cpus=16), side

    toy = Full(nodes=1).start(*unit("old"))
    toy.apply_app(*unit("new"))
    toy.run(2)
    (old,), (side,) = toy.ready("old"), toy.ready("old-side")
    assert side.beside == (old.id,)
    toy.run(90, 2_000)
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)


def test_nothing_else_gets_the_room_that_is_made_for_a_replica_with_a_sidecar():
    side = joining("side", "new", replicas=2, needs=some_resources(cpus=2))
    toy = Full(nodes=2, stops_slowly=True).start(server("old", 2))
    toy.apply_app(server("new", 2), side)
    assert toy.fewest(["old", "new"], seconds=60) == [1]
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)


def test_a_replica_of_another_service_waits_if_the_successor_has_taken_its_room():
    def other(image):
        spec = server("other", 3, cpus=30, image=image, entry=None)
        return replace(spec, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))

    toy = Full(nodes=3).start(server("old", 3, cpus=30), other("v1"))
    toy.apply_app(replace(server("new", 3, cpus=30), priority=Priority.HIGH), other("v2"))
    assert toy.fewest(["old", "new"], ["other"]) == [1, 2]
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)


class Listening(Full):
    """Records why the tasks of `new` have waited."""

    reasons = frozenset()

    def _place(self):
        decision = schedule(self.state, self.now)
        pending = ((self.state.tasks[one], why) for one, why in decision.pending.items())
        self.reasons |= {why for task, why in pending if task.replica.service == "new"}
        return list(decision.commands)


@pytest.mark.parametrize(("priority", "waits"), [(Priority.NORMAL, True), (Priority.LOW, False)])
def test_half_of_it_waits_for_another_new_service_unless_that_has_a_lower_priority(priority, waits):
    toy = Listening(nodes=2).start(server("old", 2, cpus=2))
    other = replace(server("other", 1, cpus=2, entry=None, image="other"), priority=priority)
    toy.apply_app(server("new", 2, cpus=2), other)
    toy.run(1)
    assert toy.reasons == ({OTHERS_FIRST} if waits else set())


def test_a_task_for_which_room_is_made_does_not_wait_for_other_new_services():
    toy = Listening(nodes=2, stops_slowly=True).start(server("old", 2))
    toy.apply_app(server("new", 1), server("other", 1, cpus=70, entry=None, image="other"))
    toy.run(2)
    assert toy.reasons == {"waits for room on n1, where a task is stopping"}


def test_a_global_successor_that_waits_keeps_its_nodes():
    toy = Full(nodes=4).start(server("old", 0, cpus=2))
    toy.apply_app(server("new", 0, cpus=40), server("more", 2, cpus=30, entry=None, image="more"))
    toy.run(20)
    assert len(toy.ready("new")) == 4


def test_failures_of_a_former_version_hold_nobody_back():
    toy = Full(nodes=4).start(server("old", 4))
    toy.apply_app(server("new", 4, cpus=2, image="crashes"))
    toy.run(6)
    toy.apply_app(server("new", 4))
    toy.run(90, 1_000)
    assert toy.release()[:2] == (3, ReleaseStatus.DONE)


def test_nor_do_failures_that_the_release_allows():
    toy = Full(nodes=4).start(server("old", 4))
    new = server("new", 4, image="crashes as 1")
    toy.apply_app(replace(new, update=UpdateConfig(max_failure_ratio=0.5)))
    toy.run(40, 1_000)
    assert len(toy.ready("new")) == 3


@pytest.mark.parametrize(("image", "names"), [("good", ["new", "pg"]), ("crashes", ["old", "db"])])
@pytest.mark.parametrize("nodes", [2, 3])
def test_a_database_that_is_renamed_with_others_keeps_its_room(nodes, image, names):
    def services(web, db, work, image):
        data = a_task_spec(image="db", needs=some_resources(cpus=20), mounts=(a_volume(),))
        return (
            server(web, 2 * nodes - 1, cpus=20, image=image),
            a_service_spec(db, replicas=1, task=data),
            server(work, nodes, cpus=10, image="work", entry=None),
        )

    toy = Full(nodes=nodes, stops_slowly=True).start(*services("old", "db", "a", "good"))
    toy.apply_app(*services("new", "pg", "b", image))
    toy.run(150, 1_000)
    assert toy.release()[1] is ReleaseStatus.DONE
    assert [len(toy.ready(name)) for name in names] == [2 * nodes - 1, 1]


def test_a_single_replica_is_displaced():
    toy = Full(nodes=1).start(server("old", 1))
    toy.apply_app(server("new", 1))
    toy.run(60, 2_000)
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)


def test_a_service_that_nobody_takes_over_stops_at_once():
    toy = Full(nodes=2).start(server("old", 2))
    toy.apply_app(server("new", 2, port=8081, image="other"))
    toy.run(1)
    assert toy.ready("old") == []
