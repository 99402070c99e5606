"""Writes an app as canonical Compose text, including defaults: the output of `orbctl config`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from orb.manifest.build_spec import BuildSpec
from orb.manifest.contents import Given
from orb.manifest.deploy import CONDITIONS as RESTART_CONDITIONS
from orb.manifest.deploy import FAILURE_ACTIONS, MODES, ORDERS
from orb.manifest.emit import Value, emit, pairs, present, size, text, time, word
from orb.manifest.relations import CONDITIONS
from orb.manifest.render_container import container_keys, device_requests, networks_of
from orb.manifest.render_sources import build_keys, build_secrets, declared_files, granted_files
from orb.manifest.render_x_orb import x_orb_of
from orb.resources import Resources
from orb.spec import (
    AppSpec,
    Condition,
    Healthcheck,
    Placement,
    Port,
    RestartPolicy,
    ServiceSpec,
    TaskSpec,
)


@dataclass(frozen=True, slots=True)
class Provenance:
    """Where the name and the variables of an app came from."""

    origin: str = ""
    """The project whose folder has named it; empty: a user has."""
    overridden: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The variables whose value in `.env` was not used, with the folders of these files."""


def render(
    app: AppSpec,
    given: Given | None = None,
    builds: Mapping[str, BuildSpec] | None = None,
    unselected: Sequence[str] = (),
    links: Mapping[str, Sequence[tuple[str, str]]] | None = None,
    *,
    provenance: Provenance | None = None,
) -> str:
    """A manifest that loads as *app* again.

    *given* contains the sources of its configs and secrets. Unknown contents and the text of
    secrets are omitted; then loading is refused unless the secret can be read again. *builds* are
    the build settings, and *unselected* the services that no enabled profile selects: applying the
    text leaves them unchanged, and keeps the names that their *links* give to others.
    """
    came = provenance or Provenance()
    document: dict[str, Value] = {
        "name": text(app.name),
        "services": {
            service.name: {
                **_service(service),
                **build_keys((builds or {}).get(service.name)),
            }
            for service in app.services
        },
        "networks": networks_of([service.task.container for service in app.services]),
        "volumes": {
            volume.name: present(
                {
                    "name": text(volume.outside_name),
                    "external": volume.external or None,
                    "driver": text(volume.driver),
                    "driver_opts": pairs(volume.driver_opts),
                    "labels": pairs(volume.labels),
                }
            )
            for volume in app.volumes
        },
        **_declared(app, given, builds or {}),
        "x-orb": present(
            {
                **_left_out(app, unselected, links or {}),
                "origins": {app.name: text(came.origin)} if came.origin else {},
                "not_sent": [text(path) for path in sorted(given.not_sent if given else ())],
                "overridden": {name: [*map(text, its)] for name, its in came.overridden.items()},
            }
        ),
    }
    return emit(present(document))


def _left_out(
    app: AppSpec, unselected: Sequence[str], links: Mapping[str, Sequence[tuple[str, str]]]
) -> Mapping[str, Value]:
    """What the services that no profile selects mean for the others."""
    needs = (each for service in app.services for each in service.depends_on)
    awaited = {each.service for each in needs if each.condition is Condition.COMPLETED}
    by_others = [
        one.name for one in app.services if one.restart.ends_if_lost and one.name not in awaited
    ]
    return {
        "unselected": [text(name) for name in unselected],
        "awaited": [text(name) for name in by_others],
        "links": {
            name: [text(f"{other}:{alias}") for other, alias in linked]
            for name, linked in links.items()
            if linked
        },
    }


def _declared(
    app: AppSpec, given: Given | None, builds: Mapping[str, BuildSpec]
) -> Mapping[str, Value]:
    """`configs` and `secrets`, including those that only builds use."""
    declared = dict(declared_files(app, given))
    if secrets := build_secrets(builds.values()):
        known = declared.get("secrets")
        declared["secrets"] = {**secrets, **(known if isinstance(known, Mapping) else {})}
    return declared


def _service(service: ServiceSpec) -> Mapping[str, Value]:
    return {
        **container_keys(service.task.container),
        **granted_files(service.task.container.files),
        **_task(service.task),
        **present(
            {
                "depends_on": {
                    each.service: present(
                        {
                            "condition": word(CONDITIONS, each.condition),
                            "required": each.required,
                            "restart": each.restart or None,
                        }
                    )
                    for each in service.depends_on
                },
                "deploy": _deploy(service),
                "x-orb": x_orb_of(service),
            }
        ),
    }


def _task(task: TaskSpec) -> dict[str, Value]:
    published = [_port(port) for port in task.ports if port.published is not None]
    exposed = [f"{p.target}/{p.protocol.name.lower()}" for p in task.ports if p.published is None]
    health: Value = {"disable": True} if task.healthcheck_disabled else None
    if check := task.healthcheck or task.healthcheck_times:
        health = _healthcheck(check)
    return present(
        {
            "ports": published,
            "expose": exposed,
            "healthcheck": health,
            "platform": text(task.placement.platform),
        }
    )


def _port(port: Port) -> Mapping[str, Value]:
    return present(
        {
            "target": port.target,
            "published": str(port.published),
            "protocol": port.protocol.name.lower(),
            "mode": port.mode.name.lower(),
            "host_ip": port.host_ip or "::" * port.ipv6,
            "name": text(port.name),
            "app_protocol": _application(port),
        }
    )


def _application(port: Port) -> str | None:
    if port.proxy_protocol:
        return "proxy"
    if port.http2:
        return "grpc+ws" if port.application == "ws" else "grpc"
    return port.application or None


def _healthcheck(check: Healthcheck) -> Mapping[str, Value]:
    found: dict[str, Value] = {
        "test": [text(word) for word in check.test],
        "interval": time(check.interval_ms),
        "timeout": time(check.timeout_ms),
        "retries": check.retries,
        "start_period": time(check.start_period_ms),
        "start_interval": time(check.start_interval_ms),
    }
    is_whole = bool(check.test)  # else it only changes numbers of the image's own check
    return {name: one for name, one in found.items() if is_whole or one not in ([], 0, time(0))}


def _deploy(service: ServiceSpec) -> Mapping[str, Value]:
    update = service.update
    is_unnamed = service.may_finish or service.restart.ends_if_lost
    return present(
        {
            "mode": word(MODES, service.mode),
            "replicas": None if service.is_global else service.replicas,
            "labels": pairs(service.labels),
            "resources": present(
                {
                    "limits": _limits(service.task),
                    "reservations": {
                        **_amounts(service.task.reservations, none_is_zero=False),
                        **device_requests(service.task.container.security),
                    },
                }
            ),
            "placement": _placement(service.task.placement),
            "restart_policy": {} if is_unnamed else _restart_policy(service.restart),
            "update_config": {
                "parallelism": update.parallelism,
                "delay": time(update.delay_ms),
                "order": word(ORDERS, update.order),
                "failure_action": word(FAILURE_ACTIONS, update.failure_action),
                "monitor": time(update.monitor_ms),
                "max_failure_ratio": update.max_failure_ratio,
            },
        }
    )


def _limits(task: TaskSpec) -> Mapping[str, Value]:
    """Compose refuses `pids_limit` beside limits that do not repeat it."""
    limits = _amounts(task.limits, none_is_zero=True)
    pids = task.container.kernel.pids_limit
    return {**limits, "pids": pids} if limits and pids else limits


def _restart_policy(restart: RestartPolicy) -> Mapping[str, Value]:
    return {
        "condition": word(RESTART_CONDITIONS, restart.condition),
        "delay": time(restart.delay_ms),
        "max_attempts": restart.attempts_max,
        "window": time(restart.window_ms),
    }


def _amounts(amounts: Resources, *, none_is_zero: bool) -> Mapping[str, Value]:
    """CPU, memory and devices. Zeros are omitted in limits, but not in reservations."""
    devices: list[Value] = [
        {"discrete_resource_spec": {"kind": kind, "value": count}}
        for kind, count in amounts.devices.items()
    ]
    cpus, memory = amounts.milli_cpus, amounts.memory_bytes
    return present(
        {
            "cpus": None if none_is_zero and not cpus else f"{cpus / 1000:.3f}",
            "memory": None if none_is_zero and not memory else size(memory),
            "generic_resources": devices,
        }
    )


def _placement(placement: Placement) -> Mapping[str, Value]:
    return present(
        {
            "constraints": [text(each) for each in placement.constraints],
            "preferences": [{"spread": text(each)} for each in placement.spread],
            "max_replicas_per_node": placement.max_replicas_per_node or None,
        }
    )
