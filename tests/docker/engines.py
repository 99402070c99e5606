"""A Docker Engine of its own beside the machine's, in name spaces: a second machine for images."""

import asyncio
import contextlib
import math
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import docker
import docker.errors
import pytest

HOST = os.environ.get("DOCKER_HOST", "unix:///var/run/docker.sock")
"""The machine's engine, which `engine` in conftest.py checks."""
START_SECONDS = 30.0
SCRIPT = """
mount --make-rprivate /
mount -t proc proc /proc
mkdir -p /run/containerd /run/docker
mount -t tmpfs tmpfs /run/containerd
mount -t tmpfs tmpfs /run/docker
ip link set lo up
exec dockerd --data-root "$1/root" --exec-root "$1/exec" --pidfile "$1/pid" \
  --host "unix://$1/docker.sock" --cgroup-parent /orb-test >"$1/log" 2>&1
"""


class Engine:
    """One that runs. *host* is as in DOCKER_HOST."""

    def __init__(self, folder: Path, pid: int) -> None:
        self.folder = folder
        self.pid = pid
        self.host = f"unix://{folder}/docker.sock"
        self.client = docker.DockerClient(base_url=self.host)

    def has(self, image: str) -> bool:
        with contextlib.suppress(docker.errors.ImageNotFound):
            self.client.images.get(image)
            return True
        return False

    def running(self) -> list[str]:
        """The identities of the images of what runs."""
        return [one.attrs["Image"] for one in self.client.containers.list()]


@contextlib.contextmanager
def an_engine(space: str = "") -> Iterator[Engine]:
    """An engine with nothing in it, in that network name space or in one of its own. Where none can
    be started, the test is skipped."""
    folder = Path(tempfile.mkdtemp(prefix="orb-"))  # the paths of sockets are short
    try:
        with _engine_in(folder, space) as engine:
            yield engine
    finally:
        shutil.rmtree(folder)


@contextlib.asynccontextmanager
async def limited_answers(
    folder: Path, bytes_max: int, unlimited: asyncio.Event
) -> AsyncIterator[str]:
    """Another address of the machine's engine, where answers stop after so many bytes until
    *unlimited* is set: a transfer cannot end before."""

    async def copy(source: asyncio.StreamReader, to: asyncio.StreamWriter, most: float) -> None:
        with contextlib.suppress(OSError):
            while data := await source.read(2**16):
                most -= len(data)
                if most < 0:
                    await unlimited.wait()
                to.write(data)
                await to.drain()
            to.write_eof()

    async def serve(asked: asyncio.StreamReader, answers: asyncio.StreamWriter) -> None:
        answered, questions = await asyncio.open_unix_connection(HOST.removeprefix("unix://"))
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(copy(asked, questions, math.inf))
                group.create_task(copy(answered, answers, bytes_max))
        finally:
            questions.close()
            answers.close()

    path = folder / "limited.sock"
    async with await asyncio.start_unix_server(serve, path):
        yield f"unix://{path}"


@contextlib.contextmanager
def _engine_in(folder: Path, space: str) -> Iterator[Engine]:
    for name in ("root", "exec"):
        (folder / name).mkdir(parents=True)
    spaces = ("--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child")
    network = ("nsenter", f"--net=/run/netns/{space}", "unshare") if space else ("unshare", "--net")
    process = subprocess.Popen(
        [*network, *spaces, "sh", "-c", SCRIPT, "sh", str(folder)], start_new_session=True
    )
    engine = None
    try:
        engine = _answering(folder, process)
        yield engine
    finally:
        if engine is not None:
            engine.client.close()
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait(10)
        _unmount(folder)


def _answering(folder: Path, process: subprocess.Popen[bytes]) -> Engine:
    """The SDK forgets to close a socket that does not connect: so we try first."""
    deadline = time.monotonic() + START_SECONDS
    while not _listens(folder / "docker.sock"):
        log = folder / "log"
        if process.poll() is not None or time.monotonic() > deadline:
            said = log.read_text()[-500:] if log.exists() else ""
            pytest.skip(f"no second engine can be started here: {said}")
        time.sleep(0.2)
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
    return Engine(folder, int(children.split()[0]))


def _listens(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(path)) == 0


def _unmount(folder: Path) -> None:
    """What the engine has mounted in its own name space is gone with it; the rest is ours."""
    lines = Path("/proc/self/mountinfo").read_text().splitlines()
    mounts = [line.split()[4] for line in lines if line.split()[4].startswith(f"{folder}/")]
    for mount in sorted(mounts, reverse=True):
        subprocess.run(["umount", "-l", mount], check=False)
