"""The proxy of a simulated agent: it sends the reports of a real one, and forwards nothing."""

from collections.abc import Callable

from agent.network.base import NoNetwork
from orb.routes import Seen
from orb.v1 import agent_pb2 as pb


class ReportedProxy(NoNetwork):
    """Acknowledges each version of the routes at once. It gets no requests."""

    proxy = "simulated"

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._news: Seen | None = None

    def begin(self) -> bytes:
        self._news = None
        return b""

    def take(self, message: pb.Routes) -> None:
        if not message.more:
            self._news = Seen(version=message.version, settled=message.version)
            self._wake()

    def news(self) -> Seen | None:
        news, self._news = self._news, None
        return news
