"""What an apply says about the certificates of new hosts."""

from collections.abc import Iterable, Iterator
from typing import Final

from controlplane.state.certificates import is_named, source_of
from controlplane.state.tables import State
from orb.certificates import OWN, is_private, issuer_words

HINT: Final = "set acme-directory on the servers for a public one"


def told(state: State, had: Iterable[str], now: Iterable[str]) -> Iterator[str]:
    """Messages about the issuers of certificates for hosts that are new in the app."""
    before = dict.fromkeys(had)
    for host in now:
        if host not in before and not is_named(state, host):
            source = source_of(state, host)
            more = "" if source else f"; {_hint(state, host)}"
            if source and is_private(host):
                more = f", or by {issuer_words(OWN)} if that one refuses such a name"
            yield f"{host}: certificate by {issuer_words(source)}{more}"


def _hint(state: State, host: str) -> str:
    if not state.issuer:
        return HINT
    return f"a public one for {host} cannot be had over HTTP: name a secret with `tls` for it"
