"""Reads the `hostname` of a service."""

from collections.abc import Mapping

from orb.manifest.context import Context
from orb.manifest.diagnostics import excerpt
from orb.manifest.nodes import Entry


def read_hostname(entries: Mapping[str, Entry], context: Context) -> str:
    """The name without a final dot, which servers refuse. It means the same in the DNS."""
    text = context.values.optional(entries, "hostname", context.values.text) or ""
    name = text.removesuffix(".")
    if name == text or not name or name.endswith("."):
        return text
    message = f"the container gets the host name {excerpt(name)}, without the final dot"
    context.problems.warn(entries["hostname"].node.place, message, "Remove the dot.")
    return name
