"""Builds the ServiceSpec of one service."""

import re
import signal
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from orb import placeholders
from orb.colocation import service_in
from orb.container import Logging, Networking
from orb.contents import Grant
from orb.ids import Millis
from orb.manifest.build import image_name, read_build
from orb.manifest.commands import HealthSettings, read_health, read_hooks, read_user
from orb.manifest.container_hostname import read_hostname
from orb.manifest.context import Context
from orb.manifest.deploy import (
    names_restart,
    read_mode,
    read_placement,
    read_replicas,
    read_restart,
    read_update,
    warn_of_parallel_work,
)
from orb.manifest.diagnostics import did_you_mean, excerpt
from orb.manifest.dual_stack import warn_of_ipv6
from orb.manifest.grants import read_grants
from orb.manifest.kernel import read_kernel
from orb.manifest.mounts import is_exclusive, read_service_volumes, read_tmpfs
from orb.manifest.networks import read_networks
from orb.manifest.nodes import Entry, Node
from orb.manifest.other_keys import DEPLOY
from orb.manifest.ports import read_expose, read_ports
from orb.manifest.privileges import read_security
from orb.manifest.relations import read_depends_on, read_external_links
from orb.manifest.resources import amounts_in, read_resources
from orb.manifest.service_keys import LOGGING, SERVICE
from orb.manifest.shared_namespaces import read_volumes_from
from orb.manifest.variables import read_environment, read_labels
from orb.manifest.x_orb import read_x_orb
from orb.manifest.x_orb_autoscale import fitted, speaks_no_http, warn_of_default_memory
from orb.resources import Resources
from orb.spec import (
    DEFAULT_RESERVATION,
    DEFAULT_STOP_SIGNAL,
    IDLE_RESERVATION,
    ContainerSpec,
    Healthcheck,
    Mount,
    Port,
    PublishMode,
    RestartPolicy,
    ServiceSpec,
    TaskSpec,
)
from orb.traffic import Gate, RolloutSpec

GRACE_PUBLISHED_MS: Final = Millis(30_000)
"""The grace period of a service with published ports, whose clients need time to disconnect."""
GRACE_MS: Final = Millis(10_000)

_NO_IMAGE: Final = "none"
"""Replaces a missing image, so that it is reported only once."""
_REALTIME: Final = re.compile(r"SIGRT(?:MIN(\+\d{1,2})|MAX(-\d{1,2}))")
_REALTIME_NUMBERS: Final = {
    str(n): f"SIGRTMIN+{n - 34}" if n in range(35, 50) else f"SIGRTMAX-{64 - n}"
    for n in range(35, 64)
}
"""The names that engines have for these numbers."""
_PULL_POLICIES: Final = {
    "": "",
    "missing": "missing",
    "if_not_present": "missing",
    "always": "always",
    "never": "never",
    "build": "",
}

Entries = Mapping[str, Entry]


def read_service(name: str, node: Node, context: Context) -> ServiceSpec:
    """The spec of a service; errors are added to the problems of the run."""
    values = context.values
    entries = values.section(node, SERVICE, f"the service {excerpt(name)}")
    deploy: Entries = {}
    if "deploy" in entries:
        deploy = values.section(entries["deploy"].node, DEPLOY, "`deploy`")
    _mark_keys(name, entries, deploy, context)
    _partly(deploy, context)
    parts = _parts(name, entries, context)
    mode = read_mode(deploy, context)
    x_orb = read_x_orb(name, entries.get("x-orb"), context)
    if x_orb.autoscale and x_orb.autoscale.cpu:
        parts = replace(parts, unsaid=DEFAULT_RESERVATION)
    task = _task(name, entries, deploy, parts, context)
    _compare_times(task.healthcheck or task.healthcheck_times, x_orb.rollout, entries, context)
    _note_calls(parts.ports, x_orb.rollout, entries, context)
    alone = parts.alone or name in context.awaited  # two migrations at once could damage a database
    service = ServiceSpec(
        name=name,
        task=task,
        mode=mode,
        replicas=read_replicas(entries, deploy, mode, context),
        restart=read_restart(name, entries, deploy, mode, context),
        update=read_update(deploy, context, alone=alone),
        depends_on=read_depends_on(entries, context, name),
        priority=x_orb.priority,
        labels=read_labels(deploy.get("labels"), None, context),
        ingress=x_orb.ingress,
        rollout=x_orb.rollout,
        autoscale=x_orb.autoscale,
    )
    _warn_of_blind_gate(service, entries, context)
    warn_of_parallel_work(service, context)
    service = _with_own_values(replace(service, may_finish=_may_finish(service, entries, deploy)))
    if not x_orb.autoscale:
        return service
    service = fitted(service, entries["x-orb"].key_place, context)
    if "mem_reservation" not in entries and "memory" not in amounts_in(deploy, "reservations"):
        warn_of_default_memory(service, entries["x-orb"].key_place, context)
    return service


def _may_finish(service: ServiceSpec, entries: Entries, deploy: Entries) -> bool:
    """Whether nothing says that the service must keep running, or when it is started again."""
    if service.is_job or service.restart != RestartPolicy() or service.ingress:
        return False
    if service.autoscale:
        return False  # the number of its replicas follows their load
    names_policy = "restart_policy" in deploy or names_restart(entries)
    task = service.task
    return not (names_policy or task.ports or task.healthcheck or task.healthcheck_times)


def _with_own_values(service: ServiceSpec) -> ServiceSpec:
    """The service with its name and labels inserted for Swarm's placeholders."""
    task, values = service.task, placeholders.of_service(service.name, service.labels)
    container = placeholders.with_values(task.container, values)
    return replace(service, task=replace(task, container=container))


def _compare_times(
    check: Healthcheck | None, rollout: RolloutSpec | None, entries: Entries, context: Context
) -> None:
    """Report a rollout deadline that is shorter than the time its tasks have to become ready."""
    if check is None or rollout is None or not 0 < rollout.deadline_ms < check.start_period_ms:
        return
    start, deadline = (each // 1000 for each in (check.start_period_ms, rollout.deadline_ms))
    context.problems.note(
        entries["healthcheck"].key_place,
        f"a task may take {start} s to start (`start_period`), and `deadline` of"
        f" `x-orb.rollout` is {deadline} s: the longer time applies",
        "Make `deadline` longer than `start_period`, or `start_period` shorter.",
    )


def _note_calls(
    ports: tuple[Port, ...], rollout: RolloutSpec | None, entries: Entries, context: Context
) -> None:
    """Say which failed gRPC calls a gate cannot see."""
    if rollout is not None and rollout.gate.errors is not None and any(p.http2 for p in ports):
        context.problems.note(
            entries["x-orb"].key_place,
            "the gate does not see gRPC calls that fail after their response headers, such as"
            " streams that break off",
            "If these matter, set `approve: true` and check the service's own metrics.",
        )


def _warn_of_blind_gate(service: ServiceSpec, entries: Entries, context: Context) -> None:
    """Report a gate that would pass any version, because the proxies count nothing for it."""
    gate = Gate() if service.rollout is None else service.rollout.gate
    if (gate.errors is None and gate.p99_ms is None) or service.ingress:
        return
    leader = service_in(service.task.container.networking.mode)
    if leader:
        what = f"none of the requests for {leader}, whose network it uses"
    elif speaks_no_http(service):
        what = "no requests at its ports: Orb counts only HTTP and gRPC"
    else:
        return
    context.problems.warn(
        entries["x-orb"].key_place,
        f"the gate of {service.name} sees {what}",
        "Remove `gate`, and use a `healthcheck` or `steps` with `approve: true`.",
    )


@dataclass(frozen=True, slots=True)
class _Parts:
    """Values that several fields of the spec depend on."""

    ports: tuple[Port, ...]
    mounts: tuple[Mount, ...]
    folders: Mapping[str, str]
    files: tuple[Grant, ...]
    networks: tuple[str, ...]
    networking: Networking
    unsaid: Resources = IDLE_RESERVATION
    """The default reservation."""

    @property
    def alone(self) -> bool:
        """Whether two of its tasks cannot run on a node at once."""
        fixed = self.networking.mac_address or any(
            endpoint.ipv4_address or endpoint.ipv6_address or endpoint.mac_address
            for endpoint in self.networking.endpoints
        )
        return bool(
            fixed
            or self.networking.mode == "host"  # it opens its ports on the node itself
            or any(is_exclusive(mount) for mount in self.mounts)
            or any(port.mode is PublishMode.HOST and port.published for port in self.ports)
        )


def _parts(name: str, entries: Entries, context: Context) -> _Parts:
    networks, networking = read_networks(entries, context, name)
    read_external_links(entries, networking, context)
    ports = read_ports(entries["ports"].node, context, name) if "ports" in entries else ()
    if networking.mode == "host":
        ports = _of_the_node(ports, context, name)
    elif ports:
        warn_of_ipv6(entries["ports"].node, context.problems)
    volumes = read_service_volumes(entries, context, name)
    declared = read_grants(entries, context, name)
    grants = sorted(volumes.beside(declared), key=lambda each: each[0].kind)
    for number, (_, place) in enumerate(grants):
        context.mark(place, "services", name, "files", number)
    files = tuple(grant for grant, _ in grants)
    return _Parts(ports, volumes.mounts, volumes.folders, files, networks, networking)


def _of_the_node(ports: tuple[Port, ...], context: Context, name: str) -> tuple[Port, ...]:
    """The ports of a container in the node's network: it opens them on the node itself."""
    for number, port in enumerate(ports):
        if port.published not in {0, port.target}:
            place = context.place(("services", name, "ports", number))
            message = f"it answers on {port.target}: it shares the node's network"
            context.problems.warn(place, message, "Remove `ports` or `network_mode: host`.")
    own = (
        replace(p, published=p.target, mode=PublishMode.HOST, host_ip="", ipv6=False) for p in ports
    )
    return tuple(dict.fromkeys(own))


def _mark_keys(name: str, entries: Entries, deploy: Entries, context: Context) -> None:
    for key, entry in entries.items():
        context.mark(entry.key_place, "services", name, key)
    for key, entry in deploy.items():
        context.mark(entry.key_place, "services", name, "deploy", key)


def _task(
    name: str,
    entries: Entries,
    deploy: Entries,
    parts: _Parts,
    context: Context,
) -> TaskSpec:
    ports = parts.ports
    exposed = read_expose(entries["expose"].node, context, ports) if "expose" in entries else ()
    reservations, limits, requests = read_resources(entries, deploy, context, parts.unsaid)
    if "cpus" in amounts_in(deploy, "reservations"):
        context.reserving[name] = None
    health = HealthSettings()
    if "healthcheck" in entries:
        health = read_health(entries["healthcheck"].node, context)
    container = _container(name, entries, parts, context)
    return TaskSpec(
        container=replace(
            container,
            security=replace(container.security, device_requests=requests),
            kernel=read_kernel(entries, amounts_in(deploy, "limits"), context),
        ),
        reservations=reservations,
        limits=limits,
        ports=ports + exposed,
        healthcheck=health.check,
        healthcheck_disabled=health.is_disabled,
        placement=read_placement(entries, deploy, context),
        healthcheck_times=health.times,
    )


def _container(name: str, entries: Entries, parts: _Parts, context: Context) -> ContainerSpec:
    values = context.values

    def text(key: str) -> str:
        return values.optional(entries, key, values.text) or ""

    def flag(key: str) -> bool:
        return values.optional(entries, key, values.boolean) or False

    grace = values.optional(entries, "stop_grace_period", values.duration)
    stop_signal = _stop_signal(entries, context)
    usual_grace = GRACE_PUBLISHED_MS if parts.ports else GRACE_MS
    return ContainerSpec(
        image=_image(name, entries, context),
        entrypoint=values.optional(entries, "entrypoint", values.command),
        command=values.optional(entries, "command", values.command),
        environment=read_environment(entries, context),
        user=read_user(entries, context),
        working_dir=text("working_dir"),
        hostname=read_hostname(entries, context),
        container_name=text("container_name"),
        labels=read_labels(entries.get("labels"), entries.get("label_file"), context),
        mounts=parts.mounts,
        files=parts.files,
        stop_grace_period_ms=usual_grace if grace is None else grace,
        stop_signal=stop_signal,
        sigterm_set=bool(text("stop_signal")) and stop_signal == DEFAULT_STOP_SIGNAL,
        networks=parts.networks,
        init=flag("init"),
        tty=flag("tty"),
        stdin_open=flag("stdin_open"),
        read_only=flag("read_only"),
        tmpfs=dict(sorted({**parts.folders, **read_tmpfs(entries, context)}.items())),
        pull_policy=_pull_policy(entries, context),
        annotations=read_labels(entries.get("annotations"), None, context),
        security=read_security(entries, context),
        logging=_logging(entries, context),
        networking=parts.networking,
        volumes_from=read_volumes_from(entries, context, name),
        post_start=read_hooks(entries, "post_start", context),
        pre_stop=read_hooks(entries, "pre_stop", context),
    )


def _logging(entries: Entries, context: Context) -> Logging:
    if "logging" not in entries:
        return Logging()
    values = context.values
    parts = values.section(entries["logging"].node, LOGGING, "`logging`")
    driver = values.optional(parts, "driver", values.text) or ""
    return Logging(driver=driver, options=read_labels(parts.get("options"), None, context))


def _pull_policy(entries: Entries, context: Context) -> str:
    text = context.values.optional(entries, "pull_policy", context.values.text) or ""
    if text in _PULL_POLICIES:
        return _PULL_POLICIES[text]
    place = entries["pull_policy"].node.place
    if text in {"refresh", "daily", "weekly"} or text.startswith("every_"):
        return "always"
    words = ", ".join(word for word in _PULL_POLICIES if word)
    message = f"`pull_policy` must be one of {words}, not {excerpt(text)}"
    context.problems.error(place, message, did_you_mean(text, _PULL_POLICIES))
    return ""


def _image(name: str, entries: Entries, context: Context) -> str:
    where = context.place(("services", name))
    image = context.values.optional(entries, "image", context.values.text)
    if (build := read_build(entries, context)) is not None:
        image = image or image_name(context.app, name)
        always = context.values.optional(entries, "pull_policy", context.values.text) == "build"
        context.builds[name] = replace(build, always=always)
    elif not image and entries.keys().isdisjoint({"extends", "provider"}):
        place = entries["image"].node.place if "image" in entries else where
        remedy = "Write `image: name:tag`, or `build: .` to make one."
        context.problems.error(place, f"the service {excerpt(name)} needs an `image`", remedy)
    if image and "${" in image:
        return _NO_IMAGE  # a variable without a value, which was already reported
    return (image or _NO_IMAGE).strip()


def _stop_signal(entries: Entries, context: Context) -> str:
    text = context.values.optional(entries, "stop_signal", context.values.text)
    if not text:
        return DEFAULT_STOP_SIGNAL
    names = signal.Signals.__members__
    numbers = {str(int(each)): each.name for each in signal.Signals} | _REALTIME_NUMBERS
    word = text.upper()
    word = numbers.get(word) or (word if word.startswith("SIG") else f"SIG{word}")
    if found := _REALTIME.fullmatch(word):  # engines know one name for each number
        word = numbers.get(str(34 + int(found[1]) if found[1] else 64 + int(found[2])), word)
    if word in names:
        return names[word].name  # the usual name for an alias such as SIGIOT
    if word in _REALTIME_NUMBERS.values():
        return word
    place = entries["stop_signal"].node.place
    context.problems.error(place, f"{excerpt(text)} is not a signal", did_you_mean(word, names))
    return DEFAULT_STOP_SIGNAL


def _partly(deploy: Entries, context: Context) -> None:
    """Keys that are accepted only with the value that applies anyway."""
    endpoint = context.values.optional(deploy, "endpoint_mode", context.values.text)
    if endpoint not in {None, "", "vip"}:
        message = "`endpoint_mode` has no effect: published ports go through the node's proxy"
        context.problems.warn(deploy["endpoint_mode"].key_place, message)
