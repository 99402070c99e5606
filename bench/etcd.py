"""A cluster of three etcd members (Debian's etcd-server and etcd-client) and clients, for
comparison."""

import asyncio
import contextlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import grpc

from tests.raft.load import Write, hammer
from tests.sharing import free_ports

ETCD = "/usr/bin/etcd"
ETCDCTL = "/usr/bin/etcdctl"
TXN_OPS_MAX = 2_000


@dataclass(frozen=True)
class Members:
    """A running cluster: the client port of its leader, and a connection."""

    port: int
    channel: grpc.aio.Channel

    async def puts(self, writers: int, size: int, seconds: float) -> list[float]:
        """Latencies of clients that write one key at a time."""
        kv_put = self.channel.unary_unary("/etcdserverpb.KV/Put", bytes, bytes)

        def writer(number: int) -> Write:
            async def write() -> None:
                await kv_put(put(b"key-%d" % number, size))

            return write

        return await hammer([writer(n) for n in range(writers)], seconds)

    async def transactions(
        self, writers: int, size: int, batch: int, seconds: float
    ) -> list[float]:
        """Latencies of clients that write *batch* keys at a time."""
        kv_txn = self.channel.unary_unary("/etcdserverpb.KV/Txn", bytes, bytes)
        request = b"".join(field(2, field(2, put(b"key-%d" % n, size))) for n in range(batch))

        async def txn() -> None:
            await kv_txn(request)

        return await hammer([txn] * writers, seconds)


def varint(number: int) -> bytes:
    """Encode a protobuf varint."""
    out = b""
    while number > 127:
        out, number = out + bytes([number & 127 | 128]), number >> 7
    return out + bytes([number])


def field(number: int, data: bytes) -> bytes:
    """Encode a protobuf field of bytes."""
    return varint(number << 3 | 2) + varint(len(data)) + data


def put(key: bytes, size: int) -> bytes:
    """Encode an etcdserverpb.PutRequest."""
    return field(1, key) + field(2, b"x" * size)


@contextlib.asynccontextmanager
async def members() -> AsyncIterator[Members | None]:
    """Start three members with TLS between them; None if etcd is not installed."""
    if shutil.which(ETCD) is None:
        print("etcd is not installed: nothing to compare with")
        yield None
        return
    folder = Path(tempfile.mkdtemp(prefix="orb-etcd-"))
    ports = free_ports(6)
    peers = ",".join(f"m{n}=https://127.0.0.1:{ports[n]}" for n in range(3))
    running = [start(folder, n, ports[n], ports[3 + n], peers) for n in range(3)]
    try:
        port = await leader(ports[3:])
        async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
            yield Members(port, channel)
    finally:
        for member in running:
            member.kill()
            member.wait()
        shutil.rmtree(folder)


def start(folder: Path, n: int, peer: int, client: int, peers: str) -> subprocess.Popen[bytes]:
    """Start one etcd process."""
    return subprocess.Popen(
        [
            ETCD,
            f"--name=m{n}",
            f"--data-dir={folder / f'm{n}'}",
            f"--listen-peer-urls=https://127.0.0.1:{peer}",
            f"--initial-advertise-peer-urls=https://127.0.0.1:{peer}",
            f"--listen-client-urls=http://127.0.0.1:{client}",
            f"--advertise-client-urls=http://127.0.0.1:{client}",
            f"--initial-cluster={peers}",
            "--peer-auto-tls",
            f"--max-txn-ops={TXN_OPS_MAX}",
            "--log-level=error",
        ],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )


async def leader(ports: list[int]) -> int:
    """The client port of the leader."""
    for _ in range(100):
        for port in ports:
            status = await etcdctl(port, "endpoint", "status")
            columns = [column.strip() for column in status.split(",")]
            if len(columns) > 4 and columns[4] == "true":
                return port
        await asyncio.sleep(0.1)
    raise SystemExit("etcd did not find a leader")


async def check_perf(cluster: Members) -> str:
    """The result of `etcdctl check perf`: etcd's own client in Go, with up to 500 connections."""
    said = await etcdctl(cluster.port, "check", "perf", "--load=l")
    found = re.findall(r"(?:PASS|FAIL): (?:Throughput|Slowest).*", said)
    return "; ".join(found) or said.strip()[-200:]


async def etcdctl(port: int, *words: str) -> str:
    """The output of etcdctl."""
    process = await asyncio.create_subprocess_exec(
        ETCDCTL,
        f"--endpoints=127.0.0.1:{port}",
        *words,
        env={**os.environ, "ETCDCTL_API": "3"},
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    said, _ = await process.communicate()
    return said.decode()
