"""A change of several steps goes on if nobody reads its output, as after `| head -1`."""

import os
import subprocess
from pathlib import Path

import pytest

from orb.v1 import control_pb2 as pb
from tests.cli.conftest import PATIENT_ORBCTL
from tests.cli.fake_control import FakeCluster, a_service_view, a_status
from tests.cli.test_server import a_server, changes

pytestmark = pytest.mark.usefixtures("orbctl")


def unread(words: str) -> int:
    reader, writer = os.pipe()
    os.close(reader)
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])}
    with os.fdopen(writer) as pipe:
        command = [*PATIENT_ORBCTL, *words.split()]
        return subprocess.run(command, env=environment, stdout=pipe, check=False).returncode


def test_all_nodes_are_cordoned(cluster: FakeCluster) -> None:
    assert (unread("cordon n1 n2 n3"), len(cluster.asked("SetAvailability"))) == (0, 3)


def test_a_delete_comes_to_its_end(cluster: FakeCluster) -> None:
    cluster.services = [a_service_view()]
    assert unread("delete shop -y") == 0


def test_a_replacement_does_not_end_after_the_removal(cluster: FakeCluster) -> None:
    cluster.status = a_status(servers=(a_server("s1", "leader"), a_server("s2", healthy=False)))
    unread("server replace s2 s2=10.0.0.4 -y --timeout 30s")
    assert [type(one) for one in changes(cluster)] == [pb.RemoveServerRequest, pb.AddServerRequest]


def test_a_stored_secret_is_a_success(cluster: FakeCluster, tmp_path: Path) -> None:
    (file := tmp_path / "password").write_text("hush")
    assert (unread(f"secret set db --file {file}"), len(cluster.asked("SetSecret"))) == (0, 1)
