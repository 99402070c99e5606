"""A leader whose event loop hangs ends the connections of its clients, and no others."""

import select
import socket
from contextlib import ExitStack
from dataclasses import replace

import pytest

from controlplane.hanging_leader import HangWatch
from controlplane.raft.log import Member, Role
from tests.api.looks import an_agreement

LOOKS = 13
"""One that finds the last note, and those of three seconds."""
HEALTHY = Member("s2", "a:7401", Role.FOLLOWER, healthy=True)
SILENT = replace(HEALTHY, healthy=False)
LEARNER = replace(HEALTHY, role=Role.LEARNER)


def leading(others=(HEALTHY, HEALTHY), **fields):
    members = [Member("s1", "a:7401", Role.LEADER, healthy=True), *others]
    return replace(an_agreement(members=members), **{"leader": "s1", **fields})


class Port:
    def __init__(self, sockets):
        self.sockets = sockets
        self.listener = sockets.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.number = self.listener.getsockname()[1]

    def connect(self):
        """The server's end of a new connection."""
        self.sockets.enter_context(socket.create_connection(self.listener.getsockname()))
        return self.sockets.enter_context(self.listener.accept()[0])


@pytest.fixture
def port():
    with ExitStack() as sockets:
        yield Port(sockets)


def has_ended(connection):
    poll = select.poll()
    poll.register(connection, select.POLLIN)
    return bool(poll.poll(0))


def look(watch, times):
    for _ in range(times):
        watch.look()


@pytest.mark.parametrize(
    ("status", "looks", "ends"),
    [
        (leading(), LOOKS, True),
        (leading(), LOOKS - 1, False),
        (leading(grace_s=1.0), LOOKS + 4, True),
        (leading(grace_s=1.0), LOOKS + 3, False),
        (leading([HEALTHY, HEALTHY, HEALTHY, SILENT]), LOOKS, True),
        (leading([HEALTHY, HEALTHY, LEARNER, LEARNER]), LOOKS, True),
        (leading([HEALTHY, SILENT, LEARNER]), 40, False),
        (leading([HEALTHY, SILENT, LEARNER]), 41, True),
        (leading([HEALTHY]), 100, False),
        (leading([]), 100, False),
        (leading(role=Role.FOLLOWER), 100, False),
    ],
)
def test_clients_are_disconnected_once_the_others_can_have_elected_a_leader(
    port, status, looks, ends
):
    watch, client = HangWatch(port.number), port.connect()
    watch.note(status)
    look(watch, looks)
    assert has_ended(client) is ends


def test_short_stalls_do_not_add_up(port):
    watch, client = HangWatch(port.number), port.connect()
    for _ in range(3):
        watch.note(leading())
        look(watch, LOOKS - 1)
    assert not has_ended(client)


def test_the_port_and_other_connections_stay_open(port):
    watch, peer = HangWatch(port.number), Port(port.sockets).connect()
    local, _ = map(port.sockets.enter_context, socket.socketpair())
    watch.note(leading())
    look(watch, LOOKS)
    assert [has_ended(one) for one in (peer, local, port.connect())] == [False] * 3


def test_later_clients_are_disconnected_until_the_event_loop_runs_again(port, caplog):
    watch = HangWatch(port.number)
    watch.note(leading())
    look(watch, LOOKS)
    during = port.connect()
    watch.look()
    watch.note(leading())
    after = port.connect()
    look(watch, 2)

    assert [has_ended(during), has_ended(after)] == [True, False]
    assert caplog.messages == [
        "this server hangs: its clients are disconnected, so that they find a new leader"
    ]


def test_disconnecting_ends_as_soon_as_the_event_loop_runs_again(port):
    class Resuming(int):
        """A port number that lets the event loop run while the first socket is examined."""

        __hash__ = int.__hash__

        def __eq__(self, other):
            watch.note(leading())
            return int(self) == other

    watch, clients = HangWatch(Resuming(port.number)), [port.connect() for _ in range(3)]
    watch.note(leading())
    look(watch, LOOKS)
    assert sum(map(has_ended, clients)) <= 1
