"""`orbctl apply`: it stays until the release is over, and its exit code is the truth."""

import asyncio
import json
import threading
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest
from click import unstyle

from cli.app_commands import _until_stopped
from cli.progress import News, block
from cli.release_state import ReleaseState, outcome
from orb.cluster import RolloutView
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import (
    NOW,
    FakeCluster,
    Refusal,
    a_log_line,
    a_release_view,
    a_replica_view,
    a_service_view,
)
from tests.factories import a_service_spec, a_volume, an_app_spec, joining

MANIFEST = "application: shop\nimage: app:v1\nreplicas: 3\nport: 80\n"


@pytest.fixture(autouse=True)
def manifest(home: Path) -> Path:
    path = home / "project" / "compose.yaml"
    path.write_text(MANIFEST)
    return path


def a_picture(rollout: RolloutView | None = None, **service: object) -> ReleaseState:
    rollouts = () if rollout is None else (rollout,)
    services = (a_service_view(**service),)
    return ReleaseState(
        environment="default", app="shop", number=2, services=services, rollouts=rollouts
    )


def _rolling(cluster: FakeCluster) -> None:
    cluster.releases = [a_release_view(2, status="rolling")]
    cluster.services = [a_service_view(ready=0, updated=0)]
    cluster.replicas = [a_replica_view(1, ready=False, state="starting")]


def _two_are_ready(cluster: FakeCluster) -> None:
    cluster.services = [a_service_view(ready=2, updated=2)]


def _it_is_done(cluster: FakeCluster) -> None:
    cluster.releases = [a_release_view(2)]
    cluster.services = [a_service_view()]
    cluster.replicas = [a_replica_view(1)]


def _it_has_failed(cluster: FakeCluster) -> None:
    why = "web/1 failed 3 times, last on n1: exit code 7"
    cluster.releases = [a_release_view(2, status="failed", message=why)]
    cluster.replicas = [a_replica_view(1, ready=False, state="failed", message="exit code 7")]


def test_it_shows_what_changes_and_ends_when_all_is_ready(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    cluster.steps.extend([_two_are_ready, _it_is_done])

    result = orbctl("apply", "-m", "more colour")

    lines = result.stdout.splitlines()
    assert lines[:2] == ["shop: release 2", "  web: new, 3 replicas of app:v1"]
    assert lines[-2:] == ["web  3/3 ready", "done: shop is at release 2 (web 3/3 ready)"]
    between = {"web  0/3 ready", "web  2/3 ready"}
    assert set(lines[2:-2]) <= between, "what was overtaken by the next look need not be shown"
    assert (result.exit_code, result.stderr) == (0, "")
    [request] = cluster.asked("Apply")
    assert (request.spec.name, request.reason, request.sequence) == ("shop", "more colour", 1)


def test_it_names_data_that_only_an_image_declares(orbctl: Orbctl, cluster: FakeCluster) -> None:
    _it_is_done(cluster)
    cluster.services = [a_service_view(keeps=("/var/lib/db",))]
    told = "web keeps data in volumes without a name: /var/lib/db"
    assert orbctl("apply").stdout.splitlines()[-1] == told


def test_it_warns_of_ports_that_other_programs_have(orbctl: Orbctl, cluster: FakeCluster) -> None:
    _it_is_done(cluster)
    taken = tuple(f"{node}: port 80 is taken" for node in ("n1", "n2"))
    cluster.services = [a_service_view(troubles=taken)]
    result = orbctl("apply")
    assert result.exit_code == 0
    assert "warning: web: n1: port 80 is taken (and 1 more)\n" in result.stderr


@pytest.mark.parametrize("words", ["up -d --wait", "up --wait -d"])
def test_wait_of_compose_waits_also_beside_detach(
    orbctl: Orbctl, cluster: FakeCluster, words: str
) -> None:
    _rolling(cluster)
    cluster.steps.append(_it_has_failed)
    assert orbctl(*words.split()).exit_code == 1


def test_no_recreate_of_compose_replaces_nothing(orbctl: Orbctl, cluster: FakeCluster) -> None:
    result = orbctl("up", "-d", "--no-recreate")
    assert (result.exit_code, cluster.asked("Apply")) == (2, [])
    assert "`orbctl plan` shows what would be replaced" in result.stderr


def test_a_failed_release_exits_with_1_and_shows_the_last_lines_of_the_replica(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    cluster.lines = [a_log_line("cannot open /data")]
    cluster.steps.append(_it_has_failed)

    result = orbctl("apply")

    assert result.exit_code == 1
    assert result.stderr.splitlines() == [
        "error: release 2 of shop failed: web/1 failed 3 times, last on n1: exit code 7",
        "  last lines of web/1:",
        "    | cannot open /data",
        "  → see `orbctl describe app shop`; correct the cause and apply again",
    ]


def test_the_last_lines_are_those_of_the_task_that_failed_also_if_a_later_release_only_scaled_it(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    tasks = [
        types_pb2.TaskView(task="9", state="running", release=2),
        types_pb2.TaskView(task="8", state="failed", release=1, finished_at=NOW + 8),
        types_pb2.TaskView(task="7", state="stopped", release=1, finished_at=NOW + 7),
    ]
    cluster.description.tasks.extend(tasks)
    cluster.lines = [a_log_line("cannot open /data")]
    cluster.steps.append(_it_has_failed)

    assert "    | cannot open /data" in orbctl("apply").stderr.splitlines()
    asked = cluster.asked("Logs")[-1]
    assert asked.task == "8"


def test_a_crash_before_the_release_does_not_explain_why_its_task_was_never_ready(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    tasks = [
        types_pb2.TaskView(task="9", state="stopped", release=2, finished_at=NOW + 9),
        types_pb2.TaskView(task="8", state="running", release=1, ready=True),
        types_pb2.TaskView(task="7", state="failed", release=1, finished_at=NOW - 7),
    ]
    cluster.description.tasks.extend(tasks)
    cluster.steps.append(_it_has_failed)

    assert orbctl("apply").exit_code == 1
    assert cluster.asked("Logs")[-1].task == "9"


def test_the_lines_of_the_task_before_are_not_shown_for_one_that_could_not_start(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    cluster.replicas = [a_replica_view(1, ready=False, state="failed", restarts=1)]
    cluster.lines = [a_log_line("the old version says hello")]
    cluster.description.tasks.append(types_pb2.TaskView(task="8", state="failed", release=2))

    def without_container(after: FakeCluster) -> None:
        while not after.asked("Logs"):
            time.sleep(0.01)
        _it_has_failed(after)
        after.replicas = [a_replica_view(1)]
        no_log = Refusal(code=grpc.StatusCode.ABORTED, error="Conflict", method="Logs")
        after.refusals.append(no_log)

    cluster.steps.append(without_container)

    assert orbctl("apply").stderr.splitlines() == [
        "error: release 2 of shop failed: web/1 failed 3 times, last on n1: exit code 7",
        "  → see `orbctl describe app shop`; correct the cause and apply again",
    ]


def test_a_replica_that_never_started_has_no_last_lines(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)

    def no_image(after: FakeCluster) -> None:
        _it_has_failed(after)
        after.replicas = [replace(view, started_at=None) for view in after.replicas]

    cluster.steps.append(no_image)

    assert orbctl("apply").stderr.splitlines() == [
        "error: release 2 of shop failed: web/1 failed 3 times, last on n1: exit code 7",
        "  → see `orbctl describe app shop`; correct the cause and apply again",
    ]


def test_a_word_about_a_log_is_not_taken_for_its_last_line(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    gone = a_log_line("its container and its output were removed")
    cluster.lines = [replace(gone, stream="orb")]
    cluster.steps.append(_it_has_failed)
    assert orbctl("apply").stderr.splitlines()[1] == (
        "  no lines of web/1: its container and its output were removed"
    )


def test_that_a_migration_has_completed_is_no_trouble() -> None:
    done = a_service_view("migrate", desired=1, ready=1, running=0, updated=1, completed=1)
    replica = a_replica_view(
        1, service="migrate", name="migrate/1", ready=False, state="stopped", restarts=1
    )
    known = ReleaseState(
        environment="default",
        app="shop",
        number=2,
        services=(done,),
        replicas=(replace(replica, message="it has completed"),),
    )
    assert list(News().of(known)) == ["migrate  1/1 ready"]
    assert known.is_healthy


def test_that_a_job_had_completed_before_it_runs_again_is_no_trouble() -> None:
    again = a_picture(mode="replicated-job", desired=1, ready=0, updated=0, completed=0)
    old = a_replica_view(1, ready=False, state="stopped", restarts=1, message="it has completed")
    assert list(News().of(replace(again, replicas=(old,)))) == ["web  0/1 completed"]


def test_a_job_is_told_by_what_it_has_completed() -> None:
    news, runs = News(), a_picture(mode="replicated-job", desired=1, ready=1, updated=0)
    assert list(news.of(runs)) == ["web  0/1 completed"]
    over = a_picture(mode="replicated-job", desired=1, ready=1, updated=1, completed=1)
    assert list(news.of(over)) == ["web  1/1 completed"]


def test_a_pipe_is_told_a_reason_once_however_often_it_is_tried_again() -> None:
    known = a_picture(ready=0)
    news, told = News(), []
    for number, why in (
        (1, "exit code 7; next try in 1 s"),
        (2, ""),
        (2, "exit code 7; next try in 2 s"),
        (3, "killed: out of memory; next try in 4 s"),
        (4, "exit code 7; next try in 8 s"),
        (4, "as last heard 3 s ago, node n2 is suspect"),
        (4, "as last heard 4 s ago, node n2 is suspect"),
    ):
        view = a_replica_view(1, ready=False, state="failed", restarts=number, message=why)
        told += [unstyle(line) for line in news.of(replace(known, replicas=(view,)))]
    assert told == [
        "web  0/3 ready",
        "web/1: exit code 7; next try in 1 s",
        "web/1: killed: out of memory; next try in 4 s",
        "web/1: as last heard 3 s ago, node n2 is suspect",
    ]


def a_rollout(updated: int, phase: str, message: str = "") -> RolloutView:
    return RolloutView(
        environment="default",
        app="shop",
        service="web",
        release=2,
        status="rolling",
        phase=phase,
        desired=3,
        updated=updated,
        old=3 - updated,
        message=message,
    )


@pytest.mark.parametrize(
    ("health", "later", "changed", "result"),
    [
        ("watched", "api", True, ""),
        ("starting", "api", True, ""),
        ("failing", "api", True, "down"),
        ("healthy", "api", True, "done"),
        ("watched", "web", True, "done"),
        ("watched", "api", False, "done"),
    ],
)
def test_a_command_monitors_its_services_although_another_release_has_begun(
    health, later, changed, result
) -> None:
    own = a_release_view(2, current=False, parts=("web",))
    releases = (a_release_view(3, status="rolling", parts=(later,)), own)
    known = a_picture(replace(a_rollout(3, ""), release=3, health=health))
    known = replace(known, number=2, releases=releases, replicas=(), changed=changed)
    assert outcome(known) == result


def test_why_a_new_task_is_not_ready_is_told_though_the_old_ones_serve() -> None:
    waits = a_rollout(0, "0 of 3 updated", "web/1: port 80 does not answer")
    told = [unstyle(line) for line in News().of(a_picture(waits))]
    assert told == ["web  3/3 ready, 0 updated", "web/1: port 80 does not answer"]


def test_of_an_app_with_many_services_those_are_shown_that_have_something_to_tell() -> None:
    services = tuple(a_service_view(f"s{number}") for number in range(100, 300))
    late = replace(services[150], ready=2)
    many = replace(a_picture(), services=(*services[:150], late, *services[151:]))
    many = replace(many, releases=(a_release_view(2),), replicas=())
    assert [unstyle(line) for line in block(many)] == [
        "  s250  ██████░░░░  2/3 ready",
        "  199 of 200 services are as they should be",
    ]
    news = News()
    assert [unstyle(line) for line in news.of(many)] == ["s250  2/3 ready"]
    assert [unstyle(line) for line in news.of(replace(many, services=services))] == [
        "s250  3/3 ready"
    ]


def test_how_many_are_updated_and_what_comes_next_are_of_one_look() -> None:
    watched = a_rollout(3, "all updated, watched for another 5 s")
    told = list(News().of(a_picture(watched, updated=2)))  # the services are seen a moment later
    assert told == ["web  3/3 ready   all updated, watched for another 5 s"]
    late = a_rollout(1, "1 of 3 updated")
    told = [unstyle(line) for line in News().of(a_picture(late, updated=2, release=2))]
    assert told == ["web  3/3 ready, 2 updated"]
    told = [unstyle(line) for line in News().of(a_picture(late, updated=3, release=1))]
    assert told == ["web  3/3 ready, 1 updated"]


def test_a_release_that_is_taken_back_is_followed_until_the_old_one_is_back(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)

    def taken_back(after: FakeCluster) -> None:
        _it_has_failed(after)
        back = a_release_view(3, status="rolling", automatic=True, restores=1)
        after.releases = [back, replace(after.releases[0], current=False)]
        after.replicas.append(a_replica_view(2, ready=False, message="makes the image ready"))

    def is_back(after: FakeCluster) -> None:
        failed = after.releases[1]
        _it_is_done(after)
        after.releases = [a_release_view(3, automatic=True, restores=1), failed]

    cluster.steps.extend([taken_back, is_back])
    # What failed is kept, so that its last words are found however fast the old one comes back.
    cluster.description.tasks.append(types_pb2.TaskView(task="8", state="failed", release=2))
    cluster.lines = [a_log_line("cannot open /data")]

    result = orbctl("apply")

    assert result.exit_code == 1
    assert "release 2 failed: returning to release 1" in result.stdout.splitlines()
    assert result.stderr.splitlines() == [
        "error: release 2 of shop failed: web/1 failed 3 times, last on n1: exit code 7",
        "  last lines of web/1:",
        "    | cannot open /data",
        "  rolled back to release 1, as release 3",
        "  → see `orbctl describe app shop`; correct the cause and apply again",
    ]


def test_it_does_not_wait_for_the_steps_of_another_service_after_a_rollback(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    web = RolloutView(
        environment="default",
        app="shop",
        service="web",
        release=3,
        status="rolling",
        phase="",
        desired=3,
        updated=3,
        old=0,
    )
    canary = replace(web, service="front", updated=1, old=2, step=1, steps=(5, 100))

    def taken_back(after: FakeCluster) -> None:
        _it_has_failed(after)
        back = a_release_view(3, status="rolling", automatic=True, restores=1, parts=("web",))
        after.releases = [back, replace(after.releases[0], current=False)]
        after.rollouts = [canary, replace(web, health="watched")]

    def is_back(after: FakeCluster) -> None:
        after.rollouts = [canary, replace(web, health="healthy")]

    cluster.steps.extend([taken_back, is_back])

    result = orbctl("apply", "--timeout", "20s")

    assert (result.exit_code, result.stderr.splitlines()[-2], len(cluster.steps)) == (
        1,
        "  rolled back to release 1, as release 3, which goes on with the steps of front",
        0,
    )


def test_the_lines_of_the_old_version_are_no_last_words_of_the_one_that_failed(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)

    def half_way_back(after: FakeCluster) -> None:
        _it_has_failed(after)
        after.replicas = [a_replica_view(1), a_replica_view(2, ready=False, state="starting")]

    cluster.steps.append(half_way_back)
    cluster.lines = [a_log_line("the old version says hello")]

    assert orbctl("apply").stderr.splitlines() == [
        "error: release 2 of shop failed: web/1 failed 3 times, last on n1: exit code 7",
        "  → see `orbctl describe app shop`; correct the cause and apply again",
    ]


def test_a_release_that_is_paused_as_it_fails_shows_the_last_lines_too(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _it_is_done(cluster)
    _it_has_failed(cluster)
    cluster.releases = [replace(cluster.releases[0], status="paused")]
    cluster.lines = [a_log_line("cannot open /data")]
    result = orbctl("rollout", "status", "shop")
    assert result.exit_code == 1
    assert result.stderr.splitlines() == [
        "error: release 2 of shop is paused: web/1 failed 3 times, last on n1: exit code 7",
        "  last lines of web/1:",
        "    | cannot open /data",
        (
            "  → continue with `orbctl rollout resume shop`, or return to the previous "
            "release with `orbctl undo shop`"
        ),
    ]


@pytest.mark.parametrize(("good", "undo"), [(1, "shop 1 --with-secrets"), (0, "shop")])
def test_after_a_pause_for_secrets_the_way_back_restores_them(
    orbctl: Orbctl, cluster: FakeCluster, good: int, undo: str
) -> None:
    _it_is_done(cluster)
    cluster.releases = [
        a_release_view(3, status="paused", reason="restarted", before_secrets=good),
        a_release_view(2, status="superseded", current=False),
        a_release_view(1, status="done", current=False),
    ]
    assert orbctl("rollout", "status", "shop").stderr.splitlines()[-1] == (
        "  → continue with `orbctl rollout resume shop`, or return to the previous "
        f"release with `orbctl undo {undo}`"
    )


def test_a_paused_restart_offers_no_undo(orbctl: Orbctl, cluster: FakeCluster) -> None:
    _it_is_done(cluster)
    cluster.releases = [a_release_view(3, status="paused", only_restarts=True)]
    assert orbctl("rollout", "status", "shop").stderr.splitlines()[-1] == (
        "  → correct the cause, and continue with `orbctl rollout resume shop`"
    )


def test_a_paused_rollback_offers_no_undo_without_a_number(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _it_is_done(cluster)
    cluster.releases = [a_release_view(3, status="paused", automatic=True, restores=1)]
    assert orbctl("rollout", "status", "shop").stderr.splitlines()[-1] == (
        "  → continue with `orbctl rollout resume shop`, or choose a release from "
        "`orbctl rollout history shop` for `orbctl undo shop NUMBER`"
    )


def test_a_release_that_a_person_has_paused_still_goes_on(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _it_is_done(cluster)
    cluster.releases = [a_release_view(2, status="paused", message="by user:ann")]
    result = orbctl("rollout", "status", "shop")
    assert result.exit_code == 3
    assert result.stderr.splitlines() == [
        "error: release 2 of shop is paused by user:ann",
        (
            "  → continue with `orbctl rollout resume shop`, or return to the previous "
            "release with `orbctl undo shop`"
        ),
    ]


@pytest.mark.parametrize("words", ["rollout status", "wait"])
def test_who_only_watches_learns_of_a_pause_though_replicas_are_missing(
    orbctl: Orbctl, cluster: FakeCluster, words: str
) -> None:
    _rolling(cluster)
    cluster.releases = [a_release_view(2, status="paused", message="by user:ann")]
    result = orbctl(*words.split(), "shop", "--timeout", "5s")
    said = result.stderr.splitlines()[0]
    assert (result.exit_code, said) == (3, "error: release 2 of shop is paused by user:ann")


def test_who_scales_what_is_paused_waits_for_the_replicas_all_the_same(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    cluster.releases = [a_release_view(2, status="paused", message="by user:ann")]

    def they_are_ready(after: FakeCluster) -> None:
        after.services = [a_service_view()]
        after.replicas = [a_replica_view(1)]

    cluster.steps.append(they_are_ready)
    result = orbctl("scale", "web=3")
    assert (result.exit_code, result.stdout.splitlines()[-1]) == (3, "web  3/3 ready")


@pytest.mark.parametrize("state", ["stopping", "stopped", "lost"])
def test_a_replica_that_is_told_to_go_is_no_trouble(
    orbctl: Orbctl, cluster: FakeCluster, state: str
) -> None:
    _rolling(cluster)
    cluster.replicas.append(
        a_replica_view(4, ready=False, state=state, message="scaled to 3", restarts=1)
    )
    cluster.steps.append(_it_is_done)
    assert "scaled to 3" not in orbctl("apply").stdout


def test_a_release_that_takes_too_long_exits_with_3(orbctl: Orbctl, cluster: FakeCluster) -> None:
    _rolling(cluster)
    result = orbctl("apply", "--timeout", "0.2s")
    assert result.exit_code == 3
    assert "timed out" in result.stderr
    assert "still in progress: release 2 of shop" in result.stderr
    assert "follow it with `orbctl rollout status shop`" in result.stderr
    assert "  web  0/3 ready   1 starting" in result.stdout.splitlines()


def test_a_superseded_release_says_by_which(orbctl: Orbctl, cluster: FakeCluster) -> None:
    _rolling(cluster)

    def newer(after: FakeCluster) -> None:
        after.releases = [
            a_release_view(3, status="rolling"),
            a_release_view(2, status="superseded", current=False),
        ]

    cluster.steps.append(newer)
    result = orbctl("apply")
    assert result.exit_code == 1
    assert "release 2 of shop was replaced by release 3" in result.stderr


def test_who_is_scaled_meanwhile_is_followed_to_the_end(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)

    def scaled(after: FakeCluster) -> None:
        after.releases = [
            a_release_view(3, status="rolling", changes=("web: replicas 2 -> 3",)),
            a_release_view(2, status="superseded", current=False),
        ]

    def done(after: FakeCluster) -> None:
        _it_is_done(after)
        after.releases[0] = a_release_view(3, changes=("web: replicas 2 -> 3",))

    cluster.steps += [scaled, done]
    result = orbctl("apply")
    assert (result.exit_code, result.stdout.splitlines()[-1]) == (
        0,
        "done: shop is at release 3 (web 3/3 ready)",
    )
    assert "release 3 replaced this one and continues its changes" in result.stdout


@pytest.mark.parametrize(
    ("restores", "code", "line"),
    [
        (1, 1, "error: release 2 of shop was replaced by release 3 before it was done"),
        (0, 0, "release 3 replaced this one and has other numbers of replicas"),
    ],
)
def test_scaling_that_somebody_takes_back_does_not_count_as_continued(
    orbctl: Orbctl, cluster: FakeCluster, restores: int, code: int, line: str
) -> None:
    _rolling(cluster)

    def taken_back(after: FakeCluster) -> None:
        _it_is_done(after)
        after.releases = [
            a_release_view(3, restores=restores, changes=("web: replicas 5 -> 3",)),
            a_release_view(
                2, status="superseded", current=False, changes=("web: replicas 3 -> 5",)
            ),
        ]

    cluster.steps += [taken_back]
    result = orbctl("apply")
    assert result.exit_code == code
    assert line in result.output.splitlines()


def test_scaling_that_is_undone_after_another_release_fails(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    _rolling(cluster)
    own = a_release_view(2, status="superseded", current=False, changes=("web: replicas 3 -> 5",))
    other = a_release_view(3, status="rolling", changes=("api: replicas 1 -> 2",))
    undo = a_release_view(4, restores=1, changes=("api: replicas 2 -> 1", "web: replicas 5 -> 3"))

    def undo_once_the_other_is_followed(_: object) -> None:
        _it_is_done(cluster)
        cluster.releases = [undo, replace(other, status="superseded", current=False), own]

    cluster.steps += [lambda after: setattr(after, "releases", [other, own])]
    monkeypatch.setattr("cli.apply.warn_of_lost_parts", undo_once_the_other_is_followed)
    result = orbctl("apply")
    assert (result.exit_code, result.stderr.splitlines()[-2]) == (
        1,
        "error: release 3 of shop was replaced by release 4 before it was done",
    )


def test_what_is_already_so_is_said_and_waits_only_for_health(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.changed = False
    _it_is_done(cluster)
    cluster.services = [a_service_view(ready=2, message="1 of 3 not ready")]
    cluster.steps.append(_it_is_done)
    result = orbctl("apply")
    assert result.stdout.splitlines()[0] == "shop: nothing has changed, release 2 is current"
    assert result.exit_code == 0


def test_detached_it_returns_once_the_servers_have_agreed(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    result = orbctl("up", "-d")
    assert result.exit_code == 0
    assert cluster.asked("Watch") == []


def test_a_bad_manifest_is_a_usage_error_and_nothing_is_sent(
    orbctl: Orbctl, cluster: FakeCluster, manifest: Path
) -> None:
    manifest.write_text("services:\n  web:\n    imag: app:v1\n")
    result = orbctl("apply")
    assert result.exit_code == 2
    assert "compose.yaml:3:5" in result.stderr
    assert cluster.calls == []


def test_a_write_is_repeated_with_its_number_after_a_change_of_leader(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _it_is_done(cluster)
    cluster.refusals.append(Refusal(error="NotLeader", method="Apply"))
    assert orbctl("apply").exit_code == 0
    first, second = cluster.asked("Apply")
    assert first == second


def test_scale_stays_too(orbctl: Orbctl, cluster: FakeCluster) -> None:
    _it_is_done(cluster)
    cluster.changes = ("web: replicas 3 -> 5",)
    result = orbctl("scale", "web=5")
    assert result.exit_code == 0
    [request] = cluster.asked("Scale")
    assert (request.service.app, request.service.service, request.replicas) == ("shop", "web", 5)


@pytest.mark.parametrize(("status", "code"), [("done", 0), ("failed", 1)])
def test_who_scales_to_0_waits_until_nothing_runs(
    orbctl: Orbctl, cluster: FakeCluster, status: str, code: int
) -> None:
    """People copy or empty the volume of a database then, also if its app fails without it."""
    _it_is_done(cluster)
    cluster.releases = [a_release_view(2, status=status)]
    cluster.replicas = [a_replica_view(1, ready=False, state="stopping")]

    def stop_once_awaited() -> None:
        while len(cluster.asked("Watch")) < 5:  # four follow the release
            time.sleep(0.01)
        with cluster.lock:
            cluster.replicas = [a_replica_view(1, ready=False, state="stopped")]
            cluster.version += 1
            cluster.lock.notify_all()

    threading.Thread(target=stop_once_awaited, daemon=True).start()
    assert orbctl("scale", "web=0").exit_code == code
    assert [view.state for view in cluster.replicas] == ["stopped"]


def test_several_services_that_stop_are_named_in_the_plural(
    capsys: pytest.CaptureFixture[str],
) -> None:
    class Stopping:
        async def watch(self, _: object) -> AsyncIterator[object]:
            yield (a_replica_view(1, state="stopping"),)
            yield ()

    client: Any = Stopping()
    asyncio.run(_until_stopped(client, "default", "shop", frozenset({"web", "db"})))
    assert capsys.readouterr().out.splitlines()[-1] == "db, web have stopped"


def test_a_second_database_without_the_data_is_announced(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.services = [a_service_view("db")]
    spec = an_app_spec(a_service_spec("db", replicas=1, mounts=(a_volume(),)))
    cluster.description.spec.CopyFrom(to_message(spec, types_pb2.AppSpec))
    assert orbctl("scale", "db=1", "-d").stderr == ""
    assert orbctl("scale", "db=2", "-d").stderr == (
        "note: replicas of db on different nodes do not share the data in data: each node has its "
        "own volume, and replicas on one node share it\n"
    )


@pytest.mark.parametrize(
    ("mounts", "ready", "count", "warns"),
    [
        ((a_volume(),), 3, 2, True),
        ((a_volume(),), 2, 2, False),
        ((a_volume(),), 3, 0, False),
        ((), 3, 2, False),
    ],
)
def test_scale_warns_if_no_ready_replica_with_data_remains(
    orbctl, cluster, mounts, ready, count, warns
):
    cluster.services = [a_service_view("web", desired=3, ready=1)]
    cluster.replicas = [a_replica_view(number, ready=number == ready) for number in (1, 2, 3)]
    spec = an_app_spec(a_service_spec("web", replicas=3, mounts=mounts))
    cluster.description.spec.CopyFrom(to_message(spec, types_pb2.AppSpec))
    result = orbctl("scale", f"web={count}", "-d")
    warning = (
        "warning: this stops every replica of web that is ready: the highest numbers are removed, "
        "and web/3 is the first that is ready (`orbctl status` says why)\n"
    )
    assert (result.exit_code, result.stderr) == (0, warning * warns)


@pytest.mark.parametrize(("ready", "warns"), [(3, True), (2, False)])
def test_scale_warns_if_no_replica_with_a_ready_sidecar_remains(orbctl, cluster, ready, warns):
    side = a_service_view("side", desired=3, ready=1)
    cluster.services = [a_service_view("web", desired=3, ready=3), side]
    cluster.replicas = [a_replica_view(n, service="side", ready=n == ready) for n in (1, 2, 3)]
    spec = an_app_spec(a_service_spec("web", replicas=3), joining())
    cluster.description.spec.CopyFrom(to_message(spec, types_pb2.AppSpec))
    cluster.description.services.append(to_message(side, types_pb2.ServiceView))
    result = orbctl("scale", "web=2", "-d")
    warning = (
        "warning: this stops every replica of side that is ready: the highest numbers of web, in "
        "which it runs, are removed, and side/3 is the first that is ready (`orbctl status` says "
        "why)\n"
    )
    assert (result.exit_code, result.stderr) == (0, warning * warns)


def test_a_scale_that_names_no_count_is_a_usage_error(orbctl: Orbctl) -> None:
    result = orbctl("scale", "web")
    assert result.exit_code == 2
    assert "write it as web=5" in result.stderr


def test_services_of_an_app_are_scaled_in_one_release(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.services = [a_service_view(), a_service_view("db")]
    assert orbctl("scale", "web=5", "db=2", "-d").exit_code == 0
    [request] = cluster.asked("Scale")
    assert (request.service.service, request.replicas, dict(request.others)) == (
        "web",
        5,
        {"db": 2},
    )


def test_two_counts_for_a_service_are_a_warning(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.services = [a_service_view()]
    result = orbctl("scale", "web=1", "web=1", "shop.web=0", "-d")
    assert result.stderr == "warning: web has the counts 1 and 0; the last one applies\n"
    assert [request.replicas for request in cluster.asked("Scale")] == [0]


def test_a_name_in_two_other_apps_needs_the_app_too(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.services = [replace(a_service_view(), app=app) for app in ("mail", "blog")]
    result = orbctl("scale", "web=5")
    assert result.exit_code == 2
    assert "add the app" in result.stderr
    assert cluster.asked("Scale") == []


@pytest.mark.parametrize(
    "words", [("apply",), ("scale", "web=5"), ("undo", "shop"), ("rollout", "restart", "shop")]
)
def test_whoever_wants_json_gets_the_release_at_its_end_and_nothing_else(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...]
) -> None:
    cluster.services = [a_service_view()]
    cluster.releases = [a_release_view(2)]
    result = orbctl(*words, "-o", "json")
    body = json.loads(result.stdout)
    assert (result.exit_code, body["kind"]) == (0, "releases")
    assert [(one["number"], one["status"]) for one in body["items"]] == [(2, "done")]
    assert "done: shop is at release 2" in result.stderr


def test_a_release_that_fails_is_printed_as_json_too(orbctl: Orbctl, cluster: FakeCluster) -> None:
    _rolling(cluster)
    cluster.steps.append(_it_has_failed)
    result = orbctl("apply", "-o", "json")
    assert (result.exit_code, json.loads(result.stdout)["items"][0]["status"]) == (1, "failed")


def test_who_waits_for_a_service_goes_on_while_others_release_other_services(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    mine = a_release_view(2, status="superseded", current=False, changes=("web: image a -> b",))
    theirs = a_release_view(3, status="rolling", changes=("api: image c -> d",))
    cluster.releases = [replace(mine, status="rolling", current=True)]
    cluster.services = [a_service_view(ready=0, updated=0)]

    def another(after: FakeCluster) -> None:
        after.releases = [theirs, mine]

    def one_more(after: FakeCluster) -> None:
        newest = a_release_view(4, status="rolling", changes=("api: restarted",))
        after.releases = [newest, replace(theirs, status="superseded", current=False), mine]

    def done(after: FakeCluster) -> None:
        after.releases[0] = replace(after.releases[0], status="done")
        after.services = [a_service_view()]

    cluster.steps += [another, one_more, done]
    result = orbctl("apply")
    assert (result.exit_code, result.stdout.splitlines()[-1]) == (
        0,
        "done: shop is at release 4 (web 3/3 ready)",
    )


def test_who_waits_for_a_service_goes_on_where_another_one_has_failed(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    """A canary of web was under way when api was released, and fails: only web returns."""
    mine = a_release_view(2, status="rolling", changes=("api: image c -> d",))
    cluster.releases = [mine]
    cluster.services = [a_service_view(ready=0, updated=0)]
    back = a_release_view(
        3, status="rolling", automatic=True, restores=1, changes=("web: image b -> a",)
    )

    def other_fails(after: FakeCluster) -> None:
        failed = replace(mine, status="failed", message="web/1 failed", current=False)
        after.releases = [back, failed]

    def done(after: FakeCluster) -> None:
        after.releases[0] = replace(back, status="done")
        after.services = [a_service_view()]

    cluster.steps += [other_fails, done]
    result = orbctl("apply")
    assert (result.exit_code, result.stdout.splitlines()[-1]) == (
        0,
        "done: shop is at release 3 (web 3/3 ready)",
    )


def test_replicas_that_are_taken_back_are_no_success(orbctl: Orbctl, cluster: FakeCluster) -> None:
    mine = a_release_view(2, status="rolling", changes=("web: replicas 1 -> 3",))
    cluster.releases = [mine]
    cluster.services = [a_service_view(ready=1, updated=1)]
    back = a_release_view(3, automatic=True, restores=1, changes=("web: replicas 3 -> 1",))

    def taken_back(after: FakeCluster) -> None:
        failed = replace(mine, status="failed", message="web/2: no space left", current=False)
        after.releases = [back, failed]

    cluster.steps.append(taken_back)
    result = orbctl("scale", "web=3")
    assert result.exit_code == 1
    assert "release 2 of shop failed: web/2: no space left" in result.stderr


def test_the_last_words_of_a_service_that_the_rollback_removes_are_kept(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    cluster.replicas = [a_replica_view(1, ready=False, state="failed", restarts=1)]
    cluster.lines = [a_log_line("cannot open /data")]

    def removed(after: FakeCluster) -> None:
        while not after.asked("Logs"):
            time.sleep(0.01)
        _it_has_failed(after)
        failed = replace(after.releases[0], current=False)
        after.releases = [a_release_view(3, automatic=True, restores=1), failed]
        after.replicas = []
        refused = Refusal(code=grpc.StatusCode.NOT_FOUND, error="NOT_FOUND", method="Describe")
        after.refusals.append(refused)

    cluster.steps.append(removed)
    result = orbctl("apply")
    assert result.exit_code == 1
    assert "  last lines of web/1:\n    | cannot open /data\n" in result.stderr


def test_the_last_words_of_a_job_are_read_while_it_runs(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    _rolling(cluster)
    cluster.services = [a_service_view(mode="replicated-job", ready=0, updated=0)]
    cluster.replicas = [a_replica_view(1, ready=False, state="running")]
    cluster.lines = [a_log_line("no such table"), replace(a_log_line("--- ended"), stream="end")]

    def removed(after: FakeCluster) -> None:
        while not after.asked("Logs"):
            time.sleep(0.01)
        _it_has_failed(after)
        after.replicas = []
        refused = Refusal(code=grpc.StatusCode.NOT_FOUND, error="NOT_FOUND", method="Describe")
        after.refusals.append(refused)

    cluster.steps.append(removed)
    result = orbctl("apply")
    assert "  last lines of web/1:\n    | no such table\n  →" in result.stderr


def test_a_restore_does_not_count_as_a_newer_release(orbctl: Orbctl, cluster: FakeCluster) -> None:
    _rolling(cluster)
    cluster.steps.append(lambda after: setattr(after, "releases", [a_release_view(1)]))
    result = orbctl("apply")
    why = "the servers were restored, or the app was deleted meanwhile"
    assert (result.exit_code, result.stderr.splitlines()[-2]) == (
        1,
        f"error: release 2 of shop is gone: {why}",
    )


def test_a_service_that_a_restore_brings_back_has_not_stopped(
    capsys: pytest.CaptureFixture[str],
) -> None:
    class Restored:
        async def watch(self, _):
            yield (a_replica_view(1, ready=False, state="stopping"),)
            yield (a_replica_view(1),)

    asyncio.run(_until_stopped(Restored(), "default", "shop", frozenset({"web"})))
    assert tuple(capsys.readouterr()) == (
        "  1 replica still stopping\n",
        "warning: scaled up or restored meanwhile: web\n",
    )


def test_a_pipe_is_told_each_step_but_no_countdown():
    news, phases = News(), [(1, "another 20 s"), (1, "another 19 s"), (2, "another 20 s")]
    views = (replace(a_rollout(0, phase), step=step) for step, phase in phases)
    assert [len(list(news.of(a_picture(view)))) for view in views] == [1, 0, 1]
