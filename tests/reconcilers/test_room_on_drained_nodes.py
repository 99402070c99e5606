"""A new service with data on a drained node leaves global services the room for their return."""

from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from orb.lifecycle import Availability
from orb.spec import Mode, Priority, ServiceSpec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_process_volumes import runs_processes
from tests.reconcilers.test_room_of_newcomers import crash, with_data
from tests.reconcilers.test_room_of_returning import after_releases, only, plain
from tests.scheduler.test_process_volumes import with_command

DB = with_data("db", 30)
LOGS = plain("logs", 20, Mode.GLOBAL)


def drained(everywhere: ServiceSpec, *new: ServiceSpec) -> Real:
    """A node of 64 CPUs, which is drained before the services *new* are added."""
    cluster = after_releases([DB, everywhere])
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(10)
    cluster.apply_app(DB, everywhere, *new)
    cluster.run(10)
    return cluster


def test_it_waits_and_says_why() -> None:
    cluster = drained(LOGS, with_data("backup", 20))
    (why,) = schedule(cluster.state, cluster.now).pending.values()
    assert why == (
        "n1, where its data lies, keeps room for shop.logs, which must run on every node."
        " To place it: add resources to n1, or reserve less."
    )


def test_it_starts_if_the_release_makes_the_global_service_smaller() -> None:
    cluster = drained(LOGS, with_data("backup", 20))
    cluster.apply_app(DB, plain("logs", 14, Mode.GLOBAL), with_data("backup", 20))
    cluster.run(10)
    assert cluster.where("backup/1") == ["n1"]


def test_the_database_restarts_meanwhile_and_the_global_service_returns() -> None:
    cluster = drained(LOGS, with_data("backup", 20))
    crash(cluster, "db/1")
    assert cluster.living() == ["backup/1@None r2 NEW", "db/1@n1 r1 RUNNING"]
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.run(10)
    assert cluster.living() == [
        "backup/1@None r2 NEW",
        "db/1@n1 r1 RUNNING",
        "logs/1@n1 r1 RUNNING",
    ]


def test_of_two_that_fit_only_alone_one_starts() -> None:
    cluster = drained(LOGS, with_data("backup", 10), with_data("export", 10))
    assert cluster.where("backup/1") + cluster.where("export/1") == ["n1", "-"]


@pytest.mark.parametrize(
    "everywhere",
    [
        plain("logs", 14, Mode.GLOBAL),
        replace(LOGS, priority=Priority.LOW),
        only("node.name != n1", LOGS),
    ],
    ids=["both fit", "lower priority", "other nodes"],
)
def test_it_starts_if_it_takes_no_room_that_is_due_to_another(everywhere: ServiceSpec) -> None:
    assert drained(everywhere, with_data("backup", 20)).where("backup/1") == ["n1"]


def test_a_node_that_runs_processes_keeps_no_room_for_a_service_that_needs_its_image() -> None:
    cluster, db = Real(nodes=2), only("node.name == n1", with_command(DB))
    runs_processes(cluster, "n1")
    cluster.apply_app(db, LOGS)
    cluster.run(60)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.apply_app(db, LOGS, with_command(with_data("backup", 20)))
    cluster.run(10)
    assert cluster.where("backup/1") == ["n1"]
