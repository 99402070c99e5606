"""How long the next request for a certificate waits after a failure."""

from typing import Final

from controlplane.state.tables import State
from orb.certificates import Certificate
from orb.ids import Millis

RETRY_FIRST_MS: Final = Millis(120_000)
"""The delay after the first failure, which doubles each time. Let's Encrypt accepts five failures
per name and hour."""
RETRY_MS_MAX: Final = Millis(6 * 3_600_000)
"""The longest delay after a failure, unless the directory asks for more."""
RETRIES_PER_LIFE: Final = 48
"""No delay is longer than this fraction of the certificate's life: half an hour of a day."""
SHORT_RETRY_MS: Final = Millis(16 * 60_000)
"""That limit is never lower, because of the five failures per hour."""
RETRIES_SOONER_RULES: Final = 3
"""Since these rules, an apply, a new account and a short life shorten the delays after failures."""


def back_off_ms(failures: int, asked_ms: int = 0, longest_ms: int = RETRY_MS_MAX) -> int:
    """The delay after that many previous failures; at least what the directory asked for."""
    return max(asked_ms, min(longest_ms, RETRY_FIRST_MS << min(failures, 16)))


def longest_delay_ms(state: State, one: Certificate) -> int:
    """The limit for this host: a certificate with a short life would expire in the usual one."""
    if state.rules < RETRIES_SOONER_RULES or not one.digest:
        return RETRY_MS_MAX
    life_ms = one.span.not_after - one.span.not_before
    return min(RETRY_MS_MAX, max(SHORT_RETRY_MS, life_ms // RETRIES_PER_LIFE))
