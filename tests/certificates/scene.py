"""A directory without sockets, and nodes that answer its challenges as proxies do."""

from collections.abc import Callable

from controlplane.certificates.web import Outside, Web
from orb.ids import Millis
from tests.certificates.fake_acme import PREFIX, FakeDirectory
from tests.virtual_time import EPOCH_MS, LoopClock

HOST = "shop.example.com"


async def at_once[T](work: Callable[[], T]) -> T:
    """Slow work without a thread: virtual time would run past it."""
    return work()


class JumpClock(LoopClock):
    """Virtual time in which days can be left out: looking four times a second takes long."""

    def __init__(self) -> None:
        self.left_out_ms = 0
        self.ahead_ms = 0
        """How wrong it is."""

    def monotonic(self) -> float:
        return super().monotonic() + self.left_out_ms / 1000

    def now(self) -> Millis:
        try:
            return Millis(super().now() + self.ahead_ms)  # by `monotonic`
        except RuntimeError:  # no loop runs yet
            return Millis(EPOCH_MS)


def outside(web: Web, clock: LoopClock | None = None) -> Outside:
    return Outside(web=web, clock=clock or LoopClock(), aside=at_once)


def answering(thumbprint: Callable[[], str]) -> Callable[[str, str], str]:
    """What a proxy answers: the token and the thumbprint that it knows; empty: it knows none."""

    def fetch(host: str, path: str) -> str:
        del host
        token = path.removeprefix(PREFIX)
        known = thumbprint()
        return f"{token}.{known}" if known else "404"

    return fetch


def a_directory(
    thumbprint: Callable[[], str], days: float = 90, clock: JumpClock | None = None
) -> FakeDirectory:
    """One that reads the time from *clock*."""
    now = (clock or JumpClock()).now
    return FakeDirectory(fetch=answering(thumbprint), now=now, days=days)
