"""Data that replicas have left under the rules of the first release is found after the upgrade."""

import pytest

from controlplane.scheduler import schedule
from controlplane.state.commands import UndoRelease
from controlplane.state.own_commands import SetRules
from controlplane.state.rules import FIRST_RELEASE
from controlplane.state.tables import RULES, State
from orb.ids import AppKey
from orb.lifecycle import Availability, ReleaseStatus
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.volume_histories import Disks, Version

UNDO = UndoRelease(app=AppKey("default", "shop"))


def upgraded_after(*releases: dict[str, Version]) -> Disks:
    disks = Disks(Real(nodes=3, state=State(rules=FIRST_RELEASE)))
    for services in releases:
        disks.release(20, **services)
    disks.cluster.do(SetRules(rules=RULES))
    return disks


@pytest.mark.parametrize("volumes", ["new", ""])
def test_an_undo_returns_to_the_former_volume_on_a_drained_node(volumes: str) -> None:
    disks = upgraded_after({"db": Version("y")}, {"db": Version(volumes)})
    disks.cluster.set_availability("n1", Availability.DRAINING)
    disks.cluster.run(30)
    disks.cluster.do(UNDO)
    disks.cluster.run(30)
    assert (disks.cluster.living(), disks.empty_starts) == (["db/1@n1 r3 RUNNING"], [])


def test_a_rollback_waits_for_the_node_with_the_former_volume() -> None:
    disks = upgraded_after({"db": Version("y")}, {"db": Version("z", is_broken=True)})
    disks.cluster.silent.append("n1")
    disks.cluster.run(900, step_ms=20_000)
    assert (disks.cluster.living(), disks.empty_starts) == (["db/1@None r3 NEW"], [])


def test_another_service_that_gets_a_former_volume_goes_to_its_node() -> None:
    disks = upgraded_after({"db": Version("y")}, {"db": Version("z")})
    disks.cluster.silent.append("n1")
    disks.cluster.run(30)
    disks.release(20, db=Version("z"), api=Version("y"))
    disks.cluster.silent.clear()
    disks.cluster.run(20)
    assert (disks.cluster.where("api/1"), disks.empty_starts) == (["n1"], [])


def test_services_do_not_stop_for_an_exchange_that_their_former_homes_prevent() -> None:
    disks = Disks(Real(nodes=3, state=State(rules=FIRST_RELEASE)))
    disks.release(20, a=Version("x"), b=Version("y", avoids="n1"))
    disks.release(0, a=Version("y"), b=Version("x"))
    disks.cluster.do(SetRules(rules=RULES))
    disks.cluster.run(40, step_ms=2_000)
    assert disks.cluster.living() == ["a/1@n1 r1 RUNNING", "b/1@n2 r1 RUNNING"]


def test_a_service_that_was_added_again_elsewhere_returns_to_the_volume_of_its_first_time() -> None:
    web = Version("")
    first = {"db": Version("y"), "web": web}
    disks = upgraded_after(first, {"web": web}, {"db": Version("z", avoids="n1"), "web": web})
    disks.release(20, **first)
    assert (disks.cluster.where("db/1"), disks.empty_starts) == (["n1"], [])


@pytest.mark.parametrize("of_web", ["", "x"])
def test_a_service_returns_to_its_own_copy_of_a_volume_that_another_one_got(of_web: str) -> None:
    disks = upgraded_after(
        {"db": Version("x"), "web": Version("w", avoids="n1")},
        {"db": Version("x"), "web": Version("x")},
        {"db": Version("y"), "web": Version("x")},
        {"db": Version("y"), "web": Version(of_web)},
    )
    disks.release(60, db=Version("x"), web=Version(of_web))
    assert [disks.cluster.where(one) for one in ("db/1", "web/1")] == [["n1"], ["n2"]]
    assert disks.cluster.release()[1:] == (ReleaseStatus.DONE, "")


def test_replicas_return_to_their_copies_of_a_former_volume_that_a_new_service_shares() -> None:
    disks = upgraded_after({"web": Version("z", 2)}, {"web": Version("y", 2)})
    disks.release(60, db=Version("z"), web=Version("z", 2))
    assert [disks.cluster.where(one) for one in ("web/1", "web/2")] == [["n1"], ["n2"]]
    assert disks.cluster.release()[1:] == (ReleaseStatus.DONE, "")


def test_a_service_returns_to_its_own_copy_of_a_volume_that_another_one_gives_up() -> None:
    disks = upgraded_after(
        {"api": Version("z", 2, avoids="n2"), "db": Version("xy", avoids="n1")},
        {"api": Version("y", 2), "db": Version("xy")},
        {"api": Version("y", 2), "db": Version("x")},
    )
    disks.release(60, api=Version("z", 2), db=Version("xy"))
    assert disks.cluster.where("db/1") == ["n3"]
    assert disks.cluster.release() == (4, ReleaseStatus.DONE, "")


@pytest.mark.parametrize(("avoids", "warnings"), [("n1", 1), ("n2", 0)])
def test_an_undo_warns_of_a_volume_that_returns_with_several_copies(
    avoids: str, warnings: int
) -> None:
    web = Version("w", avoids=avoids)
    disks = upgraded_after({"db": Version("x"), "web": web}, {"web": web._replace(volumes="x")})
    warning = (
        "warning: db gets volume x back, which has other data on each of n1, n2. It cannot use "
        "all: check with `orbctl describe shop.db` that it runs where the data that you need is"
    )
    told = disks.cluster.do(UNDO).details
    assert [line for line in told if line.startswith("warning")] == [warning] * warnings


def test_a_removed_service_returns_to_the_only_node_with_all_its_volumes() -> None:
    api, db = Version("z", avoids="n2"), Version("xy", avoids="n1")
    disks = upgraded_after(
        {"api": api, "db": db},
        {"db": db._replace(volumes="x"), "web": Version("")},
        {"api": api._replace(volumes="x", avoids="n2")},
        {"api": api},
    )
    disks.empty_starts.clear()
    disks.release(60, api=api, db=Version("xy"))
    assert (disks.cluster.where("db/1"), disks.empty_starts) == (["n2"], [])


def test_a_removed_service_that_replaces_another_one_waits_for_its_second_volume() -> None:
    disks = upgraded_after(
        {"db": Version("xy", avoids="n1")},
        {"api": Version("z", avoids="n2")},
        {"api": Version("x")},
    )
    disks.empty_starts.clear()
    disks.release(60, db=Version("xy"))
    assert (disks.cluster.living(), disks.empty_starts) == (["db/1@None r4 NEW"], [])
    disks.release(60, db=Version("wy"))
    assert (disks.cluster.where("db/1"), disks.empty_starts) == (["n2"], [])


def test_a_service_goes_to_the_volume_of_a_removed_one() -> None:
    web = Version("w", avoids="n2")
    disks = upgraded_after({"db": Version("y", avoids="n1"), "web": web}, {"web": web})
    disks.release(60, web=Version("yz"))
    assert (disks.cluster.where("web/1"), disks.empty_starts) == (["n2"], [])


def test_a_service_that_was_added_again_elsewhere_does_not_get_its_first_volume_empty() -> None:
    web = Version("")
    disks = upgraded_after(
        {"db": Version("y", avoids="n1"), "web": web},
        {"web": web},
        {"db": Version("z", avoids="n2"), "web": web},
    )
    disks.release(60, db=Version("yz"), web=web)
    running = ["db/1@n1 r3 RUNNING", "web/1@n2 r1 RUNNING"]
    assert (disks.cluster.living(), disks.empty_starts) == (running, [])


def upgraded_without(*releases: dict[str, Version]) -> Disks:
    """An upgraded cluster that has finished these releases, and then removed their services."""
    disks = Disks(Real(nodes=3, state=State(rules=FIRST_RELEASE)))
    for services in (*releases, {}):
        disks.release(60, web=Version(""), **services)
    disks.cluster.do(SetRules(rules=RULES))
    return disks


@pytest.mark.parametrize(
    ("name", "version", "node"),
    [
        ("api", Version("x", avoids="n2"), "n1"),
        ("db", Version("x"), "n2"),
        ("db", Version("xy"), "n2"),
    ],
)
def test_removed_services_return_to_their_own_copies_if_only_one_home_is_known(
    name: str, version: Version, node: str
) -> None:
    api, db = Version("x", avoids="n2"), Version("xy", avoids="n1")
    disks = upgraded_without({"api": api}, {}, {"db": db})
    disks.release(60, **{name: version})
    assert disks.cluster.living() == [f"{name}/1@{node} r5 RUNNING"]


def test_removed_replicas_do_not_exchange_their_data_because_of_another_removed_service() -> None:
    api, db = Version("x", 2), Version("y", avoids="n1")
    disks = upgraded_without(
        {"api": api}, {"api": api, "db": db}, {"api": api, "db": db._replace(volumes="xy")}
    )
    disks.release(60, api=api)
    assert disks.cluster.living() == ["api/1@n1 r5 RUNNING", "api/2@n2 r5 RUNNING"]


@pytest.mark.parametrize(
    ("count", "nodes"), [(5, "n1, n2, n3, n4, n5"), (7, "n1, n2, n3, n4, n5 and 2 more")]
)
def test_a_warning_names_only_some_of_many_copies(count: int, nodes: str) -> None:
    disks = Disks(Real(nodes=count))
    disks.release(20, db=Version("x"))
    disks.release(60, web=Version("x", count))
    warning = (
        f"warning: db gets volume x back, which has other data on each of {nodes}. It cannot use "
        "all: check with `orbctl describe shop.db` that it runs where the data that you need is"
    )
    told = disks.cluster.do(UNDO).details
    assert [line for line in told if line.startswith("warning")] == [warning]


@pytest.mark.parametrize("replicas", [1, 0])
def test_a_rename_to_a_name_with_an_older_copy_keeps_the_present_data(replicas: int) -> None:
    api = Version("x", avoids="n2")
    disks = upgraded_without({"api": api}, {}, {"db": Version("xy", avoids="n1")})
    disks.release(60, api=api)
    disks.release(60, api=api._replace(replicas=replicas))
    disks.release(60, db=Version("x"))
    renamed = disks.cluster.where("db/1")
    disks.release(60, api=Version("x"))
    assert (renamed, disks.cluster.where("api/1")) == (["n1"], ["n1"])


def test_it_waits_if_it_also_gets_a_volume_that_is_beside_the_older_copy() -> None:
    api = Version("x", avoids="n2")
    disks = upgraded_without({"api": api}, {}, {"db": Version("xy", avoids="n1")})
    disks.release(60, api=api)
    disks.release(60, db=Version("xy"))
    why = schedule(disks.cluster.state, disks.cluster.now).pending.values()
    assert [each.partition(". ")[0] for each in why] == [
        "its volume y would be empty on n1: that data is on n2"
    ]


@pytest.mark.parametrize("volumes", ["xy", "yx"])
def test_no_renamed_replica_leaves_its_data_for_an_older_copy_of_another_volume(
    volumes: str,
) -> None:
    disks = Disks(Real(nodes=3))
    disks.release(60, db=Version("y", 3, avoids="n1"))
    disks.release(60, other=Version(""))
    disks.release(60, api=Version("x", 3))
    before = [disks.cluster.where(f"api/{number}") for number in (1, 2, 3)]
    disks.release(60, db=Version(volumes, 3))
    disks.release(60, api=Version("x", 3))
    after = [disks.cluster.where(f"api/{number}") for number in (1, 2, 3)]
    assert (before, after) == ([["n2"], ["n1"], ["n3"]],) * 2
