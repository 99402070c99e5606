"""Makes the kernel forget flows of packets, in the network namespace of the calling thread.

The firewall redirects only the first packet of a flow; the others follow it, for as long as the
client sends. The program `conntrack` need not be installed, so this module speaks ctnetlink.
"""

import socket
import struct
from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple

ANSWER_SECONDS: Final = 2.0
_NETFILTER: Final = 12
_HEADER: Final = struct.Struct("=IHHII")
_ATTRIBUTE: Final = struct.Struct("=HH")
_IPV4: Final = bytes((socket.AF_INET, 0, 0, 0))
_FLOW, _GET, _DELETE = 0x100, 0x101, 0x102
_DUMP, _ANSWERED = 0x301, 0x5
_NESTED, _KIND = 0x8000, 0x3FFF
_ORIGINAL, _REPLY = 1, 2
_ADDRESSES, _PORTS = 1, 2
_SOURCE, _TARGET = 1, 2
_PROTOCOL, _SOURCE_PORT, _TARGET_PORT = 1, 2, 3


class Flow(NamedTuple):
    """The address and port that a client has asked for, and those that its packets reach."""

    protocol: int
    asked: tuple[str, int]
    reached: tuple[str, int]


def forget_flows(is_stale: Callable[[Flow], bool]) -> None:
    """Let the next packets of stale IPv4 flows follow the present rules. Raises OSError."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETFILTER) as kernel:
        kernel.settimeout(ANSWER_SECONDS)
        try:
            stale = [each[_ORIGINAL] for each in _listed(kernel) if is_stale(_flow_of(each))]
        except (LookupError, struct.error) as error:
            raise OSError("the kernel's list of flows cannot be read") from error
        for original in stale:
            head = _ATTRIBUTE.pack(_ATTRIBUTE.size + len(original), _NESTED | _ORIGINAL)
            _send(kernel, _DELETE, _ANSWERED, head + original)
            kernel.recv(4_096)  # an error means that the flow has ended meanwhile


def _listed(kernel: socket.socket) -> Iterator[Mapping[int, bytes]]:
    """The attributes of each flow. Raises OSError."""
    _send(kernel, _GET, _DUMP, b"")
    while True:
        data, at = kernel.recv(65_536), 0
        while at < len(data):
            size, kind, *_ = _HEADER.unpack_from(data, at)
            body = data[at + _HEADER.size : at + size]
            if kind != _FLOW:  # the end of the list, or an error
                if error := -int(struct.unpack_from("=i", body)[0]):
                    raise OSError(error, "the kernel does not list its flows")
                return
            yield _attributes(body[len(_IPV4) :])
            at += (size + 3) & ~3


def _send(kernel: socket.socket, kind: int, flags: int, attributes: bytes) -> None:
    body = _IPV4 + attributes
    kernel.send(_HEADER.pack(_HEADER.size + len(body), kind, flags, 1, 0) + body)


def _flow_of(attributes: Mapping[int, bytes]) -> Flow:
    protocol, asked = _end_of(attributes[_ORIGINAL], _TARGET, _TARGET_PORT)
    return Flow(protocol, asked, _end_of(attributes[_REPLY], _SOURCE, _SOURCE_PORT)[1])


def _end_of(direction: bytes, address: int, port: int) -> tuple[int, tuple[str, int]]:
    """The protocol of one direction of a flow, and one of its ends. ICMP has the port 0."""
    parts = _attributes(direction)
    addresses, ports = _attributes(parts[_ADDRESSES]), _attributes(parts[_PORTS])
    end = socket.inet_ntoa(addresses[address]), int.from_bytes(ports.get(port, b""))
    return ports[_PROTOCOL][0], end


def _attributes(data: bytes) -> Mapping[int, bytes]:
    found, at = {}, 0
    while at < len(data):
        size, kind = _ATTRIBUTE.unpack_from(data, at)
        found[kind & _KIND] = data[at + _ATTRIBUTE.size : at + size]
        at += max(_ATTRIBUTE.size, (size + 3) & ~3)
    return found
