"""Extensions and keys of certificates. Like `orb.tls`, it wraps the cryptography library."""

import datetime as dt
import re
from typing import Final

lazy from cryptography import x509
lazy from cryptography.hazmat.primitives.asymmetric import ec, ed448, rsa
lazy from cryptography.x509.oid import AuthorityInformationAccessOID, ExtendedKeyUsageOID, NameOID

_CREATED: Final = re.compile(r"urn:orb:created:([0-9]{1,12})")
"""An alternative name with the time of creation in seconds. As a DNS name, `orbctl` of 0.1 would
take it for an address of the server."""
_COMMON_CURVES: Final = frozenset({"secp256r1", "secp384r1", "secp521r1"})
_WEAK_SIGNATURES: Final = frozenset(
    {
        "1.2.840.113549.1.1.4",  # RSA with MD5
        "1.2.840.113549.1.1.5",  # RSA with SHA-1
        "1.3.14.3.2.29",  # the same, by an older number
        "1.2.840.10045.4.1",  # ECDSA with SHA-1
        "1.2.840.10040.4.3",  # DSA with SHA-1
    }
)


def key_usage(*, sign_certificates: bool) -> x509.KeyUsage:
    """What the key may do."""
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


def creation_name(at: dt.datetime) -> x509.GeneralName:
    """The alternative name for a certificate that is created *at* this time."""
    return x509.UniformResourceIdentifier(f"urn:orb:created:{int(at.timestamp())}")


def named_creation(certificate: x509.Certificate) -> int | None:
    """The time of creation in seconds; None if the certificate does not name it."""
    for extension in certificate.extensions:
        if isinstance(names := extension.value, x509.SubjectAlternativeName):
            for name in names.get_values_for_type(x509.UniformResourceIdentifier):
                if found := _CREATED.fullmatch(name):
                    return int(found[1])
    return None


def host_names(certificate: x509.Certificate) -> tuple[str, ...]:
    """Its alternative names, or else its common names. Raises ValueError."""
    try:
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as error:
        raise ValueError(error) from None
    except x509.ExtensionNotFound:
        named = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
        return tuple(str(each.value) for each in named)
    addresses = map(str, found.get_values_for_type(x509.IPAddress))
    return (*found.get_values_for_type(x509.DNSName), *addresses)


def is_self_issued(certificate: x509.Certificate) -> bool:
    """Whether its subject is its issuer. The library cannot read names in Latin-1 or with bit
    strings, which OpenSSL accepts; such a subject differs from every issuer that it can read."""
    try:
        return certificate.issuer == certificate.subject
    except ValueError, TypeError:
        return False


def has_weak_signature(certificate: x509.Certificate) -> bool:
    """Whether another certificate has signed it with SHA-1 or MD5. Nobody checks that of a root."""
    return certificate.signature_algorithm_oid.dotted_string in _WEAK_SIGNATURES and (
        not is_self_issued(certificate)
    )


def lacks_issuer(chain: list[x509.Certificate]) -> bool:
    """Whether the first certificate has a link to that of its issuer, which is not in the chain.
    Without such a link, the issuer may be a private root, which needs no place there."""
    try:
        links = chain[0].extensions.get_extension_for_class(x509.AuthorityInformationAccess).value
        subjects = [one.subject for one in chain]
    except x509.ExtensionNotFound, ValueError, TypeError:  # see `is_self_issued`
        return False
    has_link = any(one.access_method == AuthorityInformationAccessOID.CA_ISSUERS for one in links)
    return has_link and chain[0].issuer not in subjects


def rare_key(key: object) -> str:
    """The kind of a public key with which the handshakes of common clients fail; else empty."""
    if isinstance(key, ec.EllipticCurvePublicKey):
        return "" if key.curve.name in _COMMON_CURVES else key.curve.name
    if isinstance(key, ed448.Ed448PublicKey):
        return "Ed448"
    return "DSA" if hasattr(key, "parameters") else ""  # the library deprecates that class


def is_for_servers(certificate: x509.Certificate) -> bool:
    """Whether it names no purposes, or that of a server among them."""
    purposes = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}
    return not any(
        isinstance(one.value, x509.ExtendedKeyUsage) and purposes.isdisjoint(one.value)
        for one in certificate.extensions
    )


def has_fitting_numbers(key: object) -> bool:
    """False for a private RSA key that is damaged. The check of the library also tests the
    primes, which stops all threads for half a second with 4096 bits."""
    if not isinstance(key, rsa.RSAPrivateKey):
        return True
    own = key.private_numbers()
    n, e = own.public_numbers.n, own.public_numbers.e
    parts = ((own.p, own.dmp1), (own.q, own.dmq1))
    return (
        all(p > 1 and own.d % (p - 1) == d and d * e % (p - 1) == 1 for p, d in parts)
        and own.p * own.q == n
        and own.q * own.iqmp % own.p == 1
    )
