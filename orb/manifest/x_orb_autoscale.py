"""Converts valid `x-orb.autoscale` settings into records."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from orb.autoscale import CPU_SHARE, DOWN_AFTER_MS, Autoscale, Bounds, Lag
from orb.cron import parse
from orb.errors import InvalidInput
from orb.manifest.context import Context
from orb.manifest.diagnostics import Place
from orb.manifest.nodes import Entry, ListNode, Node, is_null
from orb.placeholders import has_common_host_name
from orb.spec import REPLICAS_MAX, Mode, Protocol, ServiceSpec

COUNT_MAX: Final = 1_000_000_000
MOST: Final = 10
"""The default of `max`."""
SECONDS: Final = {"s": 1, "m": 60, "h": 3_600}
"""The units of a rate."""

Entries = Mapping[str, Entry]


def read_autoscale(node: Node, context: Context) -> Autoscale:
    """The bounds and the metrics; CPU by default."""
    values = context.values
    entries = _written(values.entries(node, "`autoscale`"))
    least, most = _bounds(entries, node, context, "`autoscale`")
    if most is None:
        most = max(MOST, least or 0)
        remedy = "Add `max`, the maximum number of replicas."
        context.problems.warn(node.place, f"`autoscale` has no `max`, so it is {most}", remedy)
    cpu, memory = _share(entries, "cpu", context), _share(entries, "memory", context)
    requests, lag = _rate(entries, context), _lag(entries, context)
    latency = values.optional(entries, "latency", values.duration)
    down_after = values.optional(entries, "down_after", values.duration)
    is_by_cpu = cpu is None and not any((memory, requests, latency, lag))
    return Autoscale(
        least=min(1, most) if least is None else least,
        most=most,
        cpu=CPU_SHARE if is_by_cpu else cpu,
        memory=memory,
        requests=requests,
        latency_ms=latency,
        lag=lag,
        schedule=_schedule(entries, context),
        down_after_ms=DOWN_AFTER_MS if down_after is None else down_after,
    )


def fitted(service: ServiceSpec, place: Place, context: Context) -> ServiceSpec:
    """The service without autoscale settings that its mode or ports do not permit. Released
    versions of Orb accepted such manifests, because `autoscale` had no effect."""
    autoscale = service.autoscale
    if autoscale is None:
        return service
    if service.mode is not Mode.REPLICATED:
        what = service.mode.name.lower().replace("_", " ")
        context.problems.warn(place, f"`autoscale` has no effect: the service is {what}")
        return replace(service, autoscale=None)
    if service.name in context.awaited:  # a busy migration would get copies that repeat its work
        why = f"others wait for {service.name} to complete"
        context.problems.warn(place, f"`autoscale` has no effect: {why}")
        return replace(service, autoscale=None)
    _warn_of_host_name(service, autoscale, place, context)
    _warn_without_http(service, autoscale, place, context)
    is_known = bool(service.task.ports) or any(rule.port for rule in service.ingress)
    if autoscale.least or autoscale.lag is not None or is_known:
        return service
    context.problems.warn(
        place,
        "`min` of `autoscale` is 1, not 0: no known port can receive the request that starts it",
        "If it serves requests, write `expose`, `ports` or the `port` of an ingress. Nothing would "
        "start a worker again: give it `lag`, or `min: 1`.",
    )
    return replace(service, autoscale=replace(autoscale, least=1))


def speaks_no_http(service: ServiceSpec) -> bool:
    """Whether the manifest shows that proxies count no requests at any of its ports."""
    ports = () if service.ingress else service.task.ports
    is_other = (one.application == "tcp" or one.protocol is not Protocol.TCP for one in ports)
    return bool(ports) and all(is_other)


def _warn_without_http(
    service: ServiceSpec, autoscale: Autoscale, place: Place, context: Context
) -> None:
    if (autoscale.requests or autoscale.latency_ms) and speaks_no_http(service):
        context.problems.warn(
            place,
            f"`autoscale` sees no requests at the ports of {service.name}: Orb counts only HTTP "
            "and gRPC",
            "Use `cpu`, `memory` or `lag` instead of `requests` and `latency`.",
        )


def _warn_of_host_name(
    service: ServiceSpec, autoscale: Autoscale, place: Place, context: Context
) -> None:
    is_on_demand = autoscale.may_be_none and autoscale.lag is None
    counts_requests = autoscale.requests or autoscale.latency_ms or is_on_demand
    if counts_requests and has_common_host_name(service.task.container):
        context.problems.warn(
            place,
            f"`autoscale` does not count requests to the `hostname` of {service.name} from the "
            "node of a replica",
            "Remove `hostname`; a network alias gives the service another name.",
        )


def warn_of_default_memory(service: ServiceSpec, place: Place, context: Context) -> None:
    """Warn if `memory` is a share of the default reservation: a larger program gets `max` replicas
    without any load. A limit below the default is the reservation, as people expect."""
    share, reserved = service.autoscale and service.autoscale.memory, service.task.reservations
    if share and reserved.memory_bytes != service.task.limits.memory_bytes:
        context.problems.warn(
            place,
            f"`memory` of `autoscale` is a share of the reservation, by default "
            f"{reserved.memory_bytes >> 20}M: {service.name} grows to `max` if each replica uses "
            f"more than {share * reserved.memory_bytes / 2**20:.0f}M",
            "Set `deploy.resources.reservations.memory`; a limit does not count.",
        )


def _bounds(
    entries: Entries, node: Node, context: Context, what: str
) -> tuple[int | None, int | None]:
    values = context.values
    least, most = (
        values.optional(entries, name, lambda n, w: values.integer(n, w, 0, REPLICAS_MAX))
        for name in ("min", "max")
    )
    if least is not None and most is not None and least > most:
        context.problems.error(node.place, f"`min` of {what} is larger than `max`")
    return least, most


def _share(entries: Entries, name: str, context: Context) -> float | None:
    text = context.values.optional(entries, name, context.values.text)
    return None if text is None else float(text.removesuffix("%")) / 100


def _rate(entries: Entries, context: Context) -> float | None:
    """`50/s` as a number per second."""
    text = context.values.optional(entries, "requests", context.values.text)
    if text is None:
        return None
    amount, _, unit = text.partition("/")
    return float(amount) / SECONDS[unit]


def _lag(entries: Entries, context: Context) -> Lag | None:
    if "lag" not in entries:
        return None
    values, node = context.values, entries["lag"].node
    inner = _written(values.entries(node, "`lag`"))
    command = values.command(inner["command"].node, "`command`") if "command" in inner else None
    url, kafka, topic, group = (
        values.optional(inner, name, values.text) or ""
        for name in ("url", "kafka", "topic", "group")
    )
    target = values.optional(inner, "target", lambda n, w: values.integer(n, w, 1, COUNT_MAX))
    return Lag(
        target=target or 1, command=command or (), url=url, kafka=kafka, topic=topic, group=group
    )


def _schedule(entries: Entries, context: Context) -> tuple[Bounds, ...]:
    if "schedule" not in entries:
        return ()
    node = entries["schedule"].node
    found = []
    items = node.items if isinstance(node, ListNode) else (node,)
    for item in items:
        inner = _written(context.values.entries(item, "an item of `schedule`"))
        least, most = _bounds(inner, item, context, "`schedule`")
        cron = context.values.optional(inner, "cron", context.values.text) or ""
        timezone = context.values.optional(inner, "timezone", context.values.text) or ""
        try:
            if parse(cron, timezone).never_occurs:
                message = f"{cron[:80]!r} never occurs, so this item of `schedule` has no effect"
                context.problems.warn(item.place, message, "Name a day that the month has.")
            elif len(items) == 1:
                message = "`schedule` has only one item, so its limits apply at all times"
                remedy = "Add an item without `min` and `max` for the time at which they end."
                context.problems.warn(item.place, message, remedy)
        except InvalidInput as error:
            context.problems.error(item.place, error.message, error.remedy)
        found.append(Bounds(cron=cron, timezone=timezone, least=least, most=most))
    return tuple(found)


def _written(entries: Entries) -> Entries:
    return {name: entry for name, entry in entries.items() if not is_null(entry.node)}
