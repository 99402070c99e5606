"""Merges the address pools of a network, `ipam.config`."""

from collections.abc import Callable
from dataclasses import replace

from orb.manifest.diagnostics import Problems
from orb.manifest.identities import field_of
from orb.manifest.nodes import Directive, ListNode, MapNode, Node, is_null

_Rule = Callable[[Node, Node, tuple[str, ...], Problems], Node]


def replacing(rule: _Rule) -> _Rule:
    """The *rule* for a base without the pools that the override replaces: a bridge has only one
    subnet for each version of IP."""

    def apply(base: Node, over: Node, where: tuple[str, ...], problems: Problems) -> Node:
        if isinstance(base, ListNode) and isinstance(over, ListNode):
            new = {_subnet(one) for one in over.items if one.directive is not Directive.RESET}
            versions = {":" in subnet for subnet in new if subnet}
            named = {"", *map(_subnet, over.items)}
            kept = (
                one
                for one in base.items
                if _subnet(one) in named or (":" in _subnet(one)) not in versions
            )
            base = replace(base, items=tuple(kept))
        return rule(base, over, where, problems)

    return apply


def joined(base: Node, over: Node) -> Node | None:
    """Two pools with the same subnet, merged by key; None if *over* replaces *base*."""
    are_plain = base.directive is Directive.NONE and over.directive is Directive.NONE
    if not (are_plain and isinstance(base, MapNode) and isinstance(over, MapNode)):
        return None
    entries = dict(base.entries)
    for key, entry in over.entries.items():
        if key not in entries:
            entries[key] = entry
        elif entry.node.directive is not Directive.NONE or not is_null(entry.node):
            entries[key] = replace(entry, node=joined(entries[key].node, entry.node) or entry.node)
    return replace(over, entries=entries)


def _subnet(pool: Node) -> str:
    return field_of(pool, "subnet") if isinstance(pool, MapNode) else ""
