"""Certificates in secrets that the proxy can load, but clients reject."""

import asyncio
import subprocess

import pytest

from controlplane.api.checks import check_stored
from controlplane.state.commands import ApplyApp, SetSecret
from controlplane.state.tables import State
from orb import pem
from orb.certificates import DAY_MS
from orb.contents import SecretSpec, digest_of
from orb.errors import InvalidInput
from orb.traffic import Ingress
from tests.api.test_certificates import HOST, PAIR, a_state, applied, do, shop, told
from tests.factories import NOW

CURVE = "ec -pkeyopt ec_paramgen_curve:"
REJECTED = f"{HOST} uses a certificate that most clients reject: "


def made(options: str) -> bytes:
    command = f"openssl req -x509 -days 90 -nodes -subj /CN={HOST} -keyout - -newkey {options}"
    return subprocess.run(command.split(), capture_output=True, check=True).stdout


def problems(content: bytes, days_after_start: int = 1) -> list[str]:
    secret = SecretSpec(name="cert", digest=digest_of(content))
    state = a_state(shop(Ingress(host=HOST, tls="cert"), secrets=(secret,)), content)
    return told(state, (pem.read(content).span.not_before - NOW) // DAY_MS + days_after_start)


@pytest.mark.parametrize("key", [f"{CURVE}P-224", f"{CURVE}secp256k1", "ed448"])
def test_a_rare_key_is_refused_and_reported_if_it_is_in_use(key: str) -> None:
    with pytest.raises(InvalidInput, match="clients do not support its"):
        applied(made(key))
    assert problems(made(key))[0].startswith(f"{REJECTED}browsers do not support its")


@pytest.mark.parametrize("key", [f"{CURVE}P-384", f"{CURVE}P-521", "ed25519", "rsa:2048"])
def test_other_keys_are_accepted(key: str) -> None:
    applied(content := made(key))
    assert problems(content) == []


def test_a_certificate_that_is_not_valid_yet_is_reported() -> None:
    assert problems(PAIR, -1)[0].startswith(f"{REJECTED}it is not valid yet")


def test_a_certificate_only_for_clients_is_reported() -> None:
    options = f"{CURVE}P-256 -addext extendedKeyUsage=clientAuth"
    assert problems(made(options)) == [f"{REJECTED}its extended key usage lacks `serverAuth`"]
    assert problems(made(f"{options},serverAuth")) == []


@pytest.mark.filterwarnings("ignore:.*DSA")
def test_a_dsa_key_is_refused(tmp_path) -> None:
    command = ["openssl", "dsaparam", "-out", str(tmp_path / "dsa"), "1024"]
    subprocess.run(command, capture_output=True, check=True)
    with pytest.raises(InvalidInput, match="clients do not support its DSA key"):
        applied(made(f"dsa:{tmp_path}/dsa"))


@pytest.mark.parametrize("is_stored", [False, True])
def test_a_certificate_with_a_rare_key_that_is_in_use_can_be_renewed(*, is_stored: bool) -> None:
    old, new = (made(f"{CURVE}brainpoolP256r1") for _ in range(2))
    secret = SecretSpec(name="cert", external=True)
    spec = shop(Ingress(host=HOST, tls="cert"), secrets=(secret,))
    stored = SetSecret(environment="default", name="cert", content=old)
    state = do(State(), stored, ApplyApp(environment="default", spec=spec))

    def renew(content: bytes) -> None:
        if is_stored:
            asyncio.run(check_stored(state, "default", "cert", content))
        else:
            applied(content, state=state)

    renew(old)
    renew(new)
    with pytest.raises(InvalidInput, match="its secp256k1 key"):
        renew(made(f"{CURVE}secp256k1"))


@pytest.mark.parametrize(("days", "words"), [(85, "that expires on"), (92, "that expired on")])
def test_a_rare_key_does_not_hide_the_end_of_its_certificate(days: int, words: str) -> None:
    assert words in problems(made(f"{CURVE}brainpoolP256r1"), days)[0]
