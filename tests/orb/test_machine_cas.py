"""A client trusts the CAs of the machine, whichever list its Python has."""

import pytest

from orb import machine_cas
from orb.tls import Authority, Identity


@pytest.mark.parametrize(
    ("named_by", "trusted"), [("", ["company"]), ("option", ["own"]), ("SSL_CERT_FILE", ["own"])]
)
def test_the_cas_of_the_machine_count_unless_others_are_named(
    tmp_path, monkeypatch, named_by, trusted
):
    company, own = (
        Authority.create(f"orb-test-{name}").issue(Identity("user", "ann"), tmp_path / name).ca
        for name in ("company", "own")
    )
    monkeypatch.setattr(machine_cas, "BUNDLES", (str(tmp_path / "missing"), str(company)))
    for variable in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.delenv(variable, raising=False)
    if named_by.isupper():
        monkeypatch.setenv(named_by, str(own))

    found = str(machine_cas.client_context(own if named_by == "option" else None).get_ca_certs())

    assert [name for name in ("company", "own") if f"orb-test-{name}" in found] == trusted
