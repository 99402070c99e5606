"""The agent starts although files of its own are damaged, as after a power failure."""

import asyncio
from pathlib import Path

import pytest

from agent.folder_lock import lock_folder
from agent.mesh.wireguard import KEY_FILE, own_key
from agent.network.proxy.lists import certificate_list_in, shown_by
from agent.network.proxy.process import GOOD_FILE, HaproxyProcess
from agent.runtime import data_disks, former_volumes
from agent.runtime.containers import partial_copies, sent_signals

DAMAGE = [b"", b"\0" * 100, b"\xff\xfe", b"/run/orb/cert"]
KEY = "A" * 43 + "="


@pytest.mark.parametrize("damage", DAMAGE)
def test_the_whole_lines_of_a_list_of_certificates_count(tmp_path: Path, damage: bytes) -> None:
    process = HaproxyProcess(tmp_path)
    (tmp_path / GOOD_FILE).write_bytes(damage)
    (tmp_path / "list").write_bytes(b"/run/orb/abc.pem shop.example\n" + damage)

    assert certificate_list_in(process.good) == ""
    assert shown_by(process.read("list")) == {"shop.example": "abc"}


@pytest.mark.parametrize("damage", DAMAGE)
def test_a_damaged_key_of_the_container_network_is_replaced(tmp_path: Path, damage: bytes) -> None:
    class Wg:
        async def run(self, _program: str, command: str, text: str = "") -> str:
            return f"{KEY}\n" if command == "genkey" else f"public of {text}\n"

    (tmp_path / KEY_FILE).write_bytes(damage)

    assert asyncio.run(own_key(tmp_path, Wg())) == f"public of {KEY}"
    assert (tmp_path / KEY_FILE).read_text() == f"{KEY}\n"


def test_a_restored_folder_with_notes_is_taken_for_the_agents_own(tmp_path: Path) -> None:
    for module in (data_disks, former_volumes, partial_copies, sent_signals):
        (tmp_path / module.NOTES).mkdir()
    tmp_path.chmod(0o755)

    with lock_folder(tmp_path):
        assert tmp_path.stat().st_mode & 0o777 == 0o700
