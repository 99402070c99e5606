"""A machine that gets another address while its agent runs."""

import asyncio
import errno
import os
import subprocess
import sys
from collections.abc import Sequence
from itertools import chain, repeat

import pytest

from agent.changed_address import LOOKS_WHILE_THERE, missing_address, until_changed
from orb.errors import NotFound
from orb.ids import Millis

OLD, NEW, OTHER = "192.0.2.1", "192.0.2.2", "192.0.2.3"


class Machine:
    """Has one of these addresses at each look; it is also the clock."""

    def __init__(self, *addresses: str) -> None:
        self.addresses = list(addresses)
        self.lost: set[str] = set()

    @property
    def address(self) -> str:
        return self.addresses[0]

    def find(self) -> str:
        if not self.address:
            raise NotFound("no route")
        return self.address

    def now(self) -> Millis:
        return Millis(0)

    def monotonic(self) -> float:
        return 0.0

    async def sleep(self, _: float) -> None:
        del self.addresses[0]

    async def until_changed(self) -> None:
        await until_changed(
            OLD, self.find, self, self.lost, lambda address: address == self.address
        )


@pytest.mark.parametrize(
    "addresses",
    [
        (OLD, NEW, NEW),
        (OLD, "", NEW, OLD, NEW, NEW),  # the network is restarted
        (OLD, NEW, OTHER, OTHER),
    ],
)
def test_the_agent_starts_again_once_the_new_address_is_certain(addresses: Sequence[str]) -> None:
    machine = Machine(*addresses)
    asyncio.run(machine.until_changed())
    assert machine.addresses == [addresses[-1]]
    assert machine.lost == {OLD}


def test_the_agent_returns_to_the_address_of_a_repaired_card_after_a_while() -> None:
    machine, lost = Machine(*[NEW] * 100), {NEW, OTHER}
    asyncio.run(until_changed(OLD, machine.find, machine, lost, lambda address: address == OLD))
    assert len(machine.addresses) == 100 - 2 * LOOKS_WHILE_THERE
    assert lost == {OTHER}


def test_the_agent_replaces_a_loopback_address_from_a_start_without_a_network() -> None:
    machine = Machine(*[NEW] * 100)
    asyncio.run(until_changed("127.0.1.1", machine.find, machine, set(), lambda _: True))
    assert len(machine.addresses) == 100 - 2 * LOOKS_WHILE_THERE


@pytest.mark.parametrize(
    ("lost", "there", "now"),
    [
        (set(), [True], NEW),  # of a VPN, or one that moves between machines
        ({OTHER}, [True], NEW),
        (set(), [True, False], "127.0.1.1"),  # only the server on this machine is reached
        ({OTHER}, [True], "127.0.1.1"),
    ],
)
def test_the_agent_goes_on_with_its_address_if_others_are_not_better(
    lost: set[str], there: Sequence[bool], now: str
) -> None:
    machine = Machine(*[now] * 100)
    looks = chain(there, repeat(there[-1]))
    with pytest.raises(IndexError):  # all looks are used up
        asyncio.run(until_changed(OLD, machine.find, machine, lost, lambda _: next(looks)))


def test_the_address_of_a_router_is_not_expected_on_the_machine() -> None:
    with pytest.raises(IndexError):  # all looks are used up
        asyncio.run(Machine(*[NEW] * 100).until_changed())


def test_the_new_agent_is_the_same_process_without_its_open_files() -> None:
    program = """
import os
from agent.changed_address import lost_addresses, start_again
print(os.getpid(), *lost_addresses(), os.path.exists("/proc/self/fd/77"), flush=True)
if "STARTED" not in os.environ:
    os.environ["STARTED"] = "yes"
    os.dup2(0, 77)
    start_again(["192.0.2.1"])
"""
    environment = {key: value for key, value in os.environ.items() if key != "STARTED"}
    command = [sys.executable, "-c", program]
    said = subprocess.run(command, capture_output=True, text=True, check=True, env=environment)
    first, second = said.stdout.splitlines()
    process = first.removesuffix(" False")
    assert second == f"{process} {OLD} False"


def test_a_machine_without_its_configured_address_says_so() -> None:
    """The agent does not start again: it would take the same address."""
    there = {OLD}
    own, of_router = (missing_address(address, there.__contains__) for address in (OLD, OTHER))
    assert (own(), of_router()) == ("", "")
    there.clear()
    assert (f"no longer has the address {OLD}" in own(), of_router()) == (True, "")
    there.add(OLD)
    assert own() == ""


def test_a_machine_with_an_engine_names_an_address_that_it_never_had() -> None:
    """Running containers do not notice the slip, but their successors fail."""
    wrong, usable = (
        missing_address(address, lambda _: False, has_engine=True)
        for address in (OTHER, "127.0.0.1")
    )
    assert usable() == ""
    assert wrong() == (
        f"the machine does not have the address {OTHER}, so containers with ports cannot start: "
        "correct `address` of the agent"
    )


def test_an_agent_that_has_started_before_its_network_follows_a_later_change():
    machine = Machine("", "", OLD, NEW, NEW)
    asyncio.run(machine.until_changed())
    assert (machine.addresses, machine.lost) == ([NEW], {OLD})


def test_the_loss_of_an_address_that_came_late_is_told():
    has = iter([False, False, True, False])
    problem = missing_address(OLD, lambda _: next(has))
    assert ["no longer has" in problem() for _ in range(3)] == [False, False, True]


def test_a_lack_of_files_does_not_make_the_address_of_a_router_ours(monkeypatch):
    def no_socket(*_):
        raise OSError(errno.EMFILE, "Too many open files")

    problem = missing_address(OLD)
    with monkeypatch.context() as patch:
        patch.setattr("socket.socket", no_socket)
        assert problem() == ""
    assert problem() == ""


def test_an_address_in_doubt_does_not_make_the_agent_start_again(monkeypatch):
    monkeypatch.setattr("agent.changed_address._can_tell", lambda: False)
    with pytest.raises(IndexError):  # all looks are used up
        asyncio.run(Machine(OLD, NEW, NEW, NEW).until_changed())
