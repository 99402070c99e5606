"""Changes warn of a secret with `cert.pem` in place of `fullchain.pem`."""

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.x509.oid import AuthorityInformationAccessOID as Access

from orb import pem
from tests.api.test_certificate_names import BETA, OTHER, stored, warnings
from tests.api.test_certificates import AUTHORITY
from tests.api.test_majorities import Server
from tests.factories import NOW
from tests.reconcilers.test_joiners import Real

INTERMEDIATE = pem.issue(AUTHORITY, "ca.example.org", NOW)[0]
WORDS = (
    "the secret cert lacks the certificate of its issuer: clients such as curl reject a chain "
    "without its intermediate certificate. Use `cat fullchain.pem privkey.pem`"
)


def a_secret(*chain, access=Access.CA_ISSUERS):
    """A certificate that INTERMEDIATE has signed, the certificates of *chain*, and the key."""
    key, issuer = pem.new_key(), x509.load_pem_x509_certificate(INTERMEDIATE)
    link = x509.AccessDescription(access, x509.UniformResourceIdentifier("http://ca.example.org"))
    certificate = (
        x509.CertificateBuilder()
        .subject_name(x509.Name.from_rfc4514_string(f"CN={OTHER}"))
        .issuer_name(issuer.subject)
        .public_key(load_pem_private_key(key, None).public_key())
        .serial_number(1)
        .not_valid_before(issuer.not_valid_before_utc)
        .not_valid_after(issuer.not_valid_after_utc)
        .add_extension(x509.AuthorityInformationAccess([link]), critical=False)
        .sign(load_pem_private_key(INTERMEDIATE, None), hashes.SHA256())
    )
    return b"".join([certificate.public_bytes(Encoding.PEM), *map(pem.certificates_of, chain), key])


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        pytest.param(a_secret(), [f"warning: {WORDS}"], id="alone"),
        pytest.param(a_secret(AUTHORITY), [f"warning: {WORDS}"], id="only the root"),
        pytest.param(a_secret(INTERMEDIATE), [], id="complete"),
        pytest.param(a_secret(AUTHORITY, INTERMEDIATE), [], id="another order"),
        pytest.param(a_secret(access=Access.OCSP), [], id="no link to its issuer"),
    ],
)
async def test_plan_and_apply_warn(content, expected):
    assert await warnings(Server(Real(nodes=1)), "beta", BETA, content) == [expected] * 2


async def test_a_stored_secret_gets_the_warning_once_a_host_uses_it():
    server = Server(Real(nodes=1))
    assert await stored(server, a_secret()) == []
    assert await warnings(server, "beta", BETA, None) == [[f"warning: {WORDS}"]] * 2
    assert await stored(server, a_secret()) == [f"warning: beta: {WORDS}"]
