"""The leader proposes cluster-wide settings: the identity, a recovery, the networks and the
version of `apply`'s rules.

While servers run different releases, the cluster uses the newest rules that all of them support.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from functools import lru_cache
from typing import Final

from controlplane.config import ServerConfig
from controlplane.proposer import Proposer
from controlplane.raft.log import Log, LogStatus, Member, Role, Software
from controlplane.state.commands import Refused
from controlplane.state.own_commands import (
    NameCluster,
    NoteRecovery,
    SetContainerNetwork,
    SetNetwork,
    SetRules,
)
from controlplane.state.tables import RULES, State
from controlplane.state.vocabulary import SINCE, agreed, lacking
from orb.address_blocks import OFF, span_of
from orb.clock import Clock
from orb.errors import OrbError, Unavailable, Unknown
from orb.logs import Logger

AUTHOR: Final = "leader"
RULES_MIN: Final = 2
"""Servers with older rules cannot read the command."""
AGAIN_AFTER_S: Final = 1.0
"""The pause after a failed proposal, in seconds."""

identity_log = Logger("identity")

log = Logger("server")

upgrade_log = Logger("upgrade")


class _Attempts:
    """When to propose a setting. The cause of a failure may end without a change of the status."""

    def __init__(self, agreement: Log, clock: Clock) -> None:
        self._agreement, self._clock = agreement, clock
        self._failures = 0

    async def statuses(self) -> AsyncIterator[LogStatus]:
        """Yield the status after each change, and a while after each failure."""
        async for status in self._agreement.changes():
            self._failures = repeated = 0
            yield status
            while repeated < self._failures:
                repeated = self._failures
                await self._clock.sleep(AGAIN_AFTER_S)
                yield self._agreement.status()

    def failed(self, logger: Logger, what: str, error: OrbError) -> None:
        """Plan another attempt. Only the first failure of a series is logged."""
        if not self._failures:
            logger.warning(what, why=error.message)
        self._failures += 1


async def agree_on_identity(
    agreement: Log,
    state: State,
    proposer: Proposer,
    clock: Clock,
    choose: Callable[[], Awaitable[str]],
) -> None:
    """Give the cluster the chosen identity if it has none; returns once it has one."""
    attempts = _Attempts(agreement, clock)
    async for status in attempts.statuses():
        if state.cluster:
            return
        if status.role is not Role.LEADER or state.rules < RULES_MIN:
            continue
        try:
            await proposer.propose(NameCluster(identity=await choose()), author=AUTHOR)
        except (Unavailable, Unknown) as error:
            attempts.failed(identity_log, "the cluster has no identity yet", error)


async def agree_on_recovery(
    agreement: Log, state: State, proposer: Proposer, clock: Clock, identity: str
) -> None:
    """Record this server's recovery *identity*, unless it is empty; returns once it is known."""
    command = NoteRecovery(identity=identity)
    attempts = _Attempts(agreement, clock)
    async for status in attempts.statuses():
        if not identity or identity in state.recoveries:
            return
        if status.role is not Role.LEADER or lacking(command, agreed(state)):
            continue
        try:
            await proposer.propose(command, author=AUTHOR)
        except (Unavailable, Unknown) as error:
            attempts.failed(identity_log, "the recovery is not recorded yet", error)


async def agree_on_networks(
    agreement: Log, state: State, proposer: Proposer, clock: Clock, config: ServerConfig
) -> None:
    """While this server leads, apply its configured networks to the cluster. Never returns."""
    refused: dict[str, None] = {}
    attempts = _Attempts(agreement, clock)
    async for status in attempts.statuses():
        if status.role is not Role.LEADER:
            continue
        for command in _missing(state, config):
            if command.network in refused or lacking(command, agreed(state)):
                continue  # a server that is not yet upgraded cannot read it
            try:
                answer = _overlap(state, command) or await proposer.propose(
                    command, author=config.name
                )
            except (Unavailable, Unknown) as error:
                attempts.failed(log, "a network is not agreed on yet", error)
                break  # the next one may need its addresses
            if isinstance(answer, Refused):
                refused[command.network] = None
                log.error("a network stays as it was", why=answer.why)


def _overlap(state: State, command: SetNetwork | SetContainerNetwork) -> Refused | None:
    """Refuses a configured container network in that of services. The state accepts any: servers
    also propose the one that nodes already use."""
    if isinstance(command, SetNetwork) or command.network in {OFF, state.container_network}:
        return None
    is_shared = span_of(command.network).overlaps(span_of(state.network))
    why = f"{command.network} overlaps {state.network}, where services have their addresses"
    return Refused(why) if is_shared else None


def _missing(state: State, config: ServerConfig) -> Iterator[SetNetwork | SetContainerNetwork]:
    if config.service_network not in {"", state.network}:
        yield SetNetwork(network=config.service_network)
    network = config.container_network or state.container_network
    way = "" if config.mesh == OFF else config.mesh
    wanted = (network, config.container_block, way)
    known = (state.container_network, state.container_block, state.container_way)
    if network and wanted != known and (config.container_network or way != known[2]):
        yield SetContainerNetwork(network=network, block=config.container_block, way=way)


def can_read(state: State, software: Software) -> bool:
    """Whether a server with this program can read everything in the log."""
    return software.rules >= state.rules and _has_all(software.words, state.words)


@lru_cache(maxsize=16)
def _has_all(known: frozenset[str], needed: frozenset[str] | None) -> bool:
    """Cached, because each status of the log asks this about each server."""
    return needed is None or known >= needed


async def agree_on_rules(agreement: Log, state: State, proposer: Proposer, clock: Clock) -> None:
    """Raise the version of the rules when this server leads and all members support a newer one."""
    told: dict[str, Software | None] = {}
    attempts = _Attempts(agreement, clock)
    async for status in attempts.statuses():
        if status.role is not Role.LEADER:
            continue
        for member in status.members:
            if member.too_old and told.get(member.name) != member.software:
                told[member.name] = member.software
                _warn(member)
        command = known_to_all(status)
        if command is None or not _is_news(command, state):
            continue
        try:
            await proposer.propose(command, author=AUTHOR)
        except (Unavailable, Unknown) as error:
            attempts.failed(upgrade_log, "new features could not be enabled yet", error)


def known_to_all(status: LogStatus) -> SetRules | None:
    """The newest rules that every member supports, learners included; None until each has reported.

    A member that is down counts with its last report, because it will return with its state.
    """
    rules, words = RULES, SINCE
    for member in status.members:
        if member.software is None:
            return None
        rules, words = min(rules, member.software.rules), words & member.software.words
    return SetRules(rules=rules, words=tuple(sorted(words)))


def _is_news(command: SetRules, state: State) -> bool:
    """Whether the command adds to the agreed settings. They are never withdrawn."""
    if command.rules < state.rules:
        return False
    agreed = SINCE if state.words is None else state.words
    return command.rules > state.rules or not agreed.issuperset(command.words)


def _warn(member: Member) -> None:
    upgrade_log.error(
        "a server runs a version of Orb that is too old for this cluster: the others ignore it",
        name=member.name,
        version=member.software.version if member.software else "",
        remedy="install the version of the other servers there",
    )
