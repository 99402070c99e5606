"""Random changes and failures under constant load: no request may be lost.

Repeat with: python -m bench.soak [seconds] [seed] [replicas] [process|docker|machines]. Needs
haproxy. With `machines` each node has an engine of its own, and their containers reach each other
directly.

Three servers and two nodes run on loopback and get over 300 requests a second, which the client
never repeats. Meanwhile there are good and bad releases, renamed services, scaling and drains,
sometimes two at a time. Servers, agents and tasks are killed or frozen. After each event the app
must run as it was last declared.
"""

import asyncio
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from random import Random
from time import monotonic

from tests.cluster.load import Load
from tests.cluster.site import NODES, Site, a_site, process_with

PER_SECOND = 330
AT_REST_SECONDS = 60
BAD = {
    "exits": "[/bin/false]",
    "is never ready": "[sleep, '1000']",
}

Event = Callable[[], Awaitable[str]]


class Soak:
    """A cluster under load, and the events in it."""

    def __init__(self, site: Site, chance: Random, replicas: int) -> None:
        self._site, self._chance = site, chance
        self._replicas = replicas
        self._version = 0
        self._name = "web"
        self.wrong = 0

    # --- what people do -----------------------------------------------------------------------
    async def release(self) -> str:
        """Release another version."""
        self._version += 1
        await self._site.apply(self._word(), replicas=self._replicas, name=self._name)
        return f"release of {self._word()}"

    async def rename(self) -> str:
        """Give the service another name, which makes it a new service at the same port."""
        self._name = "site" if self._name == "web" else "web"
        return f"{await self.release()} as {self._name}"

    async def bad_release(self) -> str:
        """Release a version that cannot run and must be rolled back."""
        how = self._chance.choice(list(BAD))
        file = self._site.folder / "compose.yaml"
        good = file.read_text()
        command = BAD[how]
        lines = [
            f"    command: {command}" if line.startswith("    command:") else line
            for line in good.splitlines()
        ]
        if self._chance.random() < 0.5:
            how += ", under another name"
            lines = ["  other:" if line == f"  {self._name}:" else line for line in lines]
        bad = self._site.folder / "bad.yaml"
        bad.write_text("\n".join([*lines, "    x-orb: {rollout: {deadline: 10s}}", ""]))
        code, said = await self._site.cluster.orbctl("apply", "-f", str(bad), "--timeout=90")
        if code != 1 or "rolled back" not in said:
            self._complain(f"a release that {how} ended with {code}: {said}")
        return f"release that {how}"

    async def scale(self) -> str:
        """Scale up or down, and back."""
        count = self._chance.randint(1, 6)
        await self._site.orbctl("scale", f"{self._name}={count}", "--timeout=90")
        await self._site.orbctl("scale", f"{self._name}={self._replicas}", "--timeout=90")
        return f"scaled to {count} and back"

    async def drain(self) -> str:
        """Drain a node, and use it again."""
        node = self._chance.choice(NODES)
        await self._site.orbctl("drain", node, "-y", "--timeout=90")
        await self._site.orbctl("uncordon", node)
        return f"drain of {node}"

    async def restart(self) -> str:
        """Replace all tasks."""
        await self._site.orbctl("rollout", "restart", "shop", "--timeout=90")
        return "rollout restart"

    # --- what happens -------------------------------------------------------------------------
    async def kill_task(self) -> str:
        """Kill a process that answers."""
        for version in (self._version, self._version - 1):  # one of them is on its way
            with suppress(LookupError):
                os.kill(process_with(self._word(version)), signal.SIGKILL)
                break
        await asyncio.sleep(3)
        return "a task killed"

    async def kill_server(self) -> str:
        """Kill a server, usually the leader, and start it again."""
        cluster = self._site.cluster
        name = self._chance.choice([await cluster.leader(), *cluster.names])
        cluster.kill(name)
        await asyncio.sleep(self._chance.uniform(0, 6))
        cluster.start(name)
        return f"{name} killed"

    async def kill_agent(self) -> str:
        """Kill an agent and start it again. Its tasks and proxy keep running."""
        node = self._chance.choice(NODES)
        self._site.cluster.kill(node)
        seconds = self._chance.choice([0, 1, 4, 8])  # its proxy has ten
        await asyncio.sleep(seconds)
        self._site.cluster.start_agent(node)
        await asyncio.sleep(5)
        return f"the agent of {node} killed for {seconds} s"

    async def freeze(self) -> str:
        """Stop a server or an agent for a while (SIGSTOP)."""
        cluster = self._site.cluster
        name = self._chance.choice([await cluster.leader(), *NODES])
        seconds = self._chance.choice([1, 4, 20])
        process = cluster.processes[name]
        process.send_signal(signal.SIGSTOP)
        try:
            await asyncio.sleep(seconds)
        finally:
            process.send_signal(signal.SIGCONT)
        await asyncio.sleep(5)
        return f"{name} stood still for {seconds} s"

    # --- the whole ----------------------------------------------------------------------------
    async def run(self, seconds: float) -> None:
        """Cause events for so many seconds."""
        people = [
            self.release,
            self.rename,
            self.bad_release,
            self.scale,
            self.drain,
            self.restart,
        ]
        faults = [self.kill_task, self.kill_server, self.kill_agent, self.freeze]
        end = monotonic() + seconds
        while monotonic() < end:
            events = [self._chance.choice(people)]
            if self._chance.random() < 0.6:
                events.append(self._chance.choice(faults))
            await self._happen(events)

    async def _happen(self, events: Sequence[Event]) -> None:
        load = Load(self._site.load.places, per_second=PER_SECOND)
        running = asyncio.ensure_future(load.run())
        began = monotonic()
        try:
            what = await asyncio.gather(*(event() for event in events), return_exceptions=True)
            await self._come_to_rest()
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
        words = " + ".join(str(each) for each in what)
        lost = f", LOST {dict(load.failures)}" if load.failures else ""
        longest = f"{load.quantile(1):6.0f} ms at most"
        print(
            f"{monotonic() - began:5.1f} s {load.done:6} requests {longest}  {words}{lost}",
            flush=True,
        )
        self.wrong += sum(load.failures.values())
        self.wrong += sum(isinstance(each, BaseException) for each in what)

    async def _come_to_rest(self) -> None:
        """Wait until all replicas are ready and nothing changes any more."""
        end, said = monotonic() + AT_REST_SECONDS, ""
        while monotonic() < end:
            code, said = await self._site.cluster.orbctl("wait", "shop", "--timeout=30")
            status = (await self._site.cluster.orbctl("get", "services"))[1]
            if code == 0 and f"{self._replicas}/{self._replicas}" in status:
                return
            said += status
            await asyncio.sleep(1)
        self._complain(f"not at rest after {AT_REST_SECONDS} s: {said}")

    def _word(self, version: int | None = None) -> str:
        return f"v{self._version if version is None else version}-{self._site.port}"

    def _complain(self, what: str) -> None:
        self.wrong += 1
        print(f"WRONG: {what}", flush=True)


async def soak(seconds: float, seed: int, replicas: int, runtime: str) -> int:
    """Return the number of errors."""
    with tempfile.TemporaryDirectory(prefix="orb-soak-") as folder:
        async with a_site(Path(folder), ("s1", "s2", "s3"), runtime) as site:
            run = Soak(site, Random(seed), replicas)  # noqa: S311 - chance that can be repeated
            await run.release()
            await run.run(seconds)
            if run.wrong:
                _keep_logs(Path(folder), Path(tempfile.gettempdir()) / f"orb-soak-{seed}")
            return run.wrong


def _keep_logs(folder: Path, kept: Path) -> None:
    kept.mkdir(exist_ok=True)
    for log in folder.glob("*.log"):
        shutil.copy(log, kept)
    print(f"logs: {kept}")


def main() -> int:
    """Read the arguments and run."""
    usual = ("300", "1", "3", "process")
    seconds, seed, replicas, runtime = (*sys.argv[1:], *usual[len(sys.argv) - 1 :])
    print(f"python -m bench.soak {seconds} {seed} {replicas} {runtime}", flush=True)
    return 1 if asyncio.run(soak(float(seconds), int(seed), int(replicas), runtime)) else 0


if __name__ == "__main__":
    sys.exit(main())
