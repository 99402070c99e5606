"""Checks of an app that both `plan` and `apply` make, so `plan` refuses what `apply` would refuse.

* An app may be replaced only from the project that created it (`app_origins`).
* One manifest in two environments must not share data, names or hosts (`overlaps`).
* A secret that serves as a certificate must contain a valid certificate.
* A service must not stop for a successor that cannot start (`successors`).
* A host name must not move to another port by accident (`unchecked_ports`).
* Two services with data must not share a `container_name` (`container_names`).
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import cast

from controlplane.api.app_origins import NAMES_SHOWN_MAX, check_origin
from controlplane.api.container_names import check_container_names
from controlplane.api.environments import check_trust
from controlplane.api.fixed_homes import check_fixed_homes
from controlplane.api.kept_writers import check_kept_writers
from controlplane.api.look import Look
from controlplane.api.overlaps.judge import check_overlaps
from controlplane.api.renamed_folders import check_closed_nodes, check_modes
from controlplane.api.requests import app_named
from controlplane.api.respelled_data import check_respelled_data
from controlplane.api.secret_certificates import check_not_expired, check_other_sites
from controlplane.api.successors import check_successors
from controlplane.api.unchecked_ports import check_default_ports
from controlplane.certificates.web import off_the_loop
from controlplane.proposer import not_yet
from controlplane.raft.log import Role
from controlplane.state import externals, releases, restored, written_volumes
from controlplane.state.codec import decode_entry, encode_entry
from controlplane.state.commands import (
    ApplyApp,
    Command,
    Entry,
    RestartServices,
    ScaleService,
    UndoRelease,
)
from controlplane.state.tables import Release, State
from controlplane.state.vocabulary import Speaker, agreed, lacking
from orb import pem
from orb.contents import SecretSpec, digest_of
from orb.errors import Conflict, InvalidInput
from orb.ids import AppKey, NodeName, ServiceKey
from orb.key_files import objection_to
from orb.sidecars import owners_of
from orb.spec import AppSpec, MountKind, TaskSpec
from orb.traffic import TLS_AUTO, TLS_OFF
from orb.trust import needs
from orb.v1 import control_pb2 as pb
from orb.validate.app import conflicts
from orb.volumes import binds_data


def check_nothing_lost(look: Look) -> None:
    """Raises Conflict while the leader serves no agent because it has lost changes. It does not
    know the newer volumes, so new replicas would start empty on the first node that returns."""
    if look.ahead and look.agreement.role is Role.LEADER:
        raise Conflict(
            "the servers have lost changes and do not know where newer data is: no app is changed",
            remedy="follow `orbctl status`, and try again once it shows all nodes as ready",
        )


async def check_declared(
    state: State, command: ApplyApp, request: pb.ApplyRequest, now: int
) -> None:
    """Raises OrbError if the app must not be applied to the current state."""
    app = app_named(command)
    check_origin(state, app, command.spec, request)
    if asked := tuple(needs(command.spec)):
        check_trust(state, command.environment, command.spec, asked)
    check_volumes(state, app, command.spec)
    check_overlaps(state, app, command.spec)
    check_fixed_homes(state, app, command.spec)
    check_kept_writers(state, app, command.spec, request)
    check_successors(state, app, command.spec)
    check_closed_nodes(state, app, command.spec)
    check_modes(state, app, command.spec)
    check_respelled_data(state, app, command.spec)
    check_default_ports(state, app, command.spec)
    check_container_names(state, app, command.spec)
    if shows_certificates(command.spec):
        await check_app(state, command, now)


async def check_undo(state: State, command: UndoRelease) -> None:
    """Raises Conflict if the environment no longer allows what the old release needs, another app
    writes to its volumes now, or a service would stop for one that cannot start; InvalidInput if a
    stored secret that becomes a certificate again holds none any more."""
    found = restored.target(state, command)
    if found is None:
        return
    if asked := tuple(needs(found.spec)):
        check_trust(state, command.app.environment, found.spec, asked)
    if command.services:
        _check_beside_others(state, found)
    check_volumes(state, command.app, found.spec)
    check_overlaps(state, command.app, found.spec, only_volumes=True)
    check_successors(state, command.app, found.spec)
    check_closed_nodes(state, command.app, found.spec)
    _check_steps_of_undo(state, command.app, found.spec)
    check_container_names(state, command.app, found.spec)
    spec = restored.undone_spec(state, command, found)
    for name, content in _new_certificates(state, command.app, spec).items():
        await _check(state, command.app, name, content)


def _check_beside_others(state: State, target: Release) -> None:
    """Raises Conflict if `apply` would refuse the restored services beside those that stay."""
    now = releases.current(state, target.app)
    known = {one.message for one in conflicts(now.spec.services)} if now else set()
    for one in conflicts(target.spec.services):
        if one.message not in known:
            raise Conflict(
                f"this undo does not fit the services that stay: {one.message}",
                remedy="name those services too, undo the whole app, or apply a manifest",
            )


def _new_certificates(state: State, app: AppKey, spec: AppSpec) -> dict[str, bytes]:
    """The contents of the stored secrets that are certificates in *spec*, and are none now."""
    now, then = releases.current(state, app), externals.completed(state, app.environment, spec)
    if now is None or isinstance(then, str):
        return {}  # the state refuses the change
    shown = _shown(state, app)
    new = (one for one in _certificates(then) if one.external and one.digest not in shown)
    return {one.name: state.blobs[one.digest] for one in new if one.digest in state.blobs}


def _shown(state: State, app: AppKey) -> set[str]:
    """The digests of the secrets that are certificates of the app now."""
    now = releases.current(state, app)
    return set() if now is None else {one.digest for one in _certificates(now.spec)}


def check_restart(state: State, command: RestartServices) -> None:
    """Raises Conflict if new tasks would get access that the environment no longer allows."""
    release = releases.current(state, command.app)
    if release is not None:
        names = command.services or tuple(one.name for one in release.spec.services)
        _check_access(state, release, names)


def _check_access(state: State, release: Release, services: Collection[str]) -> None:
    environment = state.environments.get(release.app.environment)
    if environment is None or environment.allowed is None:
        return  # nobody withdrew anything; an older release may have asked for less
    asked = tuple(need for need in needs(release.spec) if need.service in services)
    check_trust(state, release.app.environment, release.spec, asked)


def check_scale(state: State, command: ScaleService) -> None:
    """Raises Conflict if a service without replicas would return to a volume to which another app
    writes now, or if more replicas would get access that the environment no longer allows."""
    release = releases.current(state, command.service.owner)
    if release is not None:
        counts = {**command.others, command.service.service: command.replicas}
        services = (state.services.get(ServiceKey(*release.app, name)) for name in counts)
        known = [one for one in services if one is not None]
        more = [one.key.service for one in known if counts[one.key.service] > one.spec.replicas]
        more += [name for name, of in owners_of(release.spec.services).items() if of in more]
        _check_access(state, release, more)
        scaled = (
            replace(one, replicas=counts.get(one.name, one.replicas))
            for one in release.spec.services
        )
        spec = replace(release.spec, services=tuple(scaled))
        check_volumes(state, command.service.owner, spec)
        check_container_names(state, command.service.owner, spec)
        check_overlaps(state, command.service.owner, spec, only_volumes=True)


def as_understood[C: Command](look: Look, command: C) -> C:
    """The command as the proposer would write it, without the hints that some server cannot read.
    Raises Unavailable if that server lacks more than hints."""
    words = agreed(look.state)
    if words is None:
        return command
    if missing := lacking(command, words):
        raise not_yet(missing, look.agreement)
    entry = Entry(command=command, now=look.now, author="")
    return cast("C", decode_entry(encode_entry(entry, Speaker(words))).command)


def notes_on_data_elsewhere(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """Notes about data that a deleted app of this name has left in other environments: a new app
    does not get it."""
    if app in state.apps:
        return ()
    found: dict[tuple[str, NodeName], list[str]] = {}
    volumes = {one.name for one in spec.volumes if not (one.external or one.outside_name)}
    own = f"{app.environment}.{app.app}."
    kept = (full for node in state.nodes.values() for full in node.facts.volumes)
    volumes -= {full.removeprefix(own) for full in kept if full.startswith(own)}
    for node in state.nodes.values():
        for full in node.facts.volumes:
            environment, _, rest = full.partition(".")
            owner, _, volume = rest.partition(".")
            is_left = owner == app.app and AppKey(environment, owner) not in state.apps
            if is_left and environment != app.environment and volume in volumes:
                found.setdefault((environment, node.name), []).append(volume)
    return tuple(
        f"{app.app} starts without the data that it has in {environment} on {node}: "
        f"{', '.join(names)}. Each environment has its own volumes"
        for (environment, node), names in sorted(found.items())
    )[:NAMES_SHOWN_MAX]


def notes_on_shared_folders(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """Notes about bound folders that a service begins to share with itself in other environments,
    which look separate."""
    keys = (AppKey(environment, app.app) for environment in sorted(state.environments))
    others = {key: now.spec for key in keys if (now := releases.current(state, key)) is not None}
    had = _written_folders(others.pop(app)) if app in others else {}
    new = {use: task for use, task in _written_folders(spec).items() if use not in had}
    return tuple(
        f"{name} shares the folder {path} with {name} in {key.environment}: a bind is the same "
        "in all environments"
        for key, other in (others.items() if new else ())
        for (name, path), task in _written_folders(other).items()
        if written_volumes.may_meet(new.get((name, path)), task)
    )[:NAMES_SHOWN_MAX]


def _written_folders(spec: AppSpec) -> dict[tuple[str, str], TaskSpec]:
    return {
        (service.name, mount.source): service.task
        for service in spec.services
        for mount in service.task.container.mounts
        if mount.kind is MountKind.BIND and not mount.read_only and "{{" not in mount.source
        if binds_data(mount.source, mount.target)
    }


def shows_certificates(spec: AppSpec) -> bool:
    """Whether any rule of the app names a secret."""
    return any(True for _ in _named(spec))


async def check_app(state: State, command: ApplyApp, now: int) -> None:
    """Raises InvalidInput unless each secret that a rule names holds a certificate and its key.
    One that the app shows already must not hold up other changes. Raises Conflict if one would
    break the site of another app, or has expired and would replace a valid one."""
    brought = {digest_of(content): content for content in command.contents}
    shown = _shown(state, app_named(command))
    contents: dict[str, bytes] = {}
    for secret in _certificates(command.spec):
        digest = secret.digest
        if secret.external:
            stored = state.secrets.get((command.environment, secret.stored_name))
            digest = "" if stored is None else stored.digest
        content = brought.get(digest) or state.blobs.get(digest)
        if content is not None and digest not in shown:
            await _check(state, app_named(command), secret.name, content)
        contents[secret.name] = content or b""
    check_other_sites(state, app_named(command), command.spec, contents)
    check_not_expired(state, app_named(command), command.spec, contents, now)


async def check_stored(state: State, environment: str, name: str, content: bytes) -> None:
    """Raises InvalidInput if rules use the secret and *content* is no certificate with its key."""
    for app in state.apps.values():
        if app.key.environment == environment:
            spec = state.releases[app.key][app.release].spec
            if any(externals.is_stored_as(one, name) for one in _certificates(spec)):
                await _check(state, app.key, name, content)
                return


def _certificates(spec: AppSpec) -> list[SecretSpec]:
    """The secrets of the app that are certificates of hosts."""
    named = frozenset(_named(spec))
    return [one for one in spec.secrets if one.name in named]


def _named(spec: AppSpec) -> Iterator[str]:
    """The secrets that rules name."""
    for service in spec.services:
        for one in service.ingress:
            if one.tls not in {TLS_AUTO, TLS_OFF}:
                yield one.tls


async def _check(state: State, app: AppKey, name: str, content: bytes) -> None:
    shown = [state.blobs.get(digest, b"") for digest in _shown(state, app)]
    try:
        await off_the_loop(lambda: _read_as_nodes_do(content, shown))
    except InvalidInput as error:
        what = f"the secret {name} is the certificate of a host, but {error.message}"
        raise InvalidInput(what, remedy=error.remedy) from None


def _rare_keys(shown: Collection[bytes]) -> Iterator[str]:
    """Those that an app uses already. Its clients may support them, so a renewal must pass."""
    for content in shown:
        with suppress(InvalidInput):
            yield pem.read(content).rare_key


def _uses_weak_signature(shown: Collection[bytes]) -> bool:
    """Whether an app has such a certificate already. Older versions of OpenSSL accept it."""
    for content in shown:
        with suppress(InvalidInput):
            if pem.has_weak_signature(content):
                return True
    return False


def _read_as_nodes_do(content: bytes, shown: Collection[bytes]) -> None:
    if pem.has_skipped_certificate(content):
        remedy = "Save its parts as UTF-8 without BOM, and combine them again."
        raise InvalidInput("a byte order mark hides one of its certificates", remedy=remedy)
    if pem.has_explicit_curve(content):
        why = "it has explicit curve parameters, which clients reject"
        remedy = "Convert the key with `openssl ec -param_enc named_curve`; get a new certificate."
        raise InvalidInput(why, remedy=remedy)
    if (kind := pem.read(content).rare_key) and kind not in _rare_keys(shown):
        remedy = "Get a certificate for an RSA key, or for an ECDSA key with P-256 or P-384."
        raise InvalidInput(f"clients do not support its {kind} key", remedy=remedy)
    if pem.has_weak_signature(content) and not _uses_weak_signature(shown):
        why = "a certificate in it is signed with SHA-1 or MD5, which proxies and clients reject"
        raise InvalidInput(why, remedy="Get a chain that is signed with SHA-256.")
    if why := objection_to(content):
        remedy = "Use the complete PEM files, with RSA keys of at least 2048 bits or ECDSA keys."
        raise InvalidInput(why, remedy=remedy)


def check_volumes(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if a service would write to the volume of the same service in another app."""
    running = written_volumes.conflict(state, app, spec)
    found = running or written_volumes.conflict_at_zero(state, app, spec)
    if found is None:
        return
    name, kind = found.holder.app, "folder" if found.use.is_folder else "volume"
    if found.free_after:
        remedy = f"the {kind} is free once release {found.free_after} of {name} is done"
    elif running is None:
        remedy = (
            f"use another {kind}. To take the data over, first apply that app without "
            f"{found.holder.service}, or delete it if it has no other service: the {kind} stays"
        )
    elif found.use.is_folder:
        remedy = (
            "two databases on one folder destroy it: use another path or a named volume, or "
            "`constraints` that exclude each other. To use the existing data, delete the other "
            "app first (the folder stays)"
        )
    else:
        remedy = (
            "without `name`, each app has its own volume in each environment. To use the existing "
            "data, delete the other app first: it stops, and its volumes stay. `external: true` "
            "lets both write to the volume, which destroys the files of a database"
        )
    raise Conflict(found.why if running else f"{found.why}, which is scaled to 0", remedy=remedy)


def _check_steps_of_undo(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if an undo combines changes that need separate releases."""
    try:
        check_modes(state, app, spec)
        check_respelled_data(state, app, spec)
    except Conflict as error:
        remedy = "go back in steps: name a later release first, and wait until each undo is done"
        raise Conflict(error.message, remedy=remedy) from error
