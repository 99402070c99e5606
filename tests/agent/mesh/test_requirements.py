"""The kernel settings that the container network needs."""

import asyncio
import sys
from pathlib import Path

import pytest

from agent.mesh.requirements import have_settings
from tests.agent.mesh.lab import ROOT, machines, needs_root


class Kernel:
    """A kernel that has the settings for bridges once their module is loaded."""

    def __init__(self, system: Path) -> None:
        self.system = system

    def has(self, program: str) -> bool:
        return program == "modprobe"

    async def run(self, *words: str, text: str = "") -> str:
        assert (words, text) == (("modprobe", "br_netfilter"), "")
        (self.system / "net/bridge").mkdir()
        (self.system / "net/bridge/bridge-nf-call-iptables").write_text("1\n")
        return ""


def test_bridges_of_others_stay_as_they_are(tmp_path: Path) -> None:
    (tmp_path / "net/ipv4").mkdir(parents=True)
    forwarding = tmp_path / "net/ipv4/ip_forward"
    forwarding.write_text("0\n")
    of_all = tmp_path / "net/bridge/bridge-nf-call-iptables"
    asyncio.run(have_settings(Kernel(tmp_path), tmp_path))
    assert (forwarding.read_text(), of_all.read_text()) == ("1", "0")

    of_all.write_text("1\n")  # as somebody else wants it
    asyncio.run(have_settings(Kernel(tmp_path), tmp_path))
    assert of_all.read_text() == "1\n"


@pytest.mark.slow
def test_the_kernel_says_which_tables_it_has(tmp_path: Path) -> None:
    needs_root()
    code = "from agent.mesh.watch import has_table; print(*map(has_table, ('orb_a', 'orb_bc')))"
    words = ("env", f"PYTHONPATH={ROOT}", sys.executable, "-c", code)
    with machines(1, tmp_path) as [machine]:
        machine.run("nft", "add", "table", "ip", "orb_a")
        assert machine.run(*words) == "True False\n"


@pytest.mark.parametrize(("before", "after"), [("60\n", "3600"), ("10\n", "10\n")])
def test_half_closed_connections_last_unless_somebody_has_chosen_their_time(
    tmp_path: Path, before: str, after: str
) -> None:
    seconds = tmp_path / "net/netfilter/nf_conntrack_tcp_timeout_close_wait"
    for path, text in ((seconds, before), (tmp_path / "net/ipv4/ip_forward", "1\n")):
        path.parent.mkdir(parents=True)
        path.write_text(text)
    asyncio.run(have_settings(Kernel(tmp_path), tmp_path))
    assert seconds.read_text() == after
