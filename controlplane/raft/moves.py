"""Finds members whose addresses, for servers or for clients, differ from the agreed ones."""

from collections.abc import Mapping

from controlplane.raft.greetings import Greetings
from controlplane.raft.messages import Hello
from controlplane.raft.snapshots import Configuration, MemberRecord

Addresses = tuple[str, str]
"""host:port for servers, and for clients."""


def moves_of_others(
    members: Configuration, reached: Mapping[str, str], greetings: Greetings
) -> dict[str, Addresses]:
    """The new addresses of those members that are *reached* at an address. One that reports its
    agreed address has not moved: it may have lost power, and its predecessor may answer."""
    return {
        name: (place, greetings.client(name))
        for name, place in reached.items()
        if not greetings.is_of_other_folder(name, members[name].identity)
        if members[name].address not in {place, greetings.address(name)}
        or (greetings.address(name) == place and _is_new(members[name], greetings.client(name)))
    }


def has_moved(mine: MemberRecord, hello: Hello, dialled: set[str]) -> bool:
    """Whether this server has new addresses, given those that the others have *dialled*."""
    if hello.address not in dialled:
        return False
    is_same = hello.address == mine.address
    return mine.address not in dialled or (is_same and _is_new(mine, hello.client))


def _is_new(member: MemberRecord, client: str) -> bool:
    """Whether a member reports another address for clients than the agreed one. That counts only if
    others reach it at the address for servers that it reports, which has the same host."""
    return "" not in {member.client, client} and member.client != client
