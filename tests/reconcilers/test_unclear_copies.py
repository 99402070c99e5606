"""A new service whose replicas have data on several nodes keeps what it had, and `apply` warns."""

import pytest

from controlplane.scheduler import schedule
from controlplane.state.commands import ApplyApp
from orb.lifecycle import ReleaseStatus
from tests.factories import an_app_spec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.volume_histories import Disks, Version

COPY = "which is then empty, and copy the data into it"
EITHER = f"x or y, {COPY}. Once it runs, it stays: then choose the volume on another node"


def warnings_of(disks: Disks, **services: Version) -> list[str]:
    spec = an_app_spec(*(one.spec(name) for name, one in services.items()))
    told = disks.cluster.do(ApplyApp(environment="default", spec=spec)).details
    disks.cluster.run(60, 3_000)
    return [line for line in told if line.startswith("warning")]


def nodes_of(disks: Disks, name: str) -> list[list[str]]:
    return [disks.cluster.where(f"{name}/{number}") for number in (1, 2)]


def with_y_apart() -> Disks:
    """Two replicas have used x on n1. Those of `api` now have y on n1 and n2."""
    disks = Disks(Real(nodes=2))
    disks.release(60, web=Version("x", 2, avoids="n2"))
    disks.release(60, api=Version("y", 2))
    assert nodes_of(disks, "api") == [["n1"], ["n2"]]
    return disks


@pytest.mark.parametrize("volumes", ["xy", "yx"])
def test_a_rename_that_adds_a_volume_gives_no_replica_the_data_of_another(volumes: str) -> None:
    disks = with_y_apart()
    (warning,) = warnings_of(disks, db=Version(volumes, 2))
    waiting = schedule(disks.cluster.state, disks.cluster.now).pending.values()
    assert disks.cluster.living() == ["db/1@n1 r3 RUNNING", "db/2@None r3 NEW"]
    assert list(waiting) == [
        f"its volume x would be empty on n2: that data is on n1. Use another key for x, {COPY}"
    ]
    assert warning.endswith(f"Use another key for x, {COPY}")


def test_another_key_for_the_added_volume_lets_each_replica_run_with_its_data() -> None:
    disks = with_y_apart()
    disks.release(60, db=Version("xy", 2))
    assert warnings_of(disks, db=Version("zy", 2)) == []
    assert nodes_of(disks, "db") == [["n1"], ["n2"]]


def test_a_waiting_replica_stays_with_its_data_through_a_second_rename() -> None:
    disks = with_y_apart()
    for name in ("db", "pg"):
        disks.release(60, **{name: Version("xy", 2)})
    assert disks.cluster.living() == ["pg/1@n1 r4 RUNNING", "pg/2@None r4 NEW"]


def test_the_rollback_of_such_a_rename_returns_each_replica_to_its_data() -> None:
    disks = with_y_apart()
    disks.release(900, db=Version("xy", 2))
    assert nodes_of(disks, "api") == [["n1"], ["n2"]]
    assert disks.cluster.release()[1] is ReleaseStatus.DONE


def test_after_down_a_warning_names_the_nodes_of_both_volumes() -> None:
    disks = with_y_apart()
    disks.release(20)
    warning = (
        "warning: db/2 has data on several nodes: volume x on n1, volume y on n2. On one of them "
        f"it waits, or gets other data than this. Use another key for {EITHER}"
    )
    assert warnings_of(disks, db=Version("xy", 2)) == [warning]


def test_a_former_name_that_returns_to_an_older_copy_after_down_gets_a_warning() -> None:
    disks = with_y_apart()
    disks.release(60, db=Version("z"))
    disks.release(60, db=Version("y"), site=Version("y", 2))
    disks.release(60, site=Version("y", 2))
    assert nodes_of(disks, "site") == [["n1"], ["n1"]]
    disks.release(20)
    warning = (
        "warning: api/2 returns to its own copy of volume y on n2, but another service has since "
        "used the one on n1. If api is to go on with that data, as after a rename, stop it and "
        "copy the data from n1 to n2"
    )
    assert warnings_of(disks, api=Version("y", 2)) == [warning]
    assert nodes_of(disks, "api") == [["n1"], ["n2"]]


@pytest.mark.parametrize("name", ["api", "db"])
def test_there_is_no_warning_after_down_if_each_replica_finds_its_last_data(name: str) -> None:
    disks = with_y_apart()
    disks.release(20)
    assert warnings_of(disks, **{name: Version("y", 2)}) == []


@pytest.mark.parametrize("is_down", [False, True])
def test_a_rename_that_adds_the_volume_of_a_single_replica_gets_a_warning(*, is_down: bool) -> None:
    disks = Disks(Real(nodes=2))
    disks.release(60, db=Version("x"), api=Version("y", 2))
    if is_down:
        disks.release(20)
    warning = (
        "warning: web/2 has data on several nodes: volume x on n1, volume y on n2. On one of them "
        f"it waits, or gets other data than this. Use another key for {EITHER}"
    )
    assert warnings_of(disks, db=Version("x"), web=Version("xy", 2)) == [warning]
    assert nodes_of(disks, "web") == [["n1"], ["n1" if is_down else "-"]]


@pytest.mark.parametrize("is_down", [False, True])
def test_a_rename_beside_a_new_single_user_warns_if_it_leaves_a_copy(*, is_down: bool) -> None:
    disks = with_y_apart()
    if is_down:
        disks.release(20)
    warning = (
        "warning: web/2 shares volume y on n1 with a service of fewer replicas, but the last "
        "replica 2 had its own copy on n2. That data stays there unused: after a rename, take "
        "from it what you need"
    )
    told = warnings_of(disks, db=Version("y"), web=Version("y", 2))
    assert [line for line in told if "web/2" in line] == [warning] * is_down
    assert nodes_of(disks, "web") == [["n1"], ["n1" if is_down else "n2"]]
