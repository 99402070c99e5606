"""Views of environments with their permissions, configs and secrets.

Configs and secrets are shown by name, size and users, never with their content.
"""

from collections.abc import Iterator
from typing import Final

from controlplane.api.look import Filter, Look
from controlplane.state import environments as agreed
from controlplane.state import externals
from controlplane.state.records import SecretKey
from controlplane.state.secrets import specs_to_return_to
from controlplane.state.tables import State
from orb.cluster import EnvironmentView, FileView
from orb.contents import FileKind
from orb.errors import Conflict
from orb.ids import AppKey
from orb.spec import AppSpec
from orb.trust import Need

NEEDS_SHOWN_MAX: Final = 10
"""Permissions that one refusal lists; the rest are counted."""

DIGEST_CHARACTERS: Final = 12
"""Characters of a digest that are shown; enough to tell contents apart."""


def environments(look: Look, wanted: Filter) -> Iterator[EnvironmentView]:
    """The requested environments, by name."""
    for name in sorted(look.state.environments):
        found = look.state.environments.get(name)  # it may end while a long list is made
        if found is not None and (wanted.environment or name) == name == (wanted.name or name):
            apps = [key for key in look.state.apps if key.environment == name]
            yield EnvironmentView(
                name=name,
                apps=len(apps),
                services=sum(len(look.state.services_of_app.get(key, ())) for key in apps),
                allowed=agreed.allowed(look.state, name),
                created_at=found.created_at,
            )


def check_trust(state: State, environment: str, app: AppSpec, needs: tuple[Need, ...]) -> None:
    """Raises Conflict that lists the needs of the app that the environment does not allow."""
    allowed = agreed.allowed(state, environment)
    missing = [need for need in needs if need.trust not in allowed]
    if not missing:
        return
    lines = [f"{need.service}: `{need.key}` needs {need.trust}" for need in missing]
    more = len(lines) - NEEDS_SHOWN_MAX
    shown = "; ".join(lines[:NEEDS_SHOWN_MAX]) + (f"; and {more} more" if more > 0 else "")
    words = " ".join(sorted({need.trust for need in missing}))
    raise Conflict(
        f"the environment {environment} does not allow what {app.name} asks for: {shown}",
        remedy=(
            f"remove it from the manifest, or allow it: `orbctl env allow {environment} {words}`"
        ),
    )


def configs(look: Look, wanted: Filter) -> Iterator[FileView]:
    """The configs of the requested apps, by app and name."""
    state = look.state
    for key, spec in _specs(state, wanted):
        for config in spec.configs:
            if wanted.name in {"", config.name}:
                yield FileView(
                    environment=key.environment,
                    app=key.app,
                    name=config.name,
                    digest=config.digest[:DIGEST_CHARACTERS],
                    size_bytes=_size(state, config.digest),
                    users=_users(spec, FileKind.CONFIG, config.name),
                )


def secrets(look: Look, wanted: Filter) -> Iterator[FileView]:
    """The requested secrets: those stored in environments, then those of apps."""
    if not wanted.app:
        yield from _stored(look.state, wanted)
    for key, spec in _specs(look.state, wanted):
        for secret in spec.secrets:
            if wanted.name in {"", secret.name}:
                yield FileView(
                    environment=key.environment,
                    app=key.app,
                    name=secret.name,
                    digest="",
                    size_bytes=_size(look.state, secret.digest),
                    external=secret.external,
                    users=_users(spec, FileKind.SECRET, secret.name),
                )


def _stored(state: State, wanted: Filter) -> Iterator[FileView]:
    users = _users_of_stored(state, wanted)
    for (environment, name), secret in sorted(state.secrets.items()):
        if wanted.environment in {"", environment} and wanted.name in {"", name}:
            yield FileView(
                environment=environment,
                app="",
                name=name,
                digest="",
                size_bytes=_size(state, secret.digest),
                users=tuple(users.get(secret.key, ())),
                changed_at=secret.changed_at,
                author=secret.author,
            )


def _users_of_stored(state: State, wanted: Filter) -> dict[SecretKey, dict[str, None]]:
    """The services that use each requested stored secret, or would after a rollback; from one pass
    over the apps."""
    found: dict[SecretKey, dict[str, None]] = {}
    for key, current in _specs(state, Filter(environment=wanted.environment)):
        for spec in (current, *specs_to_return_to(state, key)):
            for name in dict.fromkeys(one.stored_name for one in spec.secrets if one.external):
                if wanted.name in {"", name}:
                    names = (f"{key.app}.{service}" for service in externals.users(spec, name))
                    found.setdefault((key.environment, name), {}).update(dict.fromkeys(names))
    return found


def _specs(state: State, wanted: Filter) -> Iterator[tuple[AppKey, AppSpec]]:
    """The requested apps; skips one that is deleted during the iteration."""
    for key in wanted.apps(state):
        if key in state.apps:
            yield key, _current(state, key)


def _current(state: State, key: AppKey) -> AppSpec:
    return state.releases[key][state.apps[key].release].spec


def _size(state: State, digest: str) -> int:
    return len(state.blobs.get(digest, b""))


def _users(spec: AppSpec, kind: FileKind, name: str) -> tuple[str, ...]:
    """The services with the file in their container, or with the secret as a certificate."""
    return tuple(
        service.name
        for service in spec.services
        if any((one.kind, one.name) == (kind, name) for one in service.task.container.files)
        or (kind is FileKind.SECRET and name in externals.certificates_of(service))
    )
