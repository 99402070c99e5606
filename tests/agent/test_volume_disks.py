"""Separate disks of volumes are watched, also while the engine has not mounted the volumes."""

import asyncio
import os
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from agent.facts import ROOT_EVERY_READS
from agent.metrics.gauge import KernelGauge
from agent.metrics.node import NodeReader
from agent.metrics.tasks import TaskReader
from agent.metrics.volume_disks import disk_trouble
from agent.runtime.base import RuntimeFailure
from orb.clock import SystemClock

ALL, ONE = "/engine/orb-volumes", "/engine/orb-volumes/db"
FULL = "is full; free some space, or inodes (`df -i`)"
READ_ONLY = "is read-only; `dmesg` may say why: repair it, and mount it writable"
GIB = 1024**3


@pytest.mark.parametrize(
    ("mount", "free", "disks", "fault"),
    [
        (f"8:2 / {ALL} rw - ext4 /dev/b rw", GIB, [ALL], ""),
        (f"8:2 / {ALL} rw - ext4 /dev/b rw", 0, [ALL], FULL),
        (f"8:2 / {ONE} rw - ext4 /dev/b rw", 0, [ONE], FULL),
        (f"8:2 / {ALL} ro - ext4 /dev/b ro", GIB, [ALL], READ_ONLY),
        (f"8:2 / {ONE} rw - ext4 /dev/b ro", GIB, [ONE], READ_ONLY),
        pytest.param(f"8:2 / {ONE} ro - ext4 /dev/b ro", 0, [ONE], "", id="on purpose"),
        pytest.param(f"8:1 /x {ALL} rw - ext4 /dev/a rw", 0, [], "", id="the engine's disk"),
        pytest.param(f"0:9 / {ALL} rw - nfs4 a:/b rw", 0, [], "", id="may hang"),
    ],
)
async def test_the_disk_of_an_ended_task_is_watched(
    monkeypatch: pytest.MonkeyPatch, mount: str, free: int, disks: list[str], fault: str
) -> None:
    table = f"1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 {mount}"
    space = os.statvfs_result((1, 1, GIB, free, free, 0, 0, 0, 0, 255))
    monkeypatch.setattr("agent.metrics.node.mount_table", lambda _: table)
    monkeypatch.setattr(os, "statvfs", lambda _: space)
    clock, images = SystemClock(), AsyncMock(folders=AsyncMock(return_value=("/i", "/engine")))
    gauge = KernelGauge(TaskReader(clock), NodeReader(clock), Path("/agent"), images, clock)

    report = await gauge.read([AsyncMock(running=False, sources=["/engine/volumes/db/_data"])])

    assert [disk.path for disk in report.node.disks] == ["/", *disks]
    assert gauge.trouble == (fault and f"the disk of volumes at {disks[0]} {fault}")


@pytest.mark.parametrize(
    ("size_mib", "free_mib", "fault"), [(14, 13, ""), (14, 1, FULL), (999, 16, ""), (999, 15, FULL)]
)
def test_a_small_disk_is_not_always_full(
    monkeypatch: pytest.MonkeyPatch, size_mib: int, free_mib: int, fault: str
) -> None:
    table = f"2 1 8:2 / {ONE} rw - ext4 /dev/b rw"
    space = os.statvfs_result((1, 1024**2, size_mib, free_mib, free_mib, 0, 0, 0, 0, 255))
    monkeypatch.setattr("agent.metrics.node.mount_table", lambda _: table)
    monkeypatch.setattr(os, "statvfs", lambda _: space)

    assert disk_trouble([ALL, ONE], []) == (fault and f"the disk of volumes at {ONE} {fault}")


@pytest.mark.parametrize(
    ("inodes", "free", "fault"),
    [(128, 117, ""), (128, 3, FULL), (9999, 200, ""), (9999, 199, FULL)],
)
def test_a_disk_with_few_inodes_is_not_always_full(monkeypatch, inodes, free, fault):
    table = f"2 1 8:2 / {ONE} rw - ext4 /dev/b rw"
    space = os.statvfs_result((1, 1, GIB, GIB, GIB, inodes, free, free, 0, 255))
    monkeypatch.setattr("agent.metrics.node.mount_table", lambda _: table)
    monkeypatch.setattr(os, "statvfs", lambda _: space)

    assert disk_trouble([ALL, ONE], []) == (fault and f"the disk of volumes at {ONE} {fault}")


async def test_the_gauge_follows_an_engine_that_moves():
    answers = [("/old", "/old"), RuntimeFailure("it restarts"), ("/new", "/new")]
    clock, images, node = SystemClock(), AsyncMock(folders=AsyncMock(side_effect=answers)), Mock()
    gauge = KernelGauge(TaskReader(clock), node, Path("/agent"), images, clock)

    for _ in range(2 * ROOT_EVERY_READS):
        await gauge.read([])

    measured = [call.args[0][1] for call in node.read.call_args_list]
    assert measured == ["/old"] * (2 * ROOT_EVERY_READS - 1) + ["/new"]


async def test_the_gauge_does_not_wait_for_an_engine_that_hangs(monkeypatch):
    monkeypatch.setattr("agent.metrics.gauge.ASK_SECONDS_MAX", 0)
    clock, images, node = SystemClock(), Mock(folders=AsyncMock(return_value=("/a", "/a"))), Mock()
    gauge = KernelGauge(TaskReader(clock), node, Path("/agent"), images, clock)

    for _ in range(ROOT_EVERY_READS):
        await gauge.read([])
        images.folders = asyncio.Event().wait

    assert [call.args[0][1] for call in node.read.call_args_list] == ["/a"] * ROOT_EVERY_READS
