"""Validates a service by itself, and together with the services whose containers it joins."""

import math
import re
from collections.abc import Iterator, Mapping
from typing import Final

from orb.colocation import VOLUMES_FROM, Ties, joined_by, service_in, ties_of
from orb.constraints import ATTRIBUTES, LABEL_PREFIX, contradiction, parse
from orb.errors import InvalidInput
from orb.resources import Resources
from orb.spec import (
    NAME_LENGTH_MAX,
    REPLICAS_MAX,
    Healthcheck,
    Placement,
    Port,
    ServiceSpec,
    VolumeSpec,
)
from orb.validate.container import container_findings
from orb.validate.shapes import (
    AMOUNT_MAX,
    DURATION_MS_MAX,
    ITEMS_MAX,
    MILLI_CPUS_MAX,
    PORT_MAX,
    WORDS_MAX,
    Finding,
    Steps,
    is_text,
    pair_findings,
    range_findings,
    service_name_findings,
    time_findings,
    word_findings,
)

_PLATFORM: Final = re.compile(r"[a-z0-9]{1,20}/[a-z0-9_]{1,20}")
_DEVICE_KIND: Final = re.compile(r"[a-z0-9]([a-z0-9._/-]{0,61}[a-z0-9])?")
_ADDRESS: Final = re.compile(r"[0-9a-fA-F:.]{2,45}")
_TEST_WORDS: Final = {"CMD": (2, WORDS_MAX), "CMD-SHELL": (2, 2), "TCP": (2, 2)}

CHAIN_MAX: Final = 32
"""Containers in a row that each join the one before; servers follow such a chain by recursion."""

Services = Mapping[str, ServiceSpec]


def service_findings(service: ServiceSpec, volumes: Mapping[str, VolumeSpec]) -> Iterator[Finding]:
    """Everything that is wrong with one service, beside its relations to others."""
    at: Steps = ("services", service.name)
    task = service.task
    yield from service_name_findings(service.name, at)
    yield from range_findings(
        service.replicas, 0, REPLICAS_MAX, (*at, "deploy", "replicas"), "replicas"
    )
    yield from container_findings(task.container, task.limits, at, volumes)
    yield from _resources(task.reservations, task.limits, (*at, "deploy", "resources"))
    yield from _ports(task.ports, (*at, "ports"))
    if task.healthcheck is not None:
        yield from _healthcheck(task.healthcheck, (*at, "healthcheck"))
    if task.healthcheck_times is not None:
        times = Healthcheck(test=("NONE",)).timed(task.healthcheck_times)
        yield from _times(times, (*at, "healthcheck"))
    yield from _placement(task.placement, (*at, "deploy", "placement"))
    yield from pair_findings(service.labels, (*at, "deploy", "labels"))
    restart, update = service.restart, service.update
    for name, length in (
        ("delay", restart.delay_ms),
        ("delay", restart.delay_max_ms),
        ("window", restart.window_ms),
    ):
        yield from time_findings(length, (*at, "deploy", "restart_policy"), name)
    steps = (*at, "deploy", "restart_policy")
    yield from range_findings(restart.attempts_max, 0, AMOUNT_MAX, steps, "max_attempts")
    steps = (*at, "deploy", "update_config")
    yield from range_findings(update.parallelism, 0, REPLICAS_MAX, steps, "parallelism")
    yield from time_findings(update.delay_ms, steps, "delay")
    yield from time_findings(update.monitor_ms, steps, "monitor")
    ratio = update.max_failure_ratio
    if not (math.isfinite(ratio) and 0 <= ratio <= 1):
        yield Finding(steps, f"max_failure_ratio must be from 0 to 1, not {ratio}")


def _resources(reserved: Resources, limits: Resources, steps: Steps) -> Iterator[Finding]:
    for each in (reserved, limits):
        yield from range_findings(each.milli_cpus, 0, MILLI_CPUS_MAX, steps, "cpus in thousandths")
        yield from range_findings(each.memory_bytes, 0, AMOUNT_MAX, steps, "memory in bytes")
        for kind, count in each.devices.items():
            if not _DEVICE_KIND.fullmatch(kind):
                yield Finding(steps, f"{kind[:80]!r} is not a device kind")
            yield from range_findings(count, 1, AMOUNT_MAX, steps, kind[:80])
    for name, low, high in (
        ("CPU", reserved.milli_cpus, limits.milli_cpus),
        ("memory", reserved.memory_bytes, limits.memory_bytes),
    ):
        if high and low > high:
            yield Finding(steps, f"the reserved {name} is above the limit")


def _ports(ports: tuple[Port, ...], at: Steps) -> Iterator[Finding]:
    if len(ports) > ITEMS_MAX:
        yield Finding(at, f"{len(ports)} ports; at most {ITEMS_MAX} are allowed")
    for number, port in enumerate(ports):
        steps = (*at, number)
        yield from range_findings(port.target, 1, PORT_MAX, steps, "a port")
        if port.published is not None:
            yield from range_findings(port.published, 0, PORT_MAX, steps, "a published port")
        if port.host_ip and not _ADDRESS.fullmatch(port.host_ip):
            yield Finding(steps, f"{port.host_ip[:80]!r} is not an IP address")
        if len(port.name) > NAME_LENGTH_MAX or not is_text(port.name):
            yield Finding(steps, f"{port.name[:80]!r} is not a port name")
        if port.application not in {"", "http", "ws", "tcp"}:
            yield Finding(steps, f"{port.application[:80]!r} is not `http`, `ws` or `tcp`")


def _healthcheck(check: Healthcheck, steps: Steps) -> Iterator[Finding]:
    least, most = _TEST_WORDS.get(check.test[0] if check.test else "", (1, 0))
    if not least <= len(check.test) <= most:
        yield Finding(steps, "a health check is CMD, CMD-SHELL or TCP, followed by its arguments")
    elif check.test[0] == "TCP" and not _is_port(check.test[1]):
        yield Finding(steps, f"{check.test[1][:80]!r} is not a port")
    yield from word_findings(check.test, steps)
    yield from _times(check, steps)


def _times(check: Healthcheck, steps: Steps) -> Iterator[Finding]:
    for name, length, shortest in (
        ("interval", check.interval_ms, 1),
        ("timeout", check.timeout_ms, 1),
        ("start_interval", check.start_interval_ms, 1),
        ("start_period", check.start_period_ms, 0),
    ):
        yield from range_findings(
            length, shortest, DURATION_MS_MAX, steps, f"{name} in milliseconds"
        )
    yield from range_findings(check.retries, 1, AMOUNT_MAX, steps, "retries")


def _is_port(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= 5 and 1 <= int(text) <= PORT_MAX


def _placement(placement: Placement, at: Steps) -> Iterator[Finding]:
    if len(placement.constraints) > ITEMS_MAX or len(placement.spread) > ITEMS_MAX:
        yield Finding(at, f"at most {ITEMS_MAX} constraints and preferences are allowed")
    parsed = []
    for text in placement.constraints[:ITEMS_MAX]:
        try:
            parsed.append(parse(text))
        except InvalidInput as error:
            yield Finding((*at, "constraints"), error.message, error.remedy)
    if together := contradiction(parsed):
        shown = ", ".join(map(str, together[:5]))
        what = f"no node can satisfy all constraints of {together[0].attribute}: {shown}"
        yield Finding((*at, "constraints"), what, "Use `in` for one of several values.")
    for attribute in placement.spread[:ITEMS_MAX]:
        if attribute not in ATTRIBUTES and not attribute.startswith(LABEL_PREFIX):
            yield Finding((*at, "preferences"), f"nodes have no {attribute[:80]!r}")
    most = placement.max_replicas_per_node
    yield from range_findings(most, 0, REPLICAS_MAX, at, "max_replicas_per_node")
    if placement.platform and not _PLATFORM.fullmatch(placement.platform):
        yield Finding((*at[:2], "platform"), f"{placement.platform[:80]!r} is not `os/arch`")


def together_findings(services: tuple[ServiceSpec, ...]) -> Iterator[Finding]:
    """Everything that is wrong with joined containers."""
    named = {service.name: service for service in services}
    for service in services:
        at: Steps = ("services", service.name)
        froms = service.task.container.volumes_from
        if len(froms) > ITEMS_MAX:
            yield Finding((*at, VOLUMES_FROM), f"at most {ITEMS_MAX} are allowed")
        for text in froms[:ITEMS_MAX]:
            if text.partition(":")[2] not in {"", "ro"}:
                yield Finding(
                    (*at, VOLUMES_FROM),
                    f"{text[:80]!r} is not a service name, optionally with `:ro`",
                )
        for name, key in joined_by(service.task.container).items():
            yield from _joins(service, name, key, named, (*at, key))
        yield from _network(service, at)
    if (ties := ties_of(named.values())) is not None:
        yield from _apart(named, ties)
        yield from _long_chain(ties)


def _long_chain(ties: Ties) -> Iterator[Finding]:
    """A circle is reported elsewhere."""
    left, level = set(ties.follows), set[str]()
    for _ in range(CHAIN_MAX):
        level = {name for name in left if left.isdisjoint(ties.follows[name])}
        left -= level
    if level:
        name = min(level)
        what = f"{name} ends a chain of more than {CHAIN_MAX} containers that join one another"
        yield Finding(("services", name), what, "Let them all join the first one.")


def _joins(
    service: ServiceSpec, name: str, key: str, services: Services, steps: Steps
) -> Iterator[Finding]:
    other = services.get(name)
    if name == service.name:
        yield Finding(steps, f"{name} cannot join itself")
    elif other is None:
        yield Finding(steps, f"{name[:80]!r} is not a service here")
    elif other.is_global is not service.is_global:
        who, whom = (service.name, name) if service.is_global else (name, service.name)
        what = (
            f"{who} is global and runs on every node, but {whom} does not: they cannot share a node"
        )
        yield Finding(steps, what, f"Give {service.name} the mode of {name}.")
    elif other.is_job and key != VOLUMES_FROM:
        what = f"{name} is a job: an ended container cannot be joined"
        yield Finding(steps, what, f"Make {name} a service, or remove `{key}`.")
    elif key == "ipc" and other.task.container.security.ipc not in {"shareable", "host"}:
        what = f"{name} does not share its memory"
        yield Finding(steps, what, f"Give {name} `ipc: shareable`.")


def _network(service: ServiceSpec, at: Steps) -> Iterator[Finding]:
    leader = service_in(service.task.container.networking.mode)
    if not leader:
        return
    published = [n for n, port in enumerate(service.task.ports) if port.published is not None]
    for number in published[:1]:
        what = f"{service.name} uses the network of {leader} and cannot have its own ports"
        yield Finding((*at, "ports", number), what, f"Publish them as ports of {leader}.")
    if service.ingress:
        what = f"{service.name} uses the network of {leader} and cannot have its own `ingress`"
        yield Finding((*at, "x-orb", "ingress"), what, f"Move it to {leader}, with its `port`.")
    if service.task.container.hostname:
        what = f"{service.name} uses the network of {leader} and its host name"
        yield Finding((*at, "hostname"), what, "Remove it.")


def _apart(services: Services, ties: Ties) -> Iterator[Finding]:
    """Services that must share a node, but whose settings exclude any common node."""
    seen: set[str] = set()
    for name in ties.counts:
        if name in seen or services[name].is_global:
            continue
        members = list(dict.fromkeys(service for service, _ in ties.group(name, 1)))
        seen.update(members)
        yield from _contradicting([services[each] for each in members])


def _contradicting(members: list[ServiceSpec]) -> Iterator[Finding]:
    texts = [text for each in members for text in each.task.placement.constraints]
    parsed = []
    for text in texts:
        try:
            parsed.append(parse(text))
        except InvalidInput:
            return  # already reported at its own place
    own = (contradiction(map(parse, each.task.placement.constraints)) for each in members)
    if any(own):
        return
    names = " and ".join(each.name for each in members)
    first = members[0]
    if together := contradiction(parsed):
        shown = ", ".join(map(str, together[:5]))
        what = f"{names} must share a node, but no node can satisfy {shown}"
        yield Finding(("services", first.name, "deploy", "placement", "constraints"), what)
    platforms = dict.fromkeys(each.task.placement.platform for each in members)
    platforms.pop("", None)
    if len(platforms) > 1:
        what = f"{names} must share a node, but need {' and '.join(platforms)}"
        yield Finding(("services", first.name, "platform"), what)
