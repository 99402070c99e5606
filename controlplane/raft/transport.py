"""Messages between members over mutual TLS, with size limits and reconnects."""

import asyncio
import random
import ssl
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from msgspec import structs

from controlplane.raft.claims import Claims
from controlplane.raft.greetings import Greetings
from controlplane.raft.links import Link
from controlplane.raft.messages import (
    Append,
    Hello,
    Known,
    Removed,
    Sent,
    SnapshotChunk,
    Stranger,
    encode,
)
from controlplane.raft.moves import has_moved, moves_of_others
from controlplane.raft.peer_listener import PeerListener, listen
from controlplane.raft.snapshots import Configuration
from controlplane.raft.wire import MESSAGE_WITHIN_S, Inbound, frame
from orb.ids import Millis
from orb.server_names import ServerNames

INBOUND_MAX: Final = 64
"""Open connections from other servers; more are closed at once."""

GUESTS_MAX: Final = 8
"""Connections from servers that are not in this one's log; more are closed."""

FROM_GUESTS: Final = (Append, SnapshotChunk, Removed, Stranger)
"""The messages accepted from a guest: entries, and the removal of this server. It has no vote."""


class PeerTransport:
    """All connections of one server to the other servers."""

    def __init__(
        self,
        me: str,
        bind: str,
        contexts: tuple[ssl.SSLContext, ssl.SSLContext],
        rng: random.Random,
        message_within_s: float = MESSAGE_WITHIN_S,
        names: ServerNames | None = None,
    ) -> None:
        self._me, self._bind = me, bind
        self._message_within_s = message_within_s
        self._server_context, self._client_context = contexts
        self._rng, self._names = rng, names
        self._links: dict[str, Link] = {}
        self._keepers: dict[str, asyncio.Task[None]] = {}
        self._inbound: dict[Inbound, str] = {}
        self._members: Configuration = {}
        self._known: dict[str, str] = {}
        self.configured: Configuration = {}
        """The members according to this server's configuration."""
        self.moved: dict[str, tuple[str, str]] = {}
        """Members whose real addresses (for servers, for clients) differ from the agreed ones."""
        self._guests: dict[str, str] = {}
        self._callers: set[Inbound] = set()
        """Connections that are closed after their greeting."""
        self._impostors: dict[Inbound, Hello] = {}
        """Connections from machines that use the name of another member, with their greetings."""
        self._impostor_links: dict[str, tuple[Link, asyncio.Task[None]]] = {}
        """Connections to such machines, by identity."""
        self._foreign: dict[str, str] = {}
        """By a member's name, the last address that was reported with another folder."""
        self._group: asyncio.TaskGroup | None = None
        self._last: tuple[Sent, bytes] | None = None
        self.hello = Hello("0" * 16, bind)
        """The greeting of this server; set before `run`."""
        self.greetings = Greetings()
        self.claims = Claims()
        self.folder_of: Callable[[str], str] = lambda _peer: ""
        """The identity of a member's folder in the log; empty for other servers."""
        self.has_left: Callable[[str], bool] = lambda _peer: False
        """Whether a known server is no longer a member."""
        self.too_old: Callable[[str], bool] = lambda _peer: False
        """Whether a member's program cannot read the log; it then gets no messages."""
        self.lost: Callable[[], bool] = lambda: False
        """Whether no leader is heard, so that it may be a server that our log does not know yet."""
        self.receive: Callable[[str, str, Sent], None] = lambda _peer, _identity, _message: None
        self.arriving: Callable[[str], None] = lambda _peer: None
        """Called for each part of a message that is not complete yet."""
        self.changed: Callable[[], None] = lambda: None

    def send(self, peer: str, message: Sent) -> None:
        """Send if that is possible without waiting; else the message is dropped."""
        if isinstance(message, Stranger) and message.identity != self.greetings.identity(peer):
            if message.identity in self._impostor_links:
                self._impostor_links[message.identity][0].send(frame(encode(message)))
            return
        link = self._links.get(peer)
        if link is not None and self.connected(peer):
            if self._last is None or self._last[0] is not message:
                self._last = (message, frame(encode(message)))
            link.send(self._last[1])

    def connected(self, peer: str) -> bool:
        """Whether there is a connection to *peer* that may be used."""
        link = self._links.get(peer)
        return link is not None and link.connected and not self._must_ignore(peer)

    def certificate_ends(self, peer: str) -> Millis | None:
        """When the certificate of *peer* expires, if known."""
        link = self._links.get(peer)
        return None if link is None else link.certificate_ends

    def wrong_dates(self, peer: str) -> str:
        """Why the dates of a certificate prevent a connection to *peer*; else empty."""
        link = self._links.get(peer)
        return "" if link is None else link.wrong_dates

    def has_empty_namesake(self, peer: str) -> bool:
        """Whether another server with a member's name is connected, and knows nothing of us."""
        hellos = self._hellos_of(peer, self.hello).values()
        return any(one.identity != self.folder_of(peer) and not one.expects for one in hellos)

    def renew(self) -> None:
        """Make the others reconnect, so that they see this server's new certificate."""
        for connection in list(self._inbound):
            connection.close()

    def _must_ignore(self, peer: str) -> bool:
        return peer in self._known and self.too_old(peer)

    def set_peers(self, config: Configuration) -> None:
        """Connect to exactly these members, and refuse all others."""
        self._members = config
        for name in filter(self.has_left, config):
            self.greetings.note_removal(name, config[name].identity)
        self._known = {name: one.address for name, one in config.items() if name != self._me}
        self.claims.forget(name for name in self._known if not self.has_left(name))
        self.greetings.forget_all_but({**self._guests, **self._known})
        self._make_links()
        self._meet_successors()

    def _meet_successors(self) -> None:
        """Let a machine greet again if it is no longer an impostor: after `server replace`, or
        when the member with its name is gone. Also if it has become one, and then the member too if
        its greeting was overwritten.

        That also ends the separate connection to it, which would compete with that to the member.
        """
        for connection, name in list(self._inbound.items()):
            said = connection.hello
            if said is None or name not in self._known:
                continue
            is_impostor = self._is_impostor(name, said, self._hellos_of(name, said).values())
            is_member = said.identity == self._members[name].identity
            is_overwritten = is_member and self.greetings.is_of_other_folder(name, said.identity)
            if self.greetings.awaits(name):  # only the address tells which greeting is its own
                is_overwritten = said.address == self._known[name] != self.greetings.address(name)
            if is_overwritten or is_impostor != (connection in self._impostors):
                connection.close()

    def _make_links(self) -> None:
        wanted = {name: self._places(name) for name in {**self._guests, **self._known}}
        for name in self._links.keys() - wanted.keys():
            self._let_go(name)
        for name, places in wanted.items():
            if name in self._links:
                self._links[name].set_addresses(places)
            else:
                self._links[name] = Link(name, places, self._client_context, self._rng, self._names)
        for connection, name in list(self._inbound.items()):
            if name not in wanted:
                connection.close()
        self._keep_links()
        self._note_moves()

    def _let_go(self, name: str) -> None:
        del self._links[name]
        self._foreign.pop(name, None)
        keeper = self._keepers.pop(name, None)
        if keeper is not None:
            keeper.cancel()

    def _places(self, name: str) -> tuple[str, ...]:
        """The addresses of a server: as agreed, as it reports, and as configured on this one,
        unless that leads to another machine with its name, such as its predecessor."""
        if name not in self._known:
            return (self._guests[name],)
        if self.greetings.awaits(name):
            return (self._known[name],)
        file = self.configured[name].address if name in self.configured else ""
        if file == self._foreign.get(name):
            file = ""
        places = (self._known[name], self.greetings.address(name), file)
        return tuple(dict.fromkeys(place for place in places if place))

    def _note_moves(self) -> None:
        # Only a greeting on an open connection tells a member from the machine that it replaced.
        greeted = {name for one, name in self._inbound.items() if one.hello and name in self._known}
        links = ((name, link) for name, link in self._links.items() if name in greeted)
        reached = {name: link.reached for name, link in links if link.reached}
        self.moved = moves_of_others(self._members, reached, self.greetings)
        if (mine := self._members.get(self._me)) is None:
            return
        # Nobody else could find out that the only server has moved.
        is_alone = all(map(self.has_left, self._known)) and self._group is not None
        dialled = {self.greetings.dialled(name) for name in self._known}
        if is_alone or has_moved(mine, self.hello, dialled):
            self.moved[self._me] = (self.hello.address, self.hello.client)

    def _keep_links(self) -> None:
        if self._group is None:
            return
        for name, link in self._links.items():
            is_former = name in self._known and self.has_left(name) and not self.has_left(self._me)
            link.hello = structs.replace(
                self.hello, expects=self.folder_of(name), has_dropped=is_former
            )
            if name not in self._keepers:
                self._keepers[name] = self._group.create_task(
                    link.keep(partial(self._link_changed, name)), name=f"link to {name}"
                )

    def _link_changed(self, peer: str) -> None:
        self._introduce(peer)
        self._note_moves()
        self.changed()

    def _introduce(self, peer: str) -> None:
        """Tell *peer* what this server can read, if the greeting is not enough."""
        link, known = self._links.get(peer), self.greetings.for_peer(peer)
        if link is not None and known is not None:
            link.send(frame(encode(known)))

    async def run(self) -> None:
        """Listen and connect until cancelled. Raises OSError if the address cannot be bound."""
        listeners = await listen(self._bind, INBOUND_MAX)
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                self._make_links()
                await PeerListener(self._server_context, self._inbound_one).run(listeners)
        finally:
            self._group = None
            for listener in listeners:
                listener.close()
            for connection in [*self._inbound, *self._callers]:
                connection.close()

    def _inbound_one(self) -> Inbound:
        def greeted(peer: str, said: Hello | Known) -> None:
            if isinstance(said, Hello) and (peer not in self._known or self.has_left(peer)):
                self.claims.greeted(peer, said, self.hello.identity, _now())
            if connection in self._callers:
                connection.close()
            else:
                self._greeted(connection, peer, said)

        def received(peer: str, identity: str, message: Sent) -> None:
            if connection not in self._callers:
                self._received(peer, identity, message)

        def arriving(peer: str) -> None:
            if connection not in self._impostors and not self._must_ignore(peer):
                self.arriving(peer)

        connection = Inbound(self._admit, greeted, received, self._gone, self._message_within_s)
        connection.arriving = arriving
        return connection

    def _received(self, peer: str, identity: str, message: Sent) -> None:
        self.claims.heard(peer, _now())
        if self._must_ignore(peer):
            return
        if peer in self._known or isinstance(message, FROM_GUESTS):
            self.receive(peer, identity, message)

    def _admit(self, peer: str, connection: Inbound) -> bool:
        """Whether to accept a connection: members only; a newer connection of a member replaces its
        older one.

        While no leader is heard, also other servers with a certificate of this cluster, as guests:
        the members may have changed while this server was away, and only their leader can tell it.
        The only server of a cluster reads the greetings of those that it refuses (`claims`).
        """
        guest = peer not in self._known
        if guest and (not self.lost() or len(self._guests) >= GUESTS_MAX):
            if not self._known and peer != self._me and len(self._callers) < GUESTS_MAX:
                self._callers.add(connection)
            return connection in self._callers
        if len(self._inbound) >= INBOUND_MAX or peer == self._me:
            return False
        for older, name in list(self._inbound.items()):
            if name == peer and older.hello is None:
                older.close()
        self._inbound[connection] = peer
        return True

    def _greeted(self, connection: Inbound, peer: str, said: Hello | Known) -> None:
        """Process a server's greeting, and choose the connection for its answers."""
        if isinstance(said, Known):
            self.greetings.note(peer, said)
            self.changed()
            return
        others = self._hellos_of(peer, said)
        folder = self._members[peer].identity if peer in self._known else ""
        if folder not in {"", said.identity}:
            self._foreign[peer] = said.address
        for older, hello in others.items():
            if said.identity in {folder, hello.identity}:
                older.close()  # a predecessor that still runs greets again, as an impostor
        if peer in self._known and self._is_impostor(peer, said, others.values()):
            self._impostors[connection] = said
            for older in others:
                older.probe()
            self._make_links()
            self._connect_to_impostor(peer, said)
            return
        if peer not in self._known:  # it may become a member while it is connected
            self._guests[peer] = said.address
        self.greetings.note(peer, said)
        self._introduce(peer)
        self._make_links()
        self._links[peer].reconnect_now()
        self.changed()

    def _hellos_of(self, peer: str, but: Hello) -> dict[Inbound, Hello]:
        """The greetings on the other open connections of servers with this name."""
        return {
            connection: connection.hello
            for connection, name in self._inbound.items()
            if name == peer and connection.hello is not None and connection.hello is not but
        }

    def _is_impostor(self, peer: str, said: Hello, others: Iterable[Hello]) -> bool:
        """Whether another machine uses a connected member's name, such as its predecessor."""
        member = self._members[peer].identity
        return said.identity != member and any(other.identity == member for other in others)

    def _connect_to_impostor(self, peer: str, said: Hello) -> None:
        """Open a separate connection to that machine, apart from the member with its name.

        Not if both report one address: two connections to the member would close each other.
        """
        if (
            len(self._impostor_links) < GUESTS_MAX
            and said.address not in self._places(peer)
            and said.identity not in self._impostor_links
            and self._group
        ):
            link = Link(peer, (said.address,), self._client_context, self._rng)
            link.hello = self.hello
            keeper = self._group.create_task(
                link.keep(self.changed), name=f"link to another {peer}"
            )
            self._impostor_links[said.identity] = (link, keeper)

    def _gone(self, connection: Inbound) -> None:
        self._callers.discard(connection)
        self._impostors.pop(connection, None)
        peer = self._inbound.pop(connection, None)
        if connection.hello is not None and connection.hello.identity in self._impostor_links:
            self._impostor_links.pop(connection.hello.identity)[1].cancel()
        self._meet_successors()
        if peer is None or peer in self._inbound.values():
            return
        self.claims.forget([peer])  # if it still runs, it greets again within a second
        if peer in self._guests:
            del self._guests[peer]
            self._make_links()


def _now() -> float:
    return asyncio.get_running_loop().time()
