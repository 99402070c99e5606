"""`exec` asks again while the servers say that a new version is about to start."""

import pytest

from orb.v1 import control_pb2 as pb

NOTE = (
    "waiting until web runs the version of release 2; the name of a replica, such as `web/1`, "
    "does not wait\n"
)


@pytest.mark.parametrize(
    ("options", "waits", "asked", "notes"),
    [
        ((), 0, [True], 0),
        ((), 2, [True, True, True], 1),
        ((), 9, [True, True, True, False], 1),
        (("-t",), 9, [False], 0),
    ],
)
def test_the_command_runs_once_after_a_limited_wait(
    orbctl, cluster, monkeypatch, *, options, waits, asked, notes
):
    monkeypatch.setattr("cli.execution.WAIT_S", 0)
    monkeypatch.setattr("cli.execution.WAITS_MAX", 3)
    cluster.exec_waits, cluster.exec_replies = waits, [pb.ExecOutput(exit_code=7)]
    result = orbctl("exec", *options, "shop.web", "--", "migrate")
    sent = [one.start.may_wait for one in cluster.asked("Exec")]
    assert (result.exit_code, sent, result.stderr.count(NOTE)) == (7, asked, notes)
