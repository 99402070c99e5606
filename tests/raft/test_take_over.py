"""A follower can replace a leader that lives, and no acknowledged entry is lost by that."""

import pytest

from tests.raft.test_hanging_disks import idle
from tests.raft.test_trouble import leader_of


@pytest.mark.parametrize("has_third", [True, False])
def test_a_follower_takes_over(has_third):
    world, _, follower, third = idle()
    if not has_third:
        third.crash()
    follower.server.take_over()
    world.run(0.4)
    assert leader_of(world) is follower


def test_the_leader_a_removed_server_and_one_with_a_full_disk_start_no_election():
    world, leader, full, removed = idle()
    term, full.server.disk_full, removed.server.removed = leader.server.term, True, True
    for host in (leader, full, removed):
        host.server.take_over()
    world.run(0.4)
    assert (leader_of(world), leader.server.term) == (leader, term)


@pytest.mark.parametrize("servers", [1, 2])
def test_writes_go_on_if_followers_try_it_in_the_middle_of_them(servers):
    world, leader, *followers = idle()
    for _ in range(20):
        world.propose(leader)
        world.run(0.001)
    for follower in followers[:servers]:
        follower.server.take_over()
    world.run(10.0)
    before = leader_of(world).server.commit_index
    world.propose(leader_of(world))
    world.run(1.0)

    world.check_answered()
    assert [host.server.commit_index for host in world.hosts.values()] == [before + 1] * 3
