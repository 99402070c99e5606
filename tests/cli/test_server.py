"""`orbctl server`: what it shows, asks, and does, in a pipe."""

import os
from collections import deque
from dataclasses import replace

import grpc
import pytest
from google.protobuf.message import Message

from cli import channels, contexts
from cli.server import New, read_new
from orb.cluster import ServerView
from orb.config_kinds import Address, ServerAddress
from orb.errors import InvalidInput
from orb.v1 import control_pb2 as pb
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, Loopback, Refusal, a_status

S4 = "s4=10.0.0.4"


def a_server(name: str, role: str = "follower", *, healthy: bool = True) -> ServerView:
    number = name[1:]
    return ServerView(
        name=name, address=f"10.0.0.{number}:7400", role=role, healthy=healthy, behind=0
    )


def changes(cluster: FakeCluster) -> list[Message]:
    """What was asked of the cluster, but for looks."""
    return [request for method, request in cluster.calls if method.endswith("Server")]


def test_a_list_shows_who_leads_who_is_behind_and_where(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    servers = (
        replace(a_server("s1", "leader"), behind=None, version="0.2.0"),
        replace(a_server("s2", "learner"), behind=1_200),
    )
    cluster.status = a_status(servers=servers)
    assert orbctl("server", "list").stdout.splitlines() == [
        "SERVER  ROLE     HEALTH   BEHIND  VERSION  ADDRESS",
        "s1      leader   healthy  -       0.2.0    10.0.0.1:7400",
        "s2      learner  healthy  1,200   -        10.0.0.2:7400",
    ]


def test_a_server_that_is_too_old_for_the_cluster_is_refused_by_name(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    old = replace(a_server("s4", "learner", healthy=False), version="0.1.0", too_old=True)
    cluster.status = a_status(servers=(a_server("s1", "leader"), old))
    result = orbctl("server", "add", S4)
    assert result.exit_code != 0
    assert "server s4 runs Orb 0.1.0, which is too old for this cluster" in result.stderr


def test_a_server_is_added_and_votes_once_it_has_everything(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.status = a_status(servers=(a_server("s1", "leader"), a_server("s4", "learner")))
    result = orbctl("server", "add", S4)
    assert (result.exit_code, result.stdout) == (
        0,
        "s4  has a vote; 2 servers vote now, 0 may fail\n",
    )
    assert changes(cluster) == [
        pb.AddServerRequest(
            name="s4", client_address="10.0.0.4:7400", peer_address="10.0.0.4:7401"
        ),
        pb.PromoteServerRequest(name="s4"),
    ]


def test_a_server_that_does_not_catch_up_in_time_exits_with_3(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    late = replace(a_server("s4", "learner"), behind=5_000)
    cluster.status = a_status(servers=(a_server("s1", "leader"), late))
    result = orbctl("server", "add", S4, "--timeout", "1s")
    assert (result.exit_code, result.stdout) == (3, "s4  catching up: 5,000 entries behind\n")
    assert "still in progress: server s4 catching up" in result.stderr


def test_a_server_that_is_not_there_is_asked_for(orbctl: Orbctl, cluster: FakeCluster) -> None:
    silent = replace(a_server("s4", "learner"), behind=None)
    cluster.status = a_status(servers=(a_server("s1", "leader"), silent))
    result = orbctl("server", "add", S4, "--timeout", "1s")
    assert result.exit_code == 3
    assert result.stdout == (
        "s4  waiting for it at 10.0.0.4:7401: check this address, and that it runs with `join`\n"
    )


def test_a_new_server_that_answers_but_stores_nothing_may_have_a_full_disk(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    full = replace(a_server("s4", "learner"), behind=None, version="0.2.0")
    cluster.status = a_status(servers=(a_server("s1", "leader"), full))
    assert orbctl("server", "add", S4, "--timeout", "1s").stdout == (
        "s4  has not stored the data yet: if that lasts, check its free disk space\n"
    )


def test_a_replacement_that_has_only_removed_the_server_of_its_name_adds_it_after_a_question(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.status = a_status(servers=(a_server("s1", "leader"),))
    result = orbctl("server", "replace", "s4", S4)
    assert (result.exit_code, changes(cluster)) == (1, [])
    assert "s4 is not a server now; it is added at 10.0.0.4:7400." in result.stderr
    orbctl("server", "replace", "s4", S4, "-y")
    assert changes(cluster) == [
        pb.AddServerRequest(name="s4", client_address="10.0.0.4:7400", peer_address="10.0.0.4:7401")
    ]


@pytest.mark.parametrize(
    ("version", "shown", "stored"),
    [
        ("0.2.0", "10.0.0.44:7400", "10.0.0.44:7400"),
        ("0.2.0", "10.0.0.4:7401", "10.0.0.4:7400"),
        ("", "10.0.0.44:7400", "10.0.0.4:7400"),
    ],
)
def test_the_context_gets_the_address_at_which_the_servers_have_found_the_new_one(
    orbctl: Orbctl,
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    *,
    version: str,
    shown: str,
    stored: str,
) -> None:
    certs, first = os.environ["ORB_CERTS"], os.environ["ORB_SERVERS"]
    monkeypatch.delenv("ORB_SERVERS")
    monkeypatch.delenv("ORB_CERTS")
    orbctl("context", "add", "prod", "--server", first, "--certs", certs)
    found = replace(a_server("s4"), address=shown, version=version)
    cluster.status = a_status(servers=(a_server("s1", "leader"), a_server("s3"), found))
    orbctl("server", "replace", "s3", S4, "-y")
    assert [one.servers for one in contexts.all_contexts()] == [(first, stored)]


def test_a_new_server_whose_folder_was_emptied_after_its_first_answer_must_be_replaced(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    emptied = replace(a_server("s4", "learner", healthy=False), has_lost_folder=True)
    cluster.status = a_status(servers=(a_server("s1", "leader"), emptied))
    result = orbctl("server", "add", S4, "--timeout", "1s")
    assert (result.exit_code, result.stdout) == (
        3,
        (
            "s4  answers with another data folder: stop a former s4 that still runs; if there is "
            "none and this lasts, start it with `join`, then `orbctl server replace s4 s4=HOST`\n"
        ),
    )


def test_a_voter_that_has_lost_its_folder_is_not_added_but_must_be_replaced(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    emptied = replace(a_server("s4", "follower", healthy=False), has_lost_folder=True)
    cluster.status = a_status(servers=(a_server("s1", "leader"), emptied))
    result = orbctl("server", "add", S4)
    assert (result.exit_code, result.stdout) == (1, "")
    assert "stop a former s4 that still runs" in result.stderr
    assert "then `orbctl server replace s4 s4=HOST`" in result.stderr


def test_a_voter_that_does_not_answer_is_not_said_to_vote(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    silent = a_server("s4", "follower", healthy=False)
    cluster.status = a_status(servers=(a_server("s1", "leader"), silent))
    result = orbctl("server", "add", S4)
    assert (result.exit_code, result.stdout) == (
        0,
        (
            "s4  is a member already, but does not answer; if it has lost its data, start it with "
            "`join`, then `orbctl server replace s4 s4=HOST`\n"
        ),
    )


def test_a_replaced_server_goes_only_when_the_new_one_has_everything(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    dead = a_server("s3", healthy=False)
    learner = a_server("s4", "learner")
    cluster.status = a_status(servers=(a_server("s1", "leader"), dead, learner))
    result = orbctl("server", "replace", "s3", S4, "-y", "--timeout", "2s")
    told = result.stdout.splitlines()
    assert told[0] == "s4  has all data; s3 is removed"
    assert [type(request).__name__ for request in changes(cluster)][:2] == [
        "AddServerRequest",
        "RemoveServerRequest",
    ]


def test_a_live_server_goes_after_its_replacement_has_a_vote_if_another_one_is_dead(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    """Without it, only one of two servers would answer."""
    others = (a_server("s2"), a_server("s3", healthy=False), a_server("s4", "learner"))
    cluster.status = a_status(servers=(a_server("s1", "leader"), *others))
    orbctl("server", "replace", "s2", S4, "-y", "--timeout", "1s")
    asked = {type(request).__name__ for request in changes(cluster)}
    assert asked == {"AddServerRequest", "PromoteServerRequest"}


def test_a_server_goes_after_its_replacement_has_a_vote_if_another_one_has_a_full_disk(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    others = (a_server("s2"), a_server("s3"), a_server("s4", "learner"))
    cluster.status = a_status(servers=(a_server("s1", "leader"), *others))
    refusal = Refusal(
        code=grpc.StatusCode.FAILED_PRECONDITION,
        error="Conflict",
        details="only 1 of the 2 voting servers would answer and have free disk space (full: s2)",
        method="RemoveServer",
    )
    cluster.refusals = deque([refusal] * 200)
    result = orbctl("server", "replace", "s3", S4, "-y", "--timeout", "2s")
    assert result.stdout == "s4  has a vote; 4 servers vote now, 1 may fail\n"
    assert result.exit_code == 3  # this cluster never shows that vote, so s3 is still to go


def test_the_only_server_goes_after_its_replacement_has_a_vote(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.status = a_status(servers=(a_server("s1", "leader"), a_server("s4", "learner")))
    result = orbctl("server", "replace", "s1", S4, "-y", "--timeout", "1s")
    assert result.exit_code == 3  # this cluster never shows that s4 has a vote now
    assert "s4  has a vote; 2 servers vote now, 0 may fail" in result.stdout
    assert pb.RemoveServerRequest(name="s1") not in changes(cluster)

    cluster.status = a_status(servers=(a_server("s1"), a_server("s4", "leader")))
    result = orbctl("server", "replace", "s1", S4, "-y")
    assert (result.exit_code, result.stdout) == (0, "s4  already has a vote; s1 is removed\n")


def test_a_refused_removal_is_repeated_once_the_replacement_has_a_vote(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    """Otherwise both would keep their votes, and the cluster would stop with either."""
    cluster.status = a_status(servers=(a_server("s1", "leader"), a_server("s4")))
    refusal = Refusal(
        code=grpc.StatusCode.FAILED_PRECONDITION,
        error="Conflict",
        details="s4 did not take over in time",
        method="RemoveServer",
    )
    cluster.refusals = deque([refusal])
    result = orbctl("server", "replace", "s1", S4, "-y")
    assert (result.exit_code, result.stdout.splitlines()) == (
        0,
        [
            "s4  has a vote, but s1 cannot be removed yet: s4 did not take over in time",
            "s4  already has a vote; s1 is removed",
        ],
    )


@pytest.mark.parametrize("words", [("add", S4), ("replace", "s1", S4, "-y")])
def test_after_a_timeout_the_command_must_be_repeated(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...]
) -> None:
    cluster.status = a_status(
        servers=(a_server("s1", "leader"), replace(a_server("s4", "learner"), behind=5_000))
    )
    result = orbctl("server", *words, "--timeout", "1s")
    assert (result.exit_code, result.stderr.splitlines()[-1]) == (
        3,
        "  → run the same command again: the servers do not finish this change by themselves",
    )


@pytest.mark.parametrize("role", ["follower", "learner"])
def test_a_server_that_lost_its_folder_is_replaced_at_its_own_address(
    orbctl: Orbctl, cluster: FakeCluster, role: str
) -> None:
    leader = replace(a_server("s1", "leader"), version="0.2.0")
    lost = replace(a_server("s3", role, healthy=False), has_lost_folder=role == "learner")
    cluster.status = a_status(servers=(leader, lost))
    result = orbctl("server", "replace", "s3", "s3=10.0.0.3", "-y", "--timeout", "1s")
    assert result.stdout.splitlines()[0] == "server s3 is removed"
    assert changes(cluster)[:2] == [
        pb.RemoveServerRequest(name="s3"),
        pb.AddServerRequest(
            name="s3", client_address="10.0.0.3:7400", peer_address="10.0.0.3:7401"
        ),
    ]


@pytest.mark.parametrize("role", ["follower", "learner"])
def test_a_replacement_that_has_begun_goes_on_and_removes_nothing(
    orbctl: Orbctl, cluster: FakeCluster, role: str
) -> None:
    cluster.status = a_status(servers=(a_server("s1", "leader"), a_server("s3", role)))
    result = orbctl("server", "replace", "s3", "s3=10.0.0.3", "-y")
    assert result.exit_code == 0
    assert pb.RemoveServerRequest(name="s3") not in changes(cluster)


@pytest.mark.parametrize("version", ["0.2.0", ""], ids=["current", "first release"])
def test_a_new_server_that_pauses_while_it_catches_up_is_not_removed(
    orbctl: Orbctl, cluster: FakeCluster, version: str
) -> None:
    servers = (a_server("s1", "leader"), a_server("s3", "learner", healthy=False))
    cluster.status = a_status(servers=tuple(replace(one, version=version) for one in servers))
    orbctl("server", "replace", "s3", "s3=10.0.0.3", "-y", "--timeout", "1s")
    assert pb.RemoveServerRequest(name="s3") not in changes(cluster)


def test_a_server_whose_port_for_the_others_changes_is_replaced(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.status = a_status(servers=(a_server("s1", "leader"), a_server("s3")))
    cluster.refusals = deque(
        [
            Refusal(method="AddServer", code=grpc.StatusCode.FAILED_PRECONDITION, error="Conflict"),
        ]
    )
    result = orbctl("server", "replace", "s3", "s3=10.0.0.3:7400:9", "-y", "--timeout", "1s")
    assert result.stdout.splitlines()[0] == "server s3 is removed"


def test_before_a_server_goes_the_consequence_is_told(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.status = a_status(servers=tuple(a_server(name) for name in ("s1", "s2", "s3")))
    result = orbctl("server", "remove", "s3")
    assert result.exit_code == 1
    assert "s3 answers and will stop; 2 servers vote now, 0 may fail" in result.stderr
    assert changes(cluster) == []
    assert orbctl("server", "remove", "s3", "-y").exit_code == 0
    assert changes(cluster) == [pb.RemoveServerRequest(name="s3")]


def test_servers_that_have_failed_are_named_beside_those_that_may(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    """Else an operator restarts another one, and the majority is lost."""
    servers = tuple(a_server(f"s{number}", healthy=number > 2) for number in range(1, 6))
    cluster.status = a_status(servers=servers)
    assert (
        "s1 does not answer; 4 servers vote now, 1 may fail (unreachable already: s2). To add"
        in orbctl("server", "remove", "s1").stderr
    )


@pytest.mark.parametrize("words", [("remove", "s9", "-y"), ("replace", "s9", S4, "-y")])
def test_a_server_that_nobody_knows_is_not_found(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...]
) -> None:
    result = orbctl("server", *words)
    assert result.exit_code == 1
    assert "there is no server 's9'" in result.stderr
    assert changes(cluster) == []


def test_without_a_majority_nothing_is_begun(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(channels, "PATIENCE_AT_LEAST_S", 1.0)
    refusal = Refusal(
        code=grpc.StatusCode.UNAVAILABLE, error="NoQuorum", details="only 1 of 3 servers"
    )
    cluster.refusals = deque([refusal] * 200)
    result = orbctl("server", "add", S4)
    assert result.exit_code == 1
    assert "only 1 of 3 servers" in result.stderr


def test_the_lists_of_others_are_named_also_if_the_context_has_the_new_server(
    orbctl: Orbctl, cluster: FakeCluster, server: Loopback
) -> None:
    known = replace(a_server("s4"), address=server.address)
    cluster.status = a_status(servers=(a_server("s1", "leader"), known))
    result = orbctl("server", "add", f"s4={server.address}")
    assert (result.exit_code, result.stderr) == (
        0,
        "update `servers` in the files of all servers and agents, and in other users' contexts\n",
    )


def test_a_new_server_is_read_with_its_ports() -> None:
    assert read_new("s4=h:1:2") == New("s4", ServerAddress(Address("h", 1), Address("h", 2)))
    for wrong in ("s4", "s4=", "=h", "S4=h", "s4=h:x"):
        with pytest.raises(InvalidInput):
            read_new(wrong)
