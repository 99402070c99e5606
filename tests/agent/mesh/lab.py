"""Machines on one link, each with its own network, processes and files in /run: the mesh runs on
them as it does on real ones. Their containers are network name spaces behind a bridge.

Nothing here touches the network of the machine that the tests run on. It needs root.
"""

import contextlib
import os
import pickle
import signal
import subprocess
import sys
import time
from base64 import b64decode, b64encode
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from agent.mesh.plan import Plan
from agent.mesh.state import MeshState
from tests.required import required

ROOT = Path(__file__).parents[3]
SECONDS = 120.0
"""For what a busy machine may be slow with."""
SPACES = ("--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc")
START = """
mount --make-rprivate /
mount -t tmpfs tmpfs /run
mkdir -p /run/netns
ip link set lo up
echo started
exec sleep infinity
"""


def needs_root() -> None:
    """Skip the test where no machines can be made; in CI that is an error."""
    for program in ("nft", "wg", "wireguard-go", "conntrack", "ip"):
        required(program)
    if os.geteuid():
        assert "CI" not in os.environ, "CI runs these tests as root"
        pytest.skip("only root can make machines")


@dataclass
class Machine:
    """A machine that runs until the test ends. Its address on the link is 192.0.2.NUMBER."""

    pid: int
    number: int
    folder: Path
    agents: list[subprocess.Popen[str]] = field(default_factory=list)
    _gateways: dict[str, str] = field(default_factory=dict)
    """By their bridges."""
    _askers: dict[str, subprocess.Popen[str]] = field(default_factory=dict)
    """What asks from a container, or from the machine itself: to start Python costs far more than a
    question."""

    def command(self, *words: str, container: str = "") -> list[str]:
        """What runs *words* there, or in one of its containers."""
        inside = ["nsenter", f"--net=/run/netns/{container}"] if container else []
        return ["nsenter", "--target", str(self.pid), "--all", "--wd=/", *inside, *words]

    def run(self, *words: str, container: str = "", text: str = "") -> str:
        """What it prints. An error fails the test."""
        done = self.attempt(*words, container=container, text=text)
        assert done.returncode == 0, f"{' '.join(words)}: {done.stderr}"
        return done.stdout

    def attempt(
        self, *words: str, container: str = "", text: str = ""
    ) -> subprocess.CompletedProcess[str]:
        command = self.command(*words, container=container)
        return subprocess.run(
            command, input=text, text=True, capture_output=True, check=False, timeout=SECONDS
        )

    def start(self, *words: str, container: str = "") -> subprocess.Popen[str]:
        """Run a program until the machine ends."""
        process = subprocess.Popen(
            self.command(*words, container=container),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.agents.append(process)
        return process

    def add_network(self, bridge: str, gateway: str) -> None:
        """A network of containers. *gateway* is its address with the length of its prefix."""
        self._ip(
            f"link add {bridge} type bridge",
            f"addr add {gateway} dev {bridge}",
            f"link set {bridge} up",
        )
        self._gateways[bridge] = gateway.partition("/")[0]

    def add_container(self, name: str, *attached: tuple[str, str]) -> None:
        """One on these networks: a bridge and its address there, with the length of the prefix. Its
        default route is by the first one."""
        outside, inside = [f"netns add {name}"], ["link set lo up"]
        for place, (bridge, address) in enumerate(attached):
            card, own = f"{name}-{place}", f"eth{place}"
            outside += [
                f"link add {card} type veth peer name {own} netns {name}",
                f"link set {card} master {bridge} up",
            ]
            inside += [f"addr add {address} dev {own}", f"link set {own} up"]
        inside.append(f"route add default via {self._gateways[attached[0][0]]}")
        self._ip(*outside)
        self._ip(*inside, container=name)
        self.serve(name, container=name)

    def _ip(self, *changes: str, container: str = "") -> None:
        """Change the network by one process."""
        space = ("-n", container) if container else ()
        self.run("ip", *space, "-batch", "-", text="\n".join(changes))

    def serve(self, name: str, container: str = "", port: int = 80) -> None:
        """Answer at a port with *name* and the caller's address, by TCP and UDP."""
        words = python("answering", "serve", name, str(port))
        process = self.start(*words, container=container)
        assert process.stdout is not None
        assert process.stdout.readline() == "ready\n"

    def ask(
        self,
        address: str,
        *,
        by: str = "tcp",
        times: int = 1,
        port: int = 80,
        size: int = 1,
        container: str = "",
    ) -> list[str]:
        """The answers to questions of so many bytes, or the names of the errors."""
        if container not in self._askers:
            words = python("answering", "ask-each")
            self._askers[container] = self.start(*words, container=container)
        asker = self._askers[container]
        assert asker.stdin is not None
        assert asker.stdout is not None
        asker.stdin.write(f"{by} {address} {port} {times} {size}\n")
        asker.stdin.flush()
        answers = [asker.stdout.readline().strip() for _ in range(times)]
        assert all(answers), "the process that asks has ended"
        return answers


class Agent:
    """The mesh on a machine, as the agent runs it."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self._process = machine.start(*python("node", str(machine.folder)))

    def call(self, verb: str, value: object = None) -> Any:
        """What the method of `Mesh` returns."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(b64encode(pickle.dumps((verb, value))).decode() + "\n")
        self._process.stdin.flush()
        return pickle.loads(b64decode(self._process.stdout.readline()))  # noqa: S301 - our own

    def put(self, plan: Plan) -> MeshState:
        """Have the plan in force."""
        state = self.call("put", plan)
        assert isinstance(state, MeshState)
        return state

    def kill(self) -> None:
        """End the agent as a crash does."""
        os.kill(child_of(self._process), signal.SIGKILL)
        self._process.wait()


def python(module: str, *words: str) -> Sequence[str]:
    """The command for a program beside this file."""
    return ("env", f"PYTHONPATH={ROOT}", sys.executable, "-m", f"tests.agent.mesh.{module}", *words)


@contextlib.contextmanager
def machines(count: int, folder: Path) -> Iterator[list[Machine]]:
    """So many machines on one link, from 192.0.2.1 on."""
    with contextlib.ExitStack() as stack:
        link = stack.enter_context(_machine(0, folder))
        link.run("ip", "link", "add", "switch", "type", "bridge")
        link.run("ip", "link", "set", "switch", "up")
        found = [stack.enter_context(_machine(number, folder)) for number in range(1, count + 1)]
        for each in found:
            _connect(link, each)
        yield found


def _connect(link: Machine, machine: Machine) -> None:
    card = f"to-{machine.number}"
    pair = ("type", "veth", "peer", "name", "eth0", "netns", str(machine.pid))
    outside = ["nsenter", "--target", str(link.pid), "--net"]
    subprocess.run([*outside, "ip", "link", "add", card, *pair], check=True)
    link.run("ip", "link", "set", card, "master", "switch", "up")
    machine.run("ip", "addr", "add", f"192.0.2.{machine.number}/24", "dev", "eth0")
    machine.run("ip", "link", "set", "eth0", "up")


@contextlib.contextmanager
def _machine(number: int, folder: Path) -> Iterator[Machine]:
    process = subprocess.Popen(
        ["setpriv", "--pdeathsig", "KILL", "unshare", *SPACES, "sh", "-c", START],
        stdout=subprocess.PIPE,
        text=True,
    )
    assert process.stdout is not None
    assert process.stdout.readline() == "started\n"
    machine = Machine(child_of(process), number, folder / str(number))
    machine.folder.mkdir()
    try:
        yield machine
    finally:
        process.kill()
        process.wait()
        process.stdout.close()
        for agent in machine.agents:
            agent.wait()
            for pipe in filter(None, (agent.stdin, agent.stdout)):
                with contextlib.suppress(BrokenPipeError):
                    pipe.close()


def child_of(process: subprocess.Popen[str]) -> int:
    """What `unshare` or `nsenter` has started."""
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
    return int(children.split()[0])


def eventually(condition: Any, why: str = "") -> None:
    """Wait until it holds."""
    deadline, pause = time.monotonic() + SECONDS, 0.1
    while not condition():
        assert time.monotonic() < deadline, why or "it did not happen in time"
        time.sleep(pause)
        pause = min(pause * 1.5, 2.0)  # many conditions start processes
