"""Tracks when a directory wants certificates renewed (RFC 9773), and chooses the directory that
signs.

A directory may ask for an early renewal, for example of certificates that it must revoke, and
spreads the others over days. These times are not in the log: a new leader asks again.

Servers may be configured with different directories. A change of leader alone must not change the
directory that signs: all certificates would be ordered anew each time, and public directories allow
five a week for the same names.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from controlplane.reconcilers.certificates import Need, NeedCertificate
from controlplane.state import certificates as kept
from controlplane.state.tables import State
from orb.certificates import DAY_MS, OWN, Certificate, digest_of_directory
from orb.ids import Millis

ASK_EVERY_MS: Final = DAY_MS // 2
"""The time between two queries for one certificate, if the directory names no other."""
ASK_MS_MIN: Final = 3_600_000
"""The minimum time between two queries, also after a failure or if the directory wants less."""
ASK_MS_MAX: Final = DAY_MS

SILENT_S_MAX: Final = 3_600.0
"""How long a new leader waits for servers that have not reported their directory, in seconds: they
are down, or run an older Orb."""


class Window(NamedTuple):
    """The period in which a directory suggests to renew a certificate."""

    start: Millis
    end: Millis
    again_ms: int = 0
    """How long to wait before the next query, in milliseconds; 0 if the directory does not say."""


class _Known(NamedTuple):
    at: Millis | None
    """When the certificate is renewed; None if its expiry determines that."""
    again_at: Millis


class Renewals:
    """The renewal times of the certificates in use, by digest."""

    def __init__(self) -> None:
        self._known: dict[str, _Known] = {}

    def unasked(self, state: State, now: Millis) -> Iterator[Certificate]:
        """The certificates of the current directory whose renewal time must be queried."""
        for one in state.certificates.values():
            known = self._known.get(one.digest)
            # A time further ahead was stored before the clock was set back.
            is_time = known is None or not now < known.again_at <= now + ASK_MS_MAX
            if is_time and _is_shown(state, one):
                yield one

    def note(self, state: State, digest: str, window: Window | None, now: Millis) -> None:
        """Store the directory's answer for a certificate; None if it suggests no time."""
        shown = {one.digest for one in state.certificates.values()}
        self._known = {key: one for key, one in self._known.items() if key in shown}
        if window is None:
            self._known[digest] = _Known(None, Millis(now + ASK_EVERY_MS))
            return
        wait = min(max(window.again_ms or ASK_EVERY_MS, ASK_MS_MIN), ASK_MS_MAX)
        # The digest determines the time: it is the same on all leaders, and spreads the renewals.
        share = int(digest[:8], 16) / 0xFFFF_FFFF
        at = Millis(window.start + int((window.end - window.start) * share))
        self._known[digest] = _Known(at, Millis(now + wait))

    def note_silence(self, one: Certificate, now: Millis) -> None:
        """Record a failed query; the previous answer stays valid. Without one, a renewal that has
        failed continues: the directory may have asked a former leader for it."""
        known = self._known.get(one.digest)
        at = known.at if known is not None else one.retry_at if one.failures else None
        self._known[one.digest] = _Known(at, Millis(now + ASK_MS_MIN))

    def is_wanted(self, one: Certificate, now: Millis) -> bool:
        """Whether the time has come at which the directory wants the certificate renewed."""
        known = self._known.get(one.digest)
        return known is not None and known.at is not None and known.at <= now

    def adjusted(self, state: State, found: Iterable[Need], now: Millis) -> list[Need]:
        """The needed certificates, by the directory's renewal times instead of their expiry."""
        needed: list[Need] = []
        for need in found:
            one = state.certificates.get(need.host) if isinstance(need, NeedCertificate) else None
            if one is None or not self._waits(state, one, now):
                needed.append(need)
        hosts = {need.host for need in needed if isinstance(need, NeedCertificate)}
        for one in state.certificates.values():
            is_time = self.is_wanted(one, now) and now >= one.retry_at
            if is_time and one.host not in hosts and _is_shown(state, one):
                needed.append(NeedCertificate(host=one.host, source=one.source))
        return needed

    def _waits(self, state: State, one: Certificate, now: Millis) -> bool:
        """Whether the directory wants a later renewal and the certificate is valid until then."""
        known = self._known.get(one.digest)
        if known is None or known.at is None or not _is_shown(state, one):
            return False
        return now < min(known.at, one.span.last_day_at)


def _is_shown(state: State, one: Certificate) -> bool:
    """Whether the certificate is from the current directory and its host still needs it."""
    is_of_directory = bool(one.digest) and one.source == state.issuer != OWN
    return is_of_directory and one.unwanted_since is None and not kept.is_named(state, one.host)


def chosen(current: str, own: str, named: Collection[str | None], led_s: float) -> str:
    """The directory that signs from now on, or OWN.

    *own* is the directory in the leader's configuration, *named* the digests of those of all
    servers (None: not reported), and *led_s* how long this leader has led. The *current* directory
    stays while any server has it in its configuration.
    """
    if current in {OWN, own}:
        return own
    if digest_of_directory(current) in named:
        return current
    if own == OWN and any(named):
        return current  # a server with another directory applies it when it leads
    if None in named and led_s < SILENT_S_MAX:
        return current
    return own
