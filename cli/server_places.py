"""Compares addresses of servers. The cluster may record a server by its IP address although it was
added by its host name, or the other way round."""

import socket

from orb.cluster import ServerView
from orb.config_kinds import ServerAddress, parse_address


def as_recorded(place: ServerAddress, member: ServerView | None) -> ServerAddress:
    """The addresses of *member* if they are another notation of *place*; else *place*."""
    if member is None or not _is_same(member.address, str(place.client)):
        return place
    if not _is_same(member.peer_address, str(place.peer)):
        return place
    return ServerAddress(parse_address(member.address), parse_address(member.peer_address))


def _is_same(one: str, other: str) -> bool:
    """Whether both lead to the same port of a machine, according to the resolver of this one."""
    try:
        first, second = parse_address(one), parse_address(other)
    except ValueError:  # servers of 0.1 may not know an address
        return False
    if first.port != second.port:
        return False
    return first.host == second.host or not _ips(first.host).isdisjoint(_ips(second.host))


def _ips(host: str) -> set[object]:
    try:
        return {found[4][0] for found in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)}
    except OSError, UnicodeError:  # only the cluster may be able to resolve it
        return set()
