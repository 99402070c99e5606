"""Warns before certificates expire, and detects renewed ones, so that no restart is needed."""

import datetime as dt
import ssl
from typing import Final

from orb.certificate_files import owner_of
from orb.clock import Clock, SystemClock
from orb.errors import InvalidInput, OrbError
from orb.ids import Millis
from orb.logs import Logger
from orb.tls import Credentials, cluster_mark, peer_contexts, validity

WARN_BEFORE_MS: Final = Millis(30 * 86_400_000)
"""The time before the end of a certificate at which users are warned."""
LOOK_EVERY_S: Final = 10.0
"""The interval in which the files are checked for changes, in seconds."""
TELL_EVERY_S: Final = 86_400.0
"""The interval of repeated warnings in the log, in seconds."""
RENEW: Final = "run `orbctl init --renew` and copy the new files to their machines"
REMEDY: Final = f"{RENEW} before that; then no restart is needed"
STOP_SERVERS_FIRST: Final = (
    "if the certificates of all servers have expired, stop the servers before you copy and start "
    "them afterwards, or nodes lose their tasks"
)
LATE_REMEDY: Final = f"{RENEW}; {STOP_SERVERS_FIRST}"

Period = tuple[Millis, Millis]
"""The first and the last moment of a certificate."""

log = Logger("certificates")


class Renewal:
    """Detects new certificate files. A certificate is ignored until its key has arrived. While the
    one in use is valid, it is also ignored if it has expired or is not valid yet, as one from a
    machine whose clock is ahead: nobody would accept it. Files of another CA are always ignored."""

    def __init__(
        self, credentials: Credentials, owner: str = "", clock: Clock | None = None
    ) -> None:
        """With an *owner*, such as `server:s1`, certificates of others are ignored too."""
        self._credentials = credentials
        self._clock = clock or SystemClock()
        self._period = period_of(credentials)
        self._mark = _mark(credentials)
        self._untimely: object = None
        self._owners = {owner, owner_of(credentials.certificate)} if owner else set()
        self._seen = self._stamp()
        self._refused: object = self._seen

    def has_come(self) -> bool:
        """Whether the files have changed and match each other. Refused files are tried again each
        time, because `chown` and `chmod` repair them without changing them."""
        now = self._stamp()
        if now == self._seen:
            return False
        try:
            peer_contexts(self._credentials)
            self._check_owner()
            self._check_authority()
        except (OrbError, OSError, ssl.SSLError) as error:
            if now != self._refused:
                log.warning("the changed certificate files cannot be used yet", why=error)
            self._refused = now
            return False
        period = period_of(self._credentials)
        if self._is_valid(self._period) and not self._is_valid(period):
            self._tell_untimely(now, period)
            return False
        self._seen, self._period = now, period
        return True

    def _is_valid(self, period: Period) -> bool:
        return period[0] <= self._clock.now() < period[1]

    def _tell_untimely(self, stamp: object, period: Period) -> None:
        """Log once that these files are not used at this time."""
        if stamp == self._untimely:
            return
        self._untimely = stamp
        log.warning(
            "the new certificate is not valid now: the one in use stays",
            certificate=self._credentials.certificate,
            begins=_minute(period[0]),
            ends=_minute(period[1]),
            remedy="check the clocks here and on the machine with the CA; then renew it again",
        )

    def _check_owner(self) -> None:
        """Raise InvalidInput for the certificate of another party, with which nobody would accept
        this one."""
        path = self._credentials.certificate
        if self._owners and (owner := owner_of(path)) not in self._owners:
            raise InvalidInput(f"{path} belongs to {owner}: the one in use stays")

    def _check_authority(self) -> None:
        """Raise InvalidInput for the files of another CA. The others would refuse them; and an
        agent would name volumes by the CA of its start, and not find them after the next one."""
        mark = _mark(self._credentials)
        if self._mark and mark and mark != self._mark:
            raise InvalidInput(
                f"{self._credentials.ca} is the CA of another cluster: the one in use stays",
                remedy="copy the former files back; or restart, if they were the wrong ones",
            )

    def look_again(self) -> None:
        """Treat the files as new at the next check, because they could not be used."""
        self._seen = None

    def _stamp(self) -> object:
        files = (self._credentials.certificate, self._credentials.key, self._credentials.ca)
        try:
            found = [path.stat() for path in files]
        except OSError:
            return None
        return [(one.st_ino, one.st_mtime_ns, one.st_size) for one in found]


def _mark(credentials: Credentials) -> str:
    """The mark of the CA, which stays when that is renewed; empty if it cannot be read."""
    try:
        return cluster_mark(credentials.ca)
    except OrbError, OSError:
        return ""


def period_of(credentials: Credentials) -> Period:
    """When the certificate and its CA are both valid; never, if they cannot be read."""
    try:
        found = [validity(path) for path in (credentials.certificate, credentials.ca)]
    except OrbError, OSError:
        return Millis(0), Millis(0)
    start, end = max(start for start, _ in found), min(end for _, end in found)
    return Millis(round(start.timestamp() * 1000)), Millis(round(end.timestamp() * 1000))


def ends(credentials: Credentials) -> dict[str, Millis]:
    """The end of the certificate and of its CA. Raises InvalidInput or OSError."""
    return {
        path.name: Millis(round(validity(path)[1].timestamp() * 1000))
        for path in (credentials.certificate, credentials.ca)
    }


def ends_soon(at: Millis, now: Millis) -> bool:
    """Whether users must act."""
    return at - now <= WARN_BEFORE_MS


def day(at: Millis) -> str:
    """`2024-05-01`."""
    return f"{dt.datetime.fromtimestamp(at / 1000, dt.UTC):%Y-%m-%d}"


def _minute(at: Millis) -> str:
    """`2024-05-01T12:30Z`."""
    return f"{dt.datetime.fromtimestamp(at / 1000, dt.UTC):%Y-%m-%dT%H:%MZ}"


async def warn_in_time(credentials: Credentials, clock: Clock) -> None:
    """Log a daily warning if a certificate of this process has expired or will soon."""
    while True:
        try:
            found = ends(credentials)
        except (OrbError, OSError) as error:
            log.warning("a certificate cannot be read", why=error)
            found = {}
        now = clock.now()
        for name, at in found.items():
            if ends_soon(at, now):
                what = "a certificate has expired" if at <= now else "a certificate expires soon"
                path = credentials.certificate.with_name(name)
                remedy = LATE_REMEDY if at <= now else REMEDY
                log.warning(what, certificate=path, end=day(at), remedy=remedy)
        await clock.sleep(TELL_EVERY_S)
