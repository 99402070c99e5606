"""A server that handles one request at a time is alive while it does."""

import errno
import socket
from pathlib import Path

import pytest

from agent.runtime.base import AtOtherPort, Unreached
from agent.runtime.connections import has_connections, is_heard, is_here, judged, where_it_listens

HERE = Path("/proc/self/net")


def test_only_a_connection_that_the_server_has_taken_and_not_closed_counts() -> None:
    with socket.create_server(("127.0.0.1", 0)) as door:
        port = door.getsockname()[1]
        assert not has_connections(HERE, port)
        with socket.create_connection(("127.0.0.1", port)):
            assert not has_connections(HERE, port)
            taken, _ = door.accept()
            assert has_connections(HERE, port)
            taken.close()
        assert not has_connections(HERE, port)


OWN = "it listens on 127.0.0.1:3000, which only its own container reaches: let it listen on 0.0.0.0"
OTHER = "it listens on port 8080: name that port in `expose` or `ports`, or let it listen on 3000"


@pytest.mark.parametrize(
    ("address", "at", "said"),
    [
        ("127.0.0.1", 3000, OWN),
        ("0", 8080, OTHER),
        ("0", 3000, ""),
        ("127.0.0.11", 40_000, "it listens on no port yet"),
    ],
)
def test_it_is_said_where_a_program_listens(
    tmp_path: Path, address: str, at: int, said: str
) -> None:
    place = f"{socket.inet_aton(address)[::-1].hex().upper()}:{at:04X}"
    line = f"   0: {place} 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 1 1 0 100"
    (tmp_path / "tcp").write_text(f"  sl  local_address …\n{line}\n")

    assert where_it_listens(tmp_path, 3000) == said
    _, answer = judged(tmp_path, 3000, "refused", is_own=True)
    assert type(answer) is {OWN: Unreached, OTHER: AtOtherPort}.get(said, str)


def test_a_connection_to_itself_does_not_make_a_server_on_loopback_busy() -> None:
    with socket.create_server(("127.0.0.1", 0)) as door:
        port = door.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)), door.accept()[0]:
            well, answer = judged(HERE, port, "refused", is_own=True)
    assert (well, type(answer)) == (False, Unreached)


def test_addresses_of_both_kinds_are_read() -> None:
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as door:
        port = door.getsockname()[1]
        assert where_it_listens(HERE, port).startswith(f"it listens on [::1]:{port}, which only")
    with socket.create_server(("::", 0), family=socket.AF_INET6) as door:
        assert where_it_listens(HERE, door.getsockname()[1]) == ""


@pytest.mark.parametrize(
    ("address", "at", "group", "heard"),
    [
        ("0", 3306, "/docker/c1", True),
        ("127.0.0.1", 3306, "/docker/c1", False),
        ("0", 80, "/docker/c1", False),
        ("0", 3306, "/init.scope", False),  # a process of this machine that has the same PID
    ],
)
def test_a_container_is_heard_without_a_connection(
    tmp_path: Path, address: str, at: int, group: str, *, heard: bool
) -> None:
    """MariaDB refuses a host after 100 connections that say nothing."""
    place = f"{socket.inet_aton(address)[::-1].hex().upper()}:{at:04X}"
    line = f"   0: {place} 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 1 1 0 100"
    (tmp_path / "net").mkdir()
    (tmp_path / "net/tcp").write_text(f"  sl  local_address …\n{line}\n")
    (tmp_path / "cgroup").write_text(f"0::{group}\n")

    assert is_heard(tmp_path / "net", 3306, "c1") is heard


def test_an_address_that_was_lost_is_not_here_although_programs_may_bind_to_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(socket.socket, "bind", lambda *_: None)
    (tmp_path / "sys/net/ipv4").mkdir(parents=True)
    (tmp_path / "sys/net/ipv4/ip_nonlocal_bind").write_text("1\n")
    (tmp_path / "net").mkdir()
    (tmp_path / "net/fib_trie").write_text(
        "Local:\n"
        "  +-- 0.0.0.0/0 3 0 5\n"
        "     |-- 127.0.0.1\n"
        "        /32 host LOCAL\n"
        "     |-- 192.0.2.0\n"
        "        /24 link UNICAST\n"
        "     |-- 192.0.2.1\n"
        "        /32 link UNICAST\n"
        "     |-- 192.0.2.2\n"
        "        /32 host LOCAL\n"
    )
    assert is_here("192.0.2.2", tmp_path)
    assert is_here("127.0.0.1", tmp_path)
    assert not is_here("192.0.2.1", tmp_path)


def test_a_machine_that_is_out_of_files_has_not_lost_its_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.EMFILE, "too many open files")

    monkeypatch.setattr(socket, "socket", refuse)
    assert is_here("192.0.2.1")
