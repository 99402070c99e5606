"""The container network as the rest of the agent sees it."""

from typing import Protocol

from orb.v1 import agent_pb2 as pb


class Meshing(Protocol):
    """The container network, as the session and the DNS use it."""

    @property
    def trouble(self) -> str:
        """A problem that harms containers, whatever other nodes can do; empty if there is none."""
        ...

    def recall(self) -> None:
        """Continue with the saved state until the servers send a new one."""
        ...

    def begin(self) -> bytes:
        """Start a session with a server that knows nothing. Returns the checksums for it."""
        ...

    def end(self, *, is_denied: bool) -> None:
        """Note a broken session. *is_denied*: the servers do not take this machine for the node."""
        ...

    def take(self, message: pb.Mesh) -> None:
        """Accept a message of the servers."""
        ...

    async def run(self) -> None:
        """Maintain the network until cancelled; it then stays as it is."""
        ...

    async def ready(self) -> None:
        """Wait until the network is set up or a time limit has passed: a task that starts earlier
        would get a network of this node only."""
        ...

    def news(self) -> pb.MeshPart | None:
        """The next message for the servers, if any; it counts as sent."""
        ...


class NoMeshing:
    """A node without containers."""

    trouble = ""

    def recall(self) -> None:
        """Do nothing."""

    def begin(self) -> bytes:
        """No checksums."""
        return b""

    def end(self, *, is_denied: bool) -> None:
        """Do nothing."""

    def take(self, message: pb.Mesh) -> None:
        """Ignore the message."""

    async def run(self) -> None:
        """Return at once."""

    async def ready(self) -> None:
        """Return at once: there will be no network."""

    def news(self) -> pb.MeshPart | None:
        """None."""
        return None
