"""What `apply` does if nodes lack the new images of replicas that stop first."""

import json
from pathlib import Path

import pytest

from orb.v1 import control_pb2 as pb
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_release_view, a_replica_view, a_service_view

WAITING = "fetching images before replicas stop:\n  db:2 on n1\n"


@pytest.fixture(autouse=True)
def lacking(cluster: FakeCluster, home: Path) -> None:
    (home / "project" / "compose.yaml").write_text("name: shop\nservices: {web: {image: 'db:2'}}")
    cluster.releases, cluster.services = [a_release_view(2)], [a_service_view()]
    cluster.replicas = [a_replica_view(1)]
    cluster.fetches = [pb.FetchImagesReply(missing=[pb.MissingImage(node="n1", image="db:2")])]


def ends(cluster: FakeCluster, *, fails: bool) -> None:
    missing = pb.MissingImage(node="n1", image="db:2", why="no room", fails_release=fails)
    cluster.fetches.append(pb.FetchImagesReply(missing=[missing], count=3, done=True))


def test_a_release_that_would_fail_is_made_only_on_request(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    ends(cluster, fails=True)
    result = orbctl("apply", "-d")
    assert (result.exit_code, cluster.asked("Apply")) == (1, [])
    assert result.stderr == WAITING + (
        "error: nothing was applied, because replicas would stop without their new image:\n"
        "  db:2 on n1: no room\n  and 2 more\n"
        "  → correct that and apply again; --no-fetch makes the release anyway\n"
    )
    assert (orbctl("apply", "--no-fetch").exit_code, len(cluster.asked("Apply"))) == (0, 1)


def test_in_doubt_it_warns_and_goes_on(orbctl: Orbctl, cluster: FakeCluster) -> None:
    ends(cluster, fails=False)
    result = orbctl("apply", "-d")
    assert (result.exit_code, result.stderr) == (
        0,
        WAITING + "warning: replicas that stop first are down until their nodes have the new "
        "image:\n  db:2 on n1: no room\n  and 2 more\n",
    )


def test_the_json_is_as_without_a_wait(orbctl: Orbctl) -> None:
    fetched, plain = orbctl("apply", "-o", "json"), orbctl("apply", "-o", "json", "--no-fetch")
    assert json.loads(fetched.stdout) == json.loads(plain.stdout)


def test_ctrl_c_makes_no_release(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.interrupted_at = "FetchImages"
    assert (orbctl("apply").exit_code, cluster.asked("Apply")) == (130, [])
