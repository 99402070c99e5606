"""Writes the files that HAProxy's configuration refers to: certificates, hosts, networks of
balancers.

A lookup in such a file takes the same time at any length, while rules in the configuration are
tried one by one, and a line has room for 64 words only. Each file name contains a digest of the
content, so that a changed file changes the configuration.
"""

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from agent.network.parts import Choice, Entrance, Layout

LISTS: Final = "*-????????????????.list"
"""The names of all such files."""
TO_HTTPS: Final = "to-https"
"""A redirect to HTTPS removes the port of the request, which is the HTTP port."""
STICKY: Final = "sticky"
"""Marks rules whose clients keep their server."""
EXCLUDED_MAX: Final = 2_000
EXCLUDED_BYTES_MAX: Final = 60_000
"""HAProxy refuses a longer line of certificates. Further hosts may show that of their wildcard."""
_CERTIFICATES: Final = re.compile(r"certificates-(except-)?[0-9a-f]{16}[.]list")


class Listed(NamedTuple):
    """A file of lines."""

    name: str
    text: str


def listed(kind: str, lines: Iterable[str]) -> Listed:
    """The file with these lines."""
    text = "".join(f"{line}\n" for line in lines)
    return Listed(f"{kind}-{hashlib.sha256(text.encode()).hexdigest()[:16]}.list", text)


def certificates(layout: Layout, folder: str) -> Listed:
    """One line for each certificate and the host that uses it; empty if there is none."""
    lines = [line for entrance in layout.entrances for line in _shown(entrance, folder)]
    # An agent before 0.2 could not start if it found exclusions under the name that it knows.
    has_exclusions = any(" !" in line for line in lines)
    return listed("certificates-except" if has_exclusions else "certificates", lines)


def _shown(entrance: Entrance, folder: str) -> Iterator[str]:
    """HAProxy prefers the ECDSA key of `*.example.com` to the RSA key of `shop.example.com`, unless
    the line of the first excludes that host."""
    digests = dict(entrance.certificates)
    excluded: dict[str, str] = {}
    for host in entrance.not_elliptic:
        above = f"*.{host.partition('.')[2]}"
        words = excluded.get(above, "")
        is_hidden = digests.get(above, digests[host]) != digests[host]
        if is_hidden and words.count("!") < EXCLUDED_MAX and len(words) < EXCLUDED_BYTES_MAX:
            excluded[above] = f"{words} !{host}"
    for host, digest in entrance.certificates:
        yield f"{folder}/{digest}.pem {host}{excluded.get(host, '')}"


def choices(entrance: Entrance, *, had_tls: bool = False) -> Listed:
    """The backend of each host and path. *had_tls*: for requests that reached a balancer by TLS,
    which are not redirected to HTTPS."""
    found: dict[str, str] = {}
    for choice in entrance.choices:
        is_sent_on = choice.with_tls and not entrance.is_tls and not had_tls
        found.setdefault(_key(choice), TO_HTTPS if is_sent_on else _value(choice))
    return listed("choices", (f"{key} {backend}" for key, backend in found.items()))


def _value(choice: Choice) -> str:
    """`BACKEND`, or `BACKEND/1/sticky`: with the number of path segments to remove, and the
    mark."""
    how = f"/{choice.stripped}/{STICKY if choice.is_sticky else ''}"
    return choice.backend + ("" if how == "/0/" else how)


def _key(choice: Choice) -> str:
    """The prefix to match: `shop.example.com/api/`, `.example.com/` for any subdomain, `/api/` for
    any host. A path includes everything below it."""
    return f"{choice.host.removeprefix('*')}{choice.path.rstrip('/')}/"


def challenges(entrance: Entrance) -> Listed:
    """The thumbprint with which the ACME challenges of each host are answered."""
    return listed(
        "challenges", (f"{host} {thumbprint}" for host, thumbprint in entrance.challenged)
    )


def networks(addresses: Iterable[str]) -> Listed:
    """Addresses and networks of balancers."""
    return listed("balancers", addresses)


def certificate_list_in(text: str) -> str:
    """The name of the certificate list that a configuration refers to; empty: none."""
    return next((word for word in text.split() if _CERTIFICATES.fullmatch(word)), "")


def shown_by(text: str) -> Mapping[str, str]:
    """The digest of the certificate of each host in a list, which may be damaged."""
    words = [each for line in text.splitlines() if len(each := line.split()) > 1]
    return {host: path.rpartition("/")[2].removesuffix(".pem") for path, host, *_ in words}
