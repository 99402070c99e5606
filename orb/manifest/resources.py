"""Reads the reservations and limits of a replica: `deploy.resources`, `gpus`, and the short keys of
a service."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from orb.container import DeviceRequest
from orb.manifest.context import Context
from orb.manifest.diagnostics import excerpt
from orb.manifest.keys import Table
from orb.manifest.nodes import Entry, ListNode, MapNode, Node, Scalar, is_null
from orb.manifest.other_keys import (
    DEVICE,
    DISCRETE_RESOURCE,
    GENERIC_RESOURCE,
    LIMITS,
    RESERVATIONS,
    RESOURCES,
)
from orb.manifest.values import BYTES_MAX, MILLI_CPUS_MAX
from orb.manifest.variables import read_labels
from orb.resources import Resources
from orb.spec import DEFAULT_RESERVATION

Entries = Mapping[str, Entry]

DEVICES_MAX: Final = 1_000_000
"""Devices of one kind that a replica may request."""
MEMORY_BYTES_MIN: Final = 6 << 20
"""The smallest limit that Docker accepts."""
GPU: Final = "gpu"
ALL: Final = -1
_USUAL_DRIVERS: Final = ("", "nvidia")
"""The driver names that mean a GPU to the engine if none is given."""


def read_resources(
    service: Entries, deploy: Entries, context: Context, unsaid: Resources = DEFAULT_RESERVATION
) -> tuple[Resources, Resources, tuple[DeviceRequest, ...]]:
    """The reservations, with *unsaid* for missing values; the limits, where 0 means none; and the
    devices with more settings than a count."""
    values = context.values
    sections = {}
    if "resources" in deploy:
        sections = values.section(deploy["resources"].node, RESOURCES, "`resources`")
    limits = _amounts(sections.get("limits"), LIMITS, "`limits`", context)
    limits = _with_short(limits, service, ("cpus", "mem_limit"), context)
    reserved = _amounts(sections.get("reservations"), RESERVATIONS, "`reservations`", context)
    reserved = _with_short(reserved, service, ("", "mem_reservation"), context)
    devices, requests = dict(reserved.devices), reserved.requests
    if "gpus" in service:
        gpus = read_gpus(service["gpus"].node, context)
        devices.update(counts(gpus))
        requests += requests_of(gpus)
    limit = Resources(limits.milli_cpus or 0, limits.memory_bytes or 0)
    return _with_defaults(replace(reserved, devices=devices), limit, unsaid), limit, requests


def amounts_in(deploy: Entries, section: str) -> Entries:
    """The entries of a section of `deploy.resources`, without reporting errors again."""
    node = deploy["resources"].node if "resources" in deploy else None
    found = node.entries.get(section) if isinstance(node, MapNode) else None
    inner = found.node.entries if found and isinstance(found.node, MapNode) else {}
    return {name: entry for name, entry in inner.items() if not is_null(entry.node)}


def limits_of(deploy: Entries) -> Entries:
    """The entries of `deploy.resources.limits`; the former name, for other programs."""
    return amounts_in(deploy, "limits")


@dataclass(frozen=True, slots=True)
class _Amounts:
    """The amounts in the manifest; None for missing ones."""

    milli_cpus: int | None = None
    memory_bytes: int | None = None
    devices: Mapping[str, int] = field(default_factory=dict)
    requests: tuple[DeviceRequest, ...] = ()


def _with_defaults(written: _Amounts, limit: Resources, unsaid: Resources) -> Resources:
    """Without a reservation the default applies, but never more than the limit."""
    cpus, memory = written.milli_cpus, written.memory_bytes
    if cpus is None:
        cpus = min(unsaid.milli_cpus, limit.milli_cpus or MILLI_CPUS_MAX)
    if memory is None:
        memory = min(unsaid.memory_bytes, limit.memory_bytes or BYTES_MAX)
    devices = {kind: count for kind, count in sorted(written.devices.items()) if count}
    return Resources(cpus, memory, devices)


def _amounts(entry: Entry | None, table: Table, what: str, context: Context) -> _Amounts:
    if entry is None:
        return _Amounts()
    values = context.values
    entries = values.section(entry.node, table, what)
    requests = read_devices(entries["devices"].node, context) if "devices" in entries else ()
    devices = counts(requests)
    if "generic_resources" in entries:
        devices.update(_generic(entries["generic_resources"].node, context))
    cpus = values.optional(entries, "cpus", values.milli_cpus)
    memory = _memory(entries, "memory", context)
    return _Amounts(cpus, memory, devices, requests_of(requests))


def _memory(entries: Entries, name: str, context: Context) -> int | None:
    """An amount of memory, with a warning if its unit seems to be forgotten."""
    size = context.values.optional(entries, name, context.values.size_bytes)
    node = entries[name].node if size and size < MEMORY_BYTES_MIN else None
    if isinstance(node, Scalar) and node.text.strip()[-1:].isdigit():
        context.problems.warn(
            node.place,
            f"`{name}` has no unit, so it means {size} bytes",
            "Write a unit, as in 512M or 2G.",
        )
    return size


def _with_short(
    written: _Amounts, service: Entries, names: tuple[str, str], context: Context
) -> _Amounts:
    """Add the short keys of a service; a contradiction to `deploy` is refused, but 0 yields."""
    values = context.values
    cpus = values.optional(service, names[0], values.milli_cpus)
    memory = _memory(service, names[1], context)
    pairs = ((cpus, written.milli_cpus), (memory, written.memory_bytes))
    for name, (short, long) in zip(names, pairs, strict=True):
        if short and long is not None and short != long:
            place = service[name].key_place
            message = f"`{name}` and `deploy.resources` contradict each other"
            context.problems.error(place, message, "Keep one of them.")
    return replace(
        written,
        milli_cpus=cpus if written.milli_cpus is None else written.milli_cpus,
        memory_bytes=memory if written.memory_bytes is None else written.memory_bytes,
    )


def _generic(node: Node, context: Context) -> dict[str, int]:
    values = context.values
    found: dict[str, int] = {}
    for item in values.items(node, "`generic_resources`"):
        entries = values.section(item, GENERIC_RESOURCE, "a generic resource")
        if "discrete_resource_spec" not in entries:
            continue
        inner = entries["discrete_resource_spec"].node
        spec = values.section(inner, DISCRETE_RESOURCE, "`discrete_resource_spec`")
        kind = values.optional(spec, "kind", values.text)
        count = values.optional(spec, "value", lambda n, w: values.integer(n, w, 0, DEVICES_MAX))
        if kind is None or count is None:
            context.problems.error(inner.place, "a generic resource needs `kind` and `value`")
        elif kind.lower() in found:
            context.problems.error(inner.place, f"{excerpt(kind)} is listed twice")
        else:
            found[kind.lower()] = count
    return found


def read_devices(node: Node, context: Context) -> tuple[DeviceRequest, ...]:
    """`devices` of the reservations."""
    items = context.values.items(node, "`devices`")
    found = (_device(item, context, usual=()) for item in items)
    return tuple(request for request in found if request is not None)


def read_gpus(node: Node, context: Context) -> tuple[DeviceRequest, ...]:
    """`gpus`: a list, or `all`."""
    if isinstance(node, Scalar):
        word = context.values.choice(node, "`gpus`", {"all": ALL})
        return () if word is None else (_all_of((GPU,), node, context),)
    items = context.values.items(node, "`gpus`")
    found = (_device(item, context, usual=(GPU,)) for item in items)
    return tuple(request for request in found if request is not None)


def counts(requests: Iterable[DeviceRequest]) -> dict[str, int]:
    """The number of reserved devices by kind; a request for all devices of a node counts as one."""
    found: dict[str, int] = {}
    for request in requests:
        count = len(request.device_ids) or abs(request.count)
        kind = request.capabilities[0]
        found[kind] = found.get(kind, 0) + count
    return found


def requests_of(requests: tuple[DeviceRequest, ...]) -> tuple[DeviceRequest, ...]:
    """All device requests, if any has more settings than the count of one kind."""
    return requests if any(map(_has_settings, requests)) else ()


def _has_settings(request: DeviceRequest) -> bool:
    plain = DeviceRequest(count=max(request.count, 0), capabilities=request.capabilities[:1])
    return request != plain


def _device(item: Node, context: Context, usual: tuple[str, ...]) -> DeviceRequest | None:
    values = context.values
    entries = values.section(item, DEVICE, "a device")
    capabilities = (
        _capabilities(entries["capabilities"].node, context) if "capabilities" in entries else ()
    )
    capabilities = tuple(dict.fromkeys((*usual, *capabilities)))
    if not capabilities:
        if isinstance(item, MapNode):
            remedy = "For example [gpu]."
            context.problems.error(item.place, "a device needs `capabilities`", remedy)
        return None
    listed = (
        values.texts(entries["device_ids"].node, "`device_ids`") if "device_ids" in entries else []
    )
    ids = tuple(text for text, _ in listed)
    driver = values.optional(entries, "driver", values.text) or ""
    count = entries.get("count")
    number: int | None = 0
    if ids and count is not None:
        message = "`count` and `device_ids` contradict each other"
        context.problems.error(count.key_place, message, "Keep one of them.")
    elif not ids and (count is None or _is_all(count.node)):
        number = _all_of(capabilities, count.node if count else item, context).count
    elif count is not None:
        number = values.integer(count.node, "`count`", 0, DEVICES_MAX)
    if not number and not ids:
        return None
    return DeviceRequest(
        driver="" if driver in _USUAL_DRIVERS else driver,
        count=number or 0,
        device_ids=ids,
        capabilities=capabilities,
        options=read_labels(entries.get("options"), None, context),
    )


def _is_all(node: Node) -> bool:
    return isinstance(node, Scalar) and node.text in {"all", "-1"}


def _capabilities(node: Node, context: Context) -> tuple[str, ...]:
    """The capabilities; Docker also accepts a list of lists here."""
    inner = node.items[0] if isinstance(node, ListNode) and node.items else node
    words = context.values.texts(inner if isinstance(inner, ListNode) else node, "`capabilities`")
    return tuple(word.lower() for word, _ in words)


def _all_of(capabilities: tuple[str, ...], node: Node, context: Context) -> DeviceRequest:
    context.problems.warn(
        node.place,
        f"the container sees every {capabilities[0]} of its node, but the replica reserves one",
        "Write `count: 1` to share a node's devices between replicas.",
    )
    return DeviceRequest(count=ALL, capabilities=capabilities)
