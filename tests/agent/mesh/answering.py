"""What runs in the containers of the lab: a server that tells who asks, and who asks it.

python -m tests.agent.mesh.answering VERB …, see the end of the file.
"""

import contextlib
import errno
import selectors
import socket
import sys
import time

PORT = 80
SECONDS = 5.0
"""For an answer."""
EVERY_SECONDS = 0.05
BYTES = 65_536
END = b"!"
"""The last byte of a message."""


def serve(name: str, port: int = PORT) -> None:
    """Answer each message, by TCP or UDP, with the name and the caller's address."""
    tcp = socket.create_server(("0.0.0.0", port), backlog=512)  # noqa: S104 - in a container
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.bind(("0.0.0.0", port))  # noqa: S104 - in a container
    chosen = selectors.DefaultSelector()
    chosen.register(tcp, selectors.EVENT_READ)
    chosen.register(udp, selectors.EVENT_READ)
    say("ready")
    while True:
        for key, _ in chosen.select():
            at = key.fileobj
            assert isinstance(at, socket.socket)
            try:
                if at is tcp:
                    chosen.register(tcp.accept()[0], selectors.EVENT_READ)
                elif at is udp:
                    _, caller = udp.recvfrom(BYTES)
                    udp.sendto(f"{name} {caller[0]}".encode(), caller)
                elif not _has_answered(at, name):
                    raise ConnectionResetError
            except OSError:
                if at is not udp and at is not tcp:
                    chosen.unregister(at)
                    at.close()


def _has_answered(client: socket.socket, name: str) -> bool:
    """Answer once a message is complete. False: the client has ended the connection."""
    data = client.recv(BYTES)
    if data.endswith(END):  # a large message arrives in several parts
        client.sendall(f"{name} {client.getpeername()[0]}".encode())
    return bool(data)


def ask(protocol: str, address: str, port: int, times: int, size: int) -> None:
    """Ask with so many bytes, by a new socket each time."""
    for _ in range(times):
        with contextlib.closing(_socket(protocol)) as asking:
            say(_answer(asking, (address, port), b"?" * (size - 1) + END, is_new=True))


def ask_each() -> None:
    """Ask what each line of the input says."""
    for line in sys.stdin:
        protocol, address, *numbers = line.split()
        ask(protocol, address, *map(int, numbers))


def follow(protocol: str, address: str, port: int) -> None:
    """Ask by one socket again and again, and tell each new answer, until there is an error. A
    lost datagram is none: an answer may be under way while the kernel forgets its connection."""
    asking, known = _socket(protocol), ""
    while not known.isupper():
        found = _answer(asking, (address, port), END, is_new=not known)
        if found not in {known, "TIMEOUT" if protocol == "udp" else known}:
            say(found)
            known = found
        time.sleep(EVERY_SECONDS)


def discover(group: str, own: str) -> None:
    """Ask by multicast or broadcast, and tell the first answer of another server than *own*."""
    with _socket("udp") as asking, contextlib.suppress(TimeoutError):
        asking.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        asking.sendto(END, (group, PORT))
        answers = iter(lambda: asking.recv(BYTES).decode(), "")
        say(next(one for one in answers if one.split()[0] != own))


def capture(card: str) -> None:
    """Tell how many packets a card has passed, and how many of them have readable answers, when the
    input ends."""
    heard = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
    heard.bind((card, 0))
    heard.settimeout(0)
    chosen = selectors.DefaultSelector()
    chosen.register(heard, selectors.EVENT_READ)
    chosen.register(sys.stdin, selectors.EVENT_READ)
    packets = readable = 0
    say("ready")
    while True:
        found = [key.fileobj for key, _ in chosen.select()]
        with contextlib.suppress(BlockingIOError):
            while packet := heard.recv(BYTES):
                packets += 1
                readable += b"shop" in packet
        if sys.stdin in found:
            say(f"{packets} {readable}")
            return


def say(what: str) -> None:
    print(what, flush=True)  # noqa: T201 - the test reads it


def _socket(protocol: str) -> socket.socket:
    kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    made = socket.socket(socket.AF_INET, kind)
    made.settimeout(SECONDS)
    return made


def _answer(asking: socket.socket, at: tuple[str, int], question: bytes, *, is_new: bool) -> str:
    """The answer, or the name of the error."""
    try:
        if is_new:
            asking.connect(at)
        asking.sendall(question)
        return asking.recv(BYTES).decode() or "END"
    except TimeoutError:
        return "TIMEOUT"
    except OSError as error:
        return errno.errorcode.get(error.errno or 0, "ERROR")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["serve", name, port]:
            serve(name, int(port))
        case ["ask", protocol, address, port, times, size]:
            ask(protocol, address, int(port), int(times), int(size))
        case ["ask-each"]:
            ask_each()
        case ["follow", protocol, address, port]:
            follow(protocol, address, int(port))
        case ["discover", group, own]:
            discover(group, own)
        case ["capture", card]:
            capture(card)
