"""`orbctl rename`: gives a node another name."""

import click

from cli.completion import complete_name
from cli.formatting import plain
from cli.scope import Scope, with_scope, yes_option
from cli.screen import note


@click.command()
@click.argument("node", shell_complete=complete_name)
@click.argument("name")
@yes_option
@with_scope
def rename(scope: Scope, *, node: str, name: str, yes: bool) -> None:
    """Give a node another name, and keep track of its data.

    It keeps its labels and its cordon, and replicas return to their data there. Its agent must be
    stopped, and needs a certificate for the new name. `Add and remove nodes` in docs/install.md has
    all steps.
    """
    old, new = plain(node), plain(name)
    scope.confirm(
        f"The node {old} will be called {new}. Its tasks end, and its certificate is refused.",
        yes=yes,
    )
    for warning in scope.run(lambda client: client.rename_node(node, name)):
        note(plain(warning))
    click.echo(
        f"{old} is now called {new}. `orbctl init --renew --node {new}` creates its certificate. "
        "Before you start its agent, rename the folders of its volumes: see `Add and remove nodes` "
        "in docs/install.md."
    )
