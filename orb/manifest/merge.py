"""Merges files with the rules of Compose.

Maps are merged by key, lists are joined, single values are replaced. A table has the exceptions:
commands are replaced; `environment` and similar keys are merged by name in either notation; ports,
volumes, configs and secrets are merged by their unique part. `!reset` removes a value, `!override`
replaces it.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final

from orb.contents import FileKind
from orb.manifest import dual_stack, identities, lost_tags, pools
from orb.manifest.diagnostics import Place, Problems
from orb.manifest.nodes import (
    Directive,
    Entry,
    ListNode,
    MapNode,
    Node,
    Scalar,
    describe,
    is_null,
    meaning,
    pairs,
    text_scalar,
    word_of,
)
from orb.manifest.variables import each_file_once

EVERY: Final = "*"
"""Matches any name in the path of a rule."""
Where = tuple[str, ...]
Rule = Callable[[Node, Node, Where, Problems], Node]


def merge(base: Node, over: Node, where: Where, problems: Problems) -> Node:
    """*base* overridden by *over*; if the types do not match, report that and keep *base*."""
    if over.directive is Directive.OVERRIDE or base.directive is Directive.RESET:
        return over
    if isinstance(over, MapNode) and over.lost and where:  # Compose ignores those of the top level
        cleared = _cleared(base, lost_tags.as_resets(over.lost), where)
        former, present = (_outcome(each, over, where) for each in (base, cleared))
        if lost_tags.may_apply(over.lost, former, present, where, problems):
            return merge(cleared, replace(over, lost=None), where, problems)
    return (rule_for(where) or _by_form)(base, over, where, problems)


def _cleared(base: Node, resets: Node, where: Where) -> Node:
    if resets.directive is Directive.RESET:
        return resets
    if rule_for(where) in {_as_names, _build, _depends_on}:  # Compose has made them maps
        base = merge(base, MapNode(base.place), where, Problems())
    if not isinstance(base, MapNode):
        return base
    entries = dict(base.entries)
    for key, _, inner in pairs(resets):
        if inner.directive is Directive.RESET:
            entries.pop(key, None)
        elif entry := entries.get(key):
            entries[key] = replace(entry, node=_cleared(entry.node, inner, (*where, key)))
    return replace(base, entries=entries)


def _outcome(base: Node, over: Node, where: Where) -> Node:
    """The merged tree. A second merge gives new values their merged notation."""
    over = lost_tags.without_lost_tags(over)
    twice = merge(merge(base, over, where, Problems()), over, where, Problems())
    return without_directives(twice) or twice


def _by_form(base: Node, over: Node, where: Where, problems: Problems) -> Node:
    if is_null(over):
        return base
    if is_null(base):
        return over
    if isinstance(base, MapNode) and isinstance(over, MapNode):
        return merge_maps(base, over, where, problems)
    if isinstance(base, ListNode) and isinstance(over, ListNode):
        known = {meaning(item, unfilled=True) for item in base.items}
        fresh = (item for item in over.items if meaning(item, unfilled=True) not in known)
        return replace(base, items=(*base.items, *fresh))
    if isinstance(base, Scalar) and isinstance(over, Scalar):
        return over
    return _refuse_other_form(base, over, where, problems)


def without_directives(node: Node) -> Node | None:
    """The final tree, without the values that `!reset` marks."""
    if node.directive is Directive.RESET:
        return None
    if isinstance(node, MapNode):
        kept = {}
        for key, entry in node.entries.items():
            if (inner := without_directives(entry.node)) is not None:
                kept[key] = Entry(entry.key_place, inner)
        return MapNode(node.place, kept)
    if isinstance(node, ListNode):
        items = [without_directives(item) for item in node.items]
        return ListNode(node.place, tuple(item for item in items if item is not None))
    return replace(node, directive=Directive.NONE)


def merge_maps(base: MapNode, over: MapNode, where: Where, problems: Problems) -> MapNode:
    """*base* with the entries of *over*, which take precedence."""
    entries = dict(base.entries)
    for key, entry in over.entries.items():
        if entry.node.directive is Directive.RESET:
            entries.pop(key, None)
        elif key in entries:
            merged = merge(entries[key].node, entry.node, (*where, key), problems)
            entries[key] = Entry(entry.key_place, merged)
        else:
            entries[key] = entry
    return replace(base, entries=entries)


def _refuse_other_form(base: Node, over: Node, where: Where, problems: Problems) -> Node:
    what = ".".join(where).replace(f".build.{EVERY}", ".build")
    problems.error(
        over.place,
        f"`{what}` is {describe(over)} here and {describe(base)} in {base.place}",
        "Write both in the same form, or replace it with `!override`.",
    )
    return base


def _replaced(_base: Node, over: Node, _where: Where, _problems: Problems) -> Node:
    return over


def _by_name(base: Node, over: Node, _where: Where, problems: Problems) -> Node:
    """`environment`, `labels`: a map, or a list of `name=value`."""
    sides = [_named(base, problems), _named(over, problems)]
    entries = dict(sides[0].entries)
    for key, entry in sides[1].entries.items():
        if entry.node.directive is Directive.RESET:
            entries.pop(key, None)
        else:
            entries[key] = entry
    return MapNode(base.place, entries)


def _named(node: Node, problems: Problems) -> MapNode:
    if isinstance(node, MapNode):
        return node
    if isinstance(node, Scalar) and not is_null(node):
        problems.error(node.place, f"this must be a map or a list, not {describe(node)}")
    for item in node.items if isinstance(node, ListNode) else ():
        if not isinstance(item, Scalar):
            problems.error(item.place, f"an item must be `NAME=value`, not {describe(item)}")
    return MapNode(node.place, {key: Entry(place, value) for key, place, value in pairs(node)})


def _as_names(base: Node, over: Node, where: Where, problems: Problems) -> Node:
    """`models`, `networks`: a map, or a list of names."""
    first, second = (_name_map(node, problems) for node in (base, over))
    return merge_maps(first, second, where, problems)


def _depends_on(base: Node, over: Node, where: Where, problems: Problems) -> Node:
    """A list means `condition: service_started` for each name, whatever other files say."""
    first, second = (_conditions(node, problems) for node in (base, over))
    return merge_maps(first, second, where, problems)


def _conditions(node: Node, problems: Problems) -> MapNode:
    named = _name_map(node, problems)
    if not isinstance(node, ListNode):
        return named
    entries = {
        name: Entry(entry.key_place, _default_condition(entry.key_place))
        for name, entry in named.entries.items()
    }
    return replace(named, entries=entries)


def _default_condition(place: Place) -> Node:
    condition = Entry(place, text_scalar(place, "service_started"))
    required = Entry(place, Scalar(place, "true", value=True))
    return MapNode(place, {"condition": condition, "required": required})


def _name_map(node: Node, problems: Problems) -> MapNode:
    return _named(node, problems) if not isinstance(node, MapNode) else node


def _words(base: Node, over: Node, _where: Where, _problems: Problems) -> Node:
    """`dns`, `tmpfs`, `label_file`: a word or a list of words; duplicates are removed."""
    items = {word_of(item): item for side in (base, over) for item in _list(side)}
    return ListNode(base.place, tuple(items.values()))


def _env_files(base: Node, over: Node, _where: Where, problems: Problems) -> Node:
    return each_file_once(ListNode(over.place, (*_list(base), *_list(over))), problems)


def _hosts(base: Node, over: Node, _where: Where, _problems: Problems) -> Node:
    """`extra_hosts`: a list, or a map to one or several addresses; duplicates are removed."""
    entries = over.entries if isinstance(over, MapNode) else {}
    marked = (name for name, entry in entries.items() if entry.node.directive is not Directive.NONE)
    dropped = tuple(name + separator for name in marked for separator in "=:")
    kept = (item for item in _host_items(base) if not word_of(item).startswith(dropped))
    items = {word_of(item): item for item in (*kept, *_host_items(over))}
    return ListNode(base.place, tuple(items.values()))


def _host_items(node: Node) -> tuple[Node, ...]:
    if not isinstance(node, MapNode):
        return _list(node)
    return tuple(
        text_scalar(address.place, f"{name}={word_of(address)}")
        for name, entry in node.entries.items()
        if entry.node.directive is not Directive.RESET
        for address in _list(entry.node)
    )


def _limit(base: Node, over: Node, where: Where, problems: Problems) -> Node:
    """One of `ulimits`: a number and a pair replace each other."""
    if isinstance(base, MapNode) and isinstance(over, MapNode):
        return merge_maps(base, over, where, problems)
    return base if is_null(over) else over


def _list(node: Node) -> tuple[Node, ...]:
    if isinstance(node, ListNode):
        return node.items
    return () if is_null(node) else (node,)


def _unique(
    identify: Callable[[Node], str], join: Callable[[Node, Node], Node | None] = lambda *_: None
) -> Rule:
    def rule(base: Node, over: Node, where: Where, problems: Problems) -> Node:
        if is_null(base):
            return over
        if not (isinstance(base, ListNode) and isinstance(over, ListNode)):
            return base if is_null(over) else _refuse_other_form(base, over, where, problems)
        known = {identify(item): number for number, item in enumerate(base.items)}
        items = list(base.items)
        for item in over.items:
            number = known.get(identify(item))
            if number is None:
                items.append(item)
            else:
                items[number] = join(items[number], item) or item
        return replace(base, items=tuple(items))

    return rule


def _declared(base: Node, over: Node, where: Where, problems: Problems) -> Node:
    """A volume, network or secret. Compose lets a `name` replace an earlier `external: {name: …}`.
    That is refused: apps have run with the earlier one, so either choice may be the wrong data."""
    if not (isinstance(base, MapNode) and isinstance(over, MapNode)):
        return _by_form(base, over, where, problems)
    external, new = base.entries.get("external"), over.entries.get("name")
    inner = external.node.entries if external and isinstance(external.node, MapNode) else {}
    if (old := inner.get("name")) and new and _keeps_name(over.entries.get("external")):
        is_kept = is_null(new.node) or word_of(new.node) == word_of(old.node)
        if new.node.directive is Directive.RESET or not is_kept:
            problems.error(
                new.key_place,
                f"this `name` cannot replace that below `external` in {old.key_place}",
                "Write `external: true` there, with `name` beside it. If the app has run, it has "
                "used the name there.",
            )
    return merge_maps(base, over, where, problems)


def _keeps_name(over: Entry | None) -> bool:
    """Whether the earlier name stays under this `external`, or under the `name` in it."""
    if over is None:
        return True
    node = over.node
    is_empty = _keeps_name(node.entries.get("name")) if isinstance(node, MapNode) else is_null(node)
    return is_empty and node.directive is Directive.NONE


def _ingress(base: Node, over: Node, where: Where, problems: Problems) -> Node:
    """One rule or several; the last one for a host and path applies."""
    first, second = (ListNode(side.place, _list(side)) for side in (base, over))
    return _unique(identities.of_ingress_rule)(first, second, where, problems)


def _build(base: Node, over: Node, where: Where, problems: Problems) -> Node:
    first, second = (_context(node) for node in (base, over))
    return merge(first, second, (*where, EVERY), problems)


def _context(node: Node) -> Node:
    if isinstance(node, Scalar) and not is_null(node):
        return MapNode(node.place, {"context": Entry(node.place, node)})
    return node


def _logging(base: Node, over: Node, where: Where, problems: Problems) -> Node:
    if isinstance(base, MapNode) and isinstance(over, MapNode):
        drivers = (identities.field_of(base, "driver"), identities.field_of(over, "driver"))
        same = drivers[0] == drivers[1] or not all(drivers)
        return merge_maps(base, over, where, problems) if same else over
    return base if is_null(over) else over


_SERVICE_RULES: Final[Mapping[Where, Rule]] = {
    **{(name,): _replaced for name in ("command", "entrypoint")},
    ("healthcheck", "test"): _replaced,
    **{(name,): _by_name for name in ("annotations", "environment", "labels", "sysctls")},
    ("deploy", "labels"): _by_name,
    **{("build", EVERY, name): _by_name for name in ("additional_contexts", "args", "labels")},
    ("build", EVERY, "extra_hosts"): _hosts,
    **{("build", EVERY, name): _words for name in ("no_cache_filter", "platforms", "tags")},
    ("depends_on",): _depends_on,
    **{(name,): _as_names for name in ("models", "networks")},
    **{("networks", EVERY, name): _words for name in ("aliases", "link_local_ips")},
    ("env_file",): _env_files,
    ("devices",): _unique(identities.of_device),
    **{
        (name,): _words
        for name in (
            "cap_add", "cap_drop", "dns", "dns_opt", "dns_search", "expose", "label_file",
            "links", "profiles", "tmpfs",
        )
    },
    ("ports",): _unique(identities.of_port, dual_stack.overridden),
    ("volumes",): _unique(identities.of_mount),
    ("configs",): _unique(identities.of_grant_at(FileKind.CONFIG)),
    ("secrets",): _unique(identities.of_grant_at(FileKind.SECRET)),
    ("build",): _build,
    ("logging",): _logging,
    ("extra_hosts",): _hosts,
    ("x-orb", "autoscale", "lag", "command"): _replaced,
    ("x-orb", "ingress"): _ingress,
    ("x-orb", "rollout", "steps"): _replaced,
}  # fmt: skip
_TOP_RULES: Final[Mapping[Where, Rule]] = {
    ("networks", "ipam", "config"): pools.replacing(_unique(identities.of_pool, pools.joined)),
    ("networks", "labels"): _by_name,
    ("volumes", "labels"): _by_name,
}


def rule_for(where: Where) -> Rule | None:
    """The rule for a path; None: there is no exception."""
    if where[:1] == ("services",) and len(where) > 2:
        below = where[2:]
        if below[:-1] in {("ulimits",), ("build", EVERY, "ulimits")}:
            return _limit
        if below[0] == "networks" and len(below) == 3:
            below = (below[0], EVERY, below[2])
        return _SERVICE_RULES.get(below)
    if len(where) == 2 and where[0] in {"networks", "secrets", "volumes"}:
        return _declared
    return _TOP_RULES.get((*where[:1], *where[2:]))


def once(root: MapNode, problems: Problems) -> MapNode:
    """Keep the last of several mounts at one path, and report that."""
    section = root.entries.get("services")
    if section is None or not isinstance(section.node, MapNode):
        return root
    services = {
        name: Entry(entry.key_place, _settled(entry.node, problems))
        for name, entry in section.node.entries.items()
    }
    inner = Entry(section.key_place, replace(section.node, entries=services))
    return replace(root, entries={**root.entries, "services": inner})


def _settled(service: Node, problems: Problems) -> Node:
    if not isinstance(service, MapNode):
        return service
    entries = dict(service.entries)
    for key, identify in _PLACED.items():
        entry = entries.get(key)
        if entry is None or not isinstance(entry.node, ListNode):
            continue
        items = entry.node.items
        items = dual_stack.with_pairs_joined(items) if key == "ports" else items
        last = {identify(item): item for item in items}
        if len(last) == len(entry.node.items):
            continue
        for item in items:
            other = last[identify(item)]
            if other is not item:
                message = f"this has no effect: {other.place} sets the same target again"
                problems.warn(item.place, message)
        entries[key] = Entry(entry.key_place, replace(entry.node, items=tuple(last.values())))
    return replace(service, entries=entries)


_PLACED: Final[Mapping[str, Callable[[Node], str]]] = {
    "configs": identities.of_grant,
    "devices": identities.of_device,
    "ports": identities.of_port,
    "secrets": identities.of_grant,
    "volumes": identities.of_mount,
}
