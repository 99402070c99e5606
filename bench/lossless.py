"""How many requests are lost while a service is changed and attacked in every way.

Repeat with: python -m bench.lossless [process|docker|machines] [replicas] [rollouts]. Needs
haproxy.
With `machines` each node has an engine of its own, and their containers reach each other directly.

Three servers and two nodes run on loopback. Over 500 requests a second go to the published port of
both nodes, half of them on kept connections and half on new ones. There are also requests that take
a second and WebSockets of two seconds, except while tasks are killed. No request is repeated.
"""

import asyncio
import os
import signal
import sys
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from time import perf_counter

from tests.cluster.load import Load
from tests.cluster.site import Site, a_site, process_with

AIM_PER_SECOND = 570
"""Clients also wait for their answers: some 520 come of it."""

Step = Callable[[], Awaitable[object]]


class Run:
    """A cluster under load, and the changes that are made to it."""

    def __init__(self, site: Site, replicas: int, rollouts: int) -> None:
        self._site, self._replicas, self._rollouts = site, replicas, rollouts
        self._version = 0
        self.lost = 0

    def phases(self) -> Iterator[tuple[str, list[Step]]]:
        """The changes, each with its name."""
        yield f"{self._rollouts} rollouts", [self.roll] * self._rollouts
        yield "scaled up and down, both nodes drained", self.moves()
        yield "another name, and the old one again", [self.rename, self.roll]
        yield "a task killed", [self.kill_task, self.kill_task]
        yield "the leader killed, and a rollout", [self.kill_leader, self.roll]
        yield "all servers killed in the middle of a rollout", [self.kill_servers]

    async def roll(self) -> None:
        """Release another version."""
        self._version += 1
        await self._site.apply(self._word, replicas=self._replicas)

    async def rename(self) -> None:
        """Release another version under another name: a new service with the same port."""
        self._version += 1
        await self._site.apply(self._word, replicas=self._replicas, name="site")

    def moves(self) -> list[Step]:
        """Scale and drain."""
        orbctl = self._site.orbctl
        return [
            lambda: orbctl("scale", f"web={self._replicas + 3}", "--timeout=60"),
            lambda: orbctl("drain", "n1", "-y", "--timeout=60"),
            lambda: orbctl("uncordon", "n1"),
            lambda: orbctl("scale", f"web={self._replicas}", "--timeout=60"),
            lambda: orbctl("drain", "n2", "-y", "--timeout=60"),
            lambda: orbctl("uncordon", "n2"),
        ]

    async def kill_task(self) -> None:
        """Kill one of the processes that answer, under load."""
        os.kill(process_with(self._word), signal.SIGKILL)
        await asyncio.sleep(5)

    async def kill_leader(self) -> None:
        """Kill the leader and start it again."""
        leader = await self._site.cluster.leader()
        self._site.cluster.kill(leader)
        await asyncio.sleep(5)
        self._site.cluster.start(leader)

    async def kill_servers(self) -> None:
        """Kill all servers during a rollout, which must finish after their return."""
        self._version += 1
        applying = asyncio.ensure_future(self._site.apply(self._word, replicas=self._replicas))
        await asyncio.sleep(3)
        cluster = self._site.cluster
        cluster.kill(*cluster.names)
        await asyncio.sleep(1)
        cluster.start()
        await asyncio.gather(applying, return_exceptions=True)
        await self._site.apply(self._word, replicas=self._replicas)

    async def measure(self, what: str, steps: list[Step]) -> None:
        """Run *steps* and print the results of the requests meanwhile."""
        tunnels = 0 if steps[0] == self.kill_task else 4
        places = self._site.load.places
        load = Load(places, tunnels=tunnels, tunnel_seconds=2, per_second=AIM_PER_SECOND)
        self._site.load = load
        began = perf_counter()
        try:
            await self._site.under_load(*steps)
        except AssertionError as error:
            print(error)
        took = perf_counter() - began
        self.lost += sum(load.failures.values())
        print(
            f"{what}: {load.done:,} requests in {took:.0f} s ({load.done / took:.0f}/s), "
            f"{sum(load.failures.values())} lost, p50 {load.quantile(0.5):.1f} ms, "
            f"p99 {load.quantile(0.99):.1f} ms",
            *([dict(load.failures)] if load.failures else []),
            flush=True,
        )

    @property
    def _word(self) -> str:
        return f"v{self._version}-{self._site.port}"


async def judge(runtime: str, replicas: int, rollouts: int) -> int:
    """Make all changes; return the number of lost requests. Clean up also after an interruption."""
    this = asyncio.current_task()
    assert this is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, this.cancel)
    with tempfile.TemporaryDirectory(prefix="orb-lossless-") as folder:
        async with a_site(Path(folder), ("s1", "s2", "s3"), runtime) as site:
            run = Run(site, replicas, rollouts)
            await run.roll()
            for what, steps in run.phases():
                await run.measure(what, steps)
            return run.lost


def main() -> int:
    """Read the arguments and run."""
    runtime, replicas, rollouts = (*sys.argv[1:], *("process", "3", "20")[len(sys.argv) - 1 :])
    print(f"python -m bench.lossless {runtime} {replicas} {rollouts}", flush=True)
    try:
        return 1 if asyncio.run(judge(runtime, int(replicas), int(rollouts))) else 0
    except asyncio.CancelledError, KeyboardInterrupt:
        print("ended before it was done")
        return 2


if __name__ == "__main__":
    sys.exit(main())
