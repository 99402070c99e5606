"""Simulates host names with `tls: auto`, and obtains their certificates."""

from collections.abc import Iterator
from random import Random
from typing import Final, assert_never

from controlplane.entries import AUTHOR
from controlplane.reconcilers.certificates import (
    Need,
    NeedAccount,
    NeedAuthority,
    NeedCertificate,
    needs,
)
from controlplane.state import certificates
from controlplane.state.commands import Single
from controlplane.state.own_commands import FailCertificate, PutAuthority, PutCertificate
from controlplane.state.tables import State
from orb.certificates import DAY_MS, Span
from orb.ids import Millis
from tests.simulation.clockwork import Clockwork
from tests.simulation.control import Control

LOOK_EVERY_MS: Final = 1_000
TAKES_MS: Final = (50, 3_000)
"""The time to obtain a certificate."""
FAILS: Final = 0.1
"""The chance that a first attempt fails; the second comes before the end of the quiet period."""


class Keeper:
    """Obtains the certificates that the leader lacks, one by one; a lost leader forgets them."""

    def __init__(self, control: Control, clockwork: Clockwork, rng: Random) -> None:
        self._control, self._clockwork, self._rng = control, clockwork, rng
        self._is_away = False
        clockwork.every(LOOK_EVERY_MS, self._look)

    def _look(self) -> None:
        control = self._control
        if self._is_away or not control.leads:
            return
        needed = needs(control.state, self._clockwork.now)
        if needed:
            self._is_away = True
            self._fetch(self._had(needed[0]), control.reigns)

    def _fetch(self, had: Single, reign: int) -> None:
        def back() -> None:
            self._is_away = False
            if self._control.leads and self._control.reigns == reign:
                self._control.commit(had, AUTHOR)

        self._clockwork.after(self._rng.randint(*TAKES_MS), back)

    def _had(self, need: Need) -> Single:
        now = self._clockwork.now
        span = Span(not_before=now, not_after=Millis(now + 90 * DAY_MS))
        match need:
            case NeedAuthority():
                return PutAuthority(replaces=need.replaces, pem=b"authority", span=span)
            case NeedAccount():
                raise AssertionError("this world has no directory")
            case NeedCertificate():
                tried = self._control.state.certificates[need.host].failures
                if not tried and self._rng.random() < FAILS:
                    return FailCertificate(host=need.host, message="nobody answers")
                pem = f"{need.host} {now}".encode()
                return PutCertificate(host=need.host, source=need.source, pem=pem, span=span)
            case _:
                assert_never(need)


def without_certificate(state: State) -> Iterator[str]:
    """The hosts that still have no certificate."""
    for host in state.hosted:
        is_waited_for = certificates.is_wanted(state, host) and not certificates.is_named(
            state, host
        )
        if is_waited_for and not certificates.digest_for(state, host):
            yield f"{host} has no certificate"
