"""Changes of the members while the nemesis is at work: 3 -> 5 -> 3, and the dead replaced."""

import asyncio
import contextlib
import random
import shutil
from collections.abc import Callable, Mapping

from tests.raft.servers import Cluster, History, Server
from tests.sharing import free_ports

ENDS_WITHIN_S = 20.0
"""A removed server that is not told so within this time is killed: it was down or cut off."""

VERBS = {"added": "add", "promoted": "promote", "removed": "remove"}


class Steward:
    """Adds, promotes, removes and replaces servers, one after the other, until the run is over."""

    def __init__(self, cluster: Cluster, rng: random.Random, history: History) -> None:
        self.cluster = cluster
        self.rng = rng
        self.counts = history.counts
        self.over = False
        self.busy = False
        """A change is under way."""
        self.lost: set[Server] = set()
        """Dead for good; the nemesis does not start them again."""
        self._names = len(cluster.servers)
        self._retired: set[str] = set()
        """Names that a newcomer may have."""

    async def keep(self) -> None:
        """Grow to five and shrink to three, again and again."""
        while not self.over:
            for step in (self.add, self.add, self.replace, self.remove, self.remove):
                if not self.over:
                    self.busy = True
                    await step()
                    self.busy = False
                    await asyncio.sleep(self.rng.uniform(0.0, 1.0))

    async def settle(self) -> None:
        """The run is over: who is no member goes, and all members live."""
        leader = None
        for server in self.cluster.servers.values():
            if server.process is None or server.process.returncode is not None:
                await server.start()
        while leader is None:
            leader = await self._leader()
        members = await self._agreed(leader)
        while members is None:
            await asyncio.sleep(0.1)
            leader = await self.cluster.leader()
            members = await self._agreed(leader)
        for name, server in list(self.cluster.servers.items()):
            if name not in members:
                await server.kill()
                del self.cluster.servers[name]
        assert set(self.cluster.servers) == set(members)

    # -- the changes

    async def add(self) -> None:
        """A new server: started, added as a learner, promoted when it has caught up."""
        await self._join(self._name())

    async def remove(self) -> None:
        """Remove a server, the leader too; it ends by itself when it is told."""
        server = self.rng.choice(list(self.cluster.servers.values()))
        await self._leave(server)

    async def replace(self) -> None:
        """One is lost for good; another takes its place, under another name or its own."""
        lost = self.rng.choice(list(self.cluster.servers.values()))
        self.lost.add(lost)
        await lost.kill()
        if self.rng.random() < 0.5:
            done = await self._leave(lost) and await self._join(lost.name)
        else:
            done = await self._join(self._name()) and await self._leave(lost)
        self.lost.discard(lost)
        self.counts["members: replaced"] += done

    async def _join(self, name: str) -> bool:
        server = self._newcomer(name)
        await server.start()
        if not await self._until("added", server, lambda members: name in members):
            return False
        if name in self._retired:
            self.counts["members: added under an old name"] += 1
        return await self._until("promoted", server, lambda members: votes(members, name))

    async def _leave(self, server: Server) -> bool:
        """Remove it; when it is out, nobody asks it any more, and it ends."""
        name = server.name
        if not await self._until("removed", server, lambda members: name not in members):
            return False
        del self.cluster.servers[name]
        self._retired.add(name)
        if server.process is not None:
            try:
                await asyncio.wait_for(server.process.wait(), ENDS_WITHIN_S)
                self.counts["members: ended when told"] += 1
            except TimeoutError:
                self.counts["members: not told, and killed"] += 1
            await server.kill()
        return True

    # -- how

    def _name(self) -> str:
        free = sorted(self._retired - set(self.cluster.servers))
        if free and self.rng.random() < 0.4:
            return self.rng.choice(free)
        self._names += 1
        return f"s{self._names}"

    def _newcomer(self, name: str) -> Server:
        """An empty folder, and a server that waits there to be added."""
        port, control = free_ports(2)
        others = [f"{one.name}={one.address}" for one in self.cluster.servers.values()]
        shutil.rmtree(self.cluster.directory / name, ignore_errors=True)
        server = self.cluster.add(name, control, ",".join([*others, f"{name}=127.0.0.1:{port}"]))
        server.options = ["--undo", "--join"]
        return server

    async def _until(
        self, what: str, server: Server, true: Callable[[Mapping[str, str]], bool]
    ) -> bool:
        """Ask the leader until it is agreed on; False if the run is over before."""
        while not self.over:
            leader = await self._leader()
            if leader is not None:
                members = await self._agreed(leader)
                if members is not None and true(members):
                    self.counts[f"members: {what}"] += 1
                    return True
                await self._ask(leader, VERBS[what], server)
            await asyncio.sleep(0.1)
        return False

    async def _ask(self, leader: Server, verb: str, server: Server) -> None:
        try:
            answer = await leader.ask(do=verb, name=server.name, address=server.address)
        except OSError, TimeoutError, ValueError:
            self.counts["members: no answer"] += 1
            return
        if "error" in answer:
            self.counts[f"members: refused, {answer['error']}"] += 1

    async def _leader(self) -> Server | None:
        with contextlib.suppress(AssertionError):
            return await self.cluster.leader(within=2.0)
        return None

    async def _agreed(self, leader: Server) -> Mapping[str, str] | None:
        """The members, once it is certain that nobody can take that back."""
        with contextlib.suppress(OSError, TimeoutError, ValueError):
            if "error" in await leader.ask(do="read"):
                return None
            status = await leader.ask(do="status")
            members = status["members"]
            assert isinstance(members, dict)
            return members if status["role"] == "LEADER" and status["agreed"] else None
        return None


def votes(members: Mapping[str, str], name: str) -> bool:
    """Whether it is a member, and no learner."""
    return members.get(name) not in {None, "LEARNER"}
