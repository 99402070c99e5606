"""Certificates of host names as PEM: made, signed, read and refused."""

import base64
import itertools
import ssl
import time
import timeit
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPrivateKeyTypes
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from orb import pem
from orb.certificates import AUTHORITY_DAYS, DAY_MS, OWN_DAYS, Span
from orb.errors import InvalidInput
from orb.ids import Millis
from tests.factories import NOW

HOST = "shop.example.com"
AUTHORITY, AUTHORITY_SPAN = pem.new_authority(NOW)


def self_signed(
    key: CertificateIssuerPrivateKeyTypes, algorithm: hashes.HashAlgorithm | None
) -> bytes:
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, HOST)])
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(pem._date(NOW))
        .not_valid_after(pem._date(Millis(NOW + DAY_MS)))
        .sign(key, algorithm)  # type: ignore[arg-type]  # None is for Ed25519
    )
    return certificate.public_bytes(Encoding.PEM)


def test_a_host_certificate_counts_ninety_days_and_is_for_its_host() -> None:
    made, span = pem.issue(AUTHORITY, HOST, NOW)
    chain = pem.read(made)
    earlier = Span(not_before=Millis(span.not_before - pem.BACKDATED_MS), not_after=span.not_after)
    assert chain == pem.Chain(span=earlier, names=(HOST,), issuer=f"CN={pem.AUTHORITY_NAME}")
    assert span == Span(
        not_before=Millis(NOW - pem.SLACK_MS), not_after=Millis(NOW + OWN_DAYS * DAY_MS)
    )
    assert AUTHORITY_SPAN.not_after == NOW + AUTHORITY_DAYS * DAY_MS


def test_a_certificate_never_outlives_its_authority() -> None:
    late = Millis(AUTHORITY_SPAN.not_after - DAY_MS)
    assert pem.issue(AUTHORITY, HOST, late)[1].not_after == AUTHORITY_SPAN.not_after


def test_a_client_that_trusts_the_authority_takes_the_certificate(tmp_path: Path) -> None:
    made, _ = pem.issue(AUTHORITY, HOST, NOW)
    (tmp_path / "both.pem").write_bytes(made)
    (tmp_path / "ca.pem").write_bytes(pem.certificates_of(AUTHORITY))
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(tmp_path / "both.pem")
    ca = x509.load_pem_x509_certificate((tmp_path / "ca.pem").read_bytes())
    x509.load_pem_x509_certificate(made).verify_directly_issued_by(ca)
    assert b"PRIVATE" not in (tmp_path / "ca.pem").read_bytes()


@pytest.mark.parametrize(
    ("names", "host", "covered"),
    [
        ((HOST,), HOST, True),
        (("Shop.Example.com",), HOST, True),
        (("*.example.com",), HOST, True),
        (("*.example.com",), "a.b.example.com", False),
        (("*.example.com",), "example.com", False),
        (("*.example.com",), "*.example.com", True),
        ((HOST,), "*.example.com", False),
        ((), HOST, False),
    ],
)
def test_a_certificate_covers_its_names(names: tuple[str, ...], host: str, covered: bool) -> None:  # noqa: FBT001 - a parameter
    assert pem.Chain(span=Span(), names=names, issuer="").covers(host) is covered


@pytest.mark.parametrize("host", ["*.example.com", "10.0.0.1", "x" * 63 + ".example.com"])
def test_every_host_of_a_rule_can_have_a_certificate(host: str) -> None:
    assert pem.read(pem.issue(AUTHORITY, host, NOW)[0]).names == (host,)
    request = x509.load_der_x509_csr(pem.request_for(host, pem.new_key()))
    assert request.is_signature_valid


def the_keys() -> list[tuple[CertificateIssuerPrivateKeyTypes, hashes.HashAlgorithm | None]]:
    return [
        (rsa.generate_private_key(65537, 2048), hashes.SHA256()),
        (ec.generate_private_key(ec.SECP384R1()), hashes.SHA384()),
        (ed25519.Ed25519PrivateKey.generate(), None),
    ]


@pytest.mark.parametrize("form", [PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL])
def test_keys_of_every_kind_are_read(form: PrivateFormat) -> None:
    for key, algorithm in the_keys():
        if isinstance(key, ed25519.Ed25519PrivateKey) and form is not PrivateFormat.PKCS8:
            continue
        text = key.private_bytes(Encoding.PEM, form, NoEncryption())
        chain = self_signed(key, algorithm)
        assert pem.read(chain + text).names == (HOST,)
        assert pem.read(text + chain).names == (HOST,)


def rsa_certificate(**changed: int) -> tuple[rsa.RSAPrivateKey, bytes]:
    """A key, and its certificate followed by the key with the *changed* amounts added."""
    key = rsa.generate_private_key(65537, 2048)
    own = key.private_numbers()
    numbers = {
        name: getattr(own, name) + changed.get(name, 0)
        for name in ("p", "q", "d", "dmp1", "dmq1", "iqmp")
    }
    written = rsa.RSAPrivateNumbers(**numbers, public_numbers=own.public_numbers).private_key(
        unsafe_skip_rsa_key_validation=True
    )
    text = written.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return key, self_signed(key, hashes.SHA256()) + text


@pytest.mark.parametrize("number", ["d", "dmp1", "dmq1", "iqmp"])
def test_an_rsa_key_with_one_wrong_number_is_refused(number: str) -> None:
    with pytest.raises(InvalidInput, match="its private key is damaged"):
        pem.read(rsa_certificate(**{number: 2})[1])


def test_reading_an_rsa_key_costs_a_fraction_of_testing_its_primes() -> None:
    key, text = rsa_certificate()
    alone = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def cost(work: Callable[[], object]) -> float:
        return min(timeit.repeat(work, timer=time.thread_time, number=1, repeat=3))

    assert cost(lambda: pem.read(text)) < cost(lambda: load_pem_private_key(alone, None)) / 4


def swapped() -> bytes:
    return pem.certificates_of(pem.issue(AUTHORITY, HOST, NOW)[0]) + pem.new_key()


def upside_down() -> bytes:
    made = pem.issue(AUTHORITY, HOST, NOW)[0]
    return pem.certificates_of(AUTHORITY) + made


def joined() -> bytes:
    """As `cat` joins two files of which the first has no last line break."""
    made = pem.issue(AUTHORITY, HOST, NOW)[0]
    return made.replace(b"\n-----BEGIN PRIVATE", b"-----BEGIN PRIVATE")


def test_a_mark_that_editors_write_first_does_not_matter() -> None:
    made = b"\xef\xbb\xbf" + pem.issue(AUTHORITY, HOST, NOW)[0].replace(b"\n", b"\r\n")
    assert pem.read(made).names == (HOST,)


def test_browsers_trust_a_name_in_any_letters(monkeypatch: pytest.MonkeyPatch) -> None:
    made = pem.issue(AUTHORITY, "Shop.Example.com", NOW)[0]
    assert pem.trust(made) == pem.NO_TRUST, "it is by the cluster's own authority"
    monkeypatch.setattr(pem, "_UNKNOWN_ISSUERS", ())
    assert pem.trust(made).names == (HOST,)


def locked() -> bytes:
    made = pem.issue(AUTHORITY, HOST, NOW)[0]
    key = load_pem_private_key(pem._KEY_BLOCK.search(made).group(0), None)  # type: ignore[union-attr]  # it is there
    text = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"x"))
    return pem.certificates_of(made) + text


@pytest.mark.parametrize(
    ("make", "what"),
    [
        (lambda: b"", "it contains no valid certificate"),
        (lambda: b"s3cret", "it contains no valid certificate"),
        (lambda: pem.certificates_of(AUTHORITY), "it contains no private key"),
        (pem.new_key, "it contains no valid certificate"),
        (swapped, "its key does not match the certificate"),
        (upside_down, "its key does not match the certificate that comes first"),
        (joined, "it has a `-----BEGIN` that is not at the start of a line"),
        (locked, "its private key is encrypted with a password"),
        (
            lambda: (
                pem.certificates_of(AUTHORITY)
                + b"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----"
            ),
            "its private key is damaged",
        ),
    ],
)
def test_what_is_no_certificate_with_its_key_is_refused(
    make: Callable[[], bytes], what: str
) -> None:
    with pytest.raises(InvalidInput) as caught:
        pem.read(make())
    assert caught.value.message == what


def test_a_signature_is_one_of_es256() -> None:
    key = pem.new_key()
    raw = pem.sign(key, b"data")
    assert len(raw) == 64
    der = encode_dss_signature(int.from_bytes(raw[:32], "big"), int.from_bytes(raw[32:], "big"))
    pem._own_key(key).public_key().verify(der, b"data", ec.ECDSA(hashes.SHA256()))


def test_a_thumbprint_is_that_of_the_public_key_alone() -> None:
    key = pem.new_key()
    assert pem.thumbprint(key) == pem.thumbprint(key)
    assert len(base64.urlsafe_b64decode(pem.thumbprint(key) + "=")) == 32
    assert list(pem.public_jwk(key)) == ["crv", "kty", "x", "y"]


def in_latin_1(made: bytes, text: str) -> bytes:
    """The chain with a name as a T61String with an umlaut, as older programs write it."""
    return with_name(made, text, 0x14, f"ü{text[1:]}".encode("latin-1"))


def with_name(made: bytes, text: str, tag: int, content: bytes) -> bytes:
    """The chain with a value of another type and the same length in place of a name."""
    der = ssl.PEM_cert_to_DER_cert(pem.certificates_of(made).decode())
    old = bytes([0x0C, len(text)]) + text.encode()
    new = bytes([tag, len(text)]) + content
    changed = ssl.DER_cert_to_PEM_cert(der.replace(old, new)).encode()
    return made.replace(pem.certificates_of(made), changed)


def test_a_subject_in_latin_1_changes_nothing() -> None:
    made, span = pem.issue(pem.issue(AUTHORITY, "ca.example.org", NOW)[0], HOST, NOW)
    old = in_latin_1(made, HOST)
    assert old != made
    assert (pem.read(old), pem.has_explicit_curve(old)) == (pem.read(made), False)
    assert pem.trust(old) == pem.Trust((HOST,), span.not_after)


def test_an_issuer_that_cannot_be_read_is_refused_and_not_trusted() -> None:
    old = in_latin_1(pem.issue(AUTHORITY, HOST, NOW)[0], pem.AUTHORITY_NAME)
    with pytest.raises(InvalidInput) as caught:
        pem.read(old)
    assert caught.value.message == (
        "the names or extensions of its certificate cannot be read: their encoding is invalid"
    )
    assert pem.trust(old) == pem.NO_TRUST


@pytest.mark.filterwarnings("ignore")  # the library warns of some odd fields, and reads them
def test_any_damaged_byte_of_a_certificate_is_read_or_refused() -> None:
    made = pem.issue(AUTHORITY, HOST, NOW)[0]
    key = made[made.index(b"-----BEGIN PRIVATE") :]
    der = x509.load_pem_x509_certificates(made)[0].public_bytes(Encoding.DER)
    refused = 0
    for place, mask in itertools.product(range(len(der)), (0x01, 0x80)):
        damaged = der[:place] + bytes([der[place] ^ mask]) + der[place + 1 :]
        text = ssl.DER_cert_to_PEM_cert(damaged).encode() + key
        pem.trust(text)
        pem.is_elliptic(text)
        try:
            pem.read(text)
            pem.has_explicit_curve(text)
        except InvalidInput:
            refused += 1
    assert refused > len(der) / 2


def test_a_subject_with_a_bit_string_changes_nothing() -> None:
    made, span = pem.issue(pem.issue(AUTHORITY, "ca.example.org", NOW)[0], HOST, NOW)
    odd = with_name(made, HOST, 0x03, b"\0" + HOST[1:].encode())
    assert (pem.read(odd), pem.has_explicit_curve(odd)) == (pem.read(made), False)
    assert pem.trust(odd) == pem.Trust((HOST,), span.not_after)


def test_an_issuer_with_a_bit_string_is_refused_and_not_trusted() -> None:
    name = pem.AUTHORITY_NAME
    odd = with_name(pem.issue(AUTHORITY, HOST, NOW)[0], name, 0x03, b"\0" + name[1:].encode())
    with pytest.raises(InvalidInput, match="cannot be read"):
        pem.read(odd)
    assert pem.trust(odd) == pem.NO_TRUST
