"""The rollouts of `bench.rollout` by Docker Swarm, with the same containers.

Repeat with: python -m bench.swarm [replicas] [rounds]. Needs root, a Docker Engine and
orb-example:1 (`make images`). A second engine in its own namespaces is the swarm, and also runs the
containers without it. The containers publish no port, because Swarm's balancer needs a kernel with
IPVS. So Swarm does not wait for requests here.
"""

import statistics
import subprocess
import sys
from subprocess import DEVNULL
from time import perf_counter, sleep
from typing import Final

from bench.rollout import IMAGE, PARALLELISMS, raw
from tests.docker.engines import Engine, an_engine

SERVICE: Final = "web"
LOOK_SECONDS: Final = 0.1


class Swarm:
    """A swarm of one engine with one service."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._version = 0
        saving = subprocess.Popen(["docker", "save", IMAGE], stdout=subprocess.PIPE)
        subprocess.run(
            ["docker", "--host", engine.host, "load"],
            stdin=saving.stdout,
            check=True,
            stdout=DEVNULL,
        )
        saving.wait()
        self._docker("swarm", "init", "--advertise-addr=127.0.0.1")

    def begin(self, count: int) -> None:
        """Start *count* containers of the first version."""
        more = ["--update-order=start-first", "--update-monitor=0s", "--limit-memory=64M"]
        self._docker("service", "create", f"--name={SERVICE}", f"--replicas={count}", *more, IMAGE)

    def replace(self, count: int, parallelism: int) -> float:
        """Seconds until all containers of another version run and the old ones have ended."""
        self._version += 1
        began = perf_counter()
        self._docker(
            "service",
            "update",
            "--detach",
            f"--env-add=VERSION={self._version}",
            f"--update-parallelism={parallelism}",
            SERVICE,
        )
        while not self._is_done(count):
            sleep(LOOK_SECONDS)
        return perf_counter() - began

    def _is_done(self, count: int) -> bool:
        (service,) = self._engine.client.services.list(filters={"name": SERVICE})
        if service.attrs.get("UpdateStatus", {}).get("State") != "completed":
            return False
        ours = {"label": f"com.docker.swarm.service.name={SERVICE}"}
        return len(self._engine.client.api.containers(filters=ours)) == count

    def _docker(self, *words: str) -> None:
        subprocess.run(["docker", "--host", self._engine.host, *words], check=True, stdout=DEVNULL)


def main() -> None:
    """Measure in turns, and print medians and ratio for each parallelism."""
    count = int(sys.argv[1]) if len(sys.argv) > 1 else 20
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 3
    print(f"python -m bench.swarm {count} {rounds}", flush=True)
    with an_engine() as engine:
        swarm = Swarm(engine)
        swarm.begin(count)
        for parallelism in PARALLELISMS:
            pairs = [
                (raw(engine.client, count, parallelism), swarm.replace(count, parallelism))
                for _ in range(rounds)
            ]
            floor, theirs = (statistics.median(each) for each in zip(*pairs, strict=True))
            print(
                f"{count} replicas, {parallelism} at a time: engine alone {floor:.2f} s, "
                f"swarm {theirs:.2f} s: {theirs / floor:.2f} times (medians of {rounds})",
                flush=True,
            )


if __name__ == "__main__":
    main()
