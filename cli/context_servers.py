"""Updates the addresses in a context when the servers change."""

from dataclasses import replace

from cli import contexts
from cli.contexts import SERVERS_PER_CONTEXT_MAX, Context
from cli.screen import note
from orb.cluster import StatusView


def remaining(context: Context, view: StatusView, gone: str) -> tuple[str, ...]:
    """Its addresses without *gone*. If none of them answers, those of the other servers follow."""
    listed = tuple(one for one in context.servers if one != gone)
    if set(listed) - {one.address for one in view.servers if not one.healthy}:
        return listed
    others = (one.address for one in view.servers if one.healthy and one.address not in {gone, ""})
    return (*listed, *others)[:SERVERS_PER_CONTEXT_MAX]


def with_new(context: Context, new: str, gone: str = "") -> tuple[str, ...]:
    """Its addresses without *gone* and with *new*."""
    listed = tuple(one for one in context.servers if one != gone)
    return (*listed, new) if new and new not in listed else listed


def update_context(context: Context, listed: tuple[str, ...]) -> None:
    """Update the addresses in a stored context; all other lists must be updated by hand."""
    if store_servers(context, listed) and listed != context.servers:
        note(f"the context {context.name} now lists {', '.join(listed)}")
    note("update `servers` in the files of all servers and agents, and in other users' contexts")


def store_servers(context: Context, servers: tuple[str, ...]) -> bool:
    """Set the servers of a context; returns whether it is a stored one that can list them."""
    if context.name == contexts.FROM_VARIABLES:
        return False
    stored = {one.name: one.servers for one in contexts.all_contexts()}
    is_possible = context.name in stored and 0 < len(servers) <= SERVERS_PER_CONTEXT_MAX
    if is_possible and servers != stored[context.name]:
        contexts.save(replace(context, servers=servers))
    return is_possible
