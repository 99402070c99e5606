"""Problems of `status`: certificates of nodes, people and servers that expire or have expired."""

from collections.abc import Iterator

from controlplane.api.look import Look
from controlplane.api.nodes import listed, natural
from controlplane.raft.log import FIRST_RELEASE
from orb.ids import Millis, NodeName
from orb.tls_renewal import REMEDY, RENEW, STOP_SERVERS_FIRST, day, ends_soon


def expired(look: Look) -> Iterator[str]:
    """Certificates of nodes, people and servers with which no new connection is accepted."""
    late = {who: at for who, at in _ends(look).items() if at <= look.now}
    if late:
        kinds = {who.partition(" ")[0] for who in late}
        remedy = RENEW + _restarts(look, late)
        if not kinds <= {"node", "user"}:
            remedy += f"; {STOP_SERVERS_FIRST}"
        yield f"{_dated(late, 'expired', 'expired')}, so new connections are refused: {remedy}"


def expiring(look: Look) -> Iterator[str]:
    """Certificates of nodes, people and servers that expire soon and would prevent connections."""
    late = {who: at for who, at in _ends(look).items() if at > look.now and ends_soon(at, look.now)}
    if late:
        restarts = _restarts(look, late)
        yield f"{_dated(late, 'ends', 'end')}: {RENEW + restarts if restarts else REMEDY}"


def _restarts(look: Look, late: dict[str, Millis]) -> str:
    """The end of a remedy for programs of the first release: they keep their former certificate
    until they restart. Empty if none is among the *late* ones."""
    version = FIRST_RELEASE.version
    servers = [one.name for one in look.agreement.members if one.software == FIRST_RELEASE]
    nodes = [one.name for one in look.state.nodes.values() if one.facts.agent_version == version]
    old = [
        *(str(name) for name in servers if f"server {name}" in late),
        *(f"the agent of {name}" for name in sorted(nodes, key=natural) if f"node {name}" in late),
    ]
    return f", then restart {listed(old)} (Orb {version})" if old else ""


def _ends(look: Look) -> dict[str, Millis]:
    found = {who: at for who, at in look.ends.items() if not _is_forgotten(look, who)}
    for member in look.agreement.members:
        if member.certificate_ends is not None:
            found[f"server {member.name}"] = member.certificate_ends
    return found


def _dated(ends: dict[str, Millis], singular: str, plural: str) -> str:
    """`the certificate of node n1 ends on 2024-05-01`, with one of the two verbs."""
    names = listed(sorted(ends, key=lambda who: (ends[who], natural(who))))
    what, verb = (
        ("certificate", singular) if len(ends) == 1 else ("certificates", f"{plural}, the first")
    )
    return f"the {what} of {names} {verb} on {day(min(ends.values()))}"


def _is_forgotten(look: Look, who: str) -> bool:
    """Whether *who* is a node, such as `node n1`, that was removed from the cluster."""
    kind, _, name = who.partition(" ")
    return kind == "node" and NodeName(name) not in look.state.nodes
