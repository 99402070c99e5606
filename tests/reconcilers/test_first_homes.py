"""Releases that give volumes to replicas whose homes are from the rules of the first release."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RemoveNode
from controlplane.state.own_commands import SetRules
from controlplane.state.rules import FIRST_RELEASE
from controlplane.state.tables import RULES, State
from orb.ids import NodeName
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec, VolumeSpec
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.volume_histories import Disks, Version

NFS = replace(
    a_volume("nfs", "/nfs"),
    volume=VolumeSpec(name="nfs", driver_opts={"type": "nfs", "o": "addr=nas", "device": ":/x"}),
)


def of_first_release() -> Disks:
    return Disks(Real(nodes=3, state=State(rules=FIRST_RELEASE)))


def with_nfs(name: str, volumes: str = "", replicas: int = 1) -> ServiceSpec:
    mounts = (NFS, *(a_volume(one, f"/{one}") for one in volumes))
    return a_service_spec(name, replicas=replicas, mounts=mounts)


@pytest.mark.parametrize("upgrades", [False, True])
def test_replicas_on_several_nodes_get_a_new_volume_of_a_service_with_a_home(
    *, upgrades: bool
) -> None:
    disks = of_first_release()
    disks.release(20, db=Version("y"), web=Version("", 2))
    disks.release(0, db=Version("xy"), web=Version("x", 2))
    if upgrades:
        disks.cluster.do(SetRules(rules=RULES))
    disks.cluster.run(60, step_ms=2_000)
    assert disks.cluster.living() == [f"{one}@n1 r2 RUNNING" for one in ("db/1", "web/1", "web/2")]
    assert disks.cluster.release() == (2, ReleaseStatus.DONE, "")


def test_they_do_not_follow_it_away_from_the_data_of_that_volume() -> None:
    disks, db = of_first_release(), Version("x", avoids="n1")
    disks.release(20, api=Version("y"), db=db, web=Version("", 3))
    disks.release(60, api=Version("xy"), db=db._replace(volumes="z"), web=Version("x", 3))
    assert disks.empty_starts == []


def test_a_volume_that_no_task_has_had_ties_no_replica_to_a_lost_node() -> None:
    cluster = of_first_release().cluster
    cluster.apply_app(with_nfs("web", replicas=2))
    cluster.run(20)
    cluster.apply_app(with_nfs("web", "x", 2))
    cluster.apply_app(with_nfs("web", replicas=2))
    cluster.do(SetRules(rules=RULES))
    cluster.silent.append("n2")
    cluster.run(60, step_ms=2_000)
    cluster.apply_app(with_nfs("web", "x", 2))
    cluster.run(60, step_ms=2_000)
    assert cluster.living() == ["web/1@n1 r4 RUNNING", "web/2@n3 r4 RUNNING"]
    assert cluster.release() == (4, ReleaseStatus.DONE, "")


@pytest.mark.parametrize(("upgrades", "home"), [(False, "n1"), (True, "n2")])
def test_only_the_first_rules_keep_the_home_of_a_remote_volume_for_a_shared_one(
    home: str, *, upgrades: bool
) -> None:
    """Servers of the first release derive that home from the same log."""
    cluster, db = of_first_release().cluster, Version("x", avoids="n1").spec("db")
    cluster.apply_app(with_nfs("api"), db)
    cluster.run(20)
    if upgrades:
        cluster.do(SetRules(rules=RULES))
    cluster.apply_app(with_nfs("api", "x"), db)
    cluster.run(40, step_ms=2_000)
    api = "api/1@n2 r2 RUNNING" if upgrades else "api/1@n1 r1 RUNNING"
    assert cluster.living() == [api, "db/1@n2 r1 RUNNING"]
    assert [one.home for one in cluster.state.replicas.values()] == [home, "n2"]


def test_a_second_replica_returns_to_a_volume_that_only_a_single_one_has_kept() -> None:
    disks, api = of_first_release(), Version("z")
    disks.release(20, api=api)
    disks.release(20, api=api, db=Version("z", 2))
    disks.release(30, api=api, db=Version("y", 2))
    disks.cluster.do(SetRules(rules=RULES))
    disks.release(60, api=Version(""), db=Version("z", 2))
    assert (disks.cluster.where("db/2"), disks.empty_starts) == (["n1"], [])


def test_a_replica_returns_to_an_unreported_volume_whose_tasks_are_forgotten() -> None:
    """Nodes do not report a volume that existed before Orb used it."""
    cluster = Real(nodes=3, state=State(rules=FIRST_RELEASE))
    volume = replace(a_volume("x", "/x"), volume=VolumeSpec(name="x", external=True))
    db = a_service_spec("db", replicas=1, mounts=(volume,))
    cluster.behaviour = lambda task: failed(task) if task.replica.service == "web" else None
    cluster.apply_app(db, a_service_spec("web"))
    cluster.run(20, step_ms=2_000)
    for volumes in "abcd":
        cluster.apply_app(Version(volumes).spec("db"))
        cluster.run(20, step_ms=2_000)
    cluster.do(SetRules(rules=RULES))
    cluster.silent.append("n1")
    cluster.run(30, step_ms=2_000)
    cluster.apply_app(db)
    cluster.run(30, step_ms=2_000)
    assert cluster.living() == ["db/1@None r6 NEW"]


def test_a_release_from_before_the_upgrade_starts_no_task_without_its_data_after_it() -> None:
    disks = of_first_release()
    disks.release(20, api=Version("y"), db=Version("z", avoids="n1"))
    disks.release(20, api=Version("x"), db=Version("z", avoids="n1"))
    disks.release(0, api=Version("x"), db=Version("y"))
    disks.cluster.do(SetRules(rules=RULES))
    disks.cluster.run(40, step_ms=2_000)
    assert disks.cluster.living() == ["api/1@n1 r2 RUNNING", "db/1@n2 r1 RUNNING"]
    disks.cluster.run(700, step_ms=20_000)
    disks.release(40, api=Version("x"), db=Version("y"))
    assert (disks.cluster.where("db/1"), disks.empty_starts) == (["n1"], [])


def test_a_task_that_waits_for_a_silent_home_does_not_leave_it_after_a_further_release() -> None:
    disks = of_first_release()
    disks.release(20, api=Version("z"), db=Version("xz"))
    disks.release(20, api=Version("z"), db=Version("y"))
    disks.release(0, api=Version("x"), db=Version(""))
    disks.cluster.do(SetRules(rules=RULES))
    disks.cluster.silent.append("n1")
    disks.cluster.run(30, step_ms=2_000)
    disks.release(40, api=Version("y"), db=Version(""))
    assert (disks.cluster.where("api/1"), disks.empty_starts) == (["-"], [])


def test_forgotten_tasks_tie_no_replica_to_a_node_for_a_volume_that_never_existed() -> None:
    disks, elsewhere = of_first_release(), Version("y", avoids="n1")
    for version in (Version("x"), elsewhere, *map(Version, "abcd")):
        disks.release(20, db=version)
    disks.cluster.do(SetRules(rules=RULES))
    disks.release(40, db=elsewhere)
    assert disks.cluster.living() == ["db/1@n2 r7 RUNNING"]


def test_a_replica_whose_node_was_removed_does_not_take_the_copy_of_another_one() -> None:
    disks = of_first_release()
    disks.release(40, db=Version("x", 2))
    disks.release(40, db=Version("x"))
    disks.cluster.silent.append("n1")
    disks.cluster.run(32, step_ms=4_000)
    disks.cluster.do(RemoveNode(node=NodeName("n1")))
    disks.cluster.do(SetRules(rules=RULES))
    disks.cluster.apply_app(a_service_spec("db", image="db:2", mounts=(a_volume("x", "/x"),)))
    disks.cluster.run(40, step_ms=4_000)
    assert disks.cluster.where("db/1") == ["-"]
