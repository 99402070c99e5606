"""`orbctl server`: lists, adds, removes and replaces servers."""

from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

import click

from cli.completion import completes
from cli.context_servers import adding, removing, store_servers, update_context
from cli.formatting import coloured
from cli.output import document_option, listing, print_document
from cli.safe_output import outlast_readers
from cli.scope import Scope, confirm, finish, timeout_option, with_scope, yes_option
from cli.screen import Screen, note
from cli.server_places import as_recorded
from cli.server_votes import answering, check_removal, consequence, is_needed, may_fail
from cli.tables import table
from orb.cluster import ServerView, StatusView
from orb.config_kinds import SERVER_NAME, ServerAddress, parse_server
from orb.errors import Conflict, InvalidInput, NoQuorum, NotFound, Unavailable, Unknown

if TYPE_CHECKING:
    from cli.client import Client

BEHIND_MAX: Final = 1_000
"""A server that lacks at most this many log entries may vote; the servers have the same limit."""
LOOK_AGAIN_S: Final = 0.5
"""The pause between two checks of a new server's progress, in seconds."""

new_argument = click.argument("new", metavar="NAME=HOST[:PORT[:PEER_PORT]]")


class New(NamedTuple):
    """A server to add to the cluster."""

    name: str
    place: ServerAddress
    may_be_old: bool = False
    """Whether the member with this name and address may be the one to replace: it is silent."""
    may_remove: bool = False


@click.group()
def server() -> None:
    """Show and change the servers of the cluster.

    With 3 servers 1 may fail, with 5 servers 2. More than 5 are slower and not safer.
    """


@server.command("list")
@document_option
@with_scope
def list_(scope: Scope, *, output: str) -> None:
    """List the servers."""
    view = scope.run(lambda client: client.status())
    if output != "table":
        print_document(listing("servers", view.servers), output)
        return
    rows = [
        [
            one.name,
            coloured(one.role),
            coloured("healthy" if one.healthy else "unreachable"),
            "-" if one.behind is None else f"{one.behind:,}",
            one.version or "-",
            one.address,
        ]
        for one in view.servers
    ]
    for line in table(["SERVER", "ROLE", "HEALTH", "BEHIND", "VERSION", "ADDRESS"], rows):
        click.echo(line)


@server.command()
@new_argument
@timeout_option
@with_scope
def add(scope: Scope, *, new: str, timeout: float) -> None:
    """Add a server and wait until it has a vote.

    Start it with an empty folder, a certificate of this cluster and `join`. It receives all data
    first. After an interruption, run the same command again.
    """
    chosen = read_new(new)

    async def work(client: Client) -> None:
        outlast_readers()  # the servers do not finish this change by themselves
        address = await _join_in_time(client, chosen, "", timeout)
        update_context(client.context, adding(address))

    scope.run(work)


@server.command()
@click.argument("name", shell_complete=completes("servers"))
@yes_option
@with_scope
def remove(scope: Scope, *, name: str, yes: bool) -> None:
    """Remove a server for good; a running one stops."""
    view = scope.run(lambda client: client.status())
    gone = _find(view, name)
    if gone is None:
        raise NotFound(f"there is no server {name!r}", remedy="`orbctl server list` shows them")
    check_removal(view, gone)
    confirm(consequence(view, gone), yes=yes)

    async def work(client: Client) -> None:
        await client.remove_server(name)
        update_context(client.context, removing(view, gone.address))

    scope.run(work)
    click.echo(f"server {name} is removed; its data folder can be deleted")


@server.command()
@click.argument("old", shell_complete=completes("servers"))
@new_argument
@yes_option
@timeout_option
@with_scope
def replace(scope: Scope, *, old: str, new: str, yes: bool, timeout: float) -> None:
    """Replace the server OLD, dead or alive, and wait until the new one has a vote.

    Start the new one with an empty folder, a certificate of this cluster and `join`. It may have
    the name of the old one. OLD is removed when the new one has all data, or at once if the names
    are equal. After an interruption, run the same command again. A server that answers and has a
    vote at the new address is not replaced: stop it first.
    """
    chosen = read_new(new)
    view, begun = scope.run(lambda client: _status_and_membership(client, old, chosen))
    gone = _find(view, old)
    if gone is None and not begun and old != chosen.name:
        raise NotFound(
            f"there is no server {old!r} to replace",
            remedy=f"`orbctl server list` shows them; `orbctl server add {new}` adds one",
        )
    if old == chosen.name:
        _check_address(view, chosen)
    elif gone is None:  # a typing error looks like a repeated command
        note(f"note: there is no server {old!r} now, so none is removed; see `orbctl server list`")
    if gone is None and not begun:  # an earlier attempt may have removed it
        confirm(f"{old} is not a server now; it is added at {chosen.place.client}.", yes=yes)
    if gone is not None and not (begun and old == chosen.name):
        state = "answers and will be told to stop" if gone.healthy else "does not answer"
        confirm(
            f"{old} {state}; {chosen.name} at {chosen.place.client} replaces it. Keep the "
            f"data folder of the former {old} until this command has succeeded.",
            yes=yes,
        )

    async def work(client: Client) -> None:
        outlast_readers()
        if gone is not None and old == chosen.name and not begun:
            await _remove_old(client, view, old, str(chosen.place.client))
            click.echo(f"server {old} is removed")
        leaves = old if gone is not None and old != chosen.name else ""
        may_be_old = begun and old == chosen.name and old not in answering(view)
        joining = chosen._replace(may_be_old=may_be_old, may_remove=yes)
        address = await _join_in_time(client, joining, leaves, timeout)
        update_context(client.context, adding(address, gone.address if gone else ""))

    scope.run(work)


async def _remove_old(client: Client, view: StatusView, name: str, reused: str = "") -> bool:
    """Remove a server; returns whether it was a member. Its address leaves the context at once,
    unless it is *reused*: a repeated command would not know it."""
    is_changed = await client.remove_server(name)
    if (gone := _find(view, name)) and gone.address != reused:
        with suppress(OSError):  # a read-only context must not stop the change halfway
            store_servers(client.context, removing(view, gone.address))
    return is_changed


def _check_address(view: StatusView, new: New) -> None:
    """Raise Conflict if it is taken. The servers would say so only after the old one is removed."""
    for one in view.servers:
        taken = {one.address, one.peer_address} & {str(new.place.client), str(new.place.peer)}
        if one.name != new.name and taken:
            raise Conflict(
                f"{min(taken)} is the address of server {one.name}",
                remedy=f"check the address of the new {new.name}; no server was removed",
            )


async def _status_and_membership(client: Client, old: str, new: New) -> tuple[StatusView, bool]:
    """The status, and whether *new* is already a member because of an earlier attempt."""
    view = await client.status()
    there = _find(view, new.name)
    place = as_recorded(new.place, there)
    if there is None or there.address != str(place.client):
        return view, False
    if old != new.name:
        return view, True
    if not there.healthy and (there.role != "learner" or there.has_lost_folder):
        return view, False  # it is the old server, which is down or has lost its folder
    try:
        await client.add_server(new.name, str(place.client), str(place.peer))
    except Conflict:  # the other servers use another address for it
        return view, False
    return view, True


def read_new(text: str) -> New:
    """Parse `s4=10.0.0.4:7400:7401`. Raises InvalidInput."""
    from orb.tls import check_length

    name, _, place = text.partition("=")
    check_length(f"server:{name}")
    try:
        return New(SERVER_NAME.parse(name), parse_server(place))
    except ValueError as error:
        raise InvalidInput(
            f"the new server: {error}", remedy="write it as s4=10.0.0.4, or s4=10.0.0.4:7400:7401"
        ) from None


async def _join_in_time(client: Client, new: New, leaves: str, seconds: float) -> str:
    """Like `_join`. Raises StillGoing after so many *seconds*."""
    from cli.queries import StillGoing

    what = f"server {new.name} " + (f"replacing {leaves}" if leaves else "catching up")
    try:
        return await finish(_join(client, new, leaves), seconds, what, accepted=False)
    except StillGoing as late:
        late.remedy = (
            "run the same command again: the servers do not finish this change by themselves"
        )
        raise


async def _join(client: Client, new: New, leaves: str) -> str:
    """Add *new*, wait until it has caught up, remove *leaves*, and make *new* a voter. Returns its
    address for clients."""
    import asyncio

    screen = Screen()
    told, address, is_added = "", "", False
    first: StatusView | None = None
    while True:
        try:
            if not is_added:
                await _add(client, new)
                is_added = True
            view = await client.status()
            new = new._replace(may_be_old=new.may_be_old and new.name not in answering(view))
            if new.may_be_old and _is_former_learner(view, new):
                is_added = False  # also if the answer is lost
                await client.remove_server(new.name)
                screen.say(f"server {new.name} is removed")
                new = new._replace(may_be_old=False)
                continue
            first = first or view
            address = _address_of(view, new)
            line, is_done = await _take_next_step(client, view, new, leaves, first.index)
        except (Unavailable, Unknown) as error:
            if isinstance(error, NoQuorum) and not is_added:
                raise  # nothing was done, and waiting does not help
            line, is_done = error.message, False
        if screen.live or line != told:
            screen.draw([f"{new.name}  {line}"])
        told = line
        if is_done:
            screen.keep()
            return address
        await asyncio.sleep(LOOK_AGAIN_S)


async def _add(client: Client, new: New) -> None:
    """Add *new*, unless an earlier attempt has done that. Raises Conflict."""
    try:
        await client.add_server(new.name, str(new.place.client), str(new.place.peer))
    except Conflict:
        place = as_recorded(new.place, _find(await client.status(), new.name))
        if place == new.place:
            raise
        await client.add_server(new.name, str(place.client), str(place.peer))


def _is_former_learner(view: StatusView, new: New) -> bool:
    """A dead learner looks like the one of an earlier attempt, until its successor answers. Raises
    Conflict without -y: nobody has been asked about its removal."""
    found = _find(view, new.name)
    is_former = found is not None and found.role == "learner" and found.has_lost_folder
    if is_former and not new.may_remove:
        raise Conflict(f"{new.name} answers with another folder", remedy=_about_other_folder(new))
    return is_former


def _address_of(view: StatusView, new: New) -> str:
    """The servers correct a mistyped port. Those of 0.1, which show no versions, may know only
    the one for servers."""
    found = _find(view, new.name)
    if found is None or not found.version or found.address == str(new.place.peer):
        return str(new.place.client)
    return found.address


async def _take_next_step(
    client: Client, view: StatusView, new: New, leaves: str, needed: int
) -> tuple[str, bool]:
    """Do the next possible step; returns a line for the user, and whether it was the last one.

    *new* must store the log up to the index *needed* first. A leader of 0.1 does not check that.
    """
    found = _find(view, new.name)
    if found is None:
        raise NotFound(f"server {new.name} was removed meanwhile", remedy="add it again")
    if found.role != "learner":
        if found.has_lost_folder:
            raise Conflict(
                f"server {new.name} is a member already, but answers with another data folder "
                "and has no vote",
                remedy=_about_other_folder(new),
            )
        if leaves:
            return await _remove_last(client, view, found, leaves)
        if not found.healthy:  # it may have lost its folder too, which servers of 0.1 do not tell
            advice = f"if it has lost its data, {_how_to_replace(new)}"
            return f"is a member already, but does not answer; {advice}", True
        return f"has a vote; {may_fail(view, 0)}", True
    _check_version(found)
    if not found.healthy or found.behind is None:
        return _why_silent(found, new), False
    if found.behind > min(BEHIND_MAX, view.index - needed):
        return f"catching up: {found.behind:,} entries behind", False
    return await _give_vote(client, view, new, leaves)


def _why_silent(found: ServerView, new: New) -> str:
    """What to do about a new server that does not answer. It must not ask for an empty folder:
    with a mistyped address, the operator might empty that of another server."""
    if found.has_lost_folder:
        return f"answers with another data folder: {_about_other_folder(new)}"
    if found.healthy and found.version:  # every server counts as healthy in its first second
        return "has not stored the data yet: if that lasts, check its free disk space"
    return f"waiting for it at {new.place.peer}: check this address, and that it runs with `join`"


def _about_other_folder(new: New) -> str:
    """The leader cannot tell a lost folder from that of a predecessor with the same name."""
    stop = f"stop a former {new.name} that still runs"
    return f"{stop}; if there is none and this lasts, {_how_to_replace(new)}"


def _how_to_replace(new: New) -> str:
    return f"start it with `join`, then `orbctl server replace {new.name} {new.name}=HOST`"


async def _give_vote(client: Client, view: StatusView, new: New, leaves: str) -> tuple[str, bool]:
    """The next step once *new* has all data. *leaves* goes first, unless a majority needs it."""
    goes_later = is_needed(view, leaves)
    try:
        if leaves and not goes_later and await _remove_old(client, view, leaves):
            return f"has all data; {leaves} is removed", False
    except Conflict:  # it is needed after all: the view does not show full disks
        goes_later = True
    try:
        await client.promote_server(new.name)
    except Conflict as error:
        return f"has all data, but cannot vote yet: {error.message}", False
    return f"has a vote; {may_fail(view, +1)}", not goes_later


async def _remove_last(
    client: Client, view: StatusView, new: ServerView, leaves: str
) -> tuple[str, bool]:
    """The last step if the new server has got its vote first."""
    old = _find(view, leaves)
    if old is not None and old.healthy and not new.healthy:
        return f"has a vote, but does not answer; {leaves} stays until it does", False
    try:
        await client.remove_server(leaves)
    except Conflict as error:
        return f"has a vote, but {leaves} cannot be removed yet: {error.message}", False
    return f"already has a vote; {leaves} is removed", True


def _check_version(found: ServerView) -> None:
    """Raise Conflict for a server that the others ignore: it would never catch up."""
    if found.too_old:
        raise Conflict(
            f"server {found.name} runs Orb {found.version}, which is too old for this cluster",
            remedy="install the version of the other servers there, then add it again",
        )


def _find(view: StatusView, name: str) -> ServerView | None:
    return next((one for one in view.servers if one.name == name), None)
