"""Warns of changed ports, paths and names for which replicas or callers may not be ready."""

from collections.abc import Iterator

from controlplane.state import diffs
from orb.combined_specs import needed_by
from orb.mentions import aliases_in, plain
from orb.spec import AppSpec, Condition, Port, Protocol, PublishMode, ServiceSpec


def told(spec: AppSpec, earlier: AppSpec) -> Iterator[str]:
    """The warnings about ports and paths for a release from *earlier* to *spec*."""
    before = diffs.by_name(earlier)
    owners = {(p.published, p.protocol): one.name for one in spec.services for p in _public(one)}
    for new in spec.services:
        old = before.get(new.name)
        if old is None or old.task.runs_as(new.task):
            continue
        stripped = {rule.where: rule.strip for rule in old.ingress}
        for rule in new.ingress:
            if stripped.get(rule.where, rule.strip) != rule.strip:
                yield (
                    f"warning: the changed `strip` of {rule.where} applies at once, also to old "
                    f"replicas of {new.name}. First release a version that answers both paths"
                )
        for port in _public(old):
            heir = owners.get((port.published, port.protocol), new.name)
            if heir != new.name and _may_close(old, new, port) and not _awaits(new, heir):
                yield _of_gap(spec, port, new.name, heir)


def _of_gap(spec: AppSpec, port: Port, name: str, heir: str) -> str:
    remedy = f"let {name} depend on {heir} with `condition: service_healthy`"
    if name in needed_by([heir], diffs.by_name(spec)):
        remedy = (
            f"keep that port of {name} in `expose`, and let it listen there until the next release"
        )
    return (
        f"warning: port {port.published} may be closed from the update of {name} until {heir} is "
        f"ready. To avoid that, {remedy}"
    )


def of_aliases(spec: AppSpec, earlier: AppSpec) -> Iterator[str]:
    """Each service has its own address, so an alias that moves gets another one."""
    had, has = (
        {(name, one.name) for one in app.services for name in (plain(one.name), *aliases_in(one))}
        for app in (earlier, spec)
    )
    former = dict(sorted(had - has))
    for name, service in sorted(has - had):
        if name in former:
            yield (
                f"warning: the name {name} moves from {former[name]} to {service}. Programs that "
                "look it up only at their start, such as nginx, keep the former address: restart "
                "them after the release"
            )


def _public(service: ServiceSpec) -> Iterator[Port]:
    return (one for one in service.task.ports if one.published and one.mode is PublishMode.INGRESS)


def _may_close(old: ServiceSpec, new: ServiceSpec, port: Port) -> bool:
    """Whether the new version may not answer there. Agents find undeclared ports only for TCP."""
    if any((one.target, one.protocol) == (port.target, port.protocol) for one in new.task.ports):
        return False
    return port.protocol is not Protocol.TCP or old.task.container != new.task.container


def _awaits(service: ServiceSpec, other: str) -> bool:
    return any(
        one.service == other and one.condition is Condition.HEALTHY for one in service.depends_on
    )
