"""One release adds replicas, and removes a service that has shared their volume."""

from dataclasses import replace

import pytest

from controlplane.state.rules import FIRST_RELEASE
from orb.lifecycle import ReleaseStatus
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_return_to_own_volume import service


def user(name, replicas):
    return replace(service(name, "data", cpus=1), replicas=replicas)


def after(*releases):
    toy = Real(nodes=4)
    for services in releases:
        toy.apply_app(*services)
        toy.run(60, step_ms=4_000)
    return toy


@pytest.mark.parametrize(("dbs", "backups"), [(1, 1), (2, 2), (2, 1), (1, 2)])
def test_the_new_replicas_get_the_same_nodes_as_with_two_releases(dbs, backups):
    first, last = (user("db", dbs), user("backup", backups)), [user("db", 4)]
    toy = after(first, last)
    assert toy.release() == (2, ReleaseStatus.DONE, "")
    assert toy.living() == after(first, first[:1], last).living()


def test_a_rollback_finds_all_as_it_was():
    toy = after((user("db", 1), user("backup", 1)))
    before = toy.living()
    toy.behaviour = lambda task: failed(task) if task.replica.number > 1 else None
    toy.apply_app(user("db", 3))
    toy.run(120, step_ms=4_000)
    assert (toy.release(), toy.living()) == ((3, ReleaseStatus.DONE, ""), before)


def test_beside_servers_of_the_first_release_all_stay_with_the_removed_service():
    """Both versions must get the same homes from one log."""
    toy = Real(nodes=4)
    toy.state.rules = FIRST_RELEASE
    for services in ((user("db", 1), user("backup", 1)), (user("db", 2),)):
        toy.apply_app(*services)
        toy.run(60, step_ms=4_000)
    assert toy.living() == ["db/1@n1 r1 RUNNING", "db/2@n1 r1 RUNNING"]
