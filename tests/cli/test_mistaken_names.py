"""Names that are probably not what the user means."""

import grpc
import pytest

from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, Refusal, a_node_view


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


@pytest.mark.parametrize("name", ["S_4", "s" * 58])
def test_the_name_of_a_new_server_must_fit_into_a_certificate(
    orbctl: Orbctl, cluster: FakeCluster, name: str
) -> None:
    result = orbctl("server", "add", f"{name}=10.0.0.4")
    assert (result.exit_code, "at most 57" in result.stderr) == (2, True)
    assert cluster.asked("AddServer") == []


def test_a_node_of_the_cluster_is_not_unlisted(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.nodes = [a_node_view("n1", state="down")]
    words = ("n1 -y", "--user ann -y", "n2", "n2 -y")
    assert [orbctl("forget", "--unlisted", *one.split()).exit_code for one in words] == [1, 2, 1, 0]
    assert [(one.node, one.unlisted) for one in cluster.asked("RemoveNode")] == [("n2", True)]
