"""Updates the addresses in a context when the servers change.

A change can take minutes. So it applies to the context as it is stored at its end.
"""

from collections.abc import Callable
from dataclasses import replace

from cli import contexts
from cli.contexts import SERVERS_PER_CONTEXT_MAX, Context
from cli.formatting import system_error
from cli.screen import note
from orb.cluster import StatusView

Change = Callable[[tuple[str, ...]], tuple[str, ...]]
"""Makes the new addresses of a context from its present ones."""


def removing(view: StatusView, gone: str) -> Change:
    """Removes *gone*. If none of the remaining addresses answers, those of other servers follow."""

    def change(servers: tuple[str, ...]) -> tuple[str, ...]:
        listed = tuple(one for one in servers if one != gone)
        if set(listed) - {one.address for one in view.servers if not one.healthy}:
            return listed
        answering = (one.address for one in view.servers if one.healthy)
        others = (one for one in answering if one not in {gone, "", *listed})
        return (*listed, *others)[:SERVERS_PER_CONTEXT_MAX]

    return change


def adding(new: str, gone: str = "") -> Change:
    """Removes *gone* and adds *new*."""

    def change(servers: tuple[str, ...]) -> tuple[str, ...]:
        listed = tuple(one for one in servers if one != gone)
        return (*listed, new) if new and new not in listed else listed

    return change


def update_context(context: Context, change: Change) -> None:
    """Update the addresses in a stored context; all other lists must be updated by hand."""
    try:
        listed = store_servers(context, change)
    except OSError as error:  # the cluster has changed all the same
        listed = ()
        note(f"warning: the context {context.name} keeps its former servers: {system_error(error)}")
    if listed and listed != context.servers:
        note(f"the context {context.name} now lists {', '.join(listed)}")
    note("update `servers` in the files of all servers and agents, and in other users' contexts")


def store_servers(context: Context, change: Change) -> tuple[str, ...]:
    """Change the servers of a context, and return them. Returns none if it is not stored, cannot
    list them, or has got other certificates: it may be that of another cluster then."""
    if context.name == contexts.FROM_VARIABLES:
        return ()
    stored = next((one for one in contexts.all_contexts() if one.name == context.name), None)
    if stored is None or stored.certificates != context.certificates:
        return ()
    servers = change(stored.servers)
    if not 0 < len(servers) <= SERVERS_PER_CONTEXT_MAX:
        return ()
    if servers != stored.servers:
        contexts.save(replace(stored, servers=servers))
    return servers
