"""A simulation in which servers also purge secrets, stop in order, and lose files while they run.

It has seeds of its own, so that those of `faults.py` keep their meaning.
"""

import copy
import heapq
import re
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import cast

from controlplane.raft.commit_mark import COMMITTED
from controlplane.raft.storage import FIRST_INDEX, IDENTITY, Recovered, Storage
from controlplane.raft.syncobj import HardenedSyncObj
from orb.errors import StorageDamaged
from tests.raft.faults import HEAL_WITHIN_S, Nemesis, clients, settle, silence
from tests.raft.ledger import Broken, Machine
from tests.raft.simdisk import PowerCut, SimDisk, SimWorker
from tests.raft.world import SMALL, Host, World

DATA = ("log-", "snapshot-")
ALL = (*DATA, IDENTITY, COMMITTED)
MARK_OPERATIONS = 4
"""Disk operations until a repair has written its mark. A power cut before that can hide a loss."""


class ForgetfulMachine(Machine):
    """Every third entry deletes a secret. A restore counts as such, as in the real one."""

    def apply(self, index: int, entry: bytes) -> bytes:
        if index % 3 == 0:
            self.forgotten_at = index
        return super().apply(index, entry)

    def restore(self, chunks: Iterable[bytes]) -> None:
        super().restore(chunks)
        self.forgotten_at = self.applied


class PurgingHost(Host):
    """A machine whose server purges often, and whose files another program may touch."""

    settings = replace(SMALL, purge_after_s=0.05, purge_every_s=0.3, disk_retry_s=0.3)
    new_machine = ForgetfulMachine
    _checked = 0
    is_touched = False
    """Whether that has happened in this life. It then ends in order: a crash would lose data."""

    def crash(self) -> None:
        if self.is_touched:
            self.stop()
        else:
            super().crash()

    def finish_writes(self) -> None:
        """The first half of `stop`."""
        self.disk.cut_after = None
        if self.server is not None:
            self.server.close()
            for worker in (self.server.around.disk, self.server.around.bulk):
                cast("SimWorker", worker).finish()

    def stop(self) -> None:
        """End as `ClusterLog` does, and then lose power."""
        if (server := self.server) is None:
            return
        self.finish_writes()
        self.disk.close_files()
        before = files(self.disk)
        if self.is_touched:
            self.disk.full = False
            self._break_off_a_repair(server)
        server.store_lost_files()
        if files(self.disk) != before:
            self.world.counts["repairs at a stop"] += 1
            if not self.is_touched:
                raise Broken(f"{self.name} repaired files that nobody had touched")
        self.is_touched = False
        self.crash()
        check_complete(server, loaded(self.disk))

    def _break_off_a_repair(self, server: HardenedSyncObj) -> None:
        """On a copy of the disk. The next start is refused, or has all confirmed entries."""
        storage = server.storage
        server.storage, disk = copy.deepcopy((storage, self.disk))
        disk.cut_after = MARK_OPERATIONS + self.world.rng.randint(1, 30)
        with suppress(PowerCut):
            server.store_lost_files()
        server.storage = storage
        disk.crash()
        is_stored = files(disk, "snapshot-") != files(self.disk, "snapshot-")
        if is_stored and not files(disk).get(IDENTITY):
            raise Broken(f"{self.name} has stored a snapshot that `recover` refuses")
        with suppress(StorageDamaged):
            found = loaded(disk)
            if found.identity == server.identity:
                check_entries(server, found)

    def _step(self) -> None:
        """Check each purge at once, because the next one would hide what it has left."""
        super()._step()
        if self.server is not None and self.server._purged_to != self._checked:
            self._checked = self.server._purged_to
            self.world.counts["purges"] += self._checked > 0
            if self.has_entries_to(self._checked):
                raise Broken(f"{self.name} has purged up to {self._checked}, but left entries")

    def has_entries_to(self, index: int) -> bool:
        """Whether a log file has an applied entry up to *index*."""
        held = set(re.findall(rb"([0-9]{8})\.", b"".join(files(self.disk, "log-").values())))
        return any(at <= index and entry[:8] in held for at, entry in self.machine.rows)


def files(disk: SimDisk, kinds: str | tuple[str, ...] = "") -> dict[str, bytes]:
    return {name: disk.read(name) for name in disk.names() if name.startswith(kinds)}


def loaded(disk: SimDisk) -> Recovered:
    """What a start would find. Raises StorageDamaged."""
    disk = copy.deepcopy(disk)
    disk.full = False
    storage = Storage(disk, SMALL.segment_bytes, lambda: b"saltsalt")
    found = storage.load()
    storage.check_files(found)
    return found


def check_entries(server: HardenedSyncObj, found: Recovered) -> None:
    confirmed = server.journal.durable_index
    if found.last[0] < confirmed:
        raise Broken(f"{server.name} confirmed {confirmed}, its files end at {found.last[0]}")


def check_complete(server: HardenedSyncObj, found: Recovered) -> None:
    check_entries(server, found)
    if found.identity != server.identity:
        raise Broken(f"{server.name} has lost its identity")
    is_told = server.journal.hard_sequence <= server.journal.durable_sequence
    term = max(found.hard.term, found.last[1])  # a snapshot can arrive before its term is stored
    vote = found.hard.vote if term == found.hard.term else None
    if is_told and (term, vote) != (server.term, server.voted_for):
        raise Broken(f"{server.name} has lost its term or vote")


def running(world: World) -> list[tuple[PurgingHost, HardenedSyncObj]]:
    hosts = cast("Iterable[PurgingHost]", world.hosts.values())
    return [(host, host.server) for host in hosts if host.server is not None]


class FileNemesis(Nemesis):
    """All other faults, and those of files."""

    def __init__(self, world: World) -> None:
        super().__init__(world, members=True, names=True)
        self.faults += [self.restart, self.lose_files, self.move_backup_in, self.strand_entries] * 3
        self._backups: dict[str, dict[str, bytes]] = {}

    def act(self) -> None:
        for host, server in running(self.world):
            if server.file_lost_at and not host.is_touched:
                raise Broken(f"{host.name} misses a file that nobody has touched")
        super().act()
        for host, server in running(self.world):
            if host.is_touched:
                host.disk.cut_after = None
            elif self.rng.random() < 0.5:
                self._backups[server.identity] = files(host.disk, ALL)

    def _one(self) -> PurgingHost:
        return cast("PurgingHost", super()._one())

    def snapshot(self) -> None:
        """The inherited fault passes an infinite time, which would put off a purge for ever."""
        if (server := self._one().server) is not None and server.last_applied > FIRST_INDEX:
            server.make_snapshot()

    def restart(self) -> None:
        host = self._one()
        host.stop()
        self._later(host)

    def _fill(self, host: Host, seconds: float) -> None:
        host.disk.full = True
        self.world.at(seconds, partial(setattr, host.disk, "full", False))  # noqa: FBT003 - a value

    def lose_files(self) -> None:
        """Delete some files or replace them by their copies, as `gzip` and `gunzip` do."""
        host = self._one()
        if host.server is None:
            return
        host.is_touched = True
        for name, content in files(host.disk, ALL).items():
            if self.rng.random() < 0.6:
                host.disk.replace(name, self.rng.choice([None, None, b"", content]))
        if self.rng.random() < 0.3:
            self._fill(host, 1.0)
        if self.rng.random() < 0.5:
            self.world.at(self.rng.uniform(0.0, 0.5), host.stop)
            self.world.at(0.5, partial(self._later, host))

    def move_backup_in(self) -> None:
        """Restore a folder just before its server stops: the data of both must stay."""
        host = self._one()
        backup = self._backups.get(host.server.identity) if host.server else None
        if backup is None or host.is_touched:
            return
        host.finish_writes()
        own = files(host.disk, ALL)
        host.is_touched = True
        for name in own | backup:
            host.disk.replace(name, backup.get(name))
        only = [
            content
            for name, content in backup.items()
            if name.startswith("log-") and name not in own
        ]
        host.stop()
        if not set(only) <= set(files(host.disk).values()):
            raise Broken(f"{host.name} has deleted a backup")
        self._later(host)

    def strand_entries(self) -> None:
        """A leader is cut off with entries that the next one replaces."""
        if (leader := self.world.leader()) is not None:
            self.world.blocked = {(leader.name, other) for other in self.world.hosts}
            for _ in range(self.rng.randint(1, 40)):
                self.world.propose(leader)


def is_purged(host: PurgingHost) -> bool:
    return not host.has_entries_to(host.machine.forgotten_at)


def wait_for_purges(world: World) -> None:
    """Secrets must leave the log files although no further entry comes."""
    silence(world)
    heapq.heapify(world._events)
    deadline = world.now + HEAL_WITHIN_S
    while world.now < deadline:
        world.run(0.5)
        leader = world.leader()
        if leader is None or leader.server is None:
            continue
        members = [host for host, _ in running(world) if host.name in leader.server.config]
        if leader.machine.applied >= world.ledger.highest and all(map(is_purged, members)):
            return
    raise Broken(f"a deleted secret is in a log file {HEAL_WITHIN_S} s after the last fault")


def run_file_seed(seed: int, seconds: float = 8.0, *, pace_s: float = 0.15) -> Counter[str]:
    """Like `run_seed`. Raises Broken, or StorageDamaged if a server is refused."""
    world = World(seed, servers=5 if seed % 4 == 0 else 3, kills=True, new_host=PurgingHost)
    world.pace_s = pace_s
    nemesis = FileNemesis(world)
    world.at(2.0, nemesis.act)
    world.at(0.5, partial(clients, world))
    world.run(seconds)
    nemesis.stop()
    wait_for_purges(world)
    nemesis.stop()
    clients(world)
    settle(world)
    for host, _ in running(world):
        host.stop()
    return world.counts
