"""The resolvers that a node asks for names that are not services."""

from pathlib import Path

import pytest

from agent.network.dns_server import Resolvers
from orb.clock import SystemClock

OWN = "10.210.0.1"


@pytest.mark.parametrize(
    ("text", "asked"),
    [
        (None, ("127.0.0.1",)),
        ("search corp\n# nameserver 192.0.2.53\n", ("127.0.0.1",)),
        (f"nameserver {OWN}\nnameserver 192.0.2.53\n", ("192.0.2.53",)),
        (f"nameserver {OWN}\n", ()),
    ],
)
def test_a_machine_that_names_no_resolver_is_its_own(
    tmp_path: Path, text: str | None, asked: tuple[str, ...]
) -> None:
    path = tmp_path / "resolv.conf"
    if text is not None:
        path.write_text(text)

    assert Resolvers(path, OWN, SystemClock()).addresses() == asked
