"""The leader learns which followers do not reach each other."""

import asyncio

import pytest
from msgspec import structs

from controlplane.api.agreement import problems
from controlplane.raft import missing_links
from controlplane.raft.log import Role
from controlplane.raft.messages import Unreached
from controlplane.raft.missing_links import MISSING_AFTER_S, REPORT_LASTS_S, MissingLinks
from orb.concurrency import run_until_first_ends
from tests.raft.test_broken_dns import a_log
from tests.raft.test_transport import until
from tests.sharing import free_ports

LONG = int(MISSING_AFTER_S) + 1
NAMES = ("s1", "s2", "s9")


def after(*seconds, names=("s3",), answering=lambda _at: ("s2", "s3")):
    links = MissingLinks()
    for at in seconds:
        links.note("s2", Unreached(list(names)), answering(at), at)
    return links


def test_only_a_lasting_gap_to_a_server_that_answers_the_leader_counts():
    assert after(*range(LONG)).unreached_by("s2", LONG) == ["s3"]
    assert after(*range(LONG - 1)).unreached_by("s2", LONG) == []
    returned = after(*range(60), answering=lambda at: ("s3",) if at > 50 else ())
    assert returned.unreached_by("s2", 60) == []


def test_a_gap_ends_with_its_reports():
    assert after(*range(LONG)).unreached_by("s2", LONG + REPORT_LASTS_S) == []
    assert after(*range(LONG), 60).unreached_by("s2", 60) == []


def test_a_follower_reports_once_a_second_and_only_gaps():
    links = MissingLinks()
    told = [links.report(at, lambda: ["s3"]) for at in (0, 0.5, 1)]
    assert (told, links.report(2, list)) == ([Unreached(["s3"]), None, Unreached(["s3"])], None)


@pytest.mark.parametrize("reads", [True, False], ids=["new leader", "leader of 0.1"])
async def test_status_names_followers_that_are_apart(contexts, tmp_path, monkeypatch, reads):
    monkeypatch.setattr(missing_links, "MISSING_AFTER_S", 0.5)
    places = {name: f"127.0.0.1:{port}" for name, port in zip(NAMES, free_ports(3), strict=True)}
    logs = {name: a_log(contexts, tmp_path, name, places, place) for name, place in places.items()}

    async def story():
        await until(lambda: any(is_well(log) for log in logs.values()))
        (leader,) = (name for name, log in logs.items() if log.status().role is Role.LEADER)
        one, other = (name for name in logs if name != leader)
        transport, sent = logs[one]._transport, []
        send, connected = transport.send, transport.connected
        transport.send = lambda peer, message: sent.append(message) or send(peer, message)
        transport.connected = lambda name: name != other and connected(name)
        if not reads:
            hello = transport.greetings.hello_of(leader, "")
            transport.greetings.note(leader, structs.replace(hello, reads_unreached=False))
            told_at = logs[one]._links._told_at
            await until(lambda: logs[one]._links._told_at > told_at)
            assert sent == []
            return
        await until(lambda: bool(list(problems(logs[leader].status()))))
        assert list(problems(logs[leader].status())) == [
            (
                f"server {one} does not reach {other} at {places[other]}, so an election can "
                f"fail: check the firewalls between them; the log of {one} has the cause"
            )
        ]
        transport.connected = connected
        await until(lambda: is_well(logs[leader]))

    async with asyncio.timeout(120):
        await run_until_first_ends(*(log.run() for log in logs.values()), story())


def is_well(log):
    status = log.status()
    return status.role is Role.LEADER and not list(problems(status))
