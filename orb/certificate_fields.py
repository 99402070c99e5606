"""Extensions of the cluster's certificates. Like `orb.tls`, it wraps the cryptography library."""

import datetime as dt
import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from cryptography import x509

_CREATED: Final = re.compile(r"urn:orb:created:([0-9]{1,12})")
"""An alternative name with the time of creation in seconds. As a DNS name, `orbctl` of 0.1 would
take it for an address of the server."""


def key_usage(*, sign_certificates: bool) -> "x509.KeyUsage":
    """What the key may do."""
    from cryptography import x509

    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=sign_certificates,
        crl_sign=sign_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def creation_name(at: dt.datetime) -> "x509.GeneralName":
    """The alternative name for a certificate that is created *at* this time."""
    from cryptography import x509

    return x509.UniformResourceIdentifier(f"urn:orb:created:{int(at.timestamp())}")


def named_creation(certificate: "x509.Certificate") -> int | None:
    """The time of creation in seconds; None if the certificate does not name it."""
    from cryptography import x509

    for extension in certificate.extensions:
        if isinstance(names := extension.value, x509.SubjectAlternativeName):
            for name in names.get_values_for_type(x509.UniformResourceIdentifier):
                if found := _CREATED.fullmatch(name):
                    return int(found[1])
    return None
