"""What `orbctl status`, and whoever asks in vain, is told about the servers."""

from dataclasses import replace

from controlplane.api.agreement import problems, why_not_here
from controlplane.api.look import Filter
from controlplane.api.status import status as cluster_status
from controlplane.raft.log import Beginning, Cut, LogStatus, Member, Role, Software
from controlplane.state.tables import State
from orb.errors import NoQuorum, NotLeader, Unavailable
from orb.ids import NodeName, ServerName
from tests.api.looks import a_look, a_member, an_agreement
from tests.factories import NOW, a_node, a_state_with

S1, S2, S3 = (a_member(name) for name in ("s1", "s2", "s3"))


def told(status: LogStatus) -> list[str]:
    return list(problems(status))


def test_a_log_that_was_cut_is_a_problem_that_says_what_may_be_lost() -> None:
    alone = replace(a_member("s1", Role.LEADER), cut=Cut(bytes=1_234))
    (problem,) = told(an_agreement([alone]))
    assert problem == (
        "the log of server s1 was incomplete when it started (1,234 bytes of a damaged "
        "record were removed): acknowledged changes may be lost; check its disk. This "
        "message disappears when the server restarts"
    )
    (problem,) = told(an_agreement([alone, S2, S3]))
    assert "the other servers still have what was in it" in problem


def test_a_log_that_cannot_be_shortened_is_a_problem() -> None:
    (problem,) = told(replace(an_agreement(), snapshot_trouble="no space left on device"))
    assert problem.startswith("server s1 cannot write a snapshot (no space left on device): its")


def test_a_server_whose_folder_has_left_its_path_is_a_problem() -> None:
    (problem,) = told(replace(an_agreement(), is_displaced=True))
    assert problem.startswith("server s1 writes to a data folder that was moved, deleted or")


def test_a_server_whose_disk_hangs_is_a_problem() -> None:
    assert told(an_agreement([S1, S2, replace(S3, is_stuck=True)])) == [
        "server s3 answers, but stores no changes: check whether its disk hangs"
    ]


def test_a_voter_that_receives_a_snapshot_is_a_problem() -> None:
    receiving = replace(S3, needs_snapshot=True)
    (problem,) = told(an_agreement([S1, S2, receiving]))
    assert problem.startswith("server s3 is still receiving the state and stores no changes yet")
    silent = replace(receiving, healthy=False)
    assert told(an_agreement([S1, S2, silent])) == ["server s3 does not answer"]


def test_a_majority_without_its_data_is_named_with_the_way_back() -> None:
    lost = [replace(one, healthy=False, has_lost_folder=True) for one in (S2, S3)]
    status = replace(an_agreement([S1, *lost], leader=None, quorum=False), role=Role.FOLLOWER)

    why = why_not_here(status)

    assert isinstance(why, NoQuorum)
    assert why.message == (
        "only 1 of 3 servers have the cluster's data: s2, s3 came back with an empty folder"
    )
    assert "orb-server recover" in why.remedy
    assert told(status)[1] == (
        "server s2 answers with another data folder and has no vote: stop a former s2 that still "
        "runs. If there is none, it has lost its data: if no majority has its data, see "
        "`orb-server recover` in docs/install.md"
    )


def test_a_server_that_is_only_silent_is_started_before_any_recovery() -> None:
    lost, off = replace(S2, healthy=False, has_lost_folder=True), replace(S3, healthy=False)
    status = replace(an_agreement([S1, lost, off], leader=None, quorum=False), role=Role.FOLLOWER)

    why = why_not_here(status)

    assert (why.message, why.remedy) == (
        (
            "only 1 of 3 servers can be reached with the cluster's data: s2 came back with an "
            "empty folder, and there is no answer from s3"
        ),
        (
            "start s3 first: the newest changes may be only there. If a majority has lost its "
            "data for good, see `orb-server recover` in docs/install.md"
        ),
    )


def test_servers_without_a_vote_do_not_count_for_the_majority() -> None:
    down, new = replace(S3, healthy=False), a_member("s4", Role.LEARNER)

    def why(*members: Member) -> Unavailable:
        status = an_agreement(members, leader=None, quorum=False)
        return why_not_here(replace(status, role=Role.FOLLOWER))

    assert isinstance(why(S1, S2, down, replace(new, healthy=False)), NotLeader)
    assert why(S1, replace(S2, healthy=False), down, new).message == (
        "only 1 of 3 servers can be reached: nothing can be changed"
    )


def test_servers_that_elect_nobody_name_full_disks_as_a_cause() -> None:
    def why(*members: Member) -> Unavailable:
        status = an_agreement(members, leader=None, quorum=False)
        return why_not_here(replace(status, role=Role.FOLLOWER, silent_s=9.0))

    assert why(replace(S1, disk_full=True), S2, S3).message == (
        "the servers have had no leader for 9 s: nothing can be changed, and the disk under "
        "server s1 is full"
    )
    assert "free disk space" in why(S1, S2, S3).remedy


def test_a_restarted_server_without_a_majority_says_how_new_its_data_is() -> None:
    """After a loss of the majority, people continue with the newest data."""
    alone = replace(an_agreement([S1], leader=None, quorum=False), applied=0, last=(7, 92))
    _, data, shown = told(alone)
    assert data == "the data of this server ends with term 7, entry 92"
    assert shown.startswith("this status shows the cluster as of entry 0, because no majority")
    assert len(told(replace(alone, applied=92))) == 2


def test_a_server_that_lost_its_data_is_replaced_while_there_is_a_majority() -> None:
    lost = replace(S3, healthy=False, has_lost_folder=True)
    (problem,) = told(an_agreement([S1, S2, lost]))
    assert problem == (
        "server s3 answers with another data folder and has no vote: stop a former s3 that still "
        "runs. If there is none, it has lost its data: start it with `join`, then `orbctl "
        "server replace s3 s3=HOST`"
    )


def test_the_status_marks_the_server_that_has_lost_its_folder() -> None:
    lost = replace(S3, healthy=False, has_lost_folder=True)
    look = replace(a_look(State()), agreement=an_agreement([S1, S2, lost]))
    servers = cluster_status(look, Filter()).servers
    assert [one.has_lost_folder for one in servers] == [False, False, True]


def test_the_status_shows_where_servers_reach_each_other() -> None:
    look = replace(a_look(State()), agreement=an_agreement([S1]))
    assert [one.peer_address for one in cluster_status(look, Filter()).servers] == [S1.address]


def test_after_an_outage_the_status_names_nodes_that_have_not_reported_yet() -> None:
    look = replace(a_look(a_state_with(a_node("n1"), a_node("n2"))), heard={NodeName("n1"): NOW})

    assert cluster_status(look, Filter()).problems == ()
    assert cluster_status(replace(look, follows_outage=True), Filter()).problems == (
        (
            "the leader has not heard from n2 yet: tasks there are shown as they were before the "
            "servers started or lost their leader"
        ),
    )


def test_an_empty_server_says_for_whom_it_waits() -> None:
    waits = replace(
        an_agreement([S1, S2, S3], leader=None, quorum=False),
        role=Role.FOLLOWER,
        beginning=Beginning(missing=(ServerName("s3"),), holders=()),
    )
    assert told(waits) == [
        "a new cluster starts when all its servers have been started; missing: s3"
    ]
    finds = replace(waits, beginning=Beginning(missing=(), holders=(ServerName("s1"),)))
    why = why_not_here(finds)
    assert isinstance(why, Unavailable)
    assert why.message == (
        "the data folder of this server is empty, but s1 has the data of a cluster: this "
        "server does not start a second one"
    )


def test_servers_of_several_versions_are_a_problem_that_names_them() -> None:
    new, old = Software("0.2.0", 2), Software("0.1.0", 1)
    members = [replace(S1, software=new), replace(S2, software=old), replace(S3, software=old)]

    (problem,) = told(an_agreement(members))
    assert problem == (
        "the servers run different versions of Orb (0.2.0 on s1; 0.1.0 on s2, s3): new "
        "features are available once all servers run the newest"
    )


def test_a_server_that_is_too_old_is_named_and_not_called_silent() -> None:
    old = replace(S2, software=Software("0.1.0"), too_old=True, healthy=False)

    (problem,) = told(an_agreement([replace(S1, software=Software("0.2.0", 2)), old]))
    assert problem == (
        "server s2 runs Orb 0.1.0, which is too old for this cluster: "
        "the other servers ignore it until it runs their version"
    )


def test_two_builds_of_one_version_are_told_apart() -> None:
    ours, theirs = Software("0.2.0", 2), Software("0.2.0", 2, frozenset({"SetMood"}))
    members = [replace(S1, software=ours), replace(S2, software=theirs)]

    (problem,) = told(an_agreement(members))
    assert "different builds of one version of Orb (0.2.0 on s1; 0.2.0 on s2)" in problem


def test_an_expired_certificate_is_named_if_the_others_wait_for_that_server() -> None:
    expired = replace(S2, healthy=False, wrong_dates="its certificate has expired: renew it")
    status = an_agreement([S1, expired, replace(S3, healthy=False)], leader=None, quorum=False)
    founding = replace(status, beginning=Beginning([ServerName("s2")], []))
    named = "server s2 cannot be reached: its certificate has expired: renew it"
    starts = [
        why_not_here(one).remedy.partition(". Otherwise start ")[0] for one in (status, founding)
    ]
    assert starts == [named, named]
    assert named in told(status)
