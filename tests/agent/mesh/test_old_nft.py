"""An `nft` that does not understand the table."""

from dataclasses import dataclass

import pytest

from agent.mesh.commands import MeshFailure
from agent.mesh.firewall import Firewall
from agent.runtime import firewall
from tests.agent.mesh.builders import a_plan


@dataclass
class Rejecting:
    """An `nft` that accepts no table."""

    version: str

    def has(self, program: str) -> bool:
        return program == "nft"

    async def run(self, *words: str, text: str = "") -> str:
        if text:
            raise MeshFailure("syntax error")
        assert words == ("nft", "-v")
        return f"nftables {self.version} (E.D.S.)\n"


@pytest.mark.parametrize(
    ("version", "why"),
    [
        ("v0.9.8", "`nft` 0.9.8 rejects the rules: install nftables 1.0.6 or newer"),
        ("v1.0.6", "syntax error"),
        ("v1.0.10", "syntax error"),
        ("unknown", "syntax error"),
    ],
)
async def test_its_version_is_named_if_that_is_too_old(version: str, why: str) -> None:
    with pytest.raises(MeshFailure) as raised:
        await Firewall(Rejecting(version), firewall.Firewall()).put(a_plan(1))
    assert str(raised.value) == why
