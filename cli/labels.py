"""`orbctl label`: sets and removes the labels of a node."""

from dataclasses import replace
from typing import TYPE_CHECKING

import click

from cli.completion import complete_name
from cli.formatting import plain
from cli.queries import LabelChange
from cli.scope import Scope, confirm, with_scope, yes_option
from cli.screen import note
from cli.side_effects import sees_questions
from orb.constraints import check_label
from orb.errors import InvalidInput

if TYPE_CHECKING:
    from cli.client import Client


@click.command()
@click.argument("node", shell_complete=complete_name)
@click.argument("changes", nargs=-1, required=True, metavar="KEY=VALUE|KEY-…")
@yes_option
@with_scope
def label(scope: Scope, *, node: str, changes: tuple[str, ...], yes: bool) -> None:
    """Set or remove labels of a node: `label n1 disk=ssd old-`.

    On a terminal, it asks first if a database would leave its bound folder.
    """
    change = read_labels(changes)
    asks = not yes and sees_questions()  # no refusal: scripts for the released command pass no -y
    careful = replace(change, keep_databases=asks)
    changed, warnings = scope.run(lambda client: client.change_labels(node, careful))
    if warnings and not changed:
        _show(warnings)
        confirm("The labels are not changed yet.", yes=False)
        asked = warnings
        changed, warnings = scope.run(lambda client: client.change_labels(node, change))
        warnings = tuple(line for line in warnings if line not in asked)
    click.echo(f"{node}: labels changed" if changed else f"{node}: nothing to change")
    _show(warnings)
    if removed := [key for key in change.remove if key not in change.labels]:
        scope.run(lambda client: _warn_of_kept(client, node, removed))


def _show(warnings: tuple[str, ...]) -> None:
    for line in warnings:
        note(plain(line))


async def _warn_of_kept(client: Client, node: str, removed: list[str]) -> None:
    known = [key for view in await client.nodes(node) for key in view.labels]
    if left := [key for key in removed if key in known]:
        note(f"warning: {', '.join(left)} stays: `labels` of the agent on {node} sets it")


def read_labels(words: tuple[str, ...]) -> LabelChange:
    """Read `key=value` and `key-`. Raises InvalidInput."""
    labels, remove = {}, []
    for word in words:
        key, equals, value = word.partition("=")
        if equals:
            check_label(key, value)
            labels[key] = value
        elif word.endswith("-") and len(word) > 1:
            remove.append(word[:-1])
        else:
            raise InvalidInput(
                f"{word!r} is not a change of a label",
                remedy="write key=value to set a label, key- to remove it",
            )
    return LabelChange(labels=labels, remove=tuple(remove))
