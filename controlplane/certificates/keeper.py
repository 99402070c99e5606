"""While this server leads, obtains every certificate that the state needs and stores it in the log.

It keeps no state of its own: after a change of leader, the new leader derives from the state what
is still needed and starts again.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Sequence
from functools import partial
from typing import Final, Protocol

from controlplane.certificates.accounts import Accounts, AcmeOptions
from controlplane.certificates.acme import (
    ISSUED_AFTER_MS,
    RATE_LIMITED,
    REFUSES_NAME,
    Acme,
    AcmeTrouble,
)
from controlplane.certificates.renewals import Renewals, chosen
from controlplane.certificates.web import Outside
from controlplane.reconcilers.certificates import (
    Need,
    NeedAccount,
    NeedAuthority,
    NeedCertificate,
    needed_authority,
    needs,
    own_since,
)
from controlplane.state import certificates as kept
from controlplane.state.commands import Answer, Applied, Batch, Command, Refused, Single
from controlplane.state.own_commands import (
    FailCertificate,
    PutAuthority,
    PutCertificate,
    SetIssuer,
)
from controlplane.state.tables import State
from orb import pem
from orb.certificates import OWN, Span
from orb.errors import Unavailable, Unknown
from orb.logs import Logger

AUTHOR: Final = "leader"
LOOK_EVERY_S: Final = 0.25
"""How often the state is checked for needed certificates, in seconds."""
PAUSE_PER_LOOK: Final = 20
"""The pause between two checks is at least this multiple of the last check's duration."""
ORDERS_MAX: Final = 4
"""Orders that run at the same time; other hosts wait."""
SIGNED_MAX: Final = 50
"""Certificates that the cluster's own CA signs in one step; the others follow."""
ASKED_MAX: Final = 100
"""Certificates whose renewal time is queried in one step; the others follow."""
FAILS_MAX: Final = 1_000
"""Failures in one log entry, whose size is limited."""
PROXIES_S_MAX: Final = 30.0
"""How long the proxies may take to load the answers to challenges, in seconds."""
PROXIES_EVERY_S: Final = 0.1
PROPOSE_AGAIN_S: Final = 1.0
"""The pause before a failed proposal is repeated, in seconds; it doubles each time."""
PAUSE_S: Final = 30.0
"""The pause after an unexpected error, in seconds. After a rate limit, no new order is placed for
as long; otherwise each of many hosts would run into it."""
AGAIN_S: Final = 86_400.0
"""The minimum time between two orders for one host, in seconds, or a sixth of the certificate's
life if that is shorter. If this server's clock is months ahead, each new certificate seems
expired."""
MISTAKE: Final = "an internal error; see the log of the leading server"

Work = Callable[[], Coroutine[None, None, None]]

log = Logger("certificates")


class Leading(Protocol):
    """Tells whether this server leads."""

    @property
    def leads(self) -> bool:
        """Whether this server leads and its state holds all acknowledged changes."""
        ...


class Proxies(Protocol):
    """Tells which routes the proxies of the nodes have applied."""

    def in_force(self, index: int) -> bool | None:
        """Whether every proxy that is waited for has applied the routes of that index; None if
        there is no proxy."""
        ...


class Propose(Protocol):
    """Proposes commands to the log."""

    async def propose(self, command: Command, *, author: str) -> Answer:
        """Propose a command and return its result. Raises Unavailable or Unknown."""
        ...


class Keeper:
    """Obtains certificates; for each host, one request at a time."""

    def __init__(
        self,
        state: State,
        proposer: Propose,
        leader: Leading,
        proxies: Proxies,
        outside: Outside,
        options: AcmeOptions,
    ) -> None:
        self._state, self._proposer = state, proposer
        self._leader, self._proxies = leader, proxies
        self._outside, self._options = outside, options
        self._accounts = Accounts(state, self._propose, outside, options)
        self._under_way: dict[Need | str, asyncio.Task[None]] = {}
        self._no_order_before = 0.0
        """A time on the monotonic clock."""
        self._had: dict[NeedCertificate, tuple[float, float]] = {}
        """Until when a recently obtained certificate is not ordered again, by the monotonic and the
        wall clock: the first stands still while the machine is suspended."""
        self.renewals = Renewals()
        self._leads_since: float | None = None
        """Since when this server leads (monotonic clock); None if it does not."""
        self._authority_lock = asyncio.Lock()

    async def run(self) -> None:
        """Obtain needed certificates until cancelled. Errors never end it."""
        clock = self._outside.clock
        async with asyncio.TaskGroup() as group:
            while True:
                started = clock.monotonic()
                try:
                    self._look(group)
                except Exception as error:  # noqa: BLE001 - a bug here must not end the server: it is told, and tried again
                    log.failure("the needed certificates could not be determined", error)
                    await clock.sleep(PAUSE_S)
                    continue
                took = clock.monotonic() - started
                await clock.sleep(max(LOOK_EVERY_S, took * PAUSE_PER_LOOK))

    # --- choosing work -------------------------------------------------------------------------
    def _look(self, group: asyncio.TaskGroup) -> None:
        """Start needed work that is not running; cancel all if this server no longer leads."""
        if not self._leader.leads:
            self._leads_since = None
            for task in self._under_way.values():
                task.cancel()
            return
        for what, work in self._works():
            if what in self._under_way or (isinstance(what, NeedCertificate) and self._is_busy()):
                continue
            self._begin(group, what, work)

    def _is_busy(self) -> bool:
        """Whether the limit of running orders or the directory's rate limit is reached."""
        orders = sum(isinstance(each, NeedCertificate) for each in self._under_way)
        return orders >= ORDERS_MAX or self._outside.clock.monotonic() < self._no_order_before

    def _works(self) -> Iterator[tuple[Need | str, Work]]:
        """All needed work, each with the function that does it."""
        issuer = self._issuer()
        if issuer != self._state.issuer:
            yield "issuer", partial(self._agree_on_issuer, issuer)
            return
        now = self._outside.clock.now()
        found = self.renewals.adjusted(self._state, needs(self._state, now), now)
        if next(self.renewals.unasked(self._state, now), None) is not None:
            yield "renewals", self._ask_for_renewals
        if self._accounts.lacking_contact() is not None:
            yield "contact", self._accounts.send_contact
        yield from self._works_for(found)

    def _works_for(self, found: Sequence[Need]) -> Iterator[tuple[Need | str, Work]]:
        own = [one.host for one in found if isinstance(one, NeedCertificate) and one.source == OWN]
        if own:
            yield "own", partial(self._sign, own[:SIGNED_MAX])
        has_proxy = bool(found) and self._proxies.in_force(0) is not None
        for need in found:
            match need:
                case NeedAuthority():
                    yield need, partial(self._make_authority, need)
                case NeedAccount():
                    yield need, partial(self._make_account, need)
                case NeedCertificate() if need.source != OWN and not self._was_just_had(need):
                    one = self._state.certificates.get(need.host)
                    if has_proxy or one is None or not one.failures:  # each failure adds to a pause
                        yield need, partial(self._order, need)

    def _issuer(self) -> str:
        """The directory that signs for public names from now on, or OWN."""
        now = self._outside.clock.monotonic()
        if self._leads_since is None:
            self._leads_since = now
        current, own = self._state.issuer, self._options.directory
        if current == own:
            return own
        return chosen(current, own, self._options.named(), now - self._leads_since)

    def _was_just_had(self, need: NeedCertificate) -> bool:
        """Whether the certificate was obtained recently and the host still uses it."""
        shown = self._state.certificates.get(need.host)
        is_it = shown is not None and bool(shown.digest) and shown.source == need.source
        clock, (until_s, until_ms) = self._outside.clock, self._had.get(need, (0.0, 0.0))
        return is_it and clock.monotonic() < until_s and clock.now() < until_ms

    def _note_had(self, need: NeedCertificate, span: Span) -> None:
        now = self._outside.clock.monotonic()
        self._had = {each: until for each, until in self._had.items() if until[0] > now}
        seconds = min(AGAIN_S, (span.not_after - span.not_before) / 6_000)
        self._had[need] = now + seconds, self._outside.clock.now() + seconds * 1_000
        if span.renew_at <= self._outside.clock.now():
            log.warning("a new certificate looks expired: check the clock", host=need.host)

    def _begin(self, group: asyncio.TaskGroup, what: Need | str, work: Work) -> None:
        task = group.create_task(self._guarded(work), name="certificates")
        self._under_way[what] = task
        task.add_done_callback(lambda _: self._under_way.pop(what, None))

    async def _guarded(self, work: Work) -> None:
        try:
            await work()
        except Exception as error:  # noqa: BLE001 - a bug here must not end the server: it is told, and tried again
            log.failure("a certificate request failed", error)
            await self._outside.clock.sleep(PAUSE_S)

    # --- doing the work ------------------------------------------------------------------------
    async def _agree_on_issuer(self, directory: str) -> None:
        answer = await self._propose(SetIssuer(directory=directory))
        if isinstance(answer, Refused):
            log.error("the issuer of certificates could not be changed", why=answer.why)
            await self._outside.clock.sleep(PAUSE_S)

    async def _make_authority(self, need: NeedAuthority) -> None:
        async with self._authority_lock:
            now = self._outside.clock.now()
            if needed_authority(self._state, now) != need:
                return  # it was created meanwhile
            old = self._state.blobs.get(need.replaces, b"")
            made, span = await self._outside.aside(lambda: pem.new_authority(now, old))
            command = PutAuthority(replaces=need.replaces, pem=made, span=span)
            answer = await self._propose(command)
        if isinstance(answer, Refused):
            await self._fail_all(OWN, answer.why)

    async def _go_on(self, hosts: Sequence[str], *, refused: bool = False) -> None:
        """Sign with the cluster's own CA for those hosts that keep using it while the directory
        does not sign for them."""
        now = self._outside.clock.now()
        left = [host for host in hosts if kept.stays_own(self._state, host, now, refused=refused)]
        need = needed_authority(self._state, now)
        if left and need is not None:
            await self._make_authority(need)
        for first in range(0, len(left), SIGNED_MAX):
            await self._sign(left[first : first + SIGNED_MAX])

    async def _sign(self, hosts: Sequence[str]) -> None:
        """Sign certificates for these hosts with the cluster's own CA."""
        authority = self._state.authority
        if authority is None:
            return
        secret, now = self._state.blobs[authority.digest], self._outside.clock.now()
        asked = [(host, now, own_since(self._state, host)) for host in hosts]
        made = await self._outside.aside(lambda: [pem.issue(secret, *one) for one in asked])
        commands = tuple(
            PutCertificate(host=host, source=OWN, pem=both, span=span)
            for host, (both, span) in zip(hosts, made, strict=True)
        )
        answer = await self._propose(Batch(commands=commands))
        parts = answer.parts if isinstance(answer, Applied) else ()
        refused = [
            FailCertificate(host=host, message=part.why)
            for host, part in zip(hosts, parts, strict=False)
            if isinstance(part, Refused) and not part.missing
        ]
        if refused:
            await self._propose(Batch(commands=tuple(refused)))

    async def _ask_for_renewals(self) -> None:
        """Ask the directory when its certificates should be renewed."""
        state, clock = self._state, self._outside.clock
        acme = Acme(self._outside, state.issuer, b"")
        for one in list(self.renewals.unasked(state, clock.now()))[:ASKED_MAX]:
            if (chain := state.blobs.get(one.digest)) is None:
                continue
            try:
                identity = await self._outside.aside(partial(pem.renewal_id, chain))
                window = await acme.renewal(identity) if identity else None
            except AcmeTrouble as trouble:
                log.debug("no time of renewal", host=one.host, why=trouble.message)
                self.renewals.note_silence(one, clock.now())
            else:
                self.renewals.note(state, one.digest, window, clock.now())

    async def _make_account(self, need: NeedAccount) -> None:
        try:
            await self._accounts.create(need.directory)
        except AcmeTrouble as trouble:
            await self._fail_all(need.directory, f"no account: {trouble.message}", trouble.after_ms)

    async def _order(self, need: NeedCertificate) -> None:
        """Order a certificate from the directory, or record why that failed."""
        host = need.host
        if why := kept.lacks_room(self._state, host):
            await self._propose(FailCertificate(host=host, message=why))
            return
        try:
            both = await self._asked_for(need)
            span = (await self._outside.aside(lambda: pem.read(both))).span
            answer = await self._propose(
                PutCertificate(host=host, source=need.source, pem=both, span=span)
            )
            if isinstance(answer, Applied):
                self._note_had(need, span)
            elif not answer.missing:
                wait = self._issued_after_ms(need)
                await self._propose(FailCertificate(host=host, message=answer.why, after_ms=wait))
        except AcmeTrouble as trouble:
            log.warning("no certificate", host=host, why=trouble.message)
            if trouble.kind == RATE_LIMITED:
                self._no_order_before = self._outside.clock.monotonic() + PAUSE_S
            await self._go_on((host,), refused=trouble.kind in REFUSES_NAME)
            await self._propose(
                FailCertificate(host=host, message=trouble.message, after_ms=trouble.after_ms)
            )
        except Exception as error:  # noqa: BLE001 - a bug with one host must not cost the others: it is told, and tried again later
            log.failure(f"no certificate for {host}", error)
            await self._propose(FailCertificate(host=host, message=MISTAKE))

    async def _asked_for(self, need: NeedCertificate) -> bytes:
        """The chain from the directory and its key. Raises AcmeTrouble."""
        account = await self._accounts.at(need.source)
        acme = self._accounts.client(account)
        key = await self._outside.aside(pem.new_key)
        one = self._state.certificates.get(need.host)
        shown = None if one is None else self._state.blobs.get(one.digest)
        replaces = ""
        if shown is not None and one is not None and one.source == need.source:
            replaces = await self._outside.aside(partial(pem.renewal_id, shown))
        wait = self._issued_after_ms(need)
        try:
            return await acme.certificate(need.host, key, self._proxies_know, replaces, wait) + key
        except AcmeTrouble as trouble:
            if not await self._accounts.replace_if_closed(account, trouble):
                raise
        return await self._asked_for(need)

    def _issued_after_ms(self, need: NeedCertificate) -> int:
        """The delay after an issued certificate cannot be used. The former one must outlast it."""
        one = self._state.certificates.get(need.host)
        if one is None or not one.digest or one.source != need.source:
            return ISSUED_AFTER_MS
        return min(ISSUED_AFTER_MS, (one.span.not_after - one.span.not_before) // 6)

    async def _proxies_know(self) -> None:
        """Wait until every proxy can answer challenges. Raises AcmeTrouble."""
        clock, index = self._outside.clock, self._state.index
        deadline = clock.monotonic() + PROXIES_S_MAX
        while not (known := self._proxies.in_force(index)):
            if clock.monotonic() >= deadline:
                if known is None:
                    raise AcmeTrouble("no node has a proxy to answer the directory's challenge")
                raise AcmeTrouble("the proxies of the nodes have not applied the newest routes")
            await clock.sleep(PROXIES_EVERY_S)

    async def _fail_all(self, source: str, why: str, after_ms: int = 0) -> None:
        """Record why the hosts that are due at that source get no certificate."""
        now = self._outside.clock.now()
        log.warning("no certificates", source=source or "own", why=why)
        hosts = [
            host
            for host in kept.due(self._state, now)
            if kept.source_of(self._state, host) == source
        ]
        if source != OWN:
            await self._go_on(hosts)
        fails: list[Single] = [
            FailCertificate(host=host, message=why, after_ms=after_ms) for host in hosts
        ]
        for first in range(0, len(fails), FAILS_MAX):
            await self._propose(Batch(commands=tuple(fails[first : first + FAILS_MAX])))

    async def _propose(self, command: Command) -> Answer:
        """Propose the command until it succeeds, so that a certificate is neither lost nor ordered
        twice while the log is unavailable. Cancelled when this server no longer leads."""
        wait_s = PROPOSE_AGAIN_S
        while True:
            try:
                return await self._proposer.propose(command, author=AUTHOR)
            except (Unavailable, Unknown) as error:
                log.warning("new certificates could not be stored", why=error.message)
            await self._outside.clock.sleep(wait_s)
            wait_s = min(2 * wait_s, PAUSE_S)
