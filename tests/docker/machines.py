"""Machines on one wire, each with processes, a network, /run and a Docker Engine of its own. They
may lose power and start again."""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.agent.mesh.lab import SPACES, START, child_of, needs_root
from tests.cluster.harness import Cluster, a_cluster
from tests.cluster.wires import Wires, wired

ENGINE = 'exec dockerd --data-root "$1/engine" --userland-proxy=false >>"$1/engine.log" 2>&1'
OWN_CARDS = """
mkdir /run/sys
mount -t sysfs sysfs /run/sys
mount --bind /run/sys/class/net /sys/class/net
mount --bind /run/sys/devices/virtual/net /sys/devices/virtual/net
"""
"""/sys shows the interfaces of whoever has mounted it. A new one as a whole would hide cgroups."""
START_SECONDS = 60.0


@dataclass
class Machine:
    """One that may be switched on. What its engine stores is in *folder*, and outlives it."""

    name: str
    number: int
    wires: Wires
    folder: Path
    boots: int = 0
    pid: int = 0
    """Of its first process; 0: it is off."""
    _running: list[subprocess.Popen[str]] = field(default_factory=list)

    @property
    def address(self) -> str:
        return f"{self.wires.address.rpartition('.')[0]}.{100 + self.number}"

    def switch_on(self) -> None:
        """Returns once its engine answers."""
        first = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", "unshare", *SPACES, "sh", "-c", START],
            stdout=subprocess.PIPE,
            text=True,
        )
        assert first.stdout is not None
        assert first.stdout.readline() == "started\n"
        self.pid = child_of(first)
        self.boots += 1
        self.run("sh", "-ec", OWN_CARDS)
        self.wires.plug(f"w{self.number}-{self.boots}", self.pid, self.address)
        self.folder.mkdir(parents=True, exist_ok=True)
        command = self.command("sh", "-c", ENGINE, "sh", str(self.folder))
        self._running = [first, subprocess.Popen(command, text=True)]
        deadline = time.monotonic() + START_SECONDS
        while self.attempt("docker", "version").returncode:
            assert time.monotonic() < deadline, (self.folder / "engine.log").read_text()[-2000:]
            time.sleep(0.2)

    def lose_power(self) -> None:
        """All that runs on it ends at once."""
        os.kill(self.pid, signal.SIGKILL)
        for process in self._running:
            process.wait()
            if process.stdout:
                process.stdout.close()
        self.pid, self._running = 0, []

    def command(self, *words: str) -> list[str]:
        """What runs *words* there."""
        return ["nsenter", f"--target={self.pid}", "--all", "--wd=/", *words]

    def attempt(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self.command(*words), text=True, capture_output=True, check=False, timeout=300
        )

    def run(self, *words: str) -> str:
        """What a command there prints. An error fails the test."""
        done = self.attempt(*words)
        assert done.returncode == 0, f"{' '.join(words)}: {done.stdout}{done.stderr}"
        return done.stdout


@contextmanager
def machines(names: Sequence[str], folder: Path, images: Path) -> Iterator[dict[str, Machine]]:
    """Machines that are on, whose engines have the *images* of that archive."""
    needs_root()
    with ExitStack() as stack:
        wires = stack.enter_context(wired())
        found = {
            name: Machine(name, number, wires, folder / f"machine-{name}")
            for number, name in enumerate(names)
        }
        stack.callback(_end, found.values())
        for machine in found.values():
            machine.switch_on()
        loads = [
            subprocess.Popen(each.command("docker", "load", "--quiet", "--input", str(images)))
            for each in found.values()
        ]
        assert [load.wait() for load in loads] == [0] * len(loads)
        yield found


def _switch_off(found: Iterable[Machine]) -> None:
    for machine in found:
        if machine.pid:
            machine.lose_power()


def _end(found: Collection[Machine]) -> None:
    _switch_off(found)
    for machine in found:
        shutil.rmtree(machine.folder, ignore_errors=True)


@contextmanager
def fleet(
    folder: Path,
    images: Path,
    *,
    mesh: str,
    names: Sequence[str] = ("n1", "n2", "n3"),
    servers: tuple[str, ...] = ("s1",),
) -> Iterator[tuple[Cluster, dict[str, Machine]]]:
    """A cluster with its servers on this machine, and nodes on machines of their own."""
    with machines(names, folder, images) as found, pytest.MonkeyPatch.context() as patch:
        patch.setenv("ORB_SERVER_MESH", mesh)
        address = next(iter(found.values())).wires.address
        with a_cluster(folder, servers, address) as cluster:
            try:
                for machine in found.values():
                    start_agent(cluster, machine)
                yield cluster, found
            finally:  # first: a machine waits for ever for agents that nobody has waited for
                _switch_off(found.values())


def start_agent(cluster: Cluster, machine: Machine) -> None:
    """Start the agent of a machine, also after the machine has started again."""
    arguments = ("--runtime=docker", "--cpus=4", "--memory-mib=4096")
    cluster.start_agent(machine.name, *arguments, address=machine.address, beside=machine.pid)
