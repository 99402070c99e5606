"""Reads the `hostname` of a service, and warns of calls to it."""

import re
from collections.abc import Mapping
from typing import Final

from orb.data_folders import database_mounts, runs_alone
from orb.manifest.context import Context
from orb.manifest.diagnostics import excerpt
from orb.manifest.nodes import Entry
from orb.mentions import mentioned
from orb.placeholders import has_common_host_name
from orb.spec import AppSpec, ServiceSpec

_RESOLVES_ONCE: Final = re.compile("nginx|openresty|haproxy")
"""Programs that by default look up a name only when they start."""
_OR_ALIAS: Final = "Or replace `hostname` with a network alias"
_REMOVE: Final = "Remove `hostname`"


def read_hostname(entries: Mapping[str, Entry], context: Context) -> str:
    """The name without a final dot, which servers refuse. It means the same in the DNS."""
    text = context.values.optional(entries, "hostname", context.values.text) or ""
    name = text.removesuffix(".")
    if name == text or not name or name.endswith("."):
        return text
    message = f"the container gets the host name {excerpt(name)}, without the final dot"
    context.problems.warn(entries["hostname"].node.place, message, "Remove the dot.")
    return name


def warn_of_called_host_names(app: AppSpec, context: Context) -> None:
    """Warn if a service seems to call another by its `hostname`. The engine answers for that name
    with all such containers of the node, and cannot be told not to."""
    warned = _warn_of_kept_addresses(app, context)
    named = [one for one in app.services if _could_lose_calls(one) and one.name not in warned]
    callers: dict[str, set[str]] = {}
    for caller in app.services if named else ():
        for word in mentioned(caller):
            callers.setdefault(word.lower(), set()).add(caller.name)
    for service in named:
        name, full = service.task.container.hostname, _other_name(service, app)
        safe = {service.name, *callers.get(full.lower(), ())}
        if not safe.issuperset(callers.get(name.lower(), ())):
            advice = f"Call `{full}` instead. {_OR_ALIAS}" if full else _REMOVE
            context.problems.warn(
                context.place(("services", service.name, "hostname")),
                f"calls to {excerpt(name)} can fail during a release: on its own node, a "
                "`hostname` also leads to containers that are not ready",
                f"{advice}, unless the program keeps data under its host name."
                f"{_port_advice(service)}",
            )


def _warn_of_kept_addresses(app: AppSpec, context: Context) -> set[str]:
    """Warn of services behind a proxy of the app, and return their names. The name that the proxy
    calls is usually in a file or in its image."""
    proxies = {
        word.lower(): one.name
        for one in app.services
        if _RESOLVES_ONCE.search(f"{one.name} {one.task.container.image}")
        for word in mentioned(one)
        if word not in {one.name, one.task.container.hostname}
    }
    warned = set()
    for service in filter(_is_named, app.services):
        name, full = service.task.container.hostname, _other_name(service, app)
        proxy = proxies.get(name.lower()) or proxies.get(service.name.lower())
        if proxy and full.lower() not in proxies and not database_mounts(service.task):
            warned.add(service.name)
            advice = f"Let it call `{full}`. {_OR_ALIAS}" if full else _REMOVE
            context.problems.warn(
                context.place(("services", service.name, "hostname")),
                f"if {proxy} calls {excerpt(name)}, it can keep the address of one container, and "
                f"fail from the next release of {service.name} until you restart {proxy}",
                f"{advice} and then restart {proxy}, unless {service.name} keeps data under its "
                f"host name.{_port_advice(service)}",
            )
    return warned


def _other_name(service: ServiceSpec, app: AppSpec) -> str:
    """`web.shop`; empty if that is the host name."""
    full = f"{service.name}.{app.name}"
    return "" if full.lower() == service.task.container.hostname.lower() else full


def _port_advice(service: ServiceSpec) -> str:
    """Without a port, a task can be ready too early, and other names can lead to it too."""
    return "" if service.task.ports else " Also name its port in `expose`, unless its image does."


def _is_named(service: ServiceSpec) -> bool:
    container = service.task.container
    return has_common_host_name(container) and not (container.networking.mode or service.is_job)


def _could_lose_calls(service: ServiceSpec) -> bool:
    """Whether it has such a name, and its old task serves while a new one starts."""
    return _is_named(service) and not (service.is_stateful or runs_alone(service))
