"""Checks that every stored spec must pass, whatever its source."""

from collections.abc import Iterator, Mapping

from controlplane.state import blobs, claims, diffs, room, service_addresses, written_volumes
from controlplane.state.nodes import is_amount
from controlplane.state.tables import APPS_MAX, SERVICES_MAX, State
from orb.cluster import REASON_CHARACTERS_MAX
from orb.contents import FileKind
from orb.ids import AppKey, ServiceKey
from orb.spec import REPLICAS_MAX, SERVICES_PER_APP_MAX, AppSpec, ServiceSpec
from orb.traffic import TLS_AUTO, TLS_OFF


def to_spec(state: State, key: AppKey, spec: AppSpec, reason: str) -> str | None:
    """Why the state cannot store the spec; `orb.validate` has checked everything else."""
    if not (key.environment and key.app and all(service.name for service in spec.services)):
        return "an environment, an app and each service must have a name"
    if len(diffs.by_name(spec)) < len(spec.services):
        return f"{key.app} names a service twice"
    if len(spec.services) > SERVICES_PER_APP_MAX:
        return f"{key.app} has more than {SERVICES_PER_APP_MAX} services"
    if len(reason) > REASON_CHARACTERS_MAX:
        return f"the reason has more than {REASON_CHARACTERS_MAX} characters"
    if key not in state.apps and len(state.apps) >= APPS_MAX:
        return f"the cluster has {APPS_MAX} apps, and no room for more"
    if len(state.services) + len(spec.services) > SERVICES_MAX:
        return f"the cluster would have more than {SERVICES_MAX} services"
    if not all(_has_its_files(spec, one) for one in spec.services):
        return f"a service of {key.app} sees a config or secret that the app does not have"
    return next(_to_parts(state, key, spec), None)


def _to_parts(state: State, key: AppKey, spec: AppSpec) -> Iterator[str]:
    claimed = (
        claims.objection,
        claims.lack,
        service_addresses.lack,
        written_volumes.objection,
    )
    yield from (why for one in spec.services if (why := _to_service(one)))
    yield from (why for objection in claimed if (why := objection(state, key, spec)))


def _has_its_files(spec: AppSpec, service: ServiceSpec) -> bool:
    known = {(FileKind.CONFIG, one.name, one.digest) for one in spec.configs}
    known |= {(FileKind.SECRET, one.name, one.digest) for one in spec.secrets}
    grants = service.task.container.files
    shown = {one.tls for one in service.ingress} - {TLS_AUTO, TLS_OFF}
    return shown <= {one.name for one in spec.secrets} and all(
        (grant.kind, grant.name, grant.digest) in known for grant in grants
    )


def to_contents(
    state: State, key: AppKey, spec: AppSpec, contents: Mapping[str, bytes]
) -> str | None:
    """Why a digest has no valid content: it must be in the request, already belong to the app, or
    be that of a secret stored in its environment."""
    mine = set(contents) | {secret.digest for secret in spec.secrets if secret.external}
    for release in state.releases.get(key, {}).values():
        mine.update(blobs.of_app(release.spec))
    digests = {*(one.digest for one in spec.configs), *(one.digest for one in spec.secrets)}
    if "" in digests or any(digest not in mine for digest in blobs.of_app(spec)):
        return f"the content of a config or secret of {key.app} did not come along"
    return room.objection(state, contents, used=blobs.of_app(spec))


def _to_service(spec: ServiceSpec) -> str | None:
    if not 0 <= spec.replicas <= REPLICAS_MAX:
        return f"{spec.name} has {spec.replicas} replicas; 0 to {REPLICAS_MAX} are allowed"
    if not is_amount(spec.task.reservations):
        return f"{spec.name} reserves a negative amount"
    return None


def to_outgoing(key: ServiceKey) -> str:
    """Why a service that the current release removes cannot be scaled or restarted."""
    return (
        f"{key.service} is removed by the current release of {key.app}: it stops when that goes "
        "on, and stays if you undo that"
    )
