"""Queries the lag of a Kafka consumer group. Runs as a separate program.

It needs only the standard library. It enters the network of a container first and resolves names as
the container does, because brokers announce names that may be unknown on the machine. The request
is its argument, as JSON, see `Request`. It prints the number of unread messages, the number of
partitions (the most consumers that are of use), and the number of partitions with messages for
which the group has no committed offset. If anything is missing, it prints the reason to standard
error and fails.

It uses versions of the requests that all brokers since Kafka 0.11 support, including 4.x.
"""

from __future__ import annotations

import ctypes
import encodings.idna  # noqa: F401 - for names of hosts; it cannot be loaded any more in `_enter`
import json
import os
import resource
import signal
import socket
import stat
import struct
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypedDict

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence


CONNECT_S: Final = 2.0
"""The time limit for a connection to one broker."""
ANSWERS_S: Final = 8.0
"""The time limit for all answers together."""
END_S: Final = 10
"""The time limit of the program."""
ANSWER_BYTES_MAX: Final = 4 * 1024 * 1024
"""Enough for a topic with 50,000 partitions."""
MEMORY_BYTES_MAX: Final = 512 * 1024 * 1024
FILE_BYTES_MAX: Final = 64 * 1024
NOBODY: Final = 65_534

_METADATA, _FIND_COORDINATOR, _OFFSET_FETCH, _LIST_OFFSETS = (3, 4), (10, 1), (9, 2), (2, 1)
"""The API key and version of each request."""
_NEWEST, _OLDEST = -1, -2
_NEW_NETWORK, _NEW_MOUNTS = 0x40000000, 0x00020000
_PRIVATE_BELOW: Final = 0x4000 | 0x40000
_ERRORS: Final = {
    3: "there is no such topic",
    5: "a partition has no leader now",
    6: "the leader of a partition has just changed",
    14: "the broker that keeps the group is starting",
    15: "no broker keeps the group now",
    16: "the broker that keeps the group has just changed",
    17: "the name of the topic is not valid",
    24: "the name of the group is not valid",
    29: "reading the topic is not allowed",
    30: "reading the group is not allowed",
    35: "the broker does not know this version of the request",
}

Address = tuple[str, int]


class Request(TypedDict):
    """The request of the program."""

    pid: int
    """A process of the container; 0: use the network of this machine."""
    container: str
    """The ID of the container, which its control group's name contains."""
    brokers: list[Address]
    """Any of the brokers; they know the others."""
    topic: str
    group: str


class Problem(Exception):
    """Why the lag is unknown; one line for users."""


class Answer:
    """Parses the answer of a broker sequentially."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def number(self, size: int) -> int:
        """A signed number of that many bytes."""
        return int.from_bytes(self._take(size), "big", signed=True)

    def text(self) -> str:
        """A string; empty if it is null."""
        return self._take(max(0, self.number(2))).decode(errors="replace")

    def items[Item](self, read: Callable[[], Item]) -> list[Item]:
        """An array, each item parsed by *read*."""
        return [read() for _ in range(self.number(4))]

    def _take(self, size: int) -> bytes:
        taken = self._data[self._at : self._at + size]
        if len(taken) < size:
            raise Problem("the answer of a broker ends too early")
        self._at += size
        return taken


class Brokers:
    """Keeps one connection to each broker in use."""

    def __init__(self, within_s: float) -> None:
        self._end = self._until = time.monotonic() + within_s
        self._open: dict[Address, socket.socket] = {}

    def share(self, parts: int) -> None:
        """Let the next requests use only one of so many parts of the time that is left."""
        now = time.monotonic()
        self._until = now + (self._end - now) / parts

    def ask(self, address: Address, request: tuple[int, int], body: bytes) -> Answer:
        """Send a request and return the answer. Raises Problem if it does not arrive in time."""
        name = f"{address[0]}:{address[1]}"
        try:
            if address not in self._open:
                wait = min(CONNECT_S, self._left())
                self._open[address] = socket.create_connection(address, wait)
            head = struct.pack(">hhi", *request, 1) + _text("orb")
            self._open[address].settimeout(self._left())
            self._open[address].sendall(struct.pack(">i", len(head) + len(body)) + head + body)
            size = int.from_bytes(self._receive(address, 4), "big")
            if not 4 <= size <= ANSWER_BYTES_MAX:
                raise Problem(f"{name} does not speak Kafka's protocol without TLS")
            return Answer(self._receive(address, size)[4:])
        except TimeoutError:
            raise Problem(f"{name} does not answer in time") from None
        except (OSError, UnicodeError) as error:
            why = getattr(error, "strerror", None) or error
            raise Problem(f"{name} cannot be asked: {why}") from None

    def close(self) -> None:
        """Close all connections."""
        for each in self._open.values():
            each.close()
        self._open.clear()

    def _receive(self, address: Address, size: int) -> bytes:
        data = bytearray()
        while len(data) < size:
            self._open[address].settimeout(self._left())
            part = self._open[address].recv(min(size - len(data), 65_536))
            if not part:
                raise ConnectionError("it has closed the connection")
            data += part
        return bytes(data)

    def _left(self) -> float:
        left = self._until - time.monotonic()
        if left <= 0:
            raise TimeoutError
        return left


def lag(brokers: Brokers, known: Sequence[Address], topic: str, group: str) -> tuple[int, int, int]:
    """The number of unread messages, of partitions, and of partitions with messages but no
    committed offset. Raises Problem."""
    first, leaders = _first_answer(brokers, known, topic)
    committed = _committed(brokers, first, (topic, group), leaders)
    waiting = unknown = 0
    for address in dict.fromkeys(leaders.values()):
        led = [partition for partition in leaders if leaders[partition] == address]
        oldest = _offsets(brokers, address, topic, led, _OLDEST)
        newest = _offsets(brokers, address, topic, led, _NEWEST)
        for partition in led:
            read = committed[partition]
            if read >= 0:  # messages that were deleted unread do not count
                waiting += max(0, newest[partition] - max(read, oldest[partition]))
            elif newest[partition] > oldest[partition]:
                unknown += 1
    return waiting, len(leaders), unknown


def _first_answer(
    brokers: Brokers, known: Sequence[Address], topic: str
) -> tuple[Address, Mapping[int, Address]]:
    """The first broker that answers, and the leaders of the partitions."""
    problem = Problem("no broker is named")
    for number, address in enumerate(known):
        # One that hangs must leave time for the others, but a long list must not rush slow ones.
        brokers.share(min(2, len(known) - number))
        try:
            # The last byte: the request must not create the topic.
            body = _array([_text(topic)]) + b"\0"
            answer = brokers.ask(address, _METADATA, body)
        except Problem as why:
            problem = why
            brokers.close()  # a late answer would be taken for that of the next request
        else:
            brokers.share(1)
            return address, _leaders(answer, topic)
    raise problem


def _leaders(answer: Answer, topic: str) -> Mapping[int, Address]:
    def broker() -> tuple[int, Address]:
        node, address = answer.number(4), (answer.text(), answer.number(4))
        answer.text()  # the rack
        return node, address

    def partition() -> tuple[int, int, int]:
        error, number, leader = answer.number(2), answer.number(4), answer.number(4)
        for _ in ("replicas", "those in sync"):
            answer.items(lambda: answer.number(4))
        return number, leader, error

    def described() -> tuple[int, str, list[tuple[int, int, int]]]:
        error, name = answer.number(2), answer.text()
        answer.number(1)  # whether it is internal
        return error, name, answer.items(partition)

    answer.number(4)  # the throttle time
    addresses = dict(answer.items(broker))
    answer.text(), answer.number(4)  # the cluster ID and its controller
    for error, name, partitions in answer.items(described):
        if name == topic:
            _check(error)
            if not partitions or any(leader not in addresses for _, leader, _ in partitions):
                _check(5)
            return {number: addresses[leader] for number, leader, _ in partitions}
    raise Problem(_ERRORS[3])


def _committed(
    brokers: Brokers, first: Address, names: tuple[str, str], partitions: Iterable[int]
) -> Mapping[int, int]:
    """The committed offset of the group for each partition; -1: none."""
    topic, group = names
    found = brokers.ask(first, _FIND_COORDINATOR, _text(group) + b"\0")
    found.number(4)
    error = found.number(2)
    found.text(), found.number(4)  # the error message, and the broker's ID
    _check(error)
    address = (found.text(), found.number(4))
    wanted = _array([struct.pack(">i", each) for each in partitions])
    answer = brokers.ask(address, _OFFSET_FETCH, _text(group) + _array([_text(topic) + wanted]))

    def partition() -> tuple[int, int, int]:
        number, offset = answer.number(4), answer.number(8)
        answer.text()  # the metadata of the commit
        return number, offset, answer.number(2)

    offsets = _of_topic(answer, topic, partition)
    _check(answer.number(2))
    return _whole(offsets, partitions)


def _offsets(
    brokers: Brokers, leader: Address, topic: str, partitions: Iterable[int], which: int
) -> Mapping[int, int]:
    """The oldest offset of each partition, or the one that the next message will get."""
    wanted = _array([struct.pack(">iq", each, which) for each in partitions])
    body = struct.pack(">i", -1) + _array([_text(topic) + wanted])
    answer = brokers.ask(leader, _LIST_OFFSETS, body)

    def partition() -> tuple[int, int, int]:
        number, error = answer.number(4), answer.number(2)
        answer.number(8)  # the timestamp of the message
        return number, answer.number(8), error

    return _whole(_of_topic(answer, topic, partition), partitions)


def _of_topic(
    answer: Answer, topic: str, partition: Callable[[], tuple[int, int, int]]
) -> list[tuple[int, int, int]]:
    topics = answer.items(lambda: (answer.text(), answer.items(partition)))
    return [each for name, partitions in topics if name == topic for each in partitions]


def _whole(found: Iterable[tuple[int, int, int]], partitions: Iterable[int]) -> Mapping[int, int]:
    offsets = {}
    for number, offset, error in found:
        _check(error)
        offsets[number] = offset
    if any(each not in offsets for each in partitions):
        raise Problem("a broker has not answered for all partitions")
    return offsets


def _check(error: int) -> None:
    if error:
        raise Problem(_ERRORS.get(error, f"Kafka answers with its error {error}"))


def _text(text: str) -> bytes:
    data = text.encode()
    return struct.pack(">h", len(data)) + data


def _array(items: Sequence[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def _enter(pid: int, container: str) -> None:
    """Enter the network namespace of a container, and use its files for name resolution. Nothing
    else of it is used."""
    process = Path(f"/proc/{pid}")
    with (process / "ns/net").open() as network, (process / "ns/mnt").open() as mounts:
        if container not in (process / "cgroup").read_text():
            raise Problem("the agent does not see the processes of containers on this machine")
        files = _files(mounts.fileno(), ("resolv.conf", "hosts"))
        _call("setns", network.fileno(), _NEW_NETWORK)
    _call("unshare", _NEW_MOUNTS)
    _call("mount", None, b"/", None, _PRIVATE_BELOW, None)
    for folder in (b"/etc", b"/run"):  # /run has sockets of name services
        _call("mount", b"tmpfs", folder, b"tmpfs", 0, b"size=1m,mode=755")
    files["resolv.conf"] += b"\noptions timeout:1 attempts:2\n"
    for name, data in {**files, "nsswitch.conf": b"hosts: files dns\n"}.items():
        Path("/etc", name).write_bytes(data)


def _files(mounts: int, names: Iterable[str]) -> dict[str, bytes]:
    """Open files of the container's /etc. Their paths are resolved inside the container, and only
    regular files are opened: a container may have put a device in their place."""
    with Path("/proc/self/ns/mnt").open() as own:
        _call("setns", mounts, _NEW_MOUNTS)
        found = {}
        for name in names:
            try:
                found[name] = os.open(f"/etc/{name}", os.O_PATH)
            except OSError:
                continue
        _call("setns", own.fileno(), _NEW_MOUNTS)
    texts = dict.fromkeys(names, b"")
    for name, place in found.items():
        if stat.S_ISREG(os.fstat(place).st_mode):
            with Path(f"/proc/self/fd/{place}").open("rb") as file:
                texts[name] = file.read(FILE_BYTES_MAX)
        os.close(place)
    return texts


def _call(name: str, *arguments: bytes | int | None) -> None:
    library = ctypes.CDLL(None, use_errno=True)
    if getattr(library, name)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _drop_rights() -> None:
    """Drop all privileges before parsing what brokers send."""
    if os.geteuid() == 0:
        os.setgroups([])
        os.setgid(NOBODY)
        os.setuid(NOBODY)


def main(request: Request) -> None:
    """Answer one request."""
    signal.alarm(END_S)
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    try:
        if request["pid"]:
            _enter(request["pid"], request["container"])
        _drop_rights()
    except OSError as error:
        sys.exit(f"the agent cannot enter the network of the container: {error.strerror}")
    except Problem as problem:
        sys.exit(str(problem))
    brokers = Brokers(ANSWERS_S)
    known = [(host, port) for host, port in request["brokers"]]
    try:
        print(*lag(brokers, known, request["topic"], request["group"]))  # noqa: T201 - the answer
    except Problem as problem:
        sys.exit(str(problem))
    finally:
        brokers.close()


if __name__ == "__main__":
    main(json.loads(sys.argv[1]))
