"""Removed nodes and users: certificates that were created before are refused."""

from typing import Final

from controlplane.state import events
from controlplane.state.commands import Answer, Applied, ForgetUser, Refused
from controlplane.state.stamp import Stamp
from controlplane.state.tables import FORGOTTEN_MAX, Node, State
from orb.certificates import DAY_MS
from orb.ids import Millis

FORGETTING_RULES: Final = 3
"""Since these rules, a removed node cannot join again with its old certificate."""
AHEAD_MS_MAX: Final = 5_000
"""The tolerated difference between the clocks of two servers."""
CERTIFICATE_MS: Final = 825 * DAY_MS
"""The lifetime of a node's certificate (`orb.tls.LEAF_DAYS`)."""
USER_CHARACTERS_MAX: Final = 64
"""The longest name of a user: that of a certificate is not longer."""
USER: Final = "user:"
"""The prefix of users in `State.forgotten`. Names of nodes contain no colon."""


def forget_user(state: State, stamp: Stamp, command: ForgetUser) -> Answer:
    """Refuse the present certificates of a user, or of a removed server."""
    if not 0 < len(command.user) <= USER_CHARACTERS_MAX:
        return Refused(f"the name of a user has 1 to {USER_CHARACTERS_MAX} characters")
    note(state, key_of(command.user))
    whose = command.user.replace(":", " ") if ":" in command.user else f"user {command.user}"
    what = f"the certificates of the {whose} are refused from now on"
    events.record(state, stamp, "user.forgotten", what)
    return Applied(number=1)


def key_of(user: str) -> str:
    """The key of a user in `State.forgotten`: the common name of the certificate. That of a server
    counts as the name of a user: names of nodes are forgotten earlier."""
    return f"{USER}{user}"


def note(state: State, name: str) -> None:
    """Refuse the present certificates of a node or user."""
    if state.rules < FORGETTING_RULES:
        return
    state.forgotten.pop(name, None)
    if len(state.forgotten) >= FORGOTTEN_MAX:
        nodes = (each for each in state.forgotten if not each.startswith(USER))
        del state.forgotten[next(nodes, next(iter(state.forgotten)))]
    state.forgotten[name] = state.latest  # this leader's clock may be behind


def note_node(state: State, node: Node) -> None:
    """Refuse the present certificates of a node, and its last one even if that is dated in the
    future. The servers have accepted it, so nobody may know of the wrong clock."""
    note(state, node.name)
    if (ends := node.certificate_ends) is not None and ends > state.latest + CERTIFICATE_MS:
        note(state, key_of_certificate(node.name, ends))


def key_of_certificate(node: str, ends: Millis | None) -> str:
    """The key in `State.forgotten` of the certificate of a node that *ends* at this time."""
    return f"{node} {ends}"


def how_to_return(state: State, node: str, now: Millis) -> str:
    """How a removed node gets a certificate that the servers accept."""
    is_ahead = state.forgotten.get(node, now) > now + AHEAD_MS_MAX
    first = (
        f"`orbctl forget {node}` again, as a server's clock was ahead, then " if is_ahead else ""
    )
    return f"{first}`orbctl init --renew --node {node}`"


def is_forgotten(state: State, name: str, certified_at: Millis | None) -> bool:
    """Whether the node or user was removed after its certificate had been created."""
    return is_before(certified_at, state.forgotten.get(name, Millis(0)))


def is_before(certified_at: Millis | None, removed_at: Millis) -> bool:
    """Whether a certificate is older than a removal. It gives the time in whole seconds."""
    return certified_at is not None and certified_at // 1000 < removed_at // 1000
