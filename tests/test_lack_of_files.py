"""A server without free file descriptors says so, and lets another one lead."""

import asyncio
import errno
import resource
from dataclasses import replace

import pytest

from controlplane import lack_of_files
from controlplane.raft.log import Member, Role
from orb.errors import Conflict
from orb.lifecycle import NodeStatus
from tests.api.looks import an_agreement
from tests.factories import a_node, a_state_with
from tests.virtual_time import LoopClock, run

LEADING = an_agreement(members=[Member("s2", "a:7401", Role.FOLLOWER, healthy=True)])


def transfers(fails, status=LEADING, *, nodes=(), is_refused=False, code=errno.EMFILE):
    """The seconds of 100 in which it hands over, if no file opens whenever *fails* says so."""
    clock, attempts = LoopClock(), []

    class Agreement:
        def status(self):
            return status

        async def hand_over(self, name):
            attempts.append((name, round(clock.monotonic())))
            if is_refused:
                raise Conflict("it did not take over")

    def probe():
        if fails(round(clock.monotonic())):
            raise OSError(code, "no file")

    async def main():
        watch = lack_of_files.watch_open_files(Agreement(), a_state_with(*nodes), clock, probe)
        await asyncio.wait_for(watch, 100)

    with pytest.raises(TimeoutError):
        run(main())
    return attempts


@pytest.mark.parametrize("code", [errno.EMFILE, errno.ENFILE])
def test_a_leader_resigns_after_three_seconds_and_not_again_when_it_is_elected_again(code):
    assert transfers(lambda second: second > 10, code=code) == [("s2", 13)]


def test_a_failed_transfer_is_repeated_after_a_pause():
    assert transfers(lambda second: second < 60, is_refused=True) == [("s2", 3), ("s2", 33)]


def test_a_brief_lack_and_other_errors_change_no_leader():
    assert transfers(lambda second: second % 3) == []
    assert transfers(lambda _: True, code=errno.EACCES) == []


@pytest.mark.parametrize(
    "status", [replace(LEADING, role=Role.FOLLOWER), replace(LEADING, members=[])]
)
def test_a_follower_and_a_single_server_only_log_it_each_minute(status, caplog):
    assert transfers(lambda _: True, status) == []
    told = "this server has too many open files: agents and orbctl cannot connect"
    assert caplog.messages == [told] * 2


@pytest.mark.parametrize(("count", "made"), [(341, [("s2", 3)]), (342, [])])
def test_a_leader_stays_if_the_limit_is_too_low_for_its_nodes(count, made):
    nodes = [a_node(f"n{number}") for number in range(count)]
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, limits[1]))
    try:
        assert transfers(lambda _: True, nodes=nodes) == made
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


@pytest.mark.parametrize(
    ("heir_ends", "node_ends", "node_status", "made"),
    [
        (1, None, NodeStatus.READY, []),
        (None, 1, NodeStatus.READY, []),
        (None, 1, NodeStatus.DOWN, [("s2", 3)]),
        (2**60, 2**60, NodeStatus.READY, [("s2", 3)]),
    ],
)
def test_no_session_is_ended_that_an_expired_certificate_could_not_open_again(
    heir_ends, node_ends, node_status, made
):
    status = replace(LEADING, members=[replace(LEADING.members[0], certificate_ends=heir_ends)])
    node = replace(a_node(status=node_status), certificate_ends=node_ends)
    assert transfers(lambda _: True, status, nodes=[node]) == made
