"""`orbctl forget`: removes a node, or the access of a person."""

import shlex
from contextlib import suppress

import click

from cli.completion import complete_name
from cli.formatting import listed, plain
from cli.nodes import DATA_MAX, warn_of_idle_data, warn_of_last_images
from cli.scope import Scope, confirm, with_scope, yes_option
from cli.screen import note
from orb.cluster import NodeView
from orb.errors import Conflict, InvalidInput


@click.command()
@click.argument("node", required=False, shell_complete=complete_name)
@click.option("--user", metavar="USER", help="Withdraw the access of a person instead.")
@click.option(
    "--unlisted", is_flag=True, help="Withdraw the certificate of a node that the cluster lacks."
)
@yes_option
@with_scope
def forget(scope: Scope, *, node: str | None, user: str | None, unlisted: bool, yes: bool) -> None:
    """Remove a node that is lost for good, with its tasks.

    Its certificate is refused from now on. To add the machine again, create a new one with `orbctl
    init --renew --node NODE`. The same holds for a person with --user, such as `ann` for the
    certificate `user:ann`.
    """
    if (node is None) is (user is None) or (unlisted and node is None):
        raise click.UsageError("name either a node, or a person with --user")
    if user is not None:
        _forget_user(scope, user, yes=yes)
    elif node is not None and unlisted:
        _forget_unlisted(scope, node, yes=yes)
    elif node is not None:
        _forget_node(scope, node, yes=yes)


def _forget_user(scope: Scope, user: str, *, yes: bool) -> None:
    name = user.removeprefix("user:")
    if name != name.strip() or name.startswith(("node:", "server:")):
        raise InvalidInput(
            f"{user!r} is not the name of a person: nothing was changed",
            remedy="write it as in `certs/users`; `orbctl forget NODE` and `orbctl server remove` "
            "are for machines",
        )
    _warn_if_own(scope, name)
    scope.confirm(
        f"The servers will refuse every certificate of {plain(name)} that exists now, and end what "
        "this person has open.",
        yes=yes,
    )
    is_known = scope.run(lambda client: client.forget_user(name))
    click.echo(
        f"{plain(name)} has no access from now on. `orbctl init --renew --user {plain(name)}` "
        f"creates a certificate that works again. {_renewed_with_all(f'users/{plain(name)}')}"
    )
    if not is_known:
        note(
            "warning: the leading server has seen no certificate with this name since it started: "
            "check the name, which is that in `certs/users`"
        )


def _warn_if_own(scope: Scope, name: str) -> None:
    from orb.certificate_files import owner_of

    certificate = scope.context().certificates / "cert.pem"
    with suppress(InvalidInput, OSError):  # the request explains it
        if owner_of(certificate) == f"user:{name}":
            note(
                f"warning: you are {plain(name)}, and lose your own access. A new certificate "
                "needs the key of the cluster's CA"
            )


def _renewed_with_all(folder: str) -> str:
    """`orbctl init` asks no server, so it cannot know who was forgotten."""
    return f"So does a renewal of all certificates, unless you delete `certs/{folder}`."


def _forget_node(scope: Scope, node: str, *, yes: bool) -> None:
    found = scope.run(lambda client: client.nodes(node))
    if found:
        _confirm_removal(found[0], yes=yes)
    if scope.run(lambda client: client.remove_node(node)):
        click.echo(
            f"{node} is removed, and its certificate is refused from now on. `orbctl init --renew "
            f"--node {node}` creates a new one, with which it can join again. "
            + _renewed_with_all(f"nodes/{node}")
        )
    else:
        click.echo(f"{node} is removed. It can join again, because some servers are outdated.")
    if found and (labels := found[0].labels):
        words = plain(shlex.join(f"{key}={value}" for key, value in labels.items()))
        note(
            f"{node} had the labels {words}. If it joins again, it has only those that its agent "
            f"sets: give it the others with `orbctl label {node}`"
        )


def _forget_unlisted(scope: Scope, node: str, *, yes: bool) -> None:
    """A server of 0.1 ignores the option, and would remove a silent node without any warning."""
    if any(one.name == node for one in scope.run(lambda client: client.nodes(node))):
        raise Conflict(f"{node} is a node of the cluster", remedy="leave out --unlisted")
    scope.confirm(
        f"The servers will refuse every certificate of the node {plain(node)} that exists now.",
        yes=yes,
    )
    scope.run(lambda client: client.remove_node(node, unlisted=True))
    click.echo(
        f"The certificates of {node} are refused from now on. `orbctl init --renew --node {node}` "
        f"creates one that works again. {_renewed_with_all(f'nodes/{node}')}"
    )


def _confirm_removal(view: NodeView, *, yes: bool) -> None:
    node = view.name
    if view.state == "ready":
        raise Conflict(
            f"{node} answers; only a silent node can be forgotten",
            remedy=f"drain it with `orbctl drain {node}`, stop its agent, then forget it",
        )
    warn_of_last_images(view)
    warn_of_idle_data(view)
    if view.idle_data:
        note(
            f"warning: once {node} is removed, replicas that are scaled down no longer wait for "
            "it: they can start empty, or with an older copy, on another node. To replace or "
            "rename its machine, follow `Add and remove nodes` in docs/install.md"
        )
    if view.databases:
        note(
            f"warning: {node} has the data of these databases: "
            f"{plain(listed(list(view.databases), DATA_MAX))}. Without the node, they can start "
            "empty or with an older copy, at once or after `scale` or `down`. To keep the data, "
            "start the node again, or follow `Add and remove nodes` in docs/install.md"
        )
    if view.kept:
        note(
            f"warning: these databases may still run on {node}: "
            f"{plain(listed(list(view.kept), DATA_MAX))}. Switch the machine off first: on a file "
            "server, a replacement would destroy their files"
        )
    confirm(
        f"{node} is {view.state}. Its tasks are replaced on other nodes. Replicas with named "
        "volumes there still wait for it, unless they are global. Those with only anonymous "
        "volumes or bound folders can start empty on another node. If it returns, its tasks end, "
        "and it needs a new certificate to join.",
        yes=yes,
    )
