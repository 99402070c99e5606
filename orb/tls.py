"""The cluster's certificates: its CA, identities, and TLS contexts.

An identity is the common name of a certificate: `server:s1`, `node:n1`, `user:admin`.
"""

import datetime as dt
import hashlib
import ipaddress
import re
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple, cast

lazy from cryptography import x509
lazy from cryptography.hazmat.primitives import hashes
lazy from cryptography.hazmat.primitives.asymmetric import ec
lazy from cryptography.hazmat.primitives.serialization import Encoding
lazy from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from orb.certificate_fields import creation_name, key_usage, named_creation
from orb.certificate_files import (
    certificate_pem,
    key_pem,
    read_ca_key,
    read_certificate,
    write_together,
)
from orb.config_kinds import COMMON_NAME_MAX
from orb.errors import InvalidInput, NotFound
from orb.file_permissions import how_to_read, keep_key_private, reachable
from orb.ids import Millis

SERVER_DNS_NAME: Final = "server.orb"
"""In every server's certificate, so that clients can use any address of a server."""
TO_SERVERS: Final = (
    ("grpc.ssl_target_name_override", SERVER_DNS_NAME),
    ("grpc.enable_http_proxy", 0),  # `http_proxy` is for the web: a proxy does not reach servers
)
"""Options of all gRPC channels to servers of the cluster."""
CA_DAYS: Final = 3_650
_CA_PREFIX: Final = "orb-ca:"
LEAF_DAYS: Final = 825
CLOCK_SLACK_MINUTES: Final = 10
"""Certificates are valid from this long before their creation, because clocks of machines
differ."""
VALID_WITH_CA: Final = frozenset({"server", "node"})
"""Certificates of these kinds are valid from the start of their CA, so that a machine whose clock
is behind accepts renewed ones. Not those of people: a refusal stops no service there, and one from
a clock that is ahead would work in spite of `orbctl forget`."""

CLUSTER_MARK_DIGITS: Final = 12
"""Long enough that two clusters on one machine never have the same mark."""
_MARK_KEPT: Final = re.compile(rb"mark-([0-9a-f]{12})\.ca\.orb")
"""A DNS name in a renewed CA certificate, which contains the mark of the first one."""

HAS_EXPIRED: Final = 10
_DATES: Final = {  # by OpenSSL's codes X509_V_ERR_CERT_NOT_YET_VALID and …_HAS_EXPIRED
    9: ("its certificate is not valid yet", "check the clocks of both machines"),
    HAS_EXPIRED: (
        "its certificate has expired",
        "renew it with `orbctl init --renew`, or check the clock",
    ),
}

_Subject = tuple[tuple[tuple[str, str], ...], ...]


class Identity(NamedTuple):
    """The owner of a certificate. *kind* is server, node or user."""

    kind: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind}:{self.name}"


def parse_identity(common_name: str) -> Identity:
    """Read a common name. Raises InvalidInput."""
    kind, colon, name = common_name.partition(":")
    if kind not in {"server", "node", "user"} or not colon or not name:
        raise InvalidInput(
            f"the certificate's common name {common_name!r} is not an identity of Orb"
        )
    return Identity(kind, name)


@dataclass(frozen=True, slots=True)
class Credentials:
    """The paths of a party's three PEM files."""

    ca: Path
    certificate: Path
    key: Path

    @classmethod
    def in_directory(cls, directory: Path) -> Credentials:
        """`ca.pem`, `cert.pem` and `key.pem` in *directory*."""
        return cls(directory / "ca.pem", directory / "cert.pem", directory / "key.pem")

    def check(self) -> None:
        """Raise NotFound or InvalidInput, naming the file, if one is missing or unreadable.

        Other users lose access to the key.
        """
        for path in (self.ca, self.certificate, self.key):
            try:
                path.open("rb").close()
            except FileNotFoundError, NotADirectoryError:
                raise NotFound(
                    f"the certificate file {path} does not exist",
                    remedy=(
                        "create the cluster's certificates with `orbctl init`, or set the "
                        "right folder"
                    ),
                ) from None
            except OSError as error:
                raise InvalidInput(
                    f"cannot read the certificate file {path}: {error.strerror}",
                    remedy=how_to_read(path.parent),
                ) from None
        keep_key_private(self.key)


def cluster_mark(ca: Path) -> str:
    """An identifier for a cluster's objects on a machine: the start of the SHA-256 of its first CA
    certificate. Renewed certificates contain it. Raises InvalidInput."""
    try:
        return _mark(ssl.PEM_cert_to_DER_cert(ca.read_text(encoding="ascii")))
    except ValueError:  # TLS also accepts a byte order mark, and text around the certificate
        return _mark(read_certificate(ca).public_bytes(Encoding.DER))


def _mark(der: bytes) -> str:
    kept = _MARK_KEPT.search(der)
    return kept[1].decode() if kept else hashlib.sha256(der).hexdigest()[:CLUSTER_MARK_DIGITS]


def validity(certificate: Path) -> tuple[dt.datetime, dt.datetime]:
    """The validity period of a certificate, in UTC. Raises InvalidInput."""
    read = read_certificate(certificate)
    return read.not_valid_before_utc, read.not_valid_after_utc


def end_of(pem: bytes) -> Millis:
    """The end of a certificate. Raises ValueError."""
    end = x509.load_pem_x509_certificate(pem).not_valid_after_utc
    return Millis(round(end.timestamp() * 1000))


def created_at(pem: bytes) -> Millis:
    """When a certificate of the cluster was created, in whole seconds. Raises ValueError."""
    read = x509.load_pem_x509_certificate(pem)
    after_slack = round(read.not_valid_before_utc.timestamp() + CLOCK_SLACK_MINUTES * 60)
    return Millis((named_creation(read) or after_slack) * 1000)


def out_of_date(error: ssl.SSLCertVerificationError) -> tuple[str, str] | None:
    """The problem with the dates of the peer's certificate, and the remedy. None: *error* has
    another cause."""
    return _DATES.get(error.verify_code)


def end_of_peer(connection: ssl.SSLObject) -> Millis | None:
    """The end of the peer's certificate."""
    found = (connection.getpeercert() or {}).get("notAfter")
    return Millis(int(ssl.cert_time_to_seconds(found)) * 1000) if isinstance(found, str) else None


def addresses_of(certificate: Path, identity: Identity) -> list[str]:
    """The addresses in a certificate, without the names that all have. Raises InvalidInput."""
    read = read_certificate(certificate)
    names = read.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    usual = {name.value for name in _names(identity, ()) if isinstance(name, x509.DNSName)}
    found = [name for name in names.get_values_for_type(x509.DNSName) if name not in usual]
    return [*found, *map(str, names.get_values_for_type(x509.IPAddress))]


class Authority:
    """The cluster's CA: signs certificates for servers, nodes and users."""

    def __init__(self, certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> None:
        self._certificate = certificate
        self._key = key

    @classmethod
    def create(cls, cluster: str, days: int = CA_DAYS) -> Authority:
        """A new CA with a key of its own, valid for *days*."""
        key = ec.generate_private_key(ec.SECP256R1())
        unsigned = _ca_builder(_name(f"{_CA_PREFIX}{cluster}"), key.public_key(), days)
        return cls(unsigned.sign(key, hashes.SHA256()), key)

    @property
    def cluster(self) -> str:
        """The name of the cluster that it was made for."""
        names = (str(part.value) for part in self._certificate.subject)
        return ", ".join(names).removeprefix(_CA_PREFIX)

    @property
    def ends_too_soon(self) -> bool:
        """Whether it expires before the usual end of a certificate that it would sign now."""
        return self._days_left < LEAF_DAYS

    @property
    def _days_left(self) -> float:
        return (self._certificate.not_valid_after_utc - _now()) / dt.timedelta(days=1)

    def renewed(self) -> Authority:
        """The same CA with a new certificate. Name, key and mark stay, so machines with the old and
        the new certificate trust each other until the old one expires."""
        mark = _mark(self._certificate.public_bytes(Encoding.DER))
        names = x509.SubjectAlternativeName([x509.DNSName(f"mark-{mark}.ca.orb")])
        since = self._certificate.not_valid_before_utc
        unsigned = _ca_builder(self._certificate.subject, self._key.public_key(), CA_DAYS, since)
        certificate = unsigned.add_extension(names, critical=False).sign(self._key, hashes.SHA256())
        return Authority(certificate, self._key)

    @classmethod
    def load(cls, directory: Path) -> Authority:
        """The CA kept in *directory*. Raises NotFound, or InvalidInput for damaged files."""
        certificate, key = directory / "ca.pem", directory / "ca-key.pem"
        if not reachable(certificate).is_file() or not reachable(key).is_file():
            raise NotFound(f"there is no CA in {directory}", remedy="create one with `orbctl init`")
        authority = cls(read_certificate(certificate), read_ca_key(key))
        if authority._certificate.public_key() != authority._key.public_key():
            raise InvalidInput(
                f"{key} does not belong to {certificate}",
                remedy="restore both files from the same cluster",
            )
        return authority

    def save(self, directory: Path) -> None:
        """Keep the CA in *directory*, its key readable by the owner only."""
        write_together(
            (directory / "ca.pem", certificate_pem(self._certificate), 0o644),
            (directory / "ca-key.pem", key_pem(self._key), 0o600),
        )

    def save_renewed(self, directory: Path) -> None:
        """Replace only the certificate: the key may be a link to a safer place."""
        write_together((directory / "ca.pem", certificate_pem(self._certificate), 0o644))

    def issue(
        self, identity: Identity, directory: Path, addresses: Sequence[str] = ()
    ) -> Credentials:
        """Make a key and certificate for *identity* in *directory*, valid for *addresses* too."""
        key = ec.generate_private_key(ec.SECP256R1())
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH]
        if identity.kind == "server":
            usages.append(ExtendedKeyUsageOID.SERVER_AUTH)
        # It ends with its `ca.pem`: servers see only this certificate, and warn of its end.
        days = min(LEAF_DAYS, self._days_left) if self._days_left > 0 else LEAF_DAYS
        since = self._certificate.not_valid_before_utc if identity.kind in VALID_WITH_CA else None
        names = [*_names(identity, addresses), *([creation_name(_now())] if since else [])]
        certificate = (
            _builder(_name(str(identity)), self._certificate.subject, key.public_key(), days, since)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(key_usage(sign_certificates=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()),
                critical=False,
            )
            .sign(self._key, hashes.SHA256())
        )
        credentials = Credentials.in_directory(directory)
        write_together(
            (credentials.ca, certificate_pem(self._certificate), 0o644),
            (credentials.certificate, certificate_pem(certificate), 0o644),
            (credentials.key, key_pem(key), 0o600),
        )
        return credentials


def peer_contexts(credentials: Credentials) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """The TLS contexts of connections between servers, for listening and for connecting: TLS 1.3
    with certificates on both sides. Raises NotFound, or InvalidInput for files that cannot be used.

    The caller must check the name in the certificate with `common_name`.
    """
    credentials.check()
    contexts = []
    for protocol in (ssl.PROTOCOL_TLS_SERVER, ssl.PROTOCOL_TLS_CLIENT):
        context = ssl.SSLContext(protocol)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        context.verify_mode = ssl.CERT_REQUIRED
        try:
            context.load_verify_locations(credentials.ca)
            context.load_cert_chain(credentials.certificate, credentials.key, password="")
        except ssl.SSLError as error:
            files = f"{credentials.ca}, {credentials.certificate.name} and {credentials.key.name}"
            raise InvalidInput(
                f"{files} cannot be used: {error.reason or error}",
                remedy="restore them from a copy, or create new ones with `orbctl init --renew`",
            ) from None
        contexts.append(context)
    return contexts[0], contexts[1]


def common_name(connection: ssl.SSLObject | ssl.SSLSocket) -> str:
    """The common name of the peer's verified certificate; empty if it has none."""
    subject = cast("_Subject", (connection.getpeercert() or {}).get("subject", ()))
    return next((value for group in subject for key, value in group if key == "commonName"), "")


def check_length(common_name: str) -> None:
    """Raise InvalidInput if no certificate can have this name."""
    if len(common_name) > COMMON_NAME_MAX:
        kind, _, name = common_name.partition(":")
        raise InvalidInput(
            f"the name {name!r} is too long for a certificate",
            remedy=f"use at most {COMMON_NAME_MAX - len(kind) - 1} characters",
        )


def _name(common_name: str) -> x509.Name:
    check_length(common_name)
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _names(identity: Identity, addresses: Sequence[str]) -> list[x509.GeneralName]:
    dns = [f"{identity.name}.{identity.kind}.orb"]
    if identity.kind == "server":
        dns += [SERVER_DNS_NAME, "localhost"]
    names: list[x509.GeneralName] = []
    for address in addresses:
        try:
            names.append(x509.IPAddress(ipaddress.ip_address(address)))
        except ValueError:
            dns.append(address)
    return [*(x509.DNSName(name) for name in dict.fromkeys(dns)), *names]


def _now() -> dt.datetime:
    return dt.datetime.now(dt.UTC)  # noqa: TID251 - certificates are dated by the wall clock


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePublicKey,
    days: float,
    since: dt.datetime | None = None,
) -> x509.CertificateBuilder:
    now = _now()
    start = now - dt.timedelta(minutes=CLOCK_SLACK_MINUTES)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(min(start, since or start))
        .not_valid_after(now + dt.timedelta(days=days))
    )


def _ca_builder(
    name: x509.Name, key: ec.EllipticCurvePublicKey, days: int, since: dt.datetime | None = None
) -> x509.CertificateBuilder:
    return (
        _builder(name, name, key, days, since)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(key_usage(sign_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )
