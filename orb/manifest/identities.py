"""Finds the unique part of an item of a list: of two items with the same, the later one applies."""

from collections.abc import Callable
from contextlib import suppress

from orb.contents import FileKind
from orb.errors import InvalidInput
from orb.manifest import mounts, ports
from orb.manifest.grants import target_of
from orb.manifest.nodes import MapNode, Node, Scalar, is_null
from orb.validate.container import plain_target


def of_port(item: Node) -> str:
    """The address, numbers and protocol of one of `ports`."""
    if isinstance(item, MapNode):
        address = field_of(item, "host_ip")
        is_random = field_of(item, "published") in {"", "0"}
        if not (is_random and ports.is_all_of_ipv6(address)):  # Compose gives that its own port
            with suppress(InvalidInput):
                address = ports.parse_ip(address, address)
        usual = {"published": "0", "target": "", "protocol": "tcp"}
        rest = (field_of(item, name).lower() or usual[name] for name in usual)
        return ":".join((address, *rest))
    text = item.text if isinstance(item, Scalar) else str(item.place)
    try:
        found = ports.parse_short(text)
    except InvalidInput:
        return text
    first = found[0]
    if len(found) > 1:
        return text
    return f"{first.host_ip}:{first.published}:{first.target}:{first.protocol.name.lower()}"


def of_mount(item: Node) -> str:
    """The target of one of `volumes`."""
    if isinstance(item, MapNode):
        return plain_target(field_of(item, "target") or str(item.place))
    try:
        return plain_target(
            mounts.parse_short(item.text if isinstance(item, Scalar) else "").target
        )
    except InvalidInput:
        return str(item.place)


def of_device(item: Node) -> str:
    """The target of one of `devices`."""
    if isinstance(item, MapNode):
        return field_of(item, "target") or field_of(item, "source") or str(item.place)
    source, _, rest = item.text.partition(":") if isinstance(item, Scalar) else ("", "", "")
    return rest.partition(":")[0] or source or str(item.place)


def of_pool(item: Node) -> str:
    """The subnet of an item of `ipam.config`."""
    return (field_of(item, "subnet") if isinstance(item, MapNode) else "") or str(item.place)


def of_grant(item: Node) -> str:
    """The target of one of `configs` or `secrets`, as written."""
    if isinstance(item, MapNode):
        return field_of(item, "target") or field_of(item, "source")
    return item.text if isinstance(item, Scalar) else str(item.place)


def of_grant_at(kind: FileKind) -> Callable[[Node], str]:
    """Finds the whole path of one of `configs` or `secrets`."""
    return lambda item: target_of(kind, of_grant(item))


def of_ingress_rule(item: Node) -> str:
    """The host and path of one `x-orb.ingress` rule."""
    if not isinstance(item, MapNode):
        return str(item.place)
    return f"{field_of(item, 'host').lower()}{field_of(item, 'path') or '/'}"


def field_of(item: MapNode, name: str) -> str:
    """The text of a single value; empty if there is none."""
    entry = item.entries.get(name)
    if entry is None or is_null(entry.node):
        return ""
    return entry.node.text if isinstance(entry.node, Scalar) else ""
