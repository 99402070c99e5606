"""A mail server must see who its clients are."""

from pathlib import Path

import pytest

from tests.manifest.loading import warnings_of

RELAY = (
    "compose.yaml:2:28: warning: clients of the mail port 25 seem to come from a private address "
    "of the cluster: if mail trusts such addresses, anyone can send mail through it\n"
    "  Give the port `mode: host`, or `app_protocol: proxy` if the program reads the PROXY "
    "protocol."
)


@pytest.mark.parametrize(
    ("port", "expected"),
    [
        ("'25:25'", [RELAY]),
        ("'192.0.2.7:25:2525'", [RELAY]),
        ("'587:587'", [RELAY.replace("port 25", "port 587")]),
        ("'25:25', '465:465'", [RELAY]),
        ("'127.0.0.1:25:25'", []),
        ("'[::1]:25:25'", []),
        ("'25:25/udp'", []),
        ("'1025:1025'", []),
        ("{target: 25, published: 25, mode: host}", []),
        ("{target: 25, published: 25, app_protocol: proxy}", []),
    ],
)
def test_a_mail_port_that_hides_its_clients_gets_a_warning(
    tmp_path: Path, port: str, expected: list[str]
) -> None:
    text = f"services:\n  mail: {{image: i, ports: [{port}]}}\n"

    assert warnings_of(tmp_path, text) == expected
