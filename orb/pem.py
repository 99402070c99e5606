"""Certificates of host names as PEM files with chain and key: reads, validates, creates and signs
them.

Like `orb.tls`, it wraps the cryptography library: import it only where certificates are needed.
"""

import base64
import datetime as dt
import hashlib
import ipaddress
import json
import re
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Final, NamedTuple

lazy from cryptography import x509
lazy from cryptography.exceptions import UnsupportedAlgorithm
lazy from cryptography.hazmat.primitives import hashes
lazy from cryptography.hazmat.primitives.asymmetric import ec
lazy from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
lazy from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature
lazy from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)
lazy from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from orb import certificate_fields as fields
from orb.certificates import AUTHORITY_DAYS, DAY_MS, OWN_DAYS, Span
from orb.errors import InvalidInput
from orb.ids import Millis

SLACK_MS: Final = Millis(600_000)
"""Certificates are valid from this long before their creation, because clocks of machines
differ."""
BACKDATED_MS: Final = Millis(732 * DAY_MS)
"""They are backdated by this additional time: a certificate that was created while a server's clock
was ahead must be valid after the correction. Some clients refuse more than 825 days in all."""
AUTHORITY_NAME: Final = "Orb ingress authority"
NAME_CHARACTERS_MAX: Final = 64
"""The longest common name; a longer host name is only in the alternative names."""
REMEDY: Final = (
    "Combine chain and key: `cat fullchain.pem privkey.pem`, with the host's certificate first."
)

_KEY_BLOCK: Final = re.compile(
    rb"-----BEGIN ([A-Z ]*PRIVATE KEY)-----.*?-----END \1-----", re.DOTALL
)

_JOINED: Final = re.compile(rb"[^\r\n\xbf]-----BEGIN [A-Z0-9 ]*(CERTIFICATE|PRIVATE KEY)-----")
"""Behind other text, but for the mark that some editors write first (EF BB BF)."""
_MARKED: Final = b"\xef\xbb\xbf-----BEGIN CERTIFICATE-----"
"""OpenSSL accepts that mark only in the first line of a file, or right after another block."""
_EXPLICIT_CURVE: Final = bytes.fromhex("06072a8648ce3d020130")
"""In DER: the algorithm `id-ecPublicKey`, then a sequence in place of the name of a curve."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Chain:
    """The facts about a chain, taken from its first certificate."""

    span: Span
    names: tuple[str, ...]
    issuer: str
    rare_key: str = ""
    """The kind of its key, if clients do not support that. Only `read` sets this and the next."""
    is_for_servers: bool = True
    lacks_issuer: bool = False
    """Whether an intermediate certificate seems to be missing. Only `read_certificate` sets it."""

    def covers(self, host: str) -> bool:
        """Whether it is valid for the host; `*.example.com` covers all names one level below."""
        above = "*." + host.partition(".")[2]
        return any(name.lower() in {host, above} for name in self.names)


class Trust(NamedTuple):
    """The host names for which browsers may trust a certificate, and its end."""

    names: tuple[str, ...]
    until: Millis


NO_TRUST: Final = Trust((), Millis(0))
_UNKNOWN_ISSUERS: Final = (AUTHORITY_NAME, "(STAGING)")
"""Issuers that no browser trusts: the cluster's own authority, and Let's Encrypt's staging ones."""


def read(pem: bytes) -> Chain:
    """Parse a chain with its key. Raises InvalidInput if there is no key or it does not match."""
    certificates = _certificates(pem)
    key = _key(pem).public_key()
    first = certificates[0]
    if _public_in(first) != _public(key):
        others = any(_public_in(each) == _public(key) for each in certificates[1:])
        what = " that comes first" if others else ""
        raise InvalidInput(f"its key does not match the certificate{what}", remedy=REMEDY)
    if _JOINED.search(pem):  # as `cat` joins files that end without a line break
        remedy = "Put a line break between them: `(cat fullchain.pem; echo; cat privkey.pem)`."
        raise InvalidInput(
            "it has a `-----BEGIN` that is not at the start of a line", remedy=remedy
        )
    found = replace(_chain(first), rare_key=fields.rare_key(key))
    return replace(found, is_for_servers=fields.is_for_servers(first))


def read_certificate(pem: bytes) -> Chain:
    """Parse a chain without its key. Raises InvalidInput."""
    certificates = _certificates(pem)
    return replace(_chain(certificates[0]), lacks_issuer=fields.lacks_issuer(certificates))


def trust(pem: bytes) -> Trust:
    """The host names for which browsers may trust a chain, and its end."""
    try:
        first = _certificates(pem)[0]
        found = _chain(first)
    except InvalidInput:
        return NO_TRUST
    is_unknown = fields.is_self_issued(first) or any(x in found.issuer for x in _UNKNOWN_ISSUERS)
    names = tuple(name.lower() for name in found.names)
    return NO_TRUST if is_unknown else Trust(names, found.span.not_after)


def is_elliptic(pem: bytes) -> bool:
    """Whether the first certificate of a chain has an ECDSA key."""
    try:
        return isinstance(_certificates(pem)[0].public_key(), ec.EllipticCurvePublicKey)
    except InvalidInput, ValueError, UnsupportedAlgorithm:
        return False


def has_skipped_certificate(pem: bytes) -> bool:
    """Whether the proxy would overlook a certificate because of a byte order mark before it."""
    pairs = pairwise([b"-----END", *pem.split(b"\n")])
    marked = ((last, line) for last, line in pairs if _MARKED in line)
    return any(line.index(_MARKED) or not last.startswith(b"-----END") for last, line in marked)


def has_explicit_curve(pem: bytes) -> bool:
    """Whether the first certificate spells out its curve, which RFC 5480 forbids, and is not
    self-signed: OpenSSL accepts only those. Raises InvalidInput."""
    first = _certificates(pem)[0]
    return not fields.is_self_issued(first) and _EXPLICIT_CURVE in first.tbs_certificate_bytes


def has_weak_signature(pem: bytes) -> bool:
    """Whether a certificate of the chain is signed with SHA-1 or MD5. Raises InvalidInput."""
    return any(map(fields.has_weak_signature, _certificates(pem)))


def certificates_of(pem: bytes) -> bytes:
    """All certificates without the key, as PEM. Raises InvalidInput."""
    return b"".join(each.public_bytes(Encoding.PEM) for each in _certificates(pem))


def new_key() -> bytes:
    """A new private key, as PEM."""
    return _key_pem(ec.generate_private_key(ec.SECP256R1()))


def request_for(host: str, key: bytes) -> bytes:
    """A request (CSR, DER) to sign a certificate of the host with that key."""
    return (
        x509.CertificateSigningRequestBuilder()
        .subject_name(_name(host))
        .add_extension(_alternative(host), critical=False)
        .sign(_own_key(key), hashes.SHA256())
        .public_bytes(Encoding.DER)
    )


def renewal_id(pem: bytes) -> str:
    """The ID for asking a directory when to renew a certificate (RFC 9773, 4.1); empty: the
    certificate does not identify the key of its issuer. Raises InvalidInput."""
    first = _certificates(pem)[0]
    try:
        found = first.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    except x509.ExtensionNotFound:
        return ""
    serial = first.serial_number
    number = serial.to_bytes(serial.bit_length() // 8 + 1, "big")  # as in DER: never negative
    key = found.value.key_identifier
    return f"{base64url(key)}.{base64url(number)}" if key else ""


# --- the cluster's own authority ---------------------------------------------------------------
def new_authority(now: Millis, renews: bytes = b"") -> tuple[bytes, Span]:
    """Create an authority: its certificate and key as PEM, and its validity from *now* on. If it
    *renews* one, key and start stay, so that machines that trust that one need no change."""
    key = _own_key(renews) if renews else ec.generate_private_key(ec.SECP256R1())
    since = read_certificate(renews).span.not_before if renews else now
    name = _name(AUTHORITY_NAME)
    span = _span(now, AUTHORITY_DAYS)
    certificate = (
        _builder(name, name, key.public_key(), span, since)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(fields.key_usage(sign_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return _pem(certificate) + _key_pem(key), span


def issue(authority: bytes, host: str, now: Millis, since: int = 0) -> tuple[bytes, Span]:
    """Create a certificate of the host with a new key, signed by the authority, and its validity
    from *now* on, which ends no later than that of the authority. Clients also accept it *since*
    the start of the previous one, because *now* may be from a clock that is years ahead."""
    signer, signer_key = _certificates(authority)[0], _own_key(authority)
    key = ec.generate_private_key(ec.SECP256R1())
    span = _span(now, OWN_DAYS)
    span = Span(
        not_before=span.not_before,
        not_after=min(span.not_after, _chain(signer).span.not_after),
    )
    certificate = (
        _builder(_name(host), signer.subject, key.public_key(), span, since or now)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(fields.key_usage(sign_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        # RFC 5280, 4.2.1.6: it is critical if the subject is empty.
        .add_extension(_alternative(host), critical=not _name(host))
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(signer_key.public_key()),
            critical=False,
        )
        .sign(signer_key, hashes.SHA256())
    )
    return _pem(certificate) + _key_pem(key), span


# --- signatures of an account (RFC 7515, ES256) ------------------------------------------------
def public_jwk(key: bytes) -> dict[str, str]:
    """The public half of a key, its members in the order of RFC 7638."""
    numbers = _own_key(key).public_key().public_numbers()
    return {
        "crv": "P-256",
        "kty": "EC",
        "x": base64url(numbers.x.to_bytes(32, "big")),
        "y": base64url(numbers.y.to_bytes(32, "big")),
    }


def thumbprint(key: bytes) -> str:
    """The thumbprint of a key (RFC 7638)."""
    canonical = json.dumps(public_jwk(key), separators=(",", ":"), sort_keys=True)
    return base64url(hashlib.sha256(canonical.encode()).digest())


def sign(key: bytes, data: bytes) -> bytes:
    """Sign *data* by ES256."""
    r, s = decode_dss_signature(_own_key(key).sign(data, ec.ECDSA(hashes.SHA256())))
    return r.to_bytes(32, "big") + s.to_bytes(32, "big")


def base64url(data: bytes) -> str:
    """Base64url without padding, as JOSE requires."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode("ascii")


# --- the library's objects ---------------------------------------------------------------------
def _certificates(pem: bytes) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError, x509.InvalidVersion:
        raise InvalidInput("it contains no valid certificate", remedy=REMEDY) from None


def _key(pem: bytes) -> PrivateKeyTypes:
    found = _KEY_BLOCK.search(pem)
    if found is None:
        raise InvalidInput("it contains no private key", remedy=REMEDY)
    try:
        # Only the public part of an RSA key is used here.
        key = load_pem_private_key(found.group(0), None, unsafe_skip_rsa_key_validation=True)
        return key if fields.has_fitting_numbers(key) else load_pem_private_key(found[0], None)
    except TypeError:
        why = "its private key is encrypted with a password"
        raise InvalidInput(why, remedy="Decrypt it: `openssl pkey -in key.pem`.") from None
    except ValueError, UnsupportedAlgorithm:
        raise InvalidInput("its private key is damaged", remedy=REMEDY) from None


def _own_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    key = _key(pem)
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise InvalidInput("it is not a key that Orb created")
    return key


def _public_in(certificate: x509.Certificate) -> bytes:
    try:
        return _public(certificate.public_key())
    except ValueError, UnsupportedAlgorithm:
        why = "the public key of a certificate is damaged or of an unknown kind"
        raise InvalidInput(why, remedy=REMEDY) from None


def _public(key: object) -> bytes:
    return key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)  # type: ignore[attr-defined,no-any-return]  # each kind of public key has it


def _chain(certificate: x509.Certificate) -> Chain:
    span = Span(
        not_before=_millis(certificate.not_valid_before_utc),
        not_after=_millis(certificate.not_valid_after_utc),
    )
    try:
        names, issuer = fields.host_names(certificate), certificate.issuer.rfc4514_string()
    except ValueError, TypeError:  # TypeError: a bit string in a name
        why = "the names or extensions of its certificate cannot be read: their encoding is invalid"
        raise InvalidInput(why, remedy="Get a new certificate.") from None
    return Chain(span=span, names=names, issuer=issuer)


def _alternative(host: str) -> x509.SubjectAlternativeName:
    try:
        return x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(host))])
    except ValueError:
        return x509.SubjectAlternativeName([x509.DNSName(host)])


def _name(common_name: str) -> x509.Name:
    if len(common_name) > NAME_CHARACTERS_MAX:
        return x509.Name([])
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePublicKey,
    span: Span,
    since: int,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(_date(Millis(min(since, span.not_before - BACKDATED_MS))))
        .not_valid_after(_date(span.not_after))
    )


def _span(now: Millis, days: int) -> Span:
    """In whole seconds: certificates know no smaller times."""
    start = now - SLACK_MS - now % 1_000
    return Span(not_before=Millis(start), not_after=Millis(now - now % 1_000 + days * DAY_MS))


def _date(at: Millis) -> dt.datetime:
    return dt.datetime.fromtimestamp(at // 1_000, dt.UTC)


def _millis(at: dt.datetime) -> Millis:
    return Millis(int(at.timestamp()) * 1_000)


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(Encoding.PEM)


def _key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
