"""`secret set` stores a certificate that is not valid now, with a warning."""

import pytest

from orb import pem
from tests.api.test_certificates import PAIR, SPAN
from tests.cli.conftest import Orbctl


@pytest.mark.parametrize(
    ("content", "late_ms", "warns"),
    [
        (PAIR, 1, True),
        (PAIR, -1, False),
        (pem.certificates_of(PAIR), 1, False),
        (PAIR.replace(b"MI", b"AA"), 1, False),
    ],
    ids=["expired", "valid", "no key", "damaged"],
)
def test_only_an_expired_certificate_with_a_key_causes_a_warning(
    orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch, content: bytes, late_ms: int, *, warns: bool
) -> None:
    monkeypatch.setattr("cli.formatting.now", lambda: SPAN.not_after + late_ms)
    result = orbctl("secret", "set", "cert", given=content.decode())
    assert (result.exit_code, "expired on" in result.stderr) == (0, warns)


@pytest.mark.parametrize(("early_ms", "warns"), [(1, True), (0, False)])
def test_a_certificate_that_is_not_valid_yet_causes_a_warning(
    orbctl: Orbctl, monkeypatch: pytest.MonkeyPatch, early_ms: int, *, warns: bool
) -> None:
    start = pem.read_certificate(PAIR).span.not_before
    monkeypatch.setattr("cli.formatting.now", lambda: start - early_ms)
    result = orbctl("secret", "set", "cert", given=PAIR.decode())
    assert (result.exit_code, "is not valid before" in result.stderr) == (0, warns)
