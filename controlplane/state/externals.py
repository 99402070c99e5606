"""External secrets: the stored secret of each, its users, and its current digest."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controlplane.state.drafts import changed
from controlplane.state.tables import RULES, Release, SpecKey, State
from orb.contents import FileKind, SecretSpec
from orb.ids import AppKey
from orb.spec import AppSpec, ServiceSpec, TaskSpec
from orb.traffic import TLS_AUTO, TLS_OFF

KEEPS_SECRETS_RULES: Final = 2
"""Since these rules, restoring a release keeps the current stored secrets, and a new secret also
reaches apps that lack another one."""
CERTIFICATES_RULES: Final = 3
"""Since these rules, a secret that is the certificate of a host counts as used."""
IGNORES_UNUSED_RULES: Final = 3
"""Since these rules, an app may declare a secret that is not stored if no service uses it."""
KEEPS_RESTORED_RULES: Final = 3
"""Since these rules, a secret that an undo has restored stays after a rollback, and when another
secret changes."""


def users(spec: AppSpec, stored: str, rules: int = RULES) -> list[str]:
    """The services of an app that use the stored secret with that name."""
    names = frozenset(one.name for one in spec.secrets if is_stored_as(one, stored))
    return [service.name for service in spec.services if _uses(service, names, rules)]


def certificates_of(service: ServiceSpec) -> frozenset[str]:
    """The secrets that are certificates of the service's hosts."""
    return frozenset(one.tls for one in service.ingress) - {TLS_AUTO, TLS_OFF}


def _uses(service: ServiceSpec, names: frozenset[str], rules: int) -> bool:
    """Whether the service has one of these secrets in its container, or as a host's certificate."""
    if rules >= CERTIFICATES_RULES and not names.isdisjoint(certificates_of(service)):
        return True
    files = service.task.container.files
    return any(grant.kind is FileKind.SECRET and grant.name in names for grant in files)


def resolved(state: State, environment: str, spec: AppSpec) -> AppSpec | str:
    """The app with the current digests of its external secrets; or the error if one is missing."""
    spec = _without_unused(state, environment, spec)
    if not any(secret.external for secret in spec.secrets):
        return spec
    for secret in spec.secrets:
        if secret.external and (environment, secret.stored_name) not in state.secrets:
            where = f"the environment {environment}"
            how = f"`orbctl secret set {secret.stored_name} -e {environment}`"
            return f"{where} has no secret {secret.stored_name!r}: store it with {how}"
    return as_stored(state, environment, spec)


def _without_unused(state: State, environment: str, spec: AppSpec) -> AppSpec:
    """The app without external secrets that are not stored and that no service uses. They stay
    declared when only some services are applied, and must not prevent a rollback."""
    if state.rules < IGNORES_UNUSED_RULES:
        return spec
    gone = [
        one
        for one in spec.secrets
        if one.external and (environment, one.stored_name) not in state.secrets
    ]
    unused = [one for one in gone if not users(spec, one.stored_name, state.rules)]
    if not unused:
        return spec
    return replace(spec, secrets=tuple(one for one in spec.secrets if one not in unused))


def as_stored(state: State, environment: str, spec: AppSpec) -> AppSpec:
    """The app with the current external secrets; those that are no longer stored stay."""
    digests = _stored_digests(state, environment, spec)
    return _with_contents(spec, digests) if digests else spec


def service_as_stored(state: State, release: Release, service: ServiceSpec) -> ServiceSpec:
    """Like `as_stored`, for one service of a release."""
    return _with_digests(service, _stored_digests(state, release.app.environment, release.spec))


def _stored_digests(state: State, environment: str, spec: AppSpec) -> dict[str, str]:
    return {
        secret.name: stored.digest
        for secret in spec.secrets
        if secret.external and (stored := state.secrets.get((environment, secret.stored_name)))
    }


def with_content(spec: AppSpec, stored: str, digest: str) -> AppSpec:
    """The app with this content of one stored secret; the same object if it does not use it."""
    digests = {one.name: digest for one in spec.secrets if is_stored_as(one, stored)}
    return _with_contents(spec, digests)


def with_unchanged(spec: AppSpec, good: AppSpec, now: AppSpec) -> AppSpec:
    """The app with the contents of the external secrets that are the same in *good* and *now*."""
    same = (one for one in now.secrets if one.external and one.digest and one in good.secrets)
    return _with_contents(spec, {one.name: one.digest for one in same})


def with_stored_of(release: AppSpec, service: ServiceSpec) -> ServiceSpec:
    """The service with the contents that external secrets have in *release*."""
    stored = {secret.name: secret.digest for secret in release.secrets if secret.external}
    return _with_digests(service, stored) if stored else service


def completed(state: State, environment: str, spec: AppSpec) -> AppSpec | str:
    """A former release with digests for removed secrets; or the error if one is missing."""
    spec = _without_unused(state, environment, spec)
    if all(secret.digest for secret in spec.secrets):
        return spec
    now = resolved(state, environment, spec)
    if isinstance(now, str):
        return now
    stored = {secret.name: secret.digest for secret in now.secrets}
    return _with_contents(
        spec, {one.name: stored[one.name] for one in spec.secrets if not one.digest}
    )


def without_content(spec: AppSpec, stored: str) -> AppSpec:
    """The app without the content of that stored secret; the same object if it does not use it."""
    return with_content(spec, stored, "")


def declares(state: State, number: int, service: ServiceSpec, wanted: SpecKey) -> bool:
    """Whether the *service* of release *number* has the tasks of the *wanted* revision. If one of
    its secrets was removed since, any content fits, unless a later revision had changed that."""
    (key, revision), task = wanted, state.specs[wanted]
    if all(grant.digest for grant in service.task.container.files):
        return service.task.runs_as(task)
    later = (state.specs[key, n] for n in state.revisions_of_service[key] if revision < n <= number)
    others = (one for one in later if not one.runs_as(task))
    return _may_have_had(service, task) and not any(_may_have_had(service, one) for one in others)


def _may_have_had(service: ServiceSpec, task: TaskSpec) -> bool:
    """Whether the service has tasks like this one, apart from the contents of removed secrets."""
    removed = {grant.name for grant in service.task.container.files if not grant.digest}
    secrets = (grant for grant in task.container.files if grant.kind is FileKind.SECRET)
    digests = {grant.name: grant.digest for grant in secrets if grant.name in removed}
    return _with_digests(service, digests).task.runs_as(task)


def outdated(state: State, environment: str, spec: AppSpec) -> Iterator[str]:
    """Messages about stored secrets that an undo restores to an old content: the next apply uses
    the stored one again."""
    for secret in spec.secrets:
        stored = state.secrets.get((environment, secret.stored_name)) if secret.external else None
        if secret.external and (stored is None or stored.digest != secret.digest):
            now = "none is stored any more" if stored is None else "another one is stored"
            how = f"`orbctl secret set {secret.stored_name} -e {environment}`"
            yield f"secret {secret.name}: as it was then, but {now}: before the next apply, {how}"


def last_undo(state: State, app: AppKey) -> set[int]:
    """The newest undo by a person, while the app has secrets that are not the stored ones. It shows
    that storing the same content again must not change the app."""
    known = state.releases[app]
    undos = [number for number, one in known.items() if one.restores and not one.automatic]
    has_former = undos and any(
        outdated(state, app.environment, known[state.apps[app].release].spec)
    )
    return {max(undos)} if has_former else set()


def _with_contents(spec: AppSpec, digests: dict[str, str]) -> AppSpec:
    """The app with these contents, by the names of secrets in it."""
    return changed(
        spec,
        secrets=tuple(
            changed(secret, digest=digests.get(secret.name, secret.digest))
            for secret in spec.secrets
        ),
        services=tuple(_with_digests(service, digests) for service in spec.services),
    )


def _with_digests(service: ServiceSpec, digests: dict[str, str]) -> ServiceSpec:
    """The service with these contents; the same object if it uses none of them."""
    files = tuple(
        changed(grant, digest=digests[grant.name])
        if grant.kind is FileKind.SECRET and grant.name in digests
        else grant
        for grant in service.task.container.files
    )
    if files == service.task.container.files:
        return service
    container = changed(service.task.container, files=files)
    return changed(service, task=changed(service.task, container=container))


def is_stored_as(secret: SecretSpec, stored: str) -> bool:
    """Whether it refers to the stored secret with that name."""
    return secret.external and secret.stored_name == stored
