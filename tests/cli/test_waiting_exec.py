"""`exec` asks again while the servers say that a new version is about to start."""

import pytest

from orb.v1 import control_pb2 as pb

NOTE = (
    "waiting until web runs the version of release 2; the name of a replica, such as `web/1`, "
    "does not wait\n"
)


@pytest.mark.parametrize(
    ("options", "waits", "awaited", "outcome"),
    [
        ((), 0, [0], (7, 0)),
        ((), 2, [0, 2, 2], (7, 1)),
        ((), 9, [0, 2, 2], (1, 1)),
        (("-t",), 9, [0], (7, 0)),
    ],
)
def test_the_command_runs_once_or_fails_after_a_limited_wait(
    orbctl, cluster, monkeypatch, *, options, waits, awaited, outcome
):
    monkeypatch.setattr("cli.execution.WAIT_S", 0)
    monkeypatch.setattr("cli.execution.WAITS_MAX", 3)
    cluster.exec_waits, cluster.exec_replies = waits, [pb.ExecOutput(exit_code=7)]
    result = orbctl("exec", *options, "shop.web", "--", "migrate")
    assert [one.start.awaited_revision for one in cluster.asked("Exec")] == awaited
    assert (result.exit_code, result.stderr.count(NOTE)) == outcome
