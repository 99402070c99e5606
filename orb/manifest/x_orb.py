"""Reads `x-orb`, the settings that only Orb has. Keys without an effect yet are in one table, and
reported.

Ingress and rollout are read here, autoscaling in `x_orb_autoscale`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final
from unicodedata import normalize

from orb.autoscale import Autoscale
from orb.ids import Millis
from orb.manifest import x_orb_shapes
from orb.manifest.context import Context
from orb.manifest.diagnostics import did_you_mean, excerpt
from orb.manifest.grants import use_secret
from orb.manifest.keys import Key, Support, Table
from orb.manifest.nodes import Entry, ListNode, Node, Scalar, is_null
from orb.manifest.other_keys import NOT_ACTIVE_YET, X_ORB
from orb.manifest.shapes import Fields, fits
from orb.manifest.x_orb_autoscale import read_autoscale
from orb.routes import LATENCY_BOUNDS_MS
from orb.spec import Priority
from orb.traffic import TLS_AUTO, TLS_OFF, WHOLE, Gate, Ingress, RolloutSpec

PRIORITIES: Final = {each.name.lower(): each for each in Priority}

COUNT_MAX: Final = 1_000_000_000
PORT_MAX: Final = 65_535

Entries = Mapping[str, Entry]


@dataclass(frozen=True, slots=True, kw_only=True)
class XOrb:
    """The settings in `x-orb` of a service that have an effect."""

    priority: Priority = Priority.NORMAL
    ingress: tuple[Ingress, ...] = ()
    rollout: RolloutSpec | None = None
    autoscale: Autoscale | None = None


def read_x_orb(name: str, entry: Entry | None, context: Context) -> XOrb:
    """`x-orb` of the service *name*; keys without an effect are reported."""
    if entry is None:
        return XOrb()
    entries = read_block(entry, X_ORB, x_orb_shapes.SERVICE, "`x-orb` of a service", context)
    for key, inner in entries.items():
        context.mark(inner.key_place, "services", name, "x-orb", key)
    values = context.values
    found = values.optional(entries, "priority", lambda n, w: values.choice(n, w, PRIORITIES))
    ingress, rollout = entries.get("ingress"), entries.get("rollout")
    autoscale = entries.get("autoscale")
    return XOrb(
        priority=found or Priority.NORMAL,
        ingress=() if ingress is None else read_ingress(ingress.node, context),
        rollout=None if rollout is None else read_rollout(rollout.node, context),
        autoscale=None if autoscale is None else read_autoscale(autoscale.node, context),
    )


def read_block(
    entry: Entry, table: Table, shape: Fields, what: str, context: Context
) -> Mapping[str, Entry]:
    """The valid entries of an `x-orb` block; those without an effect are reported.

    The block is strict: it permits no `x-` keys, and values of keys without an effect are checked
    too.
    """
    kept: dict[str, Entry] = {}
    for name, inner in context.values.entries(entry.node, what).items():
        key = table.get(name)
        if key is None:
            remedy = did_you_mean(name, table)
            context.problems.error(
                inner.key_place, f"{excerpt(name)} is not a key of {what}", remedy
            )
        elif is_null(inner.node) or _is_off(inner):
            continue
        else:
            _report_effect(key, inner, what, context)
            if fits(shape.fields[name].shape, inner.node, f"`{name}`", context.values):
                kept[name] = inner
    return kept


def _report_effect(key: Key, entry: Entry, what: str, context: Context) -> None:
    said = f"`{key.name}` of {what} is {NOT_ACTIVE_YET}: {key.says}"
    if key.support is Support.REFUSED:
        context.problems.error(entry.key_place, said, key.remedy)
    elif key.support is Support.IGNORED:
        context.problems.warn(entry.key_place, said)


def _is_off(entry: Entry) -> bool:
    return isinstance(entry.node, Scalar) and entry.node.value is False


def read_ingress(node: Node, context: Context) -> tuple[Ingress, ...]:
    """One host or several."""
    items = node.items if isinstance(node, ListNode) else (node,)
    found: list[Ingress] = []
    for item in items:
        ingress = _ingress(item, context)
        if ingress is None:
            continue
        if any(each.where == ingress.where for each in found):
            message = f"{ingress.where} is listed twice"
            context.problems.error(item.place, message, "Remove one of them.")
        else:
            found.append(ingress)
    return tuple(found)


def _ingress(node: Node, context: Context) -> Ingress | None:
    values = context.values
    entries = _written(values.entries(node, "an item of `ingress`"))
    host = values.optional(entries, "host", values.text)
    if not host:
        context.problems.error(node.place, "an item of `ingress` needs a `host`")
        return None
    path = values.optional(entries, "path", values.text) or "/"
    if not path.startswith("/"):
        place = entries["path"].node.place
        remedy = f"Write {excerpt('/' + path)}."
        context.problems.error(place, f"`path` must start with `/`, not {excerpt(path)}", remedy)
    if path.endswith("*"):
        remedy = f"Write {excerpt(path.rstrip('*/') or '/')}: a path includes everything below it."
        context.problems.warn(entries["path"].node.place, "`*` in a `path` is no wildcard", remedy)
    port = values.optional(entries, "port", lambda n, w: values.integer(n, w, 1, PORT_MAX))
    return Ingress(
        host=ascii_host(host),
        path=path,
        port=port or 0,
        tls=_tls(entries, context),
        sticky=values.optional(entries, "sticky", values.boolean) or False,
        strip=values.optional(entries, "strip", values.boolean) or False,
    )


def _tls(entries: Entries, context: Context) -> str:
    entry = entries.get("tls")
    if entry is None:
        return TLS_AUTO
    if isinstance(entry.node, Scalar) and isinstance(entry.node.value, bool):
        return TLS_AUTO if entry.node.value else TLS_OFF
    text = context.values.text(entry.node, "`tls`") or TLS_AUTO
    if text not in {TLS_AUTO, TLS_OFF}:
        use_secret(text, entry.node.place, context)
    return text


def read_rollout(node: Node, context: Context) -> RolloutSpec:
    """The rollout settings. A final step of 100 % is added if it is missing. Without steps the
    replicas are updated one after another, unless a user must approve the new version."""
    values = context.values
    usual = RolloutSpec()
    entries = _written(values.entries(node, "`rollout`"))
    bake = values.optional(entries, "bake", values.duration)
    approve = values.optional(entries, "approve", values.boolean) or False
    steps = _steps(entries, context)
    return RolloutSpec(
        steps=(WHOLE,) if approve and not steps else steps,
        bake_ms=usual.bake_ms if bake is None else bake,
        gate=_gate(entries, context),
        approve=approve,
        deadline_ms=values.optional(entries, "deadline", values.duration) or Millis(0),
    )


def _steps(entries: Entries, context: Context) -> tuple[int, ...]:
    if "steps" not in entries:
        return ()
    found: list[int] = []
    for item in context.values.items(entries["steps"].node, "`steps`"):
        share = _share(item, context)
        if share is None:
            continue
        weight = round(share * WHOLE)
        if found and weight <= found[-1]:
            message = f"a step of {weight}% after one of {found[-1]}%: steps grow"
            context.problems.error(item.place, message)
        elif weight < 1 or abs(weight - share * WHOLE) > 1e-9:
            message = "a step is a whole percentage from 1% to 100%"
            context.problems.error(item.place, message)
        else:
            found.append(weight)
    return tuple(found) if not found or found[-1] == WHOLE else (*found, WHOLE)


def _gate(entries: Entries, context: Context) -> Gate:
    if "gate" not in entries:
        return Gate()
    values = context.values
    inner = _written(values.entries(entries["gate"].node, "`gate`"))
    least = values.optional(inner, "min_requests", lambda n, w: values.integer(n, w, 0, COUNT_MAX))
    p99_ms = values.optional(inner, "p99", values.duration)
    if p99_ms is not None and p99_ms > LATENCY_BOUNDS_MS[-1]:
        longest = f"{LATENCY_BOUNDS_MS[-1] // 1000}s"
        message = f"a `p99` above {longest} never fails a release: the measured times end there"
        remedy = f"Write {longest} or less, or remove `p99`."
        context.problems.warn(inner["p99"].node.place, message, remedy)
    return Gate(
        errors=_share(inner["errors"].node, context) if "errors" in inner else None,
        p99_ms=p99_ms,
        min_requests=Gate().min_requests if least is None else least,
    )


def _share(node: Node, context: Context) -> float | None:
    """A valid percentage as a number from 0 to 1."""
    text = context.values.text(node, "a percentage")
    return None if text is None else float(text.removesuffix("%")) / WHOLE


def _written(entries: Entries) -> Entries:
    return {name: entry for name, entry in entries.items() if not is_null(entry.node)}


def ascii_host(name: str) -> str:
    """The host name in lower case, with `xn--…` for parts that are not ASCII (RFC 3492)."""
    name = normalize("NFC", normalize("NFKC", name).lower()).replace("。", ".")
    return ".".join(map(_part, name.split(".")))


def _part(label: str) -> str:
    return label if label.isascii() else f"xn--{label.encode('punycode').decode('ascii')}"
