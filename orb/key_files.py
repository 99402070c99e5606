"""Whether OpenSSL, and so the proxy, can load a certificate chain with its key. Servers and agents
ask the same question."""

import os
import ssl
from pathlib import Path
from typing import Final

from orb.system_calls import memfd_create

_REASONS: Final = {
    "KEY_VALUES_MISMATCH": "its key does not belong to its certificate",
    "EE_KEY_TOO_SMALL": "its key is shorter than OpenSSL allows",
    "CA_KEY_TOO_SMALL": "the key of its authority is shorter than OpenSSL allows",
    "CA_MD_TOO_WEAK": "it is signed in a way that OpenSSL no longer allows",
}
"""Explanations by the name of OpenSSL's error."""


def objection(path: Path) -> str:
    """Why a file is not a certificate chain with its key; empty: it is one. Raises OSError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        context.load_cert_chain(path, password="")
    except (ssl.SSLError, ValueError) as error:
        reason = getattr(error, "reason", "")
        return _REASONS.get(reason, "a certificate or the key in it is missing or damaged")
    return ""


def objection_to(content: bytes) -> str:
    """The same for the content of a file, which never reaches a disk. Also empty if this process
    cannot have a file in memory: then only the agents decide."""
    try:
        with os.fdopen(memfd_create("certificate"), "wb") as file:
            file.write(content)
            file.flush()
            return objection(Path(f"/proc/self/fd/{file.fileno()}"))
    except OSError:
        return ""
