"""Adds, promotes and removes servers; each change goes through the log."""

from collections.abc import Callable, Mapping
from typing import Final, Protocol

from controlplane.api.agreement import too_old, why_not_here
from controlplane.raft.log import LogStatus, Member, Members, Role
from orb.clock import SystemClock
from orb.concurrency import run_to_its_end
from orb.config_kinds import ADDRESS, SERVER_NAME
from orb.errors import Conflict, InvalidInput, NotFound, NotLeader, Unavailable
from orb.ids import Millis, ServerName
from orb.logs import Logger
from orb.v1 import control_pb2 as pb

ADDRESS_CHARACTERS_MAX: Final = 300
"""The longest address of a server; a longer one is refused."""

log = Logger("servers")


def client_addresses(
    configured: Mapping[ServerName, str], agreed: LogStatus
) -> Mapping[ServerName, str]:
    """The address of each server for orbctl and agents: the agreed one, else the configured one."""
    return {**configured, **{one.name: one.client for one in agreed.members if one.client}}


class Forget(Protocol):
    """Withdraws the access of a removed server."""

    async def __call__(self, name: str, author: str, *, is_repeated: bool = False) -> None:
        """Refuse its certificates; if the request *is_repeated*, only if that has not been done."""
        ...


class Servers:
    """Changes the members. Repeated requests have no effect. All methods raise OrbError."""

    def __init__(
        self,
        members: Members,
        configured: Mapping[ServerName, str],
        why_votes_wait: Callable[[], str] = lambda: "",
        now: Callable[[], Millis] | None = None,
    ) -> None:
        self._now = now or SystemClock().now
        self._why_votes_wait = why_votes_wait
        self._members = members
        self._configured = configured

    async def add(self, request: pb.AddServerRequest, author: str) -> pb.AddServerReply:
        """Add a server as a learner. Raises Conflict if its name or an address is taken."""
        name = _name(request.name)
        peer = _address(request.peer_address, "peer_address")
        client = _address(request.client_address, "client_address")
        status = await self._leading()
        known = client_addresses(self._configured, status)
        for member in status.members:
            theirs = (member.address, known.get(member.name, ""))
            if member.name == name and theirs == (peer, client):
                return pb.AddServerReply(changed=False)
            if member.name == name and member.role is Role.LEARNER:
                raise Conflict(
                    f"{name} was added at {theirs[1]} (for the other servers: {theirs[0]}), and "
                    "has no vote yet",
                    remedy=f"to correct that, run `orbctl server replace {name} {name}=HOST`",
                )
            if member.name == name:
                raise Conflict(
                    f"{name} is already a server of this cluster, at {theirs[1]} (for the "
                    f"other servers: {theirs[0]})",
                    remedy=(
                        "if this is the same server, there is nothing to do; if it has moved, "
                        "change `servers` in its file. For a new machine or an empty folder, run "
                        f"`orbctl server replace {name} {name}=HOST`"
                    ),
                )
            if peer == theirs[0] or client == theirs[1]:
                raise Conflict(
                    f"that is the address of server {member.name}",
                    remedy=(
                        f"if {name} takes its place, run `orbctl server remove {member.name}`, "
                        f"then `orbctl server add {name}=HOST`"
                    ),
                )
        await self._members.add_learner(name, peer, client)
        log.info("a server was added", name=name, peer=peer, client=client, by=author)
        return pb.AddServerReply(changed=True)

    async def promote(self, request: pb.PromoteServerRequest, author: str) -> pb.PromoteServerReply:
        """Make a learner a voter. Raises NotFound, or Conflict until it has caught up."""
        name = _name(request.name)
        member = _find(await self._leading(), name)
        if member is None:
            raise NotFound(f"{name} is not a server of this cluster", remedy="add it first")
        if member.role is not Role.LEARNER:
            return pb.PromoteServerReply(changed=False)
        if member.too_old:
            raise Conflict(
                too_old(member), remedy=f"install the version of the other servers on {name}"
            )
        if why := self._why_votes_wait():
            raise Conflict(why, remedy="try again later")
        await self._members.promote(name)
        log.info("a server now has a vote", name=name, by=author)
        return pb.PromoteServerReply(changed=True)

    async def remove(
        self, request: pb.RemoveServerRequest, author: str, forget: Forget
    ) -> pb.RemoveServerReply:
        """Remove a server and its access. A leader first transfers leadership, and then answers
        NotLeader."""
        name = _name(request.name)
        status = await self._leading()
        if _find(status, name) is None:
            await forget(name, author, is_repeated=True)
            return pb.RemoveServerReply(changed=False)
        heir = heir_of(status, self._now())
        if name == status.leader and heir is not None:
            await self._hand_over(heir)
            raise NotLeader(heir)
        await run_to_its_end(self._remove(name, author, forget))
        return pb.RemoveServerReply(changed=True)

    async def _remove(self, name: ServerName, author: str, forget: Forget) -> None:
        await self._members.remove(name)
        log.info("a server was removed", name=name, by=author)
        await forget(name, author)

    async def _hand_over(self, heir: ServerName) -> None:
        try:
            await self._members.hand_over(heir, to_leave=True)
        except TimeoutError:
            raise Unavailable(
                f"{heir} did not become the leader in time", remedy="try again"
            ) from None

    async def _leading(self) -> LogStatus:
        """The current status. Raises NotLeader or NoQuorum if it cannot be confirmed."""
        status = self._members.status()
        if status.role is not Role.LEADER:
            raise why_not_here(status)
        await self._members.barrier()
        return self._members.status()


def heir_of(status: LogStatus, now: Millis) -> ServerName | None:
    """The best next leader: the healthy voter that is least behind. A late one may hang, and nobody
    can connect to one whose certificate has expired."""

    def rank(one: Member) -> tuple[bool, bool, bool, int, str]:
        has_expired = one.certificate_ends is not None and one.certificate_ends <= now
        return one.is_late, has_expired, one.behind is None, one.behind or 0, one.name

    able = [
        one
        for one in status.members
        if one.role is Role.FOLLOWER and one.healthy and not (one.disk_full or one.is_stuck)
    ]
    return min(able, key=rank).name if able else None


def _find(status: LogStatus, name: ServerName) -> Member | None:
    return next((member for member in status.members if member.name == name), None)


def _name(text: str) -> ServerName:
    try:
        return ServerName(SERVER_NAME.parse(text))
    except ValueError as error:
        raise InvalidInput(f"the server's name: {error}") from None


def _address(text: str, field: str) -> str:
    if len(text) > ADDRESS_CHARACTERS_MAX:
        raise InvalidInput(f"`{field}` is longer than {ADDRESS_CHARACTERS_MAX} characters")
    try:
        return str(ADDRESS.parse(text))
    except ValueError as error:
        raise InvalidInput(f"`{field}`: {error}") from None
