"""Warns if a service uses one of its names as the address of its container, and it is not."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from orb.manifest.context import Context
from orb.manifest.diagnostics import excerpt
from orb.spec import ContainerSpec, ServiceSpec

_HOST: Final = re.compile(r"(?://|@|\s-h\s*|--host[= ])([\w.-]++)(?![^\s/]*@)|\s([\w.-]+):\d")
_OPTION: Final = re.compile(r"--([\w.-]+)[= ]([^\s-]\S*)")
_LISTENS: Final = re.compile(
    r"(?!.*advertise)(.*[-_.])?(bind|listen|listeners)"
    r"(([-_.].*)?(addr|address|addresses|host|ip|urls))?"
)
"""The names of options and variables that say where a program listens."""
_ADDRESS: Final = re.compile(r"([\w.-]++)(?!://)")


def warn_of_own_names(services: Sequence[ServiceSpec], context: Context) -> None:
    """Warn of health checks that call such a name, and of programs that listen at one."""
    for service in services:
        container = service.task.container
        for name, why in dict(_common_names(service, services)).items():
            if name in _checked(service):
                context.problems.warn(
                    context.place(("services", service.name, "healthcheck")),
                    f"the health check calls {excerpt(name)}, which may not lead to the checked "
                    f"container: {why}",
                    "Call `localhost`.",
                )
            if name in _listened(container):
                context.problems.warn(
                    context.place(("services", service.name)),
                    f"{service.name} seems to listen at {excerpt(name)}, which is not the address "
                    f"of its container: {why}",
                    "Listen at `0.0.0.0`.",
                )


def _common_names(service: ServiceSpec, app: Sequence[ServiceSpec]) -> Iterator[tuple[str, str]]:
    """The used names that lead to the address of a service, each with the reason."""
    container = service.task.container
    in_file = (re.split("[:=]", host)[0] for host in container.networking.extra_hosts)
    used = (_checked(service) | _listened(container)) - {container.hostname.lower(), *in_file}
    for name in sorted(used & _names(service)):
        endpoints = container.networking.endpoints
        networks = sum(name in map(str.lower, one.aliases) for one in endpoints)
        if not service.is_single:
            yield name, "the service may have several replicas"
        elif any(name in _names(other) for other in app if other is not service):
            yield name, "another service has that name too"
        elif name != service.name.lower() and networks < len(container.networks):
            yield name, "it has that alias on only some of its networks"


def _names(service: ServiceSpec) -> set[str]:
    endpoints = service.task.container.networking.endpoints
    return {service.name.lower(), *(name.lower() for one in endpoints for name in one.aliases)}


def _checked(service: ServiceSpec) -> set[str]:
    test = " ".join(service.task.healthcheck.test) if service.task.healthcheck else ""
    return {found[1] or found[2] for found in _HOST.finditer(test.lower())}


def _listened(container: ContainerSpec) -> set[str]:
    line = " ".join((*(container.entrypoint or ()), *(container.command or ())))
    settings = (*container.environment.items(), *_OPTION.findall(line))
    values = (value for key, value in settings if _LISTENS.fullmatch(key.lower()))
    return {name for value in values for name in _ADDRESS.findall(value.lower())}
