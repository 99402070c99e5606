"""A migration that gets the health check of the web service by a YAML anchor."""

from pathlib import Path

import pytest

from tests.factories import a_service
from tests.manifest.loading import loaded
from tests.reconcilers.test_unhealthy import a_state, ended, replacement

CHECK, TIMES = "healthcheck: {test: curl localhost}", "healthcheck: {interval: 5s}"
JOB = "deploy: {mode: replicated-job}"
ONCE = "restart: on-failure"
WAITS = "depends_on: {web: {condition: service_completed_successfully}}"


@pytest.mark.parametrize(
    ("own", "other", "expected"),
    [
        (CHECK, f"{CHECK}, {WAITS}", []),
        (TIMES, f"{TIMES}, {WAITS}", []),
        (f"{CHECK}, {JOB}", CHECK, []),
        (CHECK, f"healthcheck: {{test: other}}, {WAITS}", [1]),
        (f"{CHECK}, {JOB}", f"{CHECK}, {JOB}", [1]),
        (CHECK, CHECK, [1]),
        (f"{CHECK}, {ONCE}", CHECK, []),
        (f"{CHECK}, {ONCE}", f"{CHECK}, {ONCE}, expose: [80]", []),
        (f"{CHECK}, {ONCE}", f"{CHECK}, {ONCE}", [1]),
        (f"{CHECK}, {ONCE}, expose: [80]", CHECK, [1]),
        (f"{CHECK}, {ONCE}", "restart: always", [1]),
        (f"{CHECK}, {ONCE}", f"{CHECK}, {ONCE}, {WAITS}", []),
    ],
)
def test_work_that_ends_is_not_stopped_for_the_check_of_a_server(
    tmp_path: Path, own: str, other: str, expected: list[int]
) -> None:
    text = f"services: {{web: {{image: i, {own}}}, other: {{image: i, {other}}}}}"
    second, first = (a_service(one.name, spec=one) for one in loaded(tmp_path, text).app.services)
    assert ended(a_state(first, second, replacement(1, 1), done=False), 1) == expected
