"""Secrets stored in an environment, and the apps that use them."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from typing import Final

from controlplane.state import blobs, events, externals, releases, room
from controlplane.state.commands import Answer, Applied, Refused, RemoveSecret, SetSecret
from controlplane.state.externals import KEEPS_RESTORED_RULES, KEEPS_SECRETS_RULES
from controlplane.state.failed_rollbacks import release_before_rollback
from controlplane.state.former_revisions import last_done
from controlplane.state.new_revisions import Origin, needs_approval
from controlplane.state.records import SecretKey, StoredSecret
from controlplane.state.stamp import Stamp
from controlplane.state.tables import SECRETS_MAX, State
from orb.contents import digest_of
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec

FORGOTTEN_IN_HISTORY_RULES: Final = 2
"""Since these rules, former releases drop a removed secret."""
IN_PARTS_RULES: Final = 3
"""Since these rules, one entry gives new content to a limited number of apps."""
ROLLED_MAX: Final = 100
"""Apps that get new content by one entry, which takes 50 ms. The same command again continues with
the others."""
USERS_SHOWN_MAX: Final = 10
"""Services in a refusal; the rest are counted."""


def set_secret(state: State, stamp: Stamp, command: SetSecret) -> Answer:
    """Store a secret. New content creates a release in each app, which only updates its users. If
    ROLLED_MAX apps changed, the caller repeats the command for the others."""
    key = (command.environment, command.name)
    digest = digest_of(command.content)
    contents = {digest: command.content}
    if not all(key):
        return Refused("an environment and a secret must have a name")
    if not command.content:
        return Refused("a secret must have a content")
    refused = room.objection(state, contents)
    if refused:
        return Refused(refused)
    old = state.secrets.get(key)
    if old is None and len(state.secrets) >= SECRETS_MAX:
        return Refused(
            f"the cluster stores {SECRETS_MAX} secrets, and has no room for more: `orbctl secret "
            "ls` also lists those of deleted apps, and `orbctl secret rm` removes them"
        )
    if old is not None and old.digest == digest:
        is_done = state.rules < IN_PARTS_RULES or not any(_outdated(state, old))
        return Applied(changed=False) if is_done else _roll_users(state, stamp, key)
    room.keep(state, contents)
    # Times can go back: all releases until now must count as older.
    at = state.latest if state.rules >= IN_PARTS_RULES else stamp.now
    secret = StoredSecret(key=key, digest=digest, changed_at=at, author=stamp.author)
    blobs.put_secret(state, secret)
    verb = "stored" if old is None else "changed"
    about = events.About(environment=command.environment)
    events.record(state, stamp, "secret.set", f"the secret {command.name} was {verb}", about)
    return _roll_users(state, stamp, key)


def remove(state: State, stamp: Stamp, command: RemoveSecret) -> Answer:
    """Delete a stored secret that no app uses now."""
    key = (command.environment, command.name)
    secret = state.secrets.get(key)
    if secret is None:
        return Refused(f"there is no secret {command.name}", missing=True)
    forgets_history = state.rules >= FORGOTTEN_IN_HISTORY_RULES
    users = [*_users(state, key), *(_users_to_return_to(state, key) if forgets_history else ())]
    names = [
        f"{app.app}.{one}"
        for app, spec in users
        for one in externals.users(spec, key[1], state.rules)
    ]
    names = list(dict.fromkeys(names)) if forgets_history else names
    if names:
        more = f" and {len(names) - USERS_SHOWN_MAX} more" if names[USERS_SHOWN_MAX:] else ""
        return Refused(f"{command.name} is used by {', '.join(names[:USERS_SHOWN_MAX])}{more}")
    blobs.drop_secret(state, secret)
    if forgets_history:
        _forget_in_history(state, key)
    about = events.About(environment=command.environment)
    events.record(state, stamp, "secret.removed", f"the secret {command.name} was removed", about)
    return Applied(number=1)


def _users_to_return_to(state: State, key: SecretKey) -> Iterator[tuple[AppKey, AppSpec]]:
    """The apps that would use the secret again if their current release fails, also if that is a
    rollback."""
    for app in state.apps.values():
        if app.key.environment == key[0]:
            yield from ((app.key, spec) for spec in specs_to_return_to(state, app.key))


def specs_to_return_to(state: State, app: AppKey) -> Iterator[AppSpec]:
    """What the app would run again if its current release fails; nothing once that is done."""
    number = state.apps[app].release
    if state.releases[app][number].status is ReleaseStatus.DONE:
        return
    if (good := last_done(state, app, number)) is not None:
        yield good.spec
    for name in state.services_of_app.get(app, ()):
        left = release_before_rollback(state, state.services[ServiceKey(*app, name)])
        if left is not None:
            its = tuple(one for one in left.spec.services if one.name == name)
            yield replace(left.spec, services=its)


def _forget_in_history(state: State, key: SecretKey) -> None:
    """Remove the content of a deleted secret from former releases."""
    environment, name = key
    for app, kept in state.releases.items():
        if app.environment == environment:
            for release in list(kept.values()):
                spec = externals.without_content(release.spec, name)
                if spec != release.spec:
                    blobs.put_release(state, replace(release, spec=spec))


def _roll_users(state: State, stamp: Stamp, key: SecretKey) -> Answer:
    environment, name = key
    lines = []
    if state.rules >= IN_PARTS_RULES:
        users = list(islice(_outdated(state, state.secrets[key]), ROLLED_MAX))
    else:
        users = list(_users(state, key))
    for app, spec in users:
        if state.rules >= KEEPS_RESTORED_RULES:
            changed: AppSpec | str = externals.with_content(spec, name, state.secrets[key].digest)
        elif state.rules >= KEEPS_SECRETS_RULES:
            changed = externals.as_stored(state, environment, spec)
        else:
            changed = externals.resolved(state, environment, spec)
        if isinstance(changed, AppSpec) and changed != spec:
            origin = Origin(is_side_effect=True)
            made = releases.release(state, stamp, app, changed, f"secret {name} changed", origin)
            lines.append(f"{app.app}: release {made.number}{_wait(state, app, made.number)}")
    return Applied(number=len(lines), details=tuple(lines))


def _wait(state: State, app: AppKey, number: int) -> str:
    """What a person must do before the release is complete, as the end of its line."""
    release = state.releases[app][number]
    if release.status is ReleaseStatus.PAUSED:
        return f", paused as the one before: `orbctl rollout resume {app.app}`"
    services = (state.services.get(ServiceKey(*app, one.name)) for one in release.spec.services)
    if any(needs_approval(state, one) for one in services):
        return f", which is only complete after approval: `orbctl rollout promote {app.app}`"
    return ""


def _outdated(state: State, secret: StoredSecret) -> Iterator[tuple[AppKey, AppSpec]]:
    """The apps that still use the former content, unless a person has returned to it since."""
    for app, spec in _users(state, secret.key):
        is_former = any(
            externals.is_stored_as(one, secret.key[1]) and one.digest != secret.digest
            for one in spec.secrets
        )
        undos = (one for one in state.releases[app].values() if one.restores and not one.automatic)
        if is_former and not any(one.at > secret.changed_at for one in undos):
            yield app, spec


def _users(state: State, key: SecretKey) -> Iterator[tuple[AppKey, AppSpec]]:
    """The apps whose current release uses a stored secret."""
    environment, name = key
    for app in state.apps.values():
        if app.key.environment == environment:
            spec = state.releases[app.key][app.release].spec
            if any(externals.is_stored_as(secret, name) for secret in spec.secrets):
                yield app.key, spec
