"""Certificates that the cluster obtains itself, for host names with `tls: auto`: the records, and
the rules for their renewal."""

from dataclasses import dataclass
from hashlib import sha256
from typing import Final

from orb.ids import Millis

DAY_MS: Final = 86_400_000
OWN_DAYS: Final = 90
"""The lifetime of a certificate by the cluster's own authority, in days."""
AUTHORITY_DAYS: Final = 3_650
"""The lifetime of that authority, in days: users have configured their machines to trust it."""
EXPIRES_SOON_MS_MAX: Final = Millis(14 * DAY_MS)
"""Users are warned this long before a certificate expires; for a short-lived one later, see
`is_late`."""
SHORT_MS: Final = Millis(10 * DAY_MS)
"""Certificates with a shorter lifetime are renewed after half of it."""
OWN: Final = ""
"""The issuer if no ACME directory is configured: the cluster's own authority."""
OWN_WORDS: Final = "the cluster's own authority"
PRIVATE_ENDINGS: Final = frozenset(
    {
        *("alt", "arpa", "corp", "example", "home", "internal", "intranet", "invalid", "lan"),
        *("local", "localdomain", "localhost", "mail", "onion", "private", "test"),
    }
)
"""Top-level domains for private networks (RFC 6761, RFC 8375 and common use): public ACME
directories do not issue certificates for them, but private ones may."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Span:
    """The start and end of a validity period."""

    not_before: Millis = Millis(0)
    not_after: Millis = Millis(0)

    @property
    def renew_at(self) -> Millis:
        """The time of renewal: after two thirds of the lifetime, or half of a short one."""
        length = self.not_after - self.not_before
        return Millis(self.not_before + (length // 2 if length < SHORT_MS else length * 2 // 3))

    @property
    def last_day_at(self) -> Millis:
        """One day before the end; for a short lifetime, after five sixths of it."""
        return Millis(self.not_after - min(DAY_MS, (self.not_after - self.not_before) // 6))


@dataclass(frozen=True, slots=True, kw_only=True)
class Certificate:
    """The certificate of a host name, or the state of the request for its first one."""

    host: str
    digest: str = ""
    """The digest of its PEM (chain and key), which is stored like a secret; empty: none yet."""
    source: str = OWN
    """The issuer: OWN, or the ACME directory."""
    span: Span = Span()
    failures: int = 0
    """Failed requests since the last success."""
    retry_at: Millis = Millis(0)
    """The earliest time of the next request."""
    message: str = ""
    """Why the last request failed."""
    unwanted_since: Millis | None = None
    """Since when no rule has needed it; None: a rule does."""
    replaced_at: Millis = Millis(0)
    """When it last replaced a certificate from another ACME directory."""
    asked_ms: Millis = Millis(0)
    """The delay that the directory asked for with the last failure; no apply shortens it."""
    may_return_to: str = ""
    """The former directory, which may replace it without the usual wait; empty: none."""

    def is_late(self, now: Millis) -> bool:
        """Whether its renewal is overdue: it expires within 14 days, or in the last sixth of its
        lifetime."""
        length = self.span.not_after - self.span.not_before
        soon = min(EXPIRES_SOON_MS_MAX, length // 6)
        return bool(self.digest) and self.span.not_after - now <= soon


@dataclass(frozen=True, slots=True, kw_only=True)
class Authority:
    """The cluster's own authority for host names."""

    digest: str
    """The digest of its certificate and key, as PEM."""
    span: Span
    former_ends_at: Millis = Millis(0)
    """The end of the certificate that it has replaced, which machines may still trust; 0: none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """The account of the cluster at an ACME directory."""

    directory: str
    url: str
    """The account's URL at the directory."""
    digest: str
    """The digest of its key, as PEM."""
    thumbprint: str
    """The thumbprint of its key: with it every node can answer a challenge for any token (RFC 8555,
    8.1)."""


def issuer_words(source: str) -> str:
    """The issuer, in words for users."""
    return source or OWN_WORDS


def can_acme(host: str) -> bool:
    """Whether an ACME directory can check the name over HTTP. It cannot for wildcards, names
    without dots, and addresses."""
    return "." in host and not host.startswith("*") and not host.rpartition(".")[2].isdigit()


def is_private(host: str) -> bool:
    """Whether the name is valid only inside a network, so that no public directory issues
    certificates for it. No public top-level domain ends in a digit."""
    return host.rpartition(".")[2] in PRIVATE_ENDINGS or (can_acme(host) and host[-1].isdigit())


def is_staging(directory: str) -> bool:
    """Whether it is a directory for trials, as that of Let's Encrypt: browsers reject what it
    signs."""
    return directory.startswith("https://acme-staging")


def is_trusted(source: str) -> bool:
    """Whether browsers may trust the certificates of that issuer."""
    return source != OWN and not is_staging(source)


def digest_of_directory(directory: str) -> str:
    """A digest by which servers compare their configured directories; empty for none."""
    return sha256(directory.encode()).hexdigest()[:16] if directory else ""
