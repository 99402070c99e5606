"""`apply` says if no node runs the new version of a global service."""

from pathlib import Path

import pytest

from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_release_view, a_service_view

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
