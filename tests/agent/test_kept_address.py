"""An `address` that the machine does not have, after one that has worked."""

import errno
import socket
from pathlib import Path

import pytest

from agent.kept_address import FILE, KeptAddress, can_bind
from tests.agent.test_changed_address import NEW, OLD, OTHER, Machine


def an_agent(data: Path, *addresses: str) -> KeptAddress:
    return KeptAddress(data, addresses.__contains__, addresses.__contains__)


def test_a_mistyped_address_does_not_replace_one_that_works(tmp_path: Path) -> None:
    an_agent(tmp_path, OLD).remember(OLD, has_engine=True)
    kept = an_agent(tmp_path, OLD)
    assert kept.instead_of(NEW) == OLD
    assert kept.trouble == (
        f"the machine does not have the address {NEW}, so the agent keeps {OLD}: "
        "correct `address` of the agent"
    )


@pytest.mark.parametrize("addresses", [(OLD, NEW), (NEW,), (OTHER,)])
def test_a_new_address_is_used_if_it_works_or_the_former_one_is_gone(
    tmp_path: Path, addresses: tuple[str, ...]
) -> None:
    an_agent(tmp_path, OLD).remember(OLD, has_engine=True)
    kept = an_agent(tmp_path, *addresses)
    assert (kept.instead_of(NEW), kept.trouble) == ("", "")


def test_the_address_of_a_router_is_used_without_an_engine(tmp_path: Path) -> None:
    for has_engine in (True, False):
        an_agent(tmp_path, OLD).remember(OLD, has_engine=has_engine)
    assert an_agent(tmp_path, OLD).instead_of(NEW) == ""


def test_an_address_that_moves_between_machines_stays_while_it_is_away(tmp_path: Path) -> None:
    for address in (OLD, NEW):
        an_agent(tmp_path, OLD, NEW).remember(address, has_engine=True)
    assert an_agent(tmp_path, OLD).instead_of(NEW) == ""


@pytest.mark.parametrize("content", [b"", b"192.0.", b"\xff"])
def test_a_damaged_file_keeps_nothing(tmp_path: Path, content: bytes) -> None:
    (tmp_path / FILE).write_bytes(content)
    assert KeptAddress(tmp_path, lambda _: True, lambda _: False).instead_of(NEW) == ""


async def test_the_agent_starts_again_when_the_address_works(tmp_path: Path) -> None:
    machine = Machine(OTHER, OTHER, "", NEW, OTHER)
    await an_agent(tmp_path, OLD, NEW).until_usable(machine.find, machine)
    assert machine.addresses == [NEW, OTHER]


def test_an_ipv6_address_cannot_work_on_a_kernel_without_ipv6(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def refuse(*_: int) -> None:
        raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")

    with monkeypatch.context() as kernel:
        kernel.setattr(socket, "socket", refuse)
        assert not can_bind("2001:db8::1")


def test_an_address_that_cannot_be_written_is_not_kept(tmp_path: Path) -> None:
    (tmp_path / FILE).symlink_to(tmp_path / "missing" / FILE)
    an_agent(tmp_path, OLD).remember(OLD, has_engine=True)
    assert an_agent(tmp_path, OLD).instead_of(NEW) == ""
