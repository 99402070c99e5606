"""A server stays until the new one can take its place."""

import os
from dataclasses import replace

import grpc
import pytest
from google.protobuf.message import Message

from cli import contexts
from cli.client import Client
from orb.cluster import StatusView
from orb.v1 import control_pb2 as pb
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, Refusal, a_status
from tests.cli.test_server import S4, a_server, changes


def with_learner(index: int, behind: int) -> StatusView:
    new = replace(a_server("s4", "learner"), behind=behind)
    return a_status(servers=(*a_status().servers, new), index=index)


@pytest.mark.parametrize("words", [("add", S4), ("replace", "s3", S4, "-y")])
def test_the_voters_stay_until_the_data_has_arrived(
    orbctl: Orbctl, cluster: FakeCluster, words: tuple[str, ...]
) -> None:
    """A leader of 0.1 accepts a lag of 1,000 entries, which can be all the data."""
    cluster.status = with_learner(300, behind=1)
    result = orbctl("server", *words, "--timeout", "1s")
    assert result.exit_code == 3
    assert {type(request) for request in changes(cluster)} == {pb.AddServerRequest}


def test_later_writes_do_not_delay_the_vote(
    orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    views = [with_learner(300, behind=20), with_learner(320, behind=20)]

    async def status(_client: Client) -> StatusView:
        return views.pop(0)

    monkeypatch.setattr(Client, "status", status)
    assert orbctl("server", "add", S4).stdout.splitlines() == [
        "s4  catching up: 20 entries behind",
        "s4  has a vote; 4 servers vote now, 1 may fail",
    ]


def test_a_server_is_not_removed_for_an_address_that_another_one_has(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.status = a_status(servers=(a_server("s1", "leader"), a_server("s2"), a_server("s3")))
    result = orbctl("server", "replace", "s3", "s3=10.0.0.2", "-y")
    assert (result.exit_code, changes(cluster)) == (1, [])
    assert "10.0.0.2:7400 is the address of server s2" in result.stderr


@pytest.mark.parametrize("answers", [True, False])
def test_only_a_silent_server_is_removed_for_a_silent_voter(
    orbctl: Orbctl, cluster: FakeCluster, *, answers: bool
) -> None:
    both = (a_server("s5", healthy=answers), a_server("s4", healthy=False))
    cluster.status = a_status(servers=(*a_status().servers, *both))
    result = orbctl("server", "replace", "s5", S4, "-y", "--timeout", "2s")
    is_removed = pb.RemoveServerRequest(name="s5") in changes(cluster)
    assert (result.exit_code, is_removed) == ((3, False) if answers else (0, True))


def test_a_server_is_not_removed_for_a_peer_address_that_another_one_has(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    other = replace(a_server("s2"), peer_address="10.0.0.2:7401")
    cluster.status = a_status(servers=(a_server("s1", "leader"), other, a_server("s3")))
    result = orbctl("server", "replace", "s3", "s3=10.0.0.2:7500:7401", "-y")
    assert (result.exit_code, changes(cluster)) == (1, [])
    assert "10.0.0.2:7401 is the address of server s2" in result.stderr


@pytest.mark.parametrize("name", ["s3", "s4"])
def test_a_repeated_replacement_leaves_no_old_address_in_the_context(
    orbctl: Orbctl, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    certs, first = os.environ["ORB_CERTS"], os.environ["ORB_SERVERS"]
    monkeypatch.delenv("ORB_SERVERS")
    monkeypatch.delenv("ORB_CERTS")
    alias = first.replace("127.0.0.1", "localhost")
    orbctl("context", "add", "prod", "--server", first, "--server", alias, "--certs", certs)
    leader, old = a_server("s1", "leader"), replace(a_server("s3"), address=alias)
    new = replace(a_server("s4", "learner"), name=name, address="127.0.0.4:7400")
    cluster.status = a_status(servers=(leader, old) if name == "s3" else (leader, old, new))

    async def remove_server(_client: Client, _name: str) -> bool:
        cluster.status = a_status(servers=(leader, replace(new, healthy=False)))
        return True

    monkeypatch.setattr(Client, "remove_server", remove_server)
    words = ("server", "replace", "s3", f"{name}={new.address}", "-y")
    assert orbctl(*words, "--timeout", "1s").exit_code == 3
    cluster.status = a_status(servers=(leader, new))
    assert orbctl(*words).exit_code == 0
    assert [one.servers for one in contexts.all_contexts()] == [(first, new.address)]


@pytest.mark.parametrize("dead", [(), ("127.0.0.2:1",)])
@pytest.mark.parametrize("words", [("remove", "s3"), ("replace", "s3", "s3=127.0.0.4")])
def test_a_context_keeps_a_server_that_answers(
    orbctl: Orbctl,
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    words: tuple[str, ...],
    dead: tuple[str, ...],
) -> None:
    certs, first = os.environ["ORB_CERTS"], os.environ["ORB_SERVERS"]
    monkeypatch.delenv("ORB_SERVERS")
    monkeypatch.delenv("ORB_CERTS")
    orbctl(
        "context", "add", "prod", "--certs", certs, *(f"--server={one}" for one in (first, *dead))
    )
    leader = replace(a_server("s1", "leader"), address="127.0.0.3:1")
    silent = replace(a_server("s2", healthy=False), address="127.0.0.2:1")
    cluster.status = a_status(servers=(leader, silent, replace(a_server("s3"), address=first)))

    async def remove_server(_client: Client, _name: str) -> bool:
        cluster.status = a_status(servers=(leader, silent))
        return True

    monkeypatch.setattr(Client, "remove_server", remove_server)
    orbctl("server", *words, "-y")
    assert [one.servers for one in contexts.all_contexts()] == [(*dead, leader.address)]


@pytest.mark.parametrize(
    ("role", "words", "removals"),
    [("learner", ["-y"], 1), ("learner", [], 0), ("follower", ["-y"], 0)],
)
def test_a_dead_learner_is_removed_once_its_successor_answers_at_its_address(
    orbctl: Orbctl, cluster: FakeCluster, role: str, words: list[str], removals: int
) -> None:
    """The successor starts after the command. Nobody is removed without the question or -y."""
    leader = replace(a_server("s1", "leader"), version="0.2.0")
    dead = replace(a_server("s4", "learner", healthy=False), version="0.2.0")

    class Calls(list[tuple[str, Message]]):
        def append(self, call: tuple[str, Message]) -> None:
            super().append(call)
            if call[0] == "AddServer" and not cluster.asked("RemoveServer"):
                emptied = replace(dead, role=role, version="", has_lost_folder=True)
                cluster.status = a_status(servers=(leader, emptied))
            elif call[0] == "AddServer":
                cluster.status = a_status(servers=(leader, replace(dead, healthy=True)))

    cluster.status, cluster.calls = a_status(servers=(leader, dead)), Calls()
    result = orbctl("server", "replace", "s4", S4, "--timeout", "5s", *words)
    assert (result.exit_code, len(cluster.asked("RemoveServer"))) == (1 - removals, removals)


@pytest.mark.parametrize("is_silent_at_first", [False, True])
def test_a_learner_that_has_answered_stays_when_its_predecessor_returns(
    orbctl: Orbctl, cluster: FakeCluster, *, is_silent_at_first: bool
) -> None:
    leader = replace(a_server("s1", "leader"), version="0.2.0")
    good = replace(a_server("s4", "learner"), version="0.2.0", behind=0)
    slow = replace(good, behind=5_000)
    shadowed = replace(slow, healthy=False, version="", has_lost_folder=True)
    seen = [replace(slow, healthy=False)] * is_silent_at_first + [slow, shadowed, good]

    class Calls(list[tuple[str, Message]]):
        def append(self, call: tuple[str, Message]) -> None:
            super().append(call)
            if call[0] == "Get" and seen:
                cluster.status = a_status(servers=(leader, seen.pop(0)))

    cluster.calls = Calls()
    result = orbctl("server", "replace", "s4", S4, "--timeout", "30s", "-y")
    assert (result.exit_code, cluster.asked("RemoveServer"), seen) == (0, [], []), result.output


def at_loopback(role: str) -> StatusView:
    """The cluster has recorded s4 by its IP address."""
    new = replace(a_server("s4", role), address="127.0.0.1:7400", peer_address="127.0.0.1:7401")
    return a_status(servers=(a_server("s1", "leader"), replace(new, version="0.2.0")))


ADDED = pb.AddServerRequest(
    name="s4", client_address="127.0.0.1:7400", peer_address="127.0.0.1:7401"
)


def test_a_repeated_replacement_by_host_name_keeps_the_new_server(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.status = at_loopback("follower")
    result = orbctl("server", "replace", "s4", "s4=localhost", "-y")
    assert (result.exit_code, changes(cluster)[0]) == (0, ADDED)
    assert pb.RemoveServerRequest(name="s4") not in changes(cluster)


@pytest.mark.parametrize(("place", "is_same"), [("localhost", True), ("localhost:7400:7", False)])
def test_a_repeated_addition_by_host_name_gives_the_vote(
    orbctl: Orbctl, cluster: FakeCluster, place: str, *, is_same: bool
) -> None:
    cluster.status = at_loopback("learner")
    code = grpc.StatusCode.FAILED_PRECONDITION
    cluster.refusals.append(Refusal(method="AddServer", code=code, error="Conflict"))
    result = orbctl("server", "add", f"s4={place}")
    wanted = (0, [ADDED, pb.PromoteServerRequest(name="s4")]) if is_same else (1, [])
    assert (result.exit_code, changes(cluster)[1:]) == wanted


def test_the_only_voter_is_refused_without_a_question(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.status = at_loopback("learner")
    result = orbctl("server", "remove", "s1")
    assert (result.exit_code, changes(cluster)) == (1, [])
    assert "s1 is the only server with a vote" in result.stderr


def test_a_repeated_replacement_says_that_it_removes_no_server(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.status = with_learner(300, behind=0)
    result = orbctl("server", "replace", "s33", S4, "-y")
    said = "note: there is no server 's33' now, so none is removed; see `orbctl server list`"
    assert (result.exit_code, result.stderr.splitlines()[0]) == (0, said)
