"""`status` tells a replica that has given up from one that keeps trying."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.services import services
from controlplane.api.status import status
from orb.ids import Millis
from tests.api.looks import a_look
from tests.reconcilers.test_last_attempts import THRICE, WEB, rebooted


@pytest.mark.parametrize(
    ("attempts", "window_ms", "note"),
    [
        (1, 0, "; its restart policy allows no further attempt"),
        (3, 0, "; its last attempt waits for the services it depends on"),
        (9, 0, ""),
        (1, 60_000, ""),
    ],
)
def test_status_says_why_no_attempt_follows(attempts: int, window_ms: int, note: str) -> None:
    policy = replace(THRICE, attempts_max=attempts, window_ms=Millis(window_ms))
    toy = rebooted(replace(WEB, restart=policy), 45)
    toy.run(20)
    problems = status(replace(a_look(toy.state), now=toy.now), Filter()).problems
    said = [line for line in problems if line.startswith("shop.web")]
    assert said == [f"shop.web: 1 of 1 not ready: exit code 1{note}"]


@pytest.mark.parametrize(("attempts", "failed"), [(1, 1), (3, 0), (9, 0), (0, 0)])
def test_a_service_counts_only_replicas_that_failed_for_good(attempts: int, failed: int) -> None:
    toy = rebooted(replace(WEB, restart=replace(THRICE, attempts_max=attempts)), 45)
    toy.run(20)
    views = services(replace(a_look(toy.state), now=toy.now), Filter())
    assert {view.name: view.failed for view in views if view.failed or view.name == "web"} == {
        "web": failed
    }
