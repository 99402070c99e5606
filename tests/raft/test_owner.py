"""A log of a real server: it starts, answers, says what is wrong, and closes cleanly."""

import asyncio
import contextlib
import errno
import random
import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from controlplane.raft.founding import recover
from controlplane.raft.log import ENTRY_BYTES_MAX, FIRST_RELEASE, CanRead, NotMember, Role, Software
from controlplane.raft.messages import Append
from controlplane.raft.owner import ClusterLog
from controlplane.raft.snapshots import MemberRecord
from controlplane.raft.storage import FIRST_INDEX
from controlplane.raft.syncobj import open_log
from orb.errors import (
    Conflict,
    InvalidInput,
    NotFound,
    StorageDamaged,
    StorageFull,
    TooLarge,
    Unavailable,
    Unknown,
)
from orb.ids import ServerName
from tests.raft.ledger import Ledger, Machine
from tests.sharing import free_ports

Contexts = dict[str, tuple[ssl.SSLContext, ssl.SSLContext]]
S1 = ServerName("s1")
S2 = ServerName("s2")


def one_server(
    contexts: Contexts, directory: Path, port: int, name: ServerName = S1
) -> tuple[ClusterLog, Machine]:
    machine = Machine("s1", Ledger())
    log = open_log(
        name=name,
        peers={name: f"127.0.0.1:{port}"},
        bind=f"127.0.0.1:{port}",
        directory=directory,
        machine=machine,
        server_tls=contexts["s1"][0],
        client_tls=contexts["s1"][1],
        rng=random.Random(1),
    )
    return log, machine


@contextlib.asynccontextmanager
async def running(log: ClusterLog) -> AsyncIterator[None]:
    task = asyncio.ensure_future(log.run())
    async for status in log.changes():
        if status.role is Role.LEADER:
            break
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_one_server_leads_answers_and_remembers(contexts: Contexts, tmp_path: Path) -> None:
    (port,) = free_ports(1)
    log, _ = one_server(contexts, tmp_path, port)
    async with running(log):
        answers = await asyncio.gather(*(log.propose(b"%d" % number) for number in range(100)))
        await log.barrier()
    assert len(set(answers)) == 100
    log, machine = one_server(contexts, tmp_path, port)
    async with running(log):
        await log.barrier()
        assert [entry for _, entry in machine.rows] == [b"%d" % number for number in range(100)]
        assert log.status().quorum
        assert sum(log.lag_counts) > 0


async def test_before_and_after_it_runs_a_log_says_so(contexts: Contexts, tmp_path: Path) -> None:
    log, _ = one_server(contexts, tmp_path, free_ports(1)[0])
    with pytest.raises(Unavailable, match="starting or stopping"):
        await log.propose(b"a")
    async with running(log):
        with pytest.raises(TooLarge):
            await log.propose(bytes(ENTRY_BYTES_MAX + 1))
        assert await log.propose(bytes(ENTRY_BYTES_MAX))
    with pytest.raises(Unavailable, match="starting or stopping"):
        await log.barrier()


async def test_a_port_in_use_is_the_error_that_run_raises(
    contexts: Contexts, tmp_path: Path
) -> None:
    server = await asyncio.start_server(lambda _reader, _writer: None, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    log, _ = one_server(contexts, tmp_path, port)
    with pytest.raises(OSError, match="address already in use"):
        await log.run()
    server.close()
    await server.wait_closed()


async def test_a_state_machine_that_raises_ends_the_run(contexts: Contexts, tmp_path: Path) -> None:
    log, machine = one_server(contexts, tmp_path, free_ports(1)[0])

    def explode(_index: int, _entry: bytes) -> bytes:
        raise ZeroDivisionError

    machine.apply = explode  # type: ignore[method-assign]
    task = asyncio.ensure_future(log.run())
    async for status in log.changes():
        if status.role is Role.LEADER:
            break
    with pytest.raises(Unknown):
        await log.propose(b"a")
    with pytest.raises(ZeroDivisionError):
        await task


async def test_a_server_that_is_not_among_the_servers_is_refused(
    contexts: Contexts, tmp_path: Path
) -> None:
    with pytest.raises(InvalidInput, match="s1 is not among the servers s2"):
        open_log(
            name=S1,
            peers={ServerName("s2"): "127.0.0.1:1"},
            bind="127.0.0.1:1",
            directory=tmp_path,
            machine=Machine("s1", Ledger()),
            server_tls=contexts["s1"][0],
            client_tls=contexts["s1"][1],
            rng=random.Random(1),
        )


async def test_the_folder_of_another_server_is_refused(contexts: Contexts, tmp_path: Path) -> None:
    log, _ = one_server(contexts, tmp_path, free_ports(1)[0])
    async with running(log):
        await log.propose(b"a")
    with pytest.raises(InvalidInput, match="has the data of server s1, but this server is s2"):
        one_server(contexts, tmp_path, free_ports(1)[0], S2)
    log, _ = one_server(contexts, tmp_path, free_ports(1)[0])
    async with running(log):
        assert log.status().leader == S1
    renamed = MemberRecord("127.0.0.1:1", votes=True)
    recover(tmp_path, S2, renamed, lambda: bytes(8), lambda _name, _address: False)
    log, machine = one_server(contexts, tmp_path, free_ports(1)[0], S2)
    async with running(log):
        await log.barrier()
        assert [entry for _, entry in machine.rows] == [b"a"]


async def test_the_only_server_of_its_file_keeps_its_entries_from_another_leader(
    contexts: Contexts, tmp_path: Path
) -> None:
    """Such as that of a former majority, which reaches it before its first election."""
    log, _ = one_server(contexts, tmp_path, free_ports(1)[0])
    async with running(log):
        await log.propose(b"a")
    term = log.status().term + 1
    log, _ = one_server(contexts, tmp_path, free_ports(1)[0])

    log._transport.receive(S2, "", Append(term, FIRST_INDEX, 0, 2, 0, [(term, b"\0b")]))

    with pytest.raises(NotMember, match="lacks changes which only server s1 has"):
        await asyncio.wait_for(log.run(), 10)


async def test_damage_is_refused_at_the_start(contexts: Contexts, tmp_path: Path) -> None:
    log, _ = one_server(contexts, tmp_path, free_ports(1)[0])
    async with running(log):
        await log.propose(b"a" * 100)
        await log.propose(b"b")
    file = tmp_path / "log-0000000000000001"
    file.write_bytes(file.read_bytes().replace(b"a" * 100, b"c" * 100))
    with pytest.raises(StorageDamaged, match="damaged"):
        one_server(contexts, tmp_path, free_ports(1)[0])


async def test_members_cannot_be_changed_into_nonsense(contexts: Contexts, tmp_path: Path) -> None:
    log, _ = one_server(contexts, tmp_path, free_ports(1)[0])
    async with running(log):
        await log.propose(b"a")
        with pytest.raises(Conflict, match="last voting server"):
            await log.remove(S1)
        with pytest.raises(NotFound, match="s2 is not a member"):
            await log.promote(ServerName("s2"))
        with pytest.raises(Conflict, match="not another voting server"):
            await log.hand_over(S1)


@contextlib.asynccontextmanager
async def two_servers(
    contexts: Contexts, folder: Path, said: dict[ServerName, Software], can_read: CanRead
) -> AsyncIterator[list[ClusterLog]]:
    """Servers that run these programs; *can_read* is of the first."""
    ports = free_ports(2)
    peers = {S1: f"127.0.0.1:{ports[0]}", S2: f"127.0.0.1:{ports[1]}"}
    logs = [
        open_log(
            name=name,
            peers=peers,
            bind=peers[name],
            directory=folder / name,
            machine=Machine(name, Ledger()),
            server_tls=contexts[name][0],
            client_tls=contexts[name][1],
            rng=random.Random(1),
            software=said[name],
            can_read=can_read if name == S1 else lambda _: True,
        )
        for name in peers
    ]
    tasks = [asyncio.ensure_future(log.run()) for log in logs]
    try:
        async with asyncio.timeout(20):
            yield logs
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


@pytest.mark.parametrize(
    "software",
    [FIRST_RELEASE, Software("2.0", 2, frozenset({"A", "B"})), Software("3.0", 3, frozenset("BC"))],
)
async def test_servers_tell_each_other_what_they_run(
    contexts: Contexts, tmp_path: Path, software: Software
) -> None:
    said = {S1: Software("2.0", 2, frozenset({"A", "B"})), S2: software}
    async with two_servers(contexts, tmp_path, said, lambda _: True) as logs:
        for log in logs if software.words else logs[:1]:  # the first release never asks
            heard: dict[ServerName, Software | None] = {}
            async for status in log.changes():
                heard = {one.name: one.software for one in status.members}
                if heard == said:
                    break
            assert heard == said


async def test_a_server_that_is_too_old_is_named_and_ignored(
    contexts: Contexts, tmp_path: Path
) -> None:
    """It would take the log, drop what it cannot read, and hold another state than the others."""
    said = {S1: Software("2.0", 2), S2: FIRST_RELEASE}
    async with two_servers(contexts, tmp_path, said, lambda one: one.rules >= 2) as logs:
        async for status in logs[0].changes():
            if [one.too_old for one in status.members] == [False, True]:
                break
        assert not status.quorum


async def test_a_folder_that_systemd_protects_is_told_with_the_option(
    contexts: Contexts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.EROFS, "Read-only file system")

    monkeypatch.setattr(Path, "mkdir", refuse)
    with pytest.raises(StorageFull) as caught:
        one_server(contexts, tmp_path / "data", 1)
    assert f"`ReadWritePaths={tmp_path}/data`" in caught.value.remedy


@pytest.mark.parametrize("data", ["link", "link/server"])
async def test_a_link_to_a_missing_folder_is_named(
    contexts: Contexts, tmp_path: Path, data: str
) -> None:
    (tmp_path / "link").symlink_to(tmp_path / "disk" / "orb")
    with pytest.raises(StorageFull) as caught:
        one_server(contexts, tmp_path / data, 1)
    assert caught.value.remedy == (
        f"{tmp_path}/link is not a folder: if it is a link, mount the disk to which it leads"
    )


async def test_files_of_another_user_are_told_with_the_command(
    contexts: Contexts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`orb-server recover` leaves such files if root runs it."""

    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(Path, "mkdir", refuse)
    with pytest.raises(StorageFull) as caught:
        one_server(contexts, tmp_path / "data", 1)
    assert caught.value.remedy == (
        "the folder and all its files must belong to the user of the server, for example by "
        f"`chown -R orb: {tmp_path}/data`"
    )
