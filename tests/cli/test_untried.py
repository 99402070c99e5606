"""`apply` says if no node runs the new version of a global service, or no gate has judged it."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_release_view, a_service_view
from tests.cli.test_apply import a_rollout
from tests.cli.test_exit_codes import a_service_that, it_is_done

NOT_YET = (
    "warning: no node runs this version of web, so it is untried; "
    "check `orbctl status` when one does"
)
NOWHERE = "warning: web runs on no node: none that takes tasks suits it, so this version is untried"


@pytest.mark.parametrize(
    ("changes", "warnings"),
    [
        ({"desired": 1}, [NOT_YET]),
        ({"desired": 1, "mode": "global-job", "completed": 1, "ready": 1}, [NOT_YET]),
        ({}, [NOWHERE]),
        ({"desired": 2, "updated": 1, "ready": 1}, []),
        ({"release": 1}, []),
        ({"mode": "replicated"}, []),
    ],
)
def test_a_release_that_is_done_untried_warns(
    orbctl: Orbctl,
    cluster: FakeCluster,
    home: Path,
    changes: dict[str, object],
    warnings: list[str],
) -> None:
    (home / "project" / "compose.yaml").write_text("application: shop\nimage: app:v1\n")
    unused = {"mode": "global", "release": 2, "desired": 0, "ready": 0, "updated": 0}
    cluster.releases = [a_release_view(2)]
    cluster.services = [a_service_view("web", **(unused | changes))]
    result = orbctl("apply")
    said = [line for line in result.stderr.splitlines() if line.startswith("warning")]
    assert (result.exit_code, said) == (0, warnings)


UNJUDGED = "warning: the gate of web had too few requests in {} of 3, so only health checks decided"


@pytest.mark.parametrize(
    ("steps", "release", "warnings"),
    [
        ((1,), {"parts": ("web",)}, [UNJUDGED.format("step 1")]),
        ((1, 2), {"parts": ("web",)}, [UNJUDGED.format("steps 1, 2")]),
        ((), {"parts": ("web",)}, []),
        ((1,), {"parts": ("db",)}, []),
        ((1,), {"parts": ("web",), "scaled": True}, []),
    ],
)
def test_a_release_warns_of_its_steps_that_had_too_few_requests(
    orbctl, cluster, home, steps, release, warnings
):
    (home / "project" / "compose.yaml").write_text("application: shop\nimage: app:v1\n")
    cluster.releases = [a_release_view(2, **release)]
    done = replace(a_rollout(3, "as it should be"), status="done", steps=(10, 50, 100))
    cluster.rollouts = [replace(done, unjudged_steps=steps)]
    result = orbctl("apply")
    said = [line for line in result.stderr.splitlines() if line.startswith("warning")]
    assert (result.exit_code, said) == (0, warnings)


@pytest.mark.parametrize(("updated", "old", "warns"), [(2, 1, True), (3, 1, False), (2, 0, False)])
def test_wait_warns_of_replicas_that_keep_a_former_secret(orbctl, cluster, updated, old, warns):
    it_is_done(cluster)
    cluster.rollouts = [replace(a_service_that("healthy"), updated=updated, old=old)]
    result = orbctl("wait", "shop")
    said = "warning: web still runs an older version, with its former secrets, in 1 of 3 replicas"
    assert (result.exit_code, result.stderr.splitlines()[:1]) == (0, [said] * warns)


ENDED = {"desired": 1, "running": 0, "ready": 1, "completed": 1}
AWAY = {"mode": "global", "release": 1, "desired": 1, "running": 0, "ready": 0}


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        (ENDED, ["warning: web has ended with exit code 0, so nothing answers at its ports"]),
        (ENDED | {"ports": ()}, []),
        (ENDED | {"mode": "replicated-job"}, []),
        (AWAY, ["warning: web has no ready replica"]),
        (AWAY | {"desired": 0}, []),
    ],
)
def test_wait_warns_of_a_service_that_serves_nothing(orbctl, cluster, changes, said):
    it_is_done(cluster)
    cluster.services, cluster.rollouts = [a_service_view(**changes)], [a_service_that("healthy")]
    result = orbctl("wait", "shop")
    assert (result.exit_code, result.stderr.splitlines()[:1]) == (0, said)
