"""What an apply says about the certificates of new hosts."""

from collections.abc import Iterable, Iterator
from typing import Final

from controlplane.state.certificates import hosts_in, is_named, source_of
from controlplane.state.tables import State
from orb.certificates import OWN, is_private, is_staging, issuer_words
from orb.ids import AppKey

HINT: Final = "set acme-directory on the servers for a public one"
STAGING: Final = "browsers reject it, so a site with visitors needs a secret in `tls`"


def signed_for(state: State, app: AppKey) -> list[str]:
    """The hosts of an app that show a certificate which the cluster obtains."""
    return [host for host in hosts_in(state, app) if not is_named(state, host)]


def told(state: State, had: Iterable[str], now: Iterable[str]) -> Iterator[str]:
    """Messages about the issuers of certificates for hosts that are new, or have had a secret."""
    before = dict.fromkeys(had)
    for host in now:
        if host not in before:
            source = source_of(state, host)
            more = "" if source else f"; {_hint(state, host)}"
            if source and is_private(host):
                more = f", or by {issuer_words(OWN)} if that one refuses such a name"
            elif is_staging(source):
                more = f"; {STAGING}"
            yield f"{host}: certificate by {issuer_words(source)}{more}"


def _hint(state: State, host: str) -> str:
    if not state.issuer:
        return HINT
    return f"a public one for {host} cannot be had over HTTP: name a secret with `tls` for it"
