"""Warns of changed ports and paths that apply before the replicas are ready for them."""

from collections.abc import Iterator

from controlplane.state import diffs
from orb.spec import AppSpec, Condition, Port, Protocol, PublishMode, ServiceSpec


def told(spec: AppSpec, earlier: AppSpec) -> Iterator[str]:
    """The warnings for a release from *earlier* to *spec*."""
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
                yield (
                    f"warning: port {port.published} may be closed from the update of {new.name} "
                    f"until {heir} is ready. To avoid that, let {new.name} depend on {heir} with "
                    "`condition: service_healthy`"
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
