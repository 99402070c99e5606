"""What callers and servers tell each other beside the messages of a call."""

import hashlib
from typing import Final

from controlplane.edge import Context
from controlplane.state import snapshots
from controlplane.state.tables import State

DEBUG: Final = "orb-debug"
"""With the value `digest` in a request's metadata, the answer to Get contains `orb-digest`: the
index and a fingerprint of the whole state, which are equal on all servers at the same index."""


def trace_of(context: Context) -> str:
    """The caller's W3C traceparent; empty if there is none."""
    return _metadata(context, "traceparent")


def _metadata(context: Context, key: str) -> str:
    value = dict(context.invocation_metadata() or ()).get(key, "")
    return value if isinstance(value, str) else ""


def add_digest(context: Context, state: State) -> None:
    """Add the digest of the state to the answer, if the caller asks for it."""
    if _metadata(context, DEBUG) == "digest":
        context.set_trailing_metadata((("orb-digest", _digest(state)),))


def _digest(state: State) -> str:
    fingerprint = hashlib.sha256()
    index = state.index
    for chunk in snapshots.chunks(state):
        fingerprint.update(chunk)
    return f"{index} {fingerprint.hexdigest()}"
