"""`apply || undo` does not revert a good release, and a deliberate undo still works."""

import json
import signal
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from cli.failed_applies import FOLLOWS_WITHIN_MS
from tests.cli.conftest import PATIENT_ORBCTL, Orbctl
from tests.cli.fake_control import FakeCluster, Refusal, a_release_view, a_service_view
from tests.cli.test_rollout import undone

MANIFEST = "application: shop\nimage: app:v1\nreplicas: 3\nport: 80\n"
WRONG = ("apply", "-f", "missing.yaml")


@pytest.fixture(autouse=True)
def apps(cluster: FakeCluster, home: Path) -> None:
    (home / "project" / "compose.yaml").write_text(MANIFEST)
    cluster.services = [a_service_view(), replace(a_service_view(), app="blog")]
    cluster.releases = [a_release_view(2), a_release_view(1, current=False)]


@pytest.mark.parametrize("failing", [WRONG, ("up", "--typo"), ("apply", "no-such-service")])
@pytest.mark.parametrize("words", [(), ("-y",), ("shop", "web")])
def test_an_undo_after_an_apply_without_a_release_is_refused(
    orbctl: Orbctl, cluster: FakeCluster, failing: tuple[str, ...], words: tuple[str, ...]
) -> None:
    assert orbctl(*failing).exit_code != 0
    orbctl("plan")
    result = orbctl("undo", "-d", *words)
    assert (result.exit_code, undone(cluster)) == (1, [])
    assert result.stderr == (
        "error: nothing was undone: an `apply` has just failed, and release 2 of shop may be a "
        "good one from before\n  → to undo release 2 anyway, add `--expect 2`\n"
    )


@pytest.mark.parametrize("is_rolled_back", [True, False])
def test_the_release_of_the_apply_is_undone_unless_it_is_rolled_back(
    orbctl: Orbctl, cluster: FakeCluster, *, is_rolled_back: bool
) -> None:
    cluster.releases = [a_release_view(2, status="rolling")]
    assert orbctl("apply", "--timeout", "1s").exit_code == 3
    if is_rolled_back:
        cluster.releases = [a_release_view(3, restores=1, automatic=True)]
    result = orbctl("undo", "-y", "-d")
    assert (result.exit_code, len(undone(cluster))) == ((1, 0) if is_rolled_back else (0, 1))


@pytest.mark.parametrize(
    ("before", "words"),
    [
        ([WRONG], ("shop", "1")),
        ([WRONG], ("--expect", "2")),
        ([(*WRONG, "-e", "staging")], ()),
        ([("apply", "no-such-service")], ("blog",)),
        ([("apply", "--help")], ()),
        ([("plan", "-f", "missing.yaml")], ()),
        ([WRONG, ("apply", "-d")], ()),
        ([WRONG, ("scale", "shop.web=2", "-d")], ()),
    ],
)
def test_other_undos_are_made(
    orbctl: Orbctl, cluster: FakeCluster, before: list[tuple[str, ...]], words: tuple[str, ...]
) -> None:
    for command in before:
        orbctl(*command)
    assert (orbctl("undo", "-d", *words).exit_code, len(undone(cluster))) == (0, 1)


def test_a_change_of_another_app_does_not_end_the_refusal(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    (home / "project" / "blog.yaml").write_text(MANIFEST.replace("shop", "blog"))
    orbctl(*WRONG)
    assert orbctl("apply", "-f", "blog.yaml", "-d").exit_code == 0
    assert (orbctl("undo", "shop", "-d").exit_code, undone(cluster)) == (1, [])
    assert orbctl("undo", "blog", "-d").exit_code == 0


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_an_apply_that_a_signal_ends_has_failed(
    orbctl: Orbctl, cluster: FakeCluster, number: signal.Signals
) -> None:
    with subprocess.Popen([*PATIENT_ORBCTL, "apply", "-f", "-"], stdin=subprocess.PIPE) as running:
        running.stdin.write(b"#" * 200_000)  # more than a pipe holds: returns once it is read
        running.send_signal(number)
    assert running.returncode == -number
    assert (orbctl("undo", "-d").exit_code, undone(cluster)) == (1, [])


def test_a_signal_runs_the_inner_step_and_then_the_outer_one() -> None:
    program = """
import signal
from cli.signals import before_end
with before_end(lambda: print("outer", flush=True)):
    with before_end(lambda: print("over", flush=True)):
        pass
    with before_end(lambda: print("inner", flush=True)):
        signal.raise_signal(signal.SIGTERM)
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert (ended.returncode, ended.stdout) == (-signal.SIGTERM, b"inner\nouter\n")


def test_a_repeated_signal_does_not_cut_the_steps_short() -> None:
    program = """
import signal
from cli.signals import before_end
with before_end(lambda: print("stored", flush=True)):
    with before_end(lambda: signal.raise_signal(signal.SIGTERM)):
        signal.raise_signal(signal.SIGTERM)
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert (ended.returncode, ended.stdout) == (-signal.SIGTERM, b"stored\n")


def test_a_failed_release_is_undone_also_after_a_repeated_apply(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.releases = [a_release_view(2, status="failed")]
    orbctl(*WRONG)
    assert orbctl("undo", "-d").exit_code == 0


@pytest.mark.parametrize("age", [FOLLOWS_WITHIN_MS, -3_600_000, None])
def test_an_old_or_damaged_record_does_not_count(
    orbctl: Orbctl, home: Path, age: int | None
) -> None:
    orbctl(*WRONG)
    path = home / "config" / "orb" / "failed-applies.json"
    (record,) = json.loads(path.read_text())
    path.write_text(json.dumps([record | {"ended": age and record["ended"] - age}]))
    assert orbctl("undo", "-d").exit_code == 0


@pytest.mark.parametrize("words", [(), ("shop", "1")])
def test_only_the_expected_release_is_undone(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...]
) -> None:
    refused = orbctl("undo", *words, "-y", "-d", "--expect", "1")
    assert (refused.exit_code, undone(cluster)) == (1, [])
    assert orbctl("undo", *words, "-d", "--expect", "2").exit_code == 0
    assert [one.expected_release for one in cluster.asked("Undo")] == [2]


def test_a_plan_is_refused_like_its_undo(orbctl: Orbctl) -> None:
    result = orbctl("undo", "--plan", "--expect", "1")
    assert (result.exit_code, result.stderr) == (1, orbctl("undo", "--expect", "1").stderr)
    assert orbctl("undo", "--plan", "--expect", "2").output == orbctl("undo", "--plan").output


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_failed_plan_counts_for_its_own_environment(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, *, is_damaged: bool
) -> None:
    file = home / "prod.plan"
    cluster.services = [replace(one, environment="prod") for one in cluster.services]
    cluster.releases = [replace(one, environment="prod") for one in cluster.releases]
    assert orbctl("plan", "-e", "prod", "-o", str(file)).exit_code == 0
    if is_damaged:
        file.write_bytes(file.read_bytes()[:-20])
    cluster.refusals.append(Refusal(error="InvalidInput", details="no", method="Apply"))
    failed = orbctl("apply", str(file))
    said = f"{file} is a plan for the environment prod, not default" in failed.stderr
    assert (failed.exit_code, said) == (2, not is_damaged)
    result = orbctl("undo", "-d", "-e", "prod")
    assert ("an `apply` has just failed" in result.stderr, undone(cluster)) == (True, [])
