"""The certificate authorities that this machine trusts.

A Python from conda looks only at a list of its own, which lacks the CA of a company.
"""

import os
import ssl
from contextlib import suppress
from pathlib import Path
from typing import Final

BUNDLES: Final = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
)
"""Where Debian, Red Hat and SUSE keep them."""
_VARIABLES: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR")


def client_context(ca: Path | None) -> ssl.SSLContext:
    """A context that trusts only *ca*. Without one, it trusts those of Python and of the machine,
    or those that the variables of OpenSSL name. Raises OSError."""
    context = ssl.create_default_context(cafile=ca)
    if ca is None and not any(map(os.environ.get, _VARIABLES)):
        for bundle in BUNDLES:
            with suppress(OSError):  # it is that of another system
                context.load_verify_locations(bundle)
    # Otherwise it refuses a CA as `openssl req -x509` makes it, which curl and Docker accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
