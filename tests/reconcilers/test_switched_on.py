"""Stopped services that are started again keep the order of `depends_on`."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.commands import ApplyApp
from orb.lifecycle import ReleaseStatus, TaskState
from orb.resources import Resources
from orb.spec import Condition, Dependency, Placement, RestartCondition, RestartPolicy
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_volume, an_app_spec
from tests.reconcilers.settling import failed, scaled
from tests.reconcilers.test_indirect_dependencies import member
from tests.reconcilers.test_joiners import Real

HEALTHY = (Dependency(service="db", condition=Condition.HEALTHY),)
MIGRATED = (Dependency(service="migrate", condition=Condition.COMPLETED),)
DB = a_service_spec("db", replicas=1, restart=RestartPolicy())
WEB = a_service_spec(replicas=1, restart=RestartPolicy(), depends_on=HEALTHY)
MIGRATE = a_service_spec(
    "migrate",
    replicas=1,
    restart=RestartPolicy(condition=RestartCondition.ON_FAILURE),
    depends_on=HEALTHY,
)


class Stopped(Real):
    """An app that has run, and whose services are stopped. Databases then start slowly."""

    def __init__(self, *services, kept=(), loads_s=60):
        super().__init__(nodes=2, behaviour=self.behave)
        self.loads_s, self.starts_s, self.crashes = 0, 0, ()
        self.apply_app(*services)
        self.run(20, 2_000)
        self.apply_app(*(one if one.name in kept else scaled(one, 0) for one in services))
        self.run(20, 2_000)
        self.loads_s, self.began = loads_s, self.now

    def behave(self, task):
        name, age_s = task.replica.service, (self.now - task.created_at) / 1_000
        if name in self.crashes:
            return failed(task)
        if name == "migrate" and age_s >= 10:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        is_ready = age_s >= (self.loads_s if name.startswith("db") else self.starts_s)
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready)

    def starts(self, *services, seconds=100):
        """Apply the services; after how many tens of seconds each has got its first task."""
        self.apply_app(*services)
        found = {}
        for _ in range(seconds // 2):
            self.run(2, 2_000)
            for task in self.state.tasks.values():
                if task.created_at > self.began:
                    name = task.replica.service
                    found.setdefault(name, (task.created_at - self.began) // 10_000)
        return found


def test_a_client_starts_when_its_database_is_healthy():
    toy = Stopped(WEB, DB)
    assert toy.starts(WEB, DB) == {"db": 0, "web": 6}
    assert toy.release() == (3, ReleaseStatus.DONE, "")


def test_status_names_the_wait():
    toy = Stopped(WEB, DB)
    toy.starts(WEB, DB, seconds=50)
    problems = status(replace(a_look(toy.state), now=toy.now), Filter()).problems
    assert problems[-1] == "shop.web: it waits for the services it depends on"


@pytest.mark.parametrize(
    ("kept", "expected"),
    [((), {"db": 0, "migrate": 6, "web": 7}), (("migrate",), {"db": 0, "web": 6})],
    ids=["stopped too", "finished"],
)
def test_a_migration_passes_the_wait_on(kept, expected):
    services = DB, MIGRATE, replace(WEB, depends_on=MIGRATED)
    assert Stopped(*services, kept=kept).starts(*services) == expected


def test_a_database_that_an_earlier_release_has_started_counts():
    toy = Stopped(WEB, DB)
    toy.starts(scaled(WEB, 0), DB, seconds=10)
    toy.starts(WEB, DB, seconds=10)
    assert toy.starts(scaled(WEB, 2), DB) == {"db": 0, "web": 6}


def test_the_crashes_of_another_service_do_not_end_the_wait():
    worker = a_service_spec("worker", replicas=1, restart=RestartPolicy())
    toy = Stopped(WEB, DB, worker)
    toy.crashes = ("worker",)
    assert toy.starts(WEB, DB, worker) == {"db": 0, "worker": 0, "web": 6}


def test_the_wait_ends_after_five_minutes():
    toy = Stopped(WEB, DB, loads_s=400)
    assert toy.starts(WEB, DB, seconds=450) == {"db": 0, "web": 30}
    assert toy.release() == (3, ReleaseStatus.DONE, "")


def test_nothing_waits_for_a_service_that_stays_stopped():
    assert Stopped(WEB, DB).starts(WEB, scaled(DB, 0), seconds=10) == {"web": 0}


def test_nothing_waits_for_a_service_that_was_not_stopped():
    toy = Stopped(WEB, DB, kept=("db",), loads_s=900)
    assert toy.starts(WEB, DB, seconds=10) == {"web": 0}


def test_only_the_first_task_waits():
    toy = Stopped(WEB, DB, loads_s=0)
    toy.starts(WEB, DB, seconds=10)
    toy.loads_s, toy.crashes, toy.began = 900, ("web",), toy.now
    assert toy.starts(WEB, DB, seconds=10) == {"web": 0}


def test_members_of_a_database_cluster_start_together():
    members = member(1), member(2), member(3)
    assert Stopped(*members).starts(*members, seconds=10) == {"db1": 0, "db2": 0, "db3": 0}


def reserving(service, cpus):
    task = replace(service.task, reservations=Resources(milli_cpus=cpus * 1_000))
    return replace(service, task=task)


def test_it_does_not_wait_if_others_could_take_its_room():
    worker = a_service_spec("worker", replicas=2, restart=RestartPolicy())
    services = reserving(DB, 16), reserving(WEB, 56), reserving(worker, 16)
    toy = Stopped(*services[:2])
    toy.apply_app(*services[:2])
    for replicas in (None, 0):
        toy.run(100, 2_000)
        toy.apply_app(*(one if replicas is None else scaled(one, 0) for one in services))
    toy.run(20, 2_000)
    toy.began = toy.now
    assert toy.starts(*services) == {"db": 0, "web": 0, "worker": 0}
    assert toy.release() == (6, ReleaseStatus.DONE, "")


@pytest.mark.parametrize("hasty", ["web", "proxy"])
def test_the_wait_uses_up_no_deadline(hasty):
    needs = (Dependency(service="web", condition=Condition.HEALTHY),)
    proxy = a_service_spec("proxy", replicas=1, restart=RestartPolicy(), depends_on=needs)
    minute = RolloutSpec(deadline_ms=60_000)
    services = [
        replace(one, rollout=minute) if one.name == hasty else one for one in (DB, WEB, proxy)
    ]
    toy = Stopped(*services, loads_s=100)
    toy.run(900, 20_000)
    toy.starts_s, toy.began = 40, toy.now
    assert toy.starts(*services, seconds=140) == {"db": 0, "web": 3, "proxy": 3}
    assert toy.release() == (3, ReleaseStatus.DONE, "")


def test_it_does_not_wait_if_only_a_node_without_its_data_has_spare_room():
    web = reserving(a_service_spec(replicas=1, mounts=(a_volume(),), depends_on=HEALTHY), 40)
    toy = Stopped(web, DB)
    (home,) = (one.home for one in toy.state.replicas.values() if one.key.service == "web")
    here = Placement(constraints=(f"node.hostname == {home}",))
    other = reserving(a_service_spec("other", replicas=1, placement=here), 20)
    toy.do(ApplyApp(environment="default", spec=replace(an_app_spec(other), name="blog")))
    toy.run(10, 2_000)
    toy.began = toy.now
    assert toy.starts(web, reserving(DB, 10), seconds=10) == {"db": 0, "web": 0}
