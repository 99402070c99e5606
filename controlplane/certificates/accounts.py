"""The cluster's account at the ACME directory: creates it, replaces it, and updates its contact."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from math import inf
from typing import Final

from controlplane.certificates.acme import Acme, AcmeTrouble, Binding
from controlplane.certificates.web import Outside
from controlplane.state.commands import Answer, Command, Refused
from controlplane.state.own_commands import PutAccount
from controlplane.state.tables import State
from controlplane.state.vocabulary import agreed
from orb import pem
from orb.certificates import OWN, Account
from orb.logs import Logger

REPLACED_EVERY_S: Final = 86_400.0
"""The minimum time between two replacements by one server: a directory may close each account."""
CREATE_AGAIN_S: Final = 100.0
"""How long orders share a failure to create an account: less than a host waits after one."""
CONTACT_AGAIN_S: Final = 86_400.0
"""The pause after the directory has not taken the contact address, in seconds."""
MAY_BE_CLOSED: Final = frozenset({"unauthorized", "malformed"})
"""The ACME error types that a closed account gets. They have other causes too."""

log = Logger("certificates")


@dataclass(frozen=True, slots=True, kw_only=True)
class AcmeOptions:
    """The ACME options in this server's configuration."""

    directory: str = OWN
    email: str = ""
    binding: Binding | None = None
    named: Callable[[], Collection[str | None]] = tuple
    """Digests of the directories configured on all servers; None for one that is not reported."""


class Accounts:
    """Keeps the account in the state usable."""

    def __init__(
        self,
        state: State,
        propose: Callable[[Command], Awaitable[Answer]],
        outside: Outside,
        options: AcmeOptions,
    ) -> None:
        self._state, self._propose = state, propose
        self._outside, self._options = outside, options
        self._replacing = asyncio.Lock()
        self._replaced_at = -inf
        """A time on the monotonic clock."""
        self._failed: dict[str, tuple[float, AcmeTrouble]] = {}
        """When (monotonic clock) and why an order last got no account, by its directory."""
        self._contact_at: dict[str, float] = {}
        """When to send the contact address again (monotonic clock), by the newest account's URL."""

    def client(self, account: Account) -> Acme:
        """A client that signs for the stored *account*."""
        acme = self._client(account.directory, self._state.blobs[account.digest])
        acme.account = account.url
        return acme

    def _client(self, directory: str, key: bytes) -> Acme:
        return Acme(self._outside, directory, key, self._options.email, self._options.binding)

    async def create(self, directory: str, replaces: str = "") -> None:
        """Register a new key and store its account. Raises AcmeTrouble."""
        key = await self._outside.aside(pem.new_key)
        url = await self._client(directory, key).register()
        self._contact_at = {url: inf}
        if replaces:
            self._replaced_at = self._outside.clock.monotonic()
        mark = pem.thumbprint(key)
        answer = await self._propose(
            PutAccount(directory=directory, url=url, key=key, thumbprint=mark, replaces=replaces)
        )
        stored = self._state.account  # a repeated proposal is refused, too
        has_one = stored is not None and stored.directory == directory and stored.digest != replaces
        if isinstance(answer, Refused) and not has_one:
            raise AcmeTrouble(answer.why)

    async def _create_for_order(self, directory: str, replaces: str = "") -> None:
        """Like `create`, but repeats a recent failure: else each host would register a key."""
        clock = self._outside.clock
        at, last = self._failed.get(directory, (-inf, None))
        if last is not None and clock.monotonic() < at + CREATE_AGAIN_S:
            raise AcmeTrouble(last.message, after_ms=last.after_ms)
        try:
            await self.create(directory, replaces)
        except AcmeTrouble as trouble:
            self._failed = {directory: (clock.monotonic(), trouble)}
            raise

    async def at(self, directory: str) -> Account:
        """The account for an order. It is missing if the directory wants an early renewal after
        the cluster has tried another one. Raises AcmeTrouble."""
        async with self._replacing:
            while (account := self._state.account) is None or account.directory != directory:
                if directory != self._state.issuer:
                    raise AcmeTrouble("the cluster no longer has an account there")
                await self._create_for_order(directory)
            return account

    async def replace_if_closed(self, account: Account, trouble: AcmeTrouble) -> bool:
        """Whether *account*, whose order has met *trouble*, is replaced now. Raises AcmeTrouble."""
        words = agreed(self._state)
        if trouble.kind not in MAY_BE_CLOSED or (words and "PutAccount.replaces" not in words):
            return False
        async with self._replacing:
            if self._state.account != account:
                return True
            is_early = self._outside.clock.monotonic() < self._replaced_at + REPLACED_EVERY_S
            if is_early or not await self._is_closed(account):
                return False
            log.warning("the ACME account is closed", account=account.url, why=trouble.message)
            try:
                await self._create_for_order(account.directory, account.digest)
            except AcmeTrouble as failure:
                why = f"the account is closed, and there is no new one: {failure.message}"
                raise AcmeTrouble(why, after_ms=failure.after_ms) from failure
            return True

    async def _is_closed(self, account: Account) -> bool:
        """Whether the directory says so when it is asked for the key (RFC 8555, 7.3.1, 7.3.6)."""
        try:
            return await self.client(account).status() in {"deactivated", "revoked"}
        except AcmeTrouble as trouble:
            return trouble.kind in {"unauthorized", "accountDoesNotExist"}

    def lacking_contact(self) -> Account | None:
        """The account, if it is time to send it this server's contact address. Options change only
        with a restart, so each server sends it once."""
        account, options = self._state.account, self._options
        if account is None or account.directory != options.directory or not options.email.strip():
            return None
        is_time = self._outside.clock.monotonic() >= self._contact_at.get(account.url, -inf)
        return account if is_time else None

    async def send_contact(self) -> None:
        """Give the account this server's contact address. Orders do not depend on that."""
        if (account := self.lacking_contact()) is None:
            return
        self._contact_at = {account.url: self._outside.clock.monotonic() + CONTACT_AGAIN_S}
        try:
            await self.client(account).send_contact()
        except AcmeTrouble as trouble:
            log.warning("`acme-email` has not reached the ACME account", why=trouble.message)
        else:
            self._contact_at = {account.url: inf}
