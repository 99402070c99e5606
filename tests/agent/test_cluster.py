"""A machine obeys one cluster until a person says otherwise."""

import asyncio
from pathlib import Path

import pytest

from agent.cluster import DiskCluster, check_authority, check_node, forget
from agent.link import LinkBroken
from orb.errors import Conflict
from orb.v1 import agent_pb2 as pb
from tests.agent.test_session import Bench, whole, with_bench


def welcome(cluster: str, *recoveries: str) -> pb.ServerMessage:
    return pb.ServerMessage(welcome=pb.Welcome(cluster=cluster, recoveries=recoveries))


def test_the_first_cluster_is_remembered_also_when_it_gets_its_identity_later() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(welcome(""))
        bench.link.say(whole(1))
        await asyncio.sleep(0.1)
        assert bench.cluster.known() == ""
        bench.link.say(welcome("one"))
        await asyncio.sleep(0.1)
        assert bench.cluster.known() == "one"
        assert bench.session.server == "a:1"

    with_bench(story)


def test_another_cluster_changes_nothing_here() -> None:
    async def story(bench: Bench) -> None:
        bench.cluster.remember("one")
        for first in (welcome("two"), welcome(""), whole()):
            bench.link.say(first)
            bench.link.say(whole())
            await asyncio.sleep(20)
        assert bench.duties.heard == []
        assert bench.cluster.known() == "one"

        bench.link.say(welcome("one"))
        bench.link.say(whole(1))
        await asyncio.sleep(0.1)
        assert len(bench.duties.heard) == 1
        assert bench.link.call.sent[0].hello.cluster == "one"

    with_bench(story)


@pytest.mark.parametrize(
    ("known", "said", "obeys"),
    [
        ("", "", True),
        ("", "a", True),
        ("a", "a", True),
        ("a", "ab", True),
        ("a", "b", True),  # recovered from older data
        ("ab", "ac", True),
        ("a", "", False),
        ("ab", "a", False),
        ("ab", "", False),
    ],
)
def test_only_a_leader_from_before_a_known_recovery_is_refused(
    known: str, said: str, *, obeys: bool
) -> None:
    async def story(bench: Bench) -> None:
        bench.cluster.remember("one", known)
        bench.link.say(welcome("one", *said))
        bench.link.say(whole(1))
        await asyncio.sleep(0.1)
        found = (bool(bench.duties.heard), bench.cluster.recoveries())
        assert found == (obeys, tuple(said if obeys else known))

    with_bench(story)


@pytest.mark.parametrize("outage_s", range(10, 70, 10))
def test_a_former_majority_does_not_keep_the_agent_from_its_restarted_server(outage_s: int) -> None:
    """After 15 s the node would be down."""

    async def story(bench: Bench) -> None:
        bench.cluster.remember("one", ["a"])
        gone, follows = LinkBroken("refused", refused=True), LinkBroken("follower", leader="s5:1")
        answers = {"s1:1": gone, "s2:1": follows, "s3:1": follows, "s4:1": follows}
        bench.servers.answers = {**answers, "s5:1": welcome("one")}
        bench.link.say(gone)
        await asyncio.sleep(outage_s)
        bench.servers.answers["s1:1"] = welcome("one", "a")
        await asyncio.sleep(9)
        assert bench.session.server == "s1:1"

    with_bench(story, *(f"s{number}:1" for number in range(1, 6)))


def test_recoveries_are_remembered_on_disk_and_forgotten_with_the_cluster(tmp_path: Path) -> None:
    DiskCluster(tmp_path).remember("one", ["a", "b"])
    cluster = DiskCluster(tmp_path)

    assert (cluster.known(), cluster.recoveries()) == ("one", ("a", "b"))
    assert (forget(tmp_path), cluster.recoveries()) == ("one", ())


def test_the_cluster_is_remembered_on_disk_until_a_person_has_it_forgotten(tmp_path: Path) -> None:
    cluster = DiskCluster(tmp_path)
    assert cluster.known() == ""
    cluster.remember("one")
    assert DiskCluster(tmp_path).known() == "one"
    assert forget(tmp_path) == "one"
    assert cluster.known() == ""
    assert forget(tmp_path) == ""


def test_a_damaged_file_can_be_forgotten(tmp_path: Path) -> None:
    (tmp_path / "cluster").write_bytes(b"\xff\xfe")
    with pytest.raises(Conflict, match="correct it, or remove the file"):
        DiskCluster(tmp_path).known()
    forget(tmp_path)
    assert DiskCluster(tmp_path).known() == ""


def test_a_folder_that_takes_no_file_does_not_keep_the_machine_from_obeying(tmp_path: Path) -> None:
    cluster = DiskCluster(tmp_path / "missing")
    cluster.remember("one")
    assert cluster.known() == "one"


def test_a_folder_belongs_to_the_node_that_has_containers_there(tmp_path: Path) -> None:
    for _ in range(2):
        check_node(tmp_path, "n1")
    with pytest.raises(Conflict, match=r"belongs to the node n1, .*") as refused:
        check_node(tmp_path, "web1")
    assert "`orb-agent leave --name n1`" in refused.value.remedy

    (tmp_path / "node").write_text("")  # the disk was full
    check_node(tmp_path, "web1")
    check_node(tmp_path / "missing", "n1")


def test_only_a_member_of_a_cluster_with_containers_must_keep_its_ca(tmp_path: Path) -> None:
    check_authority(tmp_path, "wrong", uses_docker=True)
    check_authority(tmp_path, "first", uses_docker=True)
    DiskCluster(tmp_path).remember("one")
    check_authority(tmp_path, "first", uses_docker=True)
    with pytest.raises(Conflict, match="signed by another CA"):
        check_authority(tmp_path, "second", uses_docker=True)

    check_authority(tmp_path, "second", uses_docker=False)
    forget(tmp_path)
    check_authority(tmp_path, "third", uses_docker=True)
    check_authority(tmp_path / "missing", "first", uses_docker=True)


@pytest.mark.parametrize(
    ("then", "index"), [(welcome("one"), 70), (welcome("one", "a"), 0)], ids=["same", "recovered"]
)
def test_a_hello_has_the_last_index_unless_that_is_of_another_log(
    then: pb.ServerMessage, index: int
) -> None:
    async def story(bench: Bench) -> None:
        assignments = whole(1)
        assignments.assignments.index = 70
        for message in (welcome("one"), assignments, then):
            bench.link.say(message)
        bench.link.say(LinkBroken("gone"))
        await asyncio.sleep(2)
        assert bench.link.call.sent[0].hello.index == index

    with_bench(story)
