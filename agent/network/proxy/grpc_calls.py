"""Makes the proxy's log tell failed gRPC calls, whose HTTP status is 200 or missing. Pure.

HAProxy cannot read trailers. So it only sees the status of a call that fails before its first
message: servers send that in the response headers.
"""

import re
from typing import Final

FAULTS: Final = "2 4 13 14 15"
"""UNKNOWN, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE and DATA_LOSS, which blame the service.
UNIMPLEMENTED is like 404: some load balancers expect it as the answer to their health checks."""
_TIMEOUT: Final = "([0-9]{1,8})([HMSmun])"
_UNITS_US: Final = {"H": 3.6e9, "M": 6e7, "S": 1e6, "m": 1e3, "u": 1.0, "n": 1e-3}
EXPIRED_SHARE: Final = 0.9
"""A call that its client ends after this share of its timeout has missed its deadline. Clients
round the timeout up, and the call may have taken longer to arrive than its end."""
NO_DEADLINE: Final = "none"
"""The timeout of a call without one; other requests have `-` in the log."""
RULES: Final = (
    (
        f"    http-request set-var(txn.timeout) str({NO_DEADLINE}) "
        "if { req.hdr(content-type) -m beg application/grpc }"
    ),
    (
        "    http-request set-var(txn.timeout) req.hdr(grpc-timeout) "
        f"if {{ req.hdr_cnt(grpc-timeout) eq 1 }} {{ req.hdr(grpc-timeout) -m reg ^{_TIMEOUT}$ }}"
    ),
    (
        "    http-after-response set-var(txn.status) int(500) "
        f"if {{ res.hdr(grpc-status) -m str {FAULTS} }}"
    ),
)
"""The rules of a backend for calls, after the one that notes the HTTP status."""


def has_expired(timeout: bytes, lasted_us: int) -> bool:
    """Whether a call with this value of `grpc-timeout` has lasted until its deadline."""
    found = re.fullmatch(_TIMEOUT, timeout.decode(errors="replace"))
    return found is not None and lasted_us >= EXPIRED_SHARE * int(found[1]) * _UNITS_US[found[2]]
