"""Reads `ports` and `expose` in the short and the long syntax."""

import ipaddress
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from orb.errors import InvalidInput
from orb.manifest.context import Context
from orb.manifest.diagnostics import Place, excerpt
from orb.manifest.nodes import Entry, MapNode, Node, Scalar
from orb.manifest.service_keys import PORT
from orb.spec import AppSpec, Port, Protocol, PublishMode

RANGE_MAX: Final = 1_000
"""Ports in one range; a longer one is refused."""
PORT_MAX: Final = 65_535

PROTOCOLS: Final = {"tcp": Protocol.TCP, "udp": Protocol.UDP}
PROXY: Final = "proxy"
"""The value of `app_protocol` for tasks that receive the client's address by the PROXY protocol."""
WITH_WEBSOCKETS: Final = frozenset({"grpc+ws", "h2c+ws"})
"""The same for tasks that receive WebSockets by HTTP/1.1, and other requests by HTTP/2."""
HTTP2: Final = WITH_WEBSOCKETS | {"grpc", "h2c", "http2", "kubernetes.io/h2c"}
"""The value of `app_protocol` for tasks that receive requests by HTTP/2."""
HTTP1: Final = frozenset({"http", "http1", "ws", "kubernetes.io/ws"})
"""The same for HTTP/1.1. Any other value means a protocol that is not HTTP, or is encrypted."""
MODES: Final = {"ingress": PublishMode.INGRESS, "host": PublishMode.HOST}

_MAIL: Final = frozenset({25, 465, 587})
"""The ports at which mail servers take mail."""
_REMEDY: Final = "Write it as `8080`, `80:8080`, `127.0.0.1:80:8080`, `8000-8010:8000-8010/udp`."


def parse_short(text: str) -> list[Port]:
    """The ports of the short syntax. Raises InvalidInput, with the reason."""
    address, outside, target, word = _parts(text)
    protocol = PROTOCOLS.get(word.lower())
    if protocol is None:
        raise InvalidInput(f"{excerpt(text)} has a protocol other than tcp and udp")
    targets = parse_range(target, text)
    host_ip = parse_ip(address.strip("[]"), text)
    published = _published(outside, targets, text)
    return [
        Port(target=target, protocol=protocol, published=outside, host_ip=host_ip)
        for target, outside in zip(targets, published, strict=True)
    ]


def _parts(text: str) -> tuple[str, str, str, str]:
    """The address, published ports, container ports and protocol, as written."""
    whole, _, protocol = text.strip().partition("/")
    address, outside, target = ["", "", *whole.rsplit(":", 2)][-3:]
    return address, outside, target, protocol or "tcp"


def parse_range(text: str, whole: str, most: int = RANGE_MAX) -> range:
    """Parse `8000` or `8000-8010`, with at most *most* ports. Raises InvalidInput."""
    low, dash, high = text.strip().partition("-")
    high = high if dash else low
    if not all(end.isascii() and end.isdigit() and len(end) <= 5 for end in (low, high)):
        raise InvalidInput(f"{excerpt(whole)} is not a port", remedy=_REMEDY)
    if not 1 <= int(low) <= int(high) <= PORT_MAX:
        raise InvalidInput(f"{excerpt(whole)}: ports go from 1 to {PORT_MAX}, upwards")
    if int(high) - int(low) >= most:
        raise InvalidInput(f"{excerpt(whole)} names more than {most} ports")
    return range(int(low), int(high) + 1)


def parse_ip(text: str, whole: str) -> str:
    """An address in normal form; empty also for addresses that mean all."""
    if text in {"", "*"}:
        return ""
    try:
        address = ipaddress.ip_address("127.0.0.1" if text == "localhost" else text)
    except ValueError as error:
        raise InvalidInput(f"{excerpt(whole)}: {excerpt(text)} is not an IP address") from error
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
        # Versions of Python write it differently, and another spec would replace the tasks.
        scope = f"%{address.scope_id}" if address.scope_id else ""
        high, low = divmod(int(address.ipv4_mapped), 1 << 16)
        return f"::ffff:{high:x}:{low:x}{scope}"
    return "" if address.is_unspecified else str(address)


def _published(text: str, targets: range, whole: str) -> list[int]:
    if text in {"", "0"}:
        return [0] * len(targets)
    if len(targets) == 1:
        return [parse_range(text, whole, PORT_MAX)[0]]
    published = parse_range(text, whole)
    if len(published) != len(targets):
        raise InvalidInput(
            f"{excerpt(whole)} publishes {len(targets)} ports as {len(published)}",
            remedy="Give both ranges the same length.",
        )
    return list(published)


def read_ports(node: Node, context: Context, service: str) -> tuple[Port, ...]:
    """The ports in `ports`; of two for the same place the later one. Only ranges still overlap
    here: `merge` has joined the others. A range must not drop settings: an override takes the
    position of the entry that it replaces, so it may stand before a range of the base."""
    found: list[Port] = []
    numbers: dict[tuple[object, ...], int] = {}
    for item in context.values.items(node, "`ports`"):
        ports = list(_one(item, context))
        for port in ports:
            place = (port.host_ip, port.published, port.target, port.protocol)
            number = numbers.setdefault(place, len(found)) if port.published else len(found)
            if len(ports) > 1 and number < len(found) and found[number] != port:
                context.problems.error(
                    item.place,
                    f"this range would drop the settings that another entry gives {show(port)}",
                    "Put the range first in the list, or leave that port out of it.",
                )
            context.mark(item.place, "services", service, "ports", number)
            found[number : number + 1] = [port]
    _warn_of_two_protocols(found, context, service)
    return tuple(found)


def _warn_of_two_protocols(ports: Sequence[Port], context: Context, service: str) -> None:
    """The proxy knows one protocol for each port of a container, wherever that is published."""
    first: dict[int, tuple[str, bool]] = {}
    for number, port in enumerate(ports):
        said = (port.application, port.http2)
        is_named = any(said) and port.protocol is Protocol.TCP
        if is_named and first.setdefault(port.target, said) != said:
            context.problems.warn(
                context.place(("services", service, "ports", number)),
                f"another entry gives the port {port.target} of the container another "
                "`app_protocol`: the proxy cannot use both",
                "Give all entries with this `target` the same value.",
            )


def read_expose(node: Node, context: Context, published: tuple[Port, ...]) -> tuple[Port, ...]:
    """The ports that `expose` adds to the *published* ones."""
    known = {(port.target, port.protocol) for port in published}
    added: dict[tuple[int, Protocol], Port] = {}
    for text, place in context.values.texts(node, "`expose`"):
        try:
            exposed = _exposed(text)
        except InvalidInput as error:
            context.problems.refuse(place, error)
            continue
        added.update((key, port) for key, port in exposed.items() if key not in known)
    return tuple(added.values())


def _exposed(text: str) -> dict[tuple[int, Protocol], Port]:
    target, _, word = text.partition("/")
    protocol = PROTOCOLS.get(word.lower() or "tcp")
    if protocol is None:
        raise InvalidInput(f"{excerpt(text)} has a protocol other than tcp and udp")
    ports = parse_range(target, text)
    return {(port, protocol): Port(target=port, protocol=protocol) for port in ports}


def show(port: Port) -> str:
    """A port as text: `8080/tcp`."""
    address = f"{port.host_ip} " if port.host_ip else ""
    return f"the port {address}{port.published or port.target}/{port.protocol.name.lower()}"


def warn_of_mail_ports(app: AppSpec, context: Context) -> None:
    """Warn once for each mail server that cannot tell clients from containers. Many relay all mail
    from private addresses."""
    for service in app.services:
        for number, port in enumerate(service.task.ports):
            if port.published in _MAIL and _hides_clients(port):
                context.problems.warn(
                    context.place(("services", service.name, "ports", number)),
                    f"clients of the mail port {port.published} seem to come from a private "
                    f"address of the cluster: if {service.name} trusts such addresses, anyone can "
                    "send mail through it",
                    "Give the port `mode: host`, or `app_protocol: proxy` if the program reads the "
                    "PROXY protocol.",
                )
                break


def _hides_clients(port: Port) -> bool:
    """Whether TCP clients of other machines reach a published port without their address."""
    is_local = bool(port.host_ip) and ipaddress.ip_address(port.host_ip).is_loopback
    is_proxied = port.protocol is Protocol.TCP and port.mode is PublishMode.INGRESS
    return is_proxied and not (is_local or port.proxy_protocol)


def _one(item: Node, context: Context) -> Iterator[Port]:
    try:
        if isinstance(item, MapNode):
            yield from _long(item, context)
        elif (text := context.values.text(item, "an item of `ports`")) is not None:
            ports = parse_short(text)
            outside = _parts(text)[1]
            if len(ports) == 1 and "-" in outside:
                _note_first_port(parse_range(outside, text, PORT_MAX), item.place, context)
            yield from ports
    except InvalidInput as error:
        context.problems.refuse(item.place, error)


def _long(item: MapNode, context: Context) -> list[Port]:
    values = context.values
    entries = values.section(item, PORT, "a port")
    target = values.optional(entries, "target", lambda n, w: values.integer(n, w, 1, PORT_MAX))
    if target is None:
        if "target" not in entries:
            context.problems.error(item.place, "a port needs a `target`")
        return []
    protocol = values.optional(entries, "protocol", lambda n, w: _protocol(n, w, context))
    mode = values.optional(entries, "mode", lambda n, w: values.choice(n, w, MODES))
    host_ip = values.optional(entries, "host_ip", values.text) or ""
    name = values.optional(entries, "name", values.text) or ""
    application = values.optional(entries, "app_protocol", values.text) or ""
    port = Port(
        target=target,
        protocol=protocol or Protocol.TCP,
        published=_long_published(entries, context, item.place),
        mode=mode or PublishMode.INGRESS,
        host_ip=parse_ip(host_ip, host_ip),
        name=name,
        proxy_protocol=application.lower() == PROXY,
        http2=application.lower() in HTTP2,
        application=_application(application.lower()),
    )
    if port.mode is not PublishMode.HOST or not is_all_of_ipv6(host_ip):
        return [port]
    if not port.published:
        context.problems.warn(
            entries["host_ip"].node.place,
            f"without `published`, `{host_ip}` means only the node's `address`: "
            "clients that use IPv6 may not reach the port",
            "Add `published`, or remove `mode: host`.",
        )
    return [replace(port, ipv6=bool(port.published))]


def _protocol(node: Node, what: str, context: Context) -> Protocol | None:
    """As in the short syntax, the case does not matter, and an empty word means TCP."""
    word = node.text.lower() or "tcp" if isinstance(node, Scalar) else ""
    return PROTOCOLS.get(word) or context.values.choice(node, what, PROTOCOLS)


def is_all_of_ipv6(text: str) -> bool:
    """Whether an address is `::`, in any notation."""
    try:
        return ipaddress.IPv6Address(text).is_unspecified
    except ValueError:
        return False


def _application(word: str) -> str:
    if word in WITH_WEBSOCKETS:
        return "ws"
    if word in {"", PROXY} | HTTP2:
        return ""
    return "http" if word in HTTP1 else "tcp"


def _long_published(entries: Mapping[str, Entry], context: Context, place: Place) -> int:
    text = context.values.optional(entries, "published", context.values.text)
    if text is None or text in {"", "0"}:
        return 0
    published = parse_range(text, text, PORT_MAX)
    if len(published) > 1:
        _note_first_port(published, place, context)
    return published[0]


def _note_first_port(published: range, place: Place, context: Context) -> None:
    """Note that the first port of a range is used: Compose takes any free one for a single
    container port."""
    shown = f"{published[0]}-{published[-1]}"
    context.problems.note(place, f"the port is published on {published[0]}, the first of {shown}")
