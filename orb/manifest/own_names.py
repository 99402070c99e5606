"""Warns if a service uses one of its names as the address of its container, and it is not."""

import re
from collections.abc import Sequence
from typing import Final

from orb.container import Hook
from orb.manifest.context import Context
from orb.manifest.diagnostics import excerpt
from orb.spec import ContainerSpec, ServiceSpec

_HOST: Final = re.compile(
    r"(?:://(?:[^\s/]*@)?+|\s-h\s*|--host[= ])([\w.-]+)"
    r"|(?<!:)(?<!\s-u)(?<!--user)\s([\w.-]+):\d"  # not a header, nor a user with a password
)
_OWNER: Final = re.compile(r"\bchown(?: -\S+)*+ \S+")
_OPTION: Final = re.compile(r"(?<![\w.-])--([\w.-]+)[= ]([^\s-]\S*)")
_LISTENS: Final = re.compile(
    r"(?!.*advertise)(.*[-_.])?(bind|listen|listeners)"
    r"(([-_.].*)?(addr|address|addresses|host|ip|urls))?"
)
"""The names of options and variables that say where a program listens."""
_ADDRESS: Final = re.compile(r"(?:://(?:[^\s/]*@)?+|(?<![\w./-]))([\w.-]++)(?!:/)")
"""A host, but no scheme, login or part of a path."""


def warn_of_own_names(services: Sequence[ServiceSpec], context: Context) -> None:
    """Warn of health checks and hooks that call such a name, and of programs that listen at one."""
    for service in services:
        names = _names(service) - _in_hosts_file(service.task.container)
        for name in sorted(names & _checked(service)):
            context.problems.warn(
                context.place(("services", service.name, "healthcheck")),
                f"the health check calls {excerpt(name)}, which leads to the service: it may "
                "reach another container, or none after a crash",
                "Call `localhost`.",
            )
        container = service.task.container
        for key, hooks in (("post_start", container.post_start), ("pre_stop", container.pre_stop)):
            for name in sorted(names & {name for hook in hooks for name in _called(hook)}):
                context.problems.warn(
                    context.place(("services", service.name, key)),
                    f"`{key}` calls {excerpt(name)}, which leads to the service: it reaches "
                    "another container, or none",
                    "To reach its own container, call `localhost`.",
                )
        for name in sorted(names & _listened(container)):
            context.problems.warn(
                context.place(("services", service.name)),
                f"{service.name} seems to listen at {excerpt(name)}, which is the address of the "
                "service and not of its container",
                f"Listen at `0.0.0.0`, or set `hostname: {name}`.",
            )


def _in_hosts_file(container: ContainerSpec) -> set[str]:
    extra = (re.split("[:=]", host.lower())[0] for host in container.networking.extra_hosts)
    own = container.hostname.lower()
    return {own, own.partition(".")[0], *extra}


def _names(service: ServiceSpec) -> set[str]:
    endpoints = service.task.container.networking.endpoints
    return {service.name.lower(), *(name.lower() for one in endpoints for name in one.aliases)}


def _checked(service: ServiceSpec) -> set[str]:
    return _hosts_in(service.task.healthcheck.test if service.task.healthcheck else ())


def _called(hook: Hook) -> set[str]:
    named = (value for key, value in hook.environment.items() if key.upper().endswith("HOST"))
    return _hosts_in((*hook.command, *hook.environment.values())) | set(map(str.lower, named))


def _hosts_in(words: Sequence[str]) -> set[str]:
    line = _OWNER.sub("", " ".join(words).lower())
    return {found[1] or found[2] for found in _HOST.finditer(line)}


def _listened(container: ContainerSpec) -> set[str]:
    line = " ".join((*(container.entrypoint or ()), *(container.command or ())))
    settings = (*container.environment.items(), *_OPTION.findall(line))
    values = (value for key, value in settings if _LISTENS.fullmatch(key.lower()))
    return {name for value in values for name in _ADDRESS.findall(value.lower())}
