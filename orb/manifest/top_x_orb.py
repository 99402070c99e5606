"""Reads the `x-orb` at the top of a manifest.

`orbctl config` records there what its output would otherwise lose, so that applying it meets the
same checks as applying the files.
"""

from orb.manifest import x_orb_shapes
from orb.manifest.context import Context
from orb.manifest.diagnostics import Place
from orb.manifest.nodes import Entry
from orb.manifest.other_keys import X_ORB_TOP
from orb.manifest.relations import link_names
from orb.manifest.x_orb import read_block


def read_top_x_orb(entry: Entry | None, context: Context) -> dict[str, Place]:
    """The services in `unselected`; the other keys are added to *context*."""
    if entry is None:
        return {}
    found = read_block(entry, X_ORB_TOP, x_orb_shapes.TOP, "`x-orb` of a manifest", context)
    values = context.values

    def listed(key: str) -> dict[str, Place]:
        return dict(values.texts(found[key].node, f"`{key}`")) if key in found else {}

    def named(key: str) -> dict[str, Entry]:
        return dict(values.entries(found[key].node, f"`{key}`")) if key in found else {}

    for name, links in named("links").items():
        context.unselected_links[name] = link_names(links.node)
    if origin := named("origins").get(context.app):
        context.origin = values.text(origin.node, "`origins`") or ""
    for name, inner in named("overridden").items():
        folders = [folder for folder, _ in values.texts(inner.node, "`overridden`")]
        context.overridden[name] = folders, inner.key_place
    if not context.here:
        context.given.not_sent.update(listed("not_sent"))
    context.awaited = frozenset(listed("awaited"))
    return listed("unselected")
