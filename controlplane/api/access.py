"""Access control for all requests. Roles will be checked here."""

from collections.abc import Callable
from enum import Enum
from functools import partial
from typing import Final

from controlplane.api.withdrawals import Withdrawals
from controlplane.edge import Context, caller, certified_at
from controlplane.raft.log import Log
from orb.clock import Clock
from orb.concurrency import Work, run_until_first_ends
from orb.errors import Denied
from orb.tls import Identity

CHECK_EVERY_S: Final = 1.0
"""How often the caller of a long call is checked again, in seconds."""


class Verb(Enum):
    """The kind of request."""

    READ = "read"
    CHANGE = "change"
    EXECUTE = "execute"


def permitted_user(
    withdrawals: Withdrawals, agreement: Log, context: Context, verb: Verb
) -> Identity:
    """Like `permitted`, but also refuses users whose access was withdrawn, and the certificate of a
    removed server although another one has its name now."""
    who = permitted(agreement, context, verb)
    user = who.name if who.kind == "user" else str(who)
    if withdrawals.refuses(user, partial(certified_at, context)):
        if who.kind == "server":
            raise Denied(
                f"{who} may not {verb.value} here: a server of that name was removed after this "
                "certificate had been created",
                remedy="use a certificate of the kind `user:<name>`",
            )
        raise Denied(
            f"{who} may not {verb.value} here: this certificate was withdrawn with `forget`",
            remedy=(
                f"`orbctl init --renew --user {who.name}` on the machine with the cluster's CA "
                "creates a new one"
            ),
        )
    return who


def permitted(agreement: Log, context: Context, verb: Verb) -> Identity:
    """The caller's identity. Users and current servers may do everything, nodes nothing. Raises
    Denied."""
    who = caller(context)
    if who.kind == "node":
        raise Denied(
            f"{who} may not {verb.value} here: agents use the API for agents",
            remedy="use a certificate of the kind `user:<name>`",
        )
    if who.kind == "server" and who.name not in {one.name for one in agreement.status().members}:
        raise Denied(
            f"{who} may not {verb.value} here: {who.name} is not a server of this cluster",
            remedy="use a certificate of the kind `user:<name>`",
        )
    return who


async def while_permitted(check: Callable[[], object], clock: Clock, work: Work) -> None:
    """Run *work*, but end it when *check* raises Denied: the caller has lost access."""

    async def check_again() -> None:
        while True:
            await clock.sleep(CHECK_EVERY_S)
            check()

    await run_until_first_ends(work, check_again())
