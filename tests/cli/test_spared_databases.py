"""The operator learns of a database that a rollback has spared, at the latest before an undo."""

from dataclasses import replace

import pytest

from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_release_view
from tests.cli.test_exit_codes import it_is_done
from tests.cli.test_new import Terminal

BACK = a_release_view(3, automatic=True, restores=1, spared=("db",))
WARNING = (
    "warning: release 3 of shop keeps db, which release 1 did not run; "
    "`orbctl undo shop` would stop it"
)
STOPS = "This stops db: release 1 of shop did not run it, and the rollback has kept it."


@pytest.fixture(autouse=True)
def _rolled_back(cluster: FakeCluster) -> None:
    it_is_done(cluster)
    failed = a_release_view(2, status="failed", current=False, message="web/1 did not get ready")
    cluster.releases = [BACK, failed, a_release_view(1, current=False)]


@pytest.mark.parametrize("words", ["wait", "rollout status", "wait --release 2"])
def test_each_report_of_the_rollback_names_it(orbctl: Orbctl, words: str) -> None:
    assert orbctl(*words.split()).stderr.splitlines().count(WARNING) == 1


def test_no_undo_is_mentioned_after_a_later_release(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.releases[:1] = [a_release_view(4), replace(BACK, current=False)]
    said = orbctl("wait", "--release", "2").stderr.splitlines()
    assert [line for line in said if "keeps" in line] == [WARNING.partition(";")[0]]


def test_a_plain_undo_asks_however_old_the_rollback_is(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    result = orbctl("undo", "shop", "-d")
    assert (result.exit_code, cluster.asked("Undo")) == (1, [])
    assert STOPS in result.stderr


@pytest.mark.parametrize(
    ("words", "expected"),
    [("-y", [f"warning: {STOPS}"]), ("1", [f"warning: {STOPS}"]), ("2", []), ("web", [])],
)
def test_other_undos_only_warn_if_they_stop_it(
    orbctl: Orbctl, words: str, expected: list[str]
) -> None:
    result = orbctl("undo", "shop", words, "-d")
    assert (result.exit_code, result.stderr.splitlines()) == (0, expected)


def test_a_kept_upgrade_is_named_and_is_not_undone_without_asking(orbctl, cluster):
    cluster.releases[0] = replace(BACK, spared=(), upgraded=("db",))
    assert orbctl("wait").stderr.splitlines()[-2:] == [
        "warning: release 3 of shop keeps the new version of db, which may have converted the data",
        "  → if the old version can still read it, `orbctl undo shop 1` brings that back",
    ]
    assert (orbctl("undo", "shop", "-d").exit_code, cluster.asked("Undo")) == (1, [])
    assert orbctl("undo", "shop", "1", "-d").stderr == (
        "warning: This gives db the image of release 1 of shop. The rollback has kept the new "
        "one, which may have converted the data.\n"
    )


@pytest.mark.parametrize(
    ("words", "has_terminal", "expected"),
    [
        ((), True, (1, True, 0)),
        ((), False, (0, True, 1)),
        (("-y",), True, (0, True, 1)),
        (("1",), True, (0, True, 1)),
        (("web",), True, (0, False, 1)),
    ],
)
def test_a_risk_for_a_database_is_said_first(orbctl, cluster, words, has_terminal, expected):
    cluster.releases[:1] = [a_release_view(4, reason="restarted"), replace(BACK, current=False)]
    plan = replace(cluster.plan, changed=True, risks=("db stops.",))
    cluster.plans_of_undo = {0: plan, 1: plan}
    result = orbctl("undo", "shop", *words, "-d", given=Terminal(b"n\n") if has_terminal else None)
    is_told = "db stops." in result.stderr
    assert (result.exit_code, is_told, len(cluster.asked("Undo"))) == expected


def test_an_undo_says_if_its_risks_are_unknown(orbctl, cluster, monkeypatch):
    async def too_slow(*_, **__):
        raise TimeoutError

    monkeypatch.setattr("cli.client.Client.plan_undo", too_slow)
    result = orbctl("undo", "shop", "2", "-d")
    said = "warning: the servers did not say in time what this undo does to databases\n"
    assert (result.exit_code, result.stderr, len(cluster.asked("Undo"))) == (0, said, 1)
