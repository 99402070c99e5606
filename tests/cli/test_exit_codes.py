"""Exit code 0 means that the app runs and was watched: for every verb that stays or looks."""

import os
import subprocess
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from orb.cluster import RolloutView
from orb.errors import Unavailable
from tests.cli.conftest import PATIENT_ORBCTL, Orbctl
from tests.cli.fake_control import FakeCluster, a_release_view, a_replica_view, a_service_view


@pytest.fixture(autouse=True)
def manifest(home: Path) -> None:
    (home / "project" / "compose.yaml").write_text("application: shop\nimage: app:v1\n")


def it_is_done(cluster: FakeCluster) -> None:
    """The release is, and every replica serves."""
    cluster.releases = [a_release_view(2)]
    cluster.services = [a_service_view()]
    cluster.replicas = [a_replica_view(1)]


def a_service_that(health: str, failure: str = "") -> RolloutView:
    """How the service `web` is, of a release that is done."""
    return RolloutView(
        environment="default",
        app="shop",
        service="web",
        release=2,
        status="done",
        phase="done",
        desired=3,
        updated=3,
        old=0,
        health=health,
        failure=failure,
    )


DOWN = a_service_that("failing", "web/1 failed 4 times, last on n1: exit code 7")


def it_is_down(cluster: FakeCluster) -> None:
    it_is_done(cluster)
    cluster.rollouts = [DOWN]
    cluster.services = [a_service_view(ready=2, message="1 of 3 not ready")]
    cluster.replicas = [a_replica_view(1, ready=False, state="failed", message="exit code 7")]


@pytest.mark.parametrize("changed", [True, False])
@pytest.mark.parametrize(
    "words",
    [
        ("apply",),
        ("scale", "web=3"),
        ("undo", "shop"),
        ("wait", "shop"),
        ("rollout", "status", "shop"),
        ("rollout", "status", "shop", "--once"),
        ("rollout", "status", "shop", "-o", "json"),
    ],
)
def test_a_release_that_is_done_exits_with_1_if_the_app_does_not_run(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...], *, changed: bool
) -> None:
    cluster.changed = changed
    it_is_down(cluster)
    result = orbctl(*words)
    assert result.exit_code == 1
    assert result.stderr.splitlines()[0] == (
        f"error: shop does not run as declared in release 2: {DOWN.failure}"
    )
    assert result.stderr.splitlines()[-1] == (
        "  → see `orbctl describe app shop`; `orbctl restart shop.web` tries again at once"
    )


@pytest.mark.usefixtures("orbctl")
@pytest.mark.parametrize(("make", "code"), [(it_is_done, 0), (it_is_down, 1)])
@pytest.mark.parametrize("words", ["apply", "rollout resume shop"])
def test_a_reader_that_goes_away_does_not_change_the_result_of_a_release(
    cluster: FakeCluster, make: Callable[[FakeCluster], None], code: int, words: str
) -> None:
    """As in `orbctl apply | head -1`."""
    make(cluster)
    reader, writer = os.pipe()
    os.close(reader)
    command = [*PATIENT_ORBCTL, *words.split()]
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])}
    with os.fdopen(writer) as pipe:
        done = subprocess.run(
            command, env=environment, stdout=pipe, stderr=subprocess.PIPE, text=True, check=False
        )
    assert (done.returncode, DOWN.failure in done.stderr) == (code, bool(code))


def test_a_failure_from_before_the_end_of_the_release_does_not_count(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    """The news that it is done may come before that of the replica which it has repaired."""
    it_is_done(cluster)
    cluster.rollouts = [replace(DOWN, status="rolling")]

    def it_is_healthy(after: FakeCluster) -> None:
        after.rollouts = [a_service_that("healthy")]

    assert orbctl("apply", "--timeout", "1s").exit_code == 3
    cluster.steps.append(it_is_healthy)
    assert orbctl("apply").exit_code == 0


def test_it_stays_until_the_app_has_been_watched(orbctl: Orbctl, cluster: FakeCluster) -> None:
    it_is_done(cluster)
    cluster.rollouts = [a_service_that("watched")]

    def it_is_healthy(after: FakeCluster) -> None:
        after.rollouts = [a_service_that("healthy")]

    assert orbctl("apply", "--timeout", "1s").exit_code == 3
    cluster.steps.append(it_is_healthy)
    assert orbctl("apply").exit_code == 0


@pytest.mark.parametrize(
    ("status", "health", "code"),
    [("done", "healthy", 0), ("done", "starting", 3), ("failed", "failing", 1), ("rolling", "", 3)],
)
@pytest.mark.parametrize("how", [("--once",), ("-o", "json")])
def test_who_only_looks_is_told_by_the_exit_code_too(
    orbctl: Orbctl,
    cluster: FakeCluster,
    how: tuple[str, ...],
    status: str,
    health: str,
    code: int,
) -> None:
    it_is_done(cluster)
    cluster.releases = [a_release_view(2, status=status)]
    cluster.rollouts = [a_service_that(health)]
    assert orbctl("rollout", "status", "shop", *how).exit_code == code


def test_detached_it_says_that_an_app_which_is_as_asked_does_not_run(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.changed = False
    it_is_down(cluster)
    assert orbctl("apply", "-d").exit_code == 1
    cluster.rollouts = [a_service_that("starting")]
    assert orbctl("apply", "-d").exit_code == 0


@pytest.mark.parametrize("words", ["wait", "rollout status", "rollout status -o json"])
def test_who_comes_after_a_rollback_is_told_that_a_release_has_failed(
    orbctl: Orbctl, cluster: FakeCluster, words: str
) -> None:
    it_is_done(cluster)
    assert orbctl(*words.split()).stderr == ""
    cluster.releases = [a_release_view(3, automatic=True, restores=1)]
    result = orbctl(*words.split())
    assert (result.exit_code, result.stderr) == (
        0,
        (
            "warning: release 2 of shop failed; release 3 is only the return to release 1\n"
            "  → `orbctl wait shop --release 2` shows why, and fails\n"
        ),
    )


def test_waiting_for_a_release_by_its_number_fails_after_its_rollback(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    it_is_done(cluster)
    cluster.releases = [
        a_release_view(3, automatic=True, restores=1),
        a_release_view(2, status="failed", current=False, message="web/1 did not get ready"),
        a_release_view(1, current=False),
    ]
    results = [orbctl("wait", "--release", number) for number in "1234"]
    assert [(one.exit_code, one.stderr.partition("\n")[0]) for one in results] == [
        (0, ""),
        (1, "error: release 2 of shop failed: web/1 did not get ready"),
        (0, ""),
        (1, "error: 4 is not among the newest releases of shop, 1 to 3"),
    ]


def test_the_oldest_kept_releases_are_judged_too(orbctl: Orbctl, cluster: FakeCluster) -> None:
    it_is_done(cluster)
    cluster.releases = [
        *(a_release_view(number, current=number == 50) for number in range(50, 3, -1)),
        a_release_view(3, automatic=True, restores=1, current=False),
        a_release_view(2, status="failed", current=False, message="web/1 did not get ready"),
        a_release_view(1, current=False),
    ]
    results = [orbctl("wait", "--release", number) for number in "12"]
    assert [(one.exit_code, one.stderr.partition("\n")[0]) for one in results] == [
        (0, ""),
        (1, "error: release 2 of shop failed: web/1 did not get ready"),
    ]
    assert "  rolled back to release 1, as release 3" in results[1].stderr.splitlines()


def test_waiting_for_an_older_release_names_the_current_one(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    it_is_done(cluster)
    cluster.releases = [a_release_view(2), a_release_view(1, current=False)]
    last = orbctl("wait", "--release", "1").stdout.splitlines()[-1]
    assert last == "done: release 1 of shop was completed; release 2 has followed"


@pytest.mark.parametrize(
    ("restores", "parts", "error"),
    [
        (1, ("web",), "error: release 2 of shop was completed, but release 4 has rolled it back"),
        (1, (), "error: release 2 of shop was completed, but release 4 has rolled it back"),
        (1, ("api",), ""),
        (2, ("web",), ""),
    ],
)
def test_a_completed_release_has_failed_if_a_later_rollback_took_it_back(
    orbctl: Orbctl, cluster: FakeCluster, restores: int, parts: tuple[str, ...], error: str
) -> None:
    it_is_done(cluster)
    cluster.releases = [
        a_release_view(4, automatic=True, restores=restores, parts=parts, changes=()),
        a_release_view(3, status="failed", current=False),
        a_release_view(2, current=False, parts=("web",)),
    ]
    result = orbctl("wait", "--release", "2")
    assert (result.exit_code, result.stderr.partition("\n")[0]) == (1 if error else 0, error)


UNDONE = "error: release 2 of shop was completed, but release {} has undone it"


@pytest.mark.parametrize(
    ("later", "error"),
    [
        pytest.param([(1, "web")], UNDONE.format(3), id="undone"),
        pytest.param([(1, "web"), (0, "api")], UNDONE.format(3), id="then another release"),
        pytest.param([(1, "api")], "", id="another service was undone"),
        pytest.param([(0, "web"), (2, "web")], "", id="a later release was undone"),
        pytest.param([(1, "web"), (2, "web")], "", id="brought back"),
        pytest.param([(1, "web"), (2, "web"), (3, "web")], UNDONE.format(5), id="undone again"),
    ],
)
def test_a_completed_release_has_failed_while_a_person_has_undone_it(
    orbctl: Orbctl, cluster: FakeCluster, later: list[tuple[int, str]], error: str
) -> None:
    it_is_done(cluster)
    cluster.releases = [
        a_release_view(number, restores=restores, parts=(part,), current=number == len(later) + 2)
        for number, (restores, part) in enumerate([(0, "web"), *later], 2)
    ][::-1]
    result = orbctl("wait", "--release", "2")
    assert (result.exit_code, result.stderr.partition("\n")[0]) == (1 if error else 0, error)


@pytest.mark.parametrize(("undone", "code"), [("web", 1), ("api", 0)])
def test_a_release_that_another_one_has_completed_can_be_undone_too(
    orbctl: Orbctl, cluster: FakeCluster, undone: str, code: int
) -> None:
    it_is_done(cluster)
    cluster.releases = [
        a_release_view(4, restores=1, parts=(undone,)),
        a_release_view(3, current=False, parts=("api",)),
        a_release_view(2, current=False, parts=("web",), status="superseded"),
    ]
    result = orbctl("wait", "--release", "2")
    error = "error: release 2 of shop was followed by another one, but release 4 has undone it"
    assert (result.exit_code, result.stderr.partition("\n")[0]) == (code, error if code else "")


@pytest.mark.parametrize(
    ("own", "later", "code"), [("web", "api", 1), ("web", "web", 0), ("db", "api", 0)]
)
def test_an_older_release_has_failed_if_a_service_is_down_that_it_changed_last(
    orbctl: Orbctl, cluster: FakeCluster, own: str, later: str, code: int
) -> None:
    it_is_down(cluster)
    cluster.releases = [
        a_release_view(2, parts=(later,)),
        a_release_view(1, current=False, parts=(own,)),
    ]
    assert orbctl("wait", "--release", "1").exit_code == code


@pytest.mark.parametrize(("has_only_scaled", "code"), [(False, 1), (True, 0)])
def test_a_later_scaling_does_not_excuse_the_release_that_brought_the_version(
    orbctl: Orbctl, cluster: FakeCluster, *, has_only_scaled: bool, code: int
) -> None:
    it_is_down(cluster)
    cluster.releases = [
        a_release_view(3, parts=("web",), scaled=True),
        a_release_view(2, current=False, parts=("web",), scaled=has_only_scaled),
        a_release_view(1, current=False),
    ]
    assert orbctl("wait", "--release", "2").exit_code == code


@pytest.mark.parametrize(
    ("number", "restores", "code", "said"),
    [
        (2, 0, 0, "done: release 3 of shop was completed; release 4 has followed"),
        (2, 1, 1, "error: release 2 of shop was followed by another one, but release 4 has rolled"),
        (3, 1, 0, "done: release 3 of shop was completed; release 4 has followed"),
    ],
)
def test_a_scaling_completes_the_release_before_it_and_outlasts_its_rollback(
    orbctl: Orbctl, cluster: FakeCluster, *, number: int, restores: int, code: int, said: str
) -> None:
    it_is_done(cluster)
    cluster.releases = [
        a_release_view(4, automatic=bool(restores), restores=restores, parts=("web",)),
        a_release_view(3, current=False, parts=("web",), scaled=True),
        a_release_view(2, current=False, parts=("web",), status="superseded"),
    ]
    result = orbctl("wait", "--release", str(number))
    assert (result.exit_code, said in result.stdout + result.stderr) == (code, True)


@pytest.mark.parametrize(("status", "code"), [("done", 3), ("failed", 1)])
def test_a_release_has_not_failed_because_it_cannot_be_read_for_the_json(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, status: str, code: int
) -> None:
    async def no_answer(*_: object) -> None:
        raise Unavailable("the servers have no leader")

    monkeypatch.setattr("cli.release_output._print", no_answer)
    it_is_done(cluster)
    cluster.releases = [a_release_view(2, status=status)]
    result = orbctl("apply", "-o", "json")
    assert (result.exit_code, result.stdout) == (code, "")
    assert ("release 2 of shop failed" in result.stderr) == (status == "failed")


def test_a_rollback_whose_version_crashes_says_why(orbctl: Orbctl, cluster: FakeCluster) -> None:
    it_is_down(cluster)
    cluster.rollouts = [replace(DOWN, release=3)]
    cluster.releases = [
        a_release_view(3, automatic=True, restores=1),
        a_release_view(2, status="failed", current=False, message="web/1 did not get ready"),
        a_release_view(1, current=False),
    ]
    lines = orbctl("wait", "--release", "2").stderr.splitlines()
    assert lines[-2] == f"  release 3, the return to release 1, is down: {DOWN.failure}"


@pytest.mark.parametrize(
    ("before", "more"), [("done", ", `orbctl undo shop 2` reverts this undo"), ("failed", "")]
)
def test_an_undo_whose_version_crashes_names_the_way_back(
    orbctl: Orbctl, cluster: FakeCluster, before: str, more: str
) -> None:
    it_is_down(cluster)
    cluster.rollouts = [replace(DOWN, release=3)]
    undone = a_release_view(2, status=before, current=False)
    cluster.releases = [a_release_view(3, restores=1), undone]
    assert orbctl("wait").stderr.splitlines()[-1] == (
        f"  → see `orbctl describe app shop`; `orbctl restart shop.web` tries again at once{more}"
    )


@pytest.mark.parametrize(
    ("restores", "parts", "is_named"),
    [(1, ("migrate", "web"), True), (0, ("migrate", "web"), False), (1, ("migrate",), False)],
)
def test_an_undo_that_a_migration_fails_names_the_undo_of_one_service(
    orbctl: Orbctl, cluster: FakeCluster, restores: int, parts: tuple[str, ...], *, is_named: bool
) -> None:
    it_is_done(cluster)
    cluster.services = [a_service_view(), a_service_view(name="migrate")]
    undo = a_release_view(3, status="failed", current=False, restores=restores, parts=parts)
    cluster.releases = [
        a_release_view(4, automatic=True, restores=2, parts=parts),
        replace(undo, failed_replica="migrate/1"),
        a_release_view(2, current=False, parts=parts),
    ]
    result = orbctl("wait", "--release", "3")
    usual = "  → see `orbctl describe app shop`; correct the cause and apply again"
    single = (
        "  → if migrate cannot go back, as after a migration, `orbctl undo shop SERVICE 1` returns "
        "another service without it"
    )
    remedies = [line for line in result.stderr.splitlines() if line.startswith("  → ")]
    assert (result.exit_code, remedies) == (1, [usual, single] if is_named else [usual])


def test_a_failed_undo_of_several_services_names_no_release_that_has_the_bad_version(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    it_is_done(cluster)
    cluster.services = [a_service_view(), a_service_view(name="migrate")]
    both = ("migrate", "web")
    undo = a_release_view(4, status="failed", current=False, restores=2, parts=both)
    cluster.releases = [
        a_release_view(5, automatic=True, restores=3, parts=both),
        replace(undo, failed_replica="migrate/1"),
        a_release_view(3, current=False, parts=("migrate",)),
        a_release_view(2, current=False, parts=("web",)),
    ]
    assert orbctl("wait", "--release", "4").stderr.splitlines()[-1] == (
        "  → if migrate cannot go back, as after a migration, `orbctl undo shop SERVICE` returns "
        "another service without it"
    )
