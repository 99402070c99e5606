"""What other servers reported about their programs when they connected."""

from collections.abc import Callable, Collection
from hashlib import sha256
from typing import Final

from controlplane.raft.log import FIRST_RELEASE, Cut, Software
from controlplane.raft.messages import VERSION_CHARACTERS_MAX, Hello, Known

DIGEST_CHARACTERS: Final = 16


class Greetings:
    """The last greeting of each member, including disconnected ones."""

    def __init__(
        self, own: Software = FIRST_RELEASE, directory: str | None = None, mesh: str = ""
    ) -> None:
        self.own, self._directory, self._mesh = own, directory, mesh
        self._digest = _digest(own.words)
        self._hellos: dict[str, Hello] = {}
        self._words: dict[str, frozenset[str]] = {}
        self._removed: dict[str, str] = {}
        """The folders of removed members by name."""
        self.awaits: Callable[[str], bool] = lambda _peer: False
        """Whether this server leads and waits for the first answer of another. A follower's log may
        be old: the other may have moved since, and lead."""

    def hello(self, identity: str, address: str, cut: int | None = None, client: str = "") -> Hello:
        """The greeting of this server."""
        version = self.own.version[:VERSION_CHARACTERS_MAX]
        return Hello(
            identity,
            address,
            version,
            self.own.rules,
            cut,
            self._digest,
            client,
            directory=self._directory,
            mesh=self._mesh,
            reads_unreached=True,
        )

    def note(self, peer: str, said: Hello | Known) -> None:
        """Store the greeting of *peer*."""
        if isinstance(said, Known):
            self._words[peer] = frozenset(said.words)
            return
        self._hellos[peer] = said
        self._words.pop(peer, None)
        if said.words in {"", self._digest}:
            self._words[peer] = self.own.words if said.words else frozenset()

    def forget_all_but(self, members: Collection[str]) -> None:
        """Drop the greetings of removed members: a later server with that name is another one."""
        for name in self._hellos.keys() - members:
            del self._hellos[name]
            self._words.pop(name, None)
        self._removed = {name: one for name, one in self._removed.items() if name in members}

    def note_removal(self, peer: str, identity: str) -> None:
        """Remember the folder of a removed member. Its greeting stays while it is told of that."""
        if identity:  # else it has never answered, and the greeting may be older
            self._removed[peer] = identity

    def is_of_removed(self, peer: str) -> bool:
        """Whether the last greeting under that name came from a removed member."""
        return self.identity(peer) == self._removed.get(peer)

    def for_peer(self, peer: str) -> Known | None:
        """The message that *peer* needs to know what this server can read, if any."""
        hello = self._hellos.get(peer)
        if hello is None or hello.words in {"", self._digest} or not self._digest:
            return None
        return Known(sorted(self.own.words))

    def software(self, peer: str, identity: str = "") -> Software | None:
        """The program of *peer*. None until it is fully reported, or if the last greeting under
        that name came from another folder than the one with *identity*."""
        hello, words = self.hello_of(peer, identity), self._words.get(peer)
        if hello is None or words is None:
            return None
        return Software(hello.version, hello.rules, words)

    def identity(self, peer: str) -> str:
        """The identity of the folder in *peer*'s greeting; empty before it."""
        hello = self._hellos.get(peer)
        return hello.identity if hello else ""

    def is_of_other_folder(self, peer: str, identity: str) -> bool:
        """Whether the last greeting under the name of a member with this *identity* was not its
        own. It may be that of the machine that it has replaced."""
        return bool(identity) and self.identity(peer) not in {"", identity}

    def address(self, peer: str) -> str:
        """The address (host:port) that *peer* reports for other servers; empty if unknown."""
        hello = self._hellos.get(peer)
        return hello.address if hello else ""

    def client(self, peer: str) -> str:
        """The address that *peer* reports for orbctl and agents; empty if unknown."""
        hello = self._hellos.get(peer)
        return hello.client if hello else ""

    def expects(self, peer: str) -> str:
        """The identity of this server's folder in the log of *peer*; empty if unknown."""
        hello = self._hellos.get(peer)
        return hello.expects if hello else ""

    def dropped_by(self) -> list[str]:
        """The servers that count this one as a former member, sorted."""
        return sorted(peer for peer, hello in self._hellos.items() if hello.has_dropped)

    def dialled(self, peer: str) -> str:
        """The address at which *peer* reached this server."""
        hello = self._hellos.get(peer)
        return hello.dialled if hello else ""

    def cut(self, peer: str, identity: str) -> Cut | None:
        """What *peer* cut off the end of its log when it started; None if nothing is known."""
        hello = self.hello_of(peer, identity)
        return None if hello is None or hello.cut is None else Cut(hello.cut)

    def hello_of(self, peer: str, identity: str) -> Hello | None:
        """The last greeting of *peer*, unless it came from another folder than *identity*."""
        hello = self._hellos.get(peer)
        return None if hello is None or identity not in {"", hello.identity} else hello


def _digest(words: Collection[str]) -> str:
    """A short digest of the words; empty if there are none."""
    text = "\n".join(sorted(words))
    return sha256(text.encode()).hexdigest()[:DIGEST_CHARACTERS] if words else ""
