"""The kernel's list of flows is read rightly, and a damaged one raises only OSError."""

import contextlib
import socket
import struct
from collections.abc import Sequence
from random import Random
from typing import Self

import pytest

from agent.runtime.flows import Flow, forget_flows

FLOW, DELETE, DONE, NESTED = 0x100, 0x102, 3, 0x8000


class Kernel:
    """A socket with these answers; then it is silent."""

    def __init__(self, answers: Sequence[bytes]) -> None:
        self._answers = list(answers)
        self.deleted: list[bytes] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def settimeout(self, _: float) -> None:
        pass

    def send(self, data: bytes) -> None:
        if struct.unpack_from("=IH", data)[1] == DELETE:
            self.deleted.append(data[20:])
            self._answers.append(b"")

    def recv(self, _: int) -> bytes:
        if not self._answers:
            raise TimeoutError
        return self._answers.pop(0)


def attribute(kind: int, value: bytes) -> bytes:
    return struct.pack("=HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)


def message(kind: int, body: bytes) -> bytes:
    return struct.pack("=IHHII", 16 + len(body), kind, 2, 1, 0) + body


def direction(kind: int, protocol: int, *ends: tuple[str, int]) -> bytes:
    addresses = [attribute(at, socket.inet_aton(end[0])) for at, end in enumerate(ends, 1)]
    ports = [attribute(at, end[1].to_bytes(2)) for at, end in enumerate(ends, 2) if end[1]]
    rest = attribute(NESTED | 2, attribute(1, bytes([protocol])) + b"".join(ports))
    return attribute(NESTED | kind, attribute(NESTED | 1, b"".join(addresses)) + rest)


def a_flow(chance: Random) -> tuple[Flow, bytes, bytes]:
    """A flow, its original direction, and its message."""
    protocol = chance.choice((socket.IPPROTO_ICMP, socket.IPPROTO_TCP, socket.IPPROTO_UDP))
    ports = range(1) if protocol == socket.IPPROTO_ICMP else range(1, 65_536)
    client, asked, reached = (
        (socket.inet_ntoa(chance.randbytes(4)), chance.choice(ports)) for _ in range(3)
    )
    original = direction(1, protocol, client, asked)
    other = attribute(chance.randrange(3, 40), chance.randbytes(chance.randrange(12)))
    parts = chance.sample([original, direction(2, protocol, reached, client), other], 3)
    return Flow(protocol, asked, reached), original, message(FLOW, bytes(4) + b"".join(parts))


def forgotten(answers: Sequence[bytes]) -> tuple[list[Flow], list[bytes]]:
    """The listed flows, and the deleted ones if those of UDP are stale."""
    kernel, seen = Kernel(answers), []

    def is_stale(flow: Flow) -> bool:
        seen.append(flow)
        return flow.protocol == socket.IPPROTO_UDP

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(socket, "socket", lambda *_: kernel)
        forget_flows(is_stale)
    return seen, kernel.deleted


def test_all_flows_are_read_and_only_stale_ones_are_deleted() -> None:
    for chance in map(Random, range(200)):
        made = [a_flow(chance) for _ in range(chance.randrange(6))]
        messages, cut = [*(one[2] for one in made), message(DONE, bytes(4))], chance.randrange(1, 7)
        stale = [original for flow, original, _ in made if flow.protocol == socket.IPPROTO_UDP]
        answers = [b"".join(part) for part in (messages[:cut], messages[cut:]) if part]
        assert forgotten(answers) == ([one[0] for one in made], stale)


def test_a_damaged_list_raises_only_the_error_that_callers_expect() -> None:
    for chance in map(Random, range(2_000)):
        data = bytearray(a_flow(chance)[2] + a_flow(chance)[2] + message(DONE, bytes(4)))
        for _ in range(chance.randrange(1, 4)):
            at = chance.randrange(len(data))
            data[at : at + chance.randrange(1, 3)] = chance.choice(
                (b"", b"\0", b"\0\0", chance.randbytes(1))
            )
        with contextlib.suppress(OSError):
            forgotten([bytes(data)])
