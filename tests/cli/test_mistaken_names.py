"""Names that are probably not what the user means."""

from dataclasses import replace

import grpc
import pytest

from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, Refusal, a_status
from tests.cli.test_server import a_server


@pytest.mark.parametrize("words", ["wbe", "--node n9", "wbe -o json"])
@pytest.mark.parametrize("error", ["NotFound", "InvalidInput"])
def test_events_of_an_unknown_name_succeed_with_a_warning(
    orbctl: Orbctl, cluster: FakeCluster, words: str, error: str
) -> None:
    is_unknown = error == "NotFound"
    code = grpc.StatusCode.NOT_FOUND if is_unknown else grpc.StatusCode.INVALID_ARGUMENT
    cluster.refusals.append(Refusal(code=code, error=error, remedy="try web", method="Describe"))
    result = orbctl("events", *words.split())
    assert (result.exit_code, "try web" in result.stderr) == (0, is_unknown)


@pytest.mark.parametrize("name", ["ann\r", " ann", "node:n1", "server:s1"])
def test_only_a_person_is_forgotten_as_a_user(
    orbctl: Orbctl, cluster: FakeCluster, name: str
) -> None:
    assert orbctl("forget", "-y", "--user", name).exit_code == 2
    assert cluster.asked("ForgetUser") == []


def test_the_loss_of_ones_own_access_is_announced_before_the_question(orbctl: Orbctl) -> None:
    assert "lose your own access" in orbctl("forget", "--user", "admin").stderr


@pytest.mark.parametrize("host", ["10.0.0.2", "10.0.0.9"])
def test_a_replaced_server_that_returns_is_not_taken_for_the_new_one(
    orbctl: Orbctl, cluster: FakeCluster, host: str
) -> None:
    old = replace(a_server("s2"), version="0.2.0")
    cluster.status = a_status(servers=(a_server("s1", "leader"), old))
    result = orbctl("server", "replace", "s2", f"s2={host}", "-y")
    assert ("answers at the old address" in result.stderr) == (host != "10.0.0.2")
    assert ("new server there, nothing is wrong" in result.stderr) == (host != "10.0.0.2")
