"""`secret set` stores an expired certificate, with a warning."""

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
