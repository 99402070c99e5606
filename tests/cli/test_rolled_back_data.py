"""A failed `apply` says what its rollback means for the data of a database."""

from dataclasses import replace
from pathlib import Path

import pytest

from orb import manifest
from orb.cluster import ReleaseView
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_log_line, a_release_view

OLD = "image: 'redis:6', volumes: ['old:/data']"
UPGRADED = "image: 'redis:8', volumes: ['old:/data']"
MOVED = "image: 'redis:8', volumes: ['new:/data']"
BACK = a_release_view(3, automatic=True, restores=1, parts=("db", "web"))
STUCK = replace(BACK, status="paused", failed_replica="db/1", message="db/1 failed")
USUAL = "see `orbctl describe app shop`; correct the cause and apply again"
COMPARE = (
    "db returns to the volume old. If it has run with the volume new, each may have writes that "
    "the other lacks: compare them before you correct the cause and apply again"
)
CONVERTED = (
    "db fails with its former image. If redis:8 has converted the data, keep that image, correct "
    "the cause and apply again, or restore a backup"
)


def write(home: Path, db: str) -> Path:
    file = home / "project" / "compose.yaml"
    file.write_text(f"name: shop\nservices: {{db: {{{db}}}}}\nvolumes: {{old: , new: }}\n")
    return file


def rolls_back(cluster: FakeCluster, home: Path, db: str, back: ReleaseView) -> None:
    spec = to_message(manifest.load([write(home, OLD)], environment={}).app, types_pb2.AppSpec)
    first, cluster.description = (
        pb.DescribeReply(spec=spec, releases=[to_message(view, types_pb2.ReleaseView)])
        for view in (a_release_view(1), back)
    )
    cluster.first_descriptions.append(first)
    cluster.releases = [a_release_view(2, status="rolling")]

    def fails(after: FakeCluster) -> None:
        after.releases = [back, a_release_view(2, status="failed", current=False, parts=back.parts)]

    cluster.steps.append(fails)
    write(home, db)


@pytest.mark.parametrize(
    ("db", "back", "remedy"),
    [
        pytest.param(MOVED, BACK, COMPARE, id="another volume"),
        pytest.param(f"{MOVED}, scale: 0", BACK, USUAL, id="it was off"),
        pytest.param(MOVED, replace(BACK, parts=("web",)), USUAL, id="it was not rolled back"),
        pytest.param(UPGRADED, STUCK, CONVERTED, id="the former image fails"),
        pytest.param(UPGRADED, BACK, USUAL, id="the former image works"),
        pytest.param(UPGRADED, replace(STUCK, failed_replica="web/1"), USUAL, id="a client fails"),
        pytest.param(f"{OLD}, user: redis", STUCK, USUAL, id="the same image"),
    ],
)
def test_the_remedy_considers_the_data(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, *, db: str, back: ReleaseView, remedy: str
) -> None:
    rolls_back(cluster, home, db, back)
    result = orbctl("apply")
    assert (result.exit_code, result.stderr.splitlines()[-1]) == (1, f"  → {remedy}")


def test_a_failed_rollback_shows_the_last_lines_of_its_replica(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    rolls_back(cluster, home, UPGRADED, STUCK)
    cluster.description.tasks.append(types_pb2.TaskView(task="8", state="failed", release=3))
    cluster.lines = [a_log_line("Can't handle RDB format version 14")]
    assert orbctl("apply").stderr.splitlines()[-4:-1] == [
        "  release 3, the return to release 1, is paused: db/1 failed",
        "  last lines of db/1:",
        "    | Can't handle RDB format version 14",
    ]
