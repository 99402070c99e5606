"""Names the files that read-only binds add to an app as the app already names them.

A manifest does not name them: `app.conf-2` is the second `app.conf` that was read, so the number
depends on the other services. But an app has each name only once. Without this module, a service
that stays as it runs could get the file of another one, or be replaced because of a new name.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import count
from typing import TYPE_CHECKING, Final

from orb.contents import ConfigSpec, FileKind, Grant, SecretSpec
from orb.errors import InvalidInput
from orb.spec import AppSpec, ServiceSpec

if TYPE_CHECKING:
    from orb.manifest.contents import Key

_NUMBER: Final = re.compile(r"-\d+$")

Place = tuple[str, FileKind, str]
"""The service with a file, and the file's kind and path there."""


def with_known_names(spec: AppSpec, now: AppSpec, attached: Collection[Key]) -> AppSpec:
    """*spec* with other names for its *attached* files: an unchanged file keeps the name that the
    app has for it *now*, and a changed one gets none that a service outside of *spec* uses. No
    file takes the name of another: a rollback that spares its service would give it that one."""
    files = {at: one for at, one in _files(spec.services) if (one.kind, one.name) in attached}
    if not files:
        return spec
    names = {one.name for one in spec.services}
    taken = {key: digest for key, digest in _declared(spec) if key not in attached}
    for (service, _, _), one in _files(now.services):
        if service not in names:
            taken.setdefault((one.kind, one.name), one.digest)
    former = dict(_files(now.services))
    same = [at for at, one in files.items() if at in former and former[at].digest == one.digest]
    chosen: dict[Place, str] = {}
    used = {(one.kind, one.name): one.digest for one in former.values()}
    for at in dict.fromkeys((*same, *(at for at in files if at in former), *files)):
        one, own = files[at], former[at].name if at in former else None
        chosen[at] = next(
            name
            for name in _names(own or one.name)
            if name == own or used.get((one.kind, name), one.digest) == one.digest
            if taken.setdefault((one.kind, name), one.digest) == one.digest
        )
    return _renamed(spec, attached, chosen)


def refuse_taken_names(now: AppSpec, own: AppSpec, spec: AppSpec, declared: AppSpec) -> None:
    """Raise InvalidInput if a service that *spec* adds to the applied ones (*own*) would get
    another file only because of its name. That is meant if the *declared* manifest gives it that
    name. For services that it lacks, an earlier sharing shows it."""
    applied, former = {one.name for one in own.services}, dict(_files(now.services))
    shared = {(one.kind, one.name) for at, one in former.items() if at[0] in applied}
    used = {(one.kind, one.name) for _, one in _files(own.services)}
    stored = {name for name, _ in _stored(now) & _stored(own)}
    meant = {at: one.name for at, one in _files(declared.services)}
    for at, one in _files(each for each in spec.services if each.name not in applied):
        if at not in former or one.digest == former[at].digest or meant.get(at) == one.name:
            continue
        if one.kind is FileKind.SECRET and one.name in stored:
            continue  # only the servers add its digest
        is_new = (one.kind, one.name) in used - shared
        if is_new or at in meant:
            raise InvalidInput(
                f"{at[0]} already has a different {one.kind.name.lower()} named {one.name}, and "
                f"would get the new one at {one.target}",
                remedy=f"give {one.name} another name in the manifest, or apply {at[0]} too",
            )


def _stored(spec: AppSpec) -> set[tuple[str, str]]:
    return {(one.name, one.stored_name) for one in spec.secrets if one.external}


def _files(services: Iterable[ServiceSpec]) -> Iterator[tuple[Place, Grant]]:
    for service in services:
        for one in service.task.container.files:
            yield (service.name, one.kind, one.target), one


def _declared(spec: AppSpec) -> Iterator[tuple[Key, str]]:
    yield from (((FileKind.CONFIG, one.name), one.digest) for one in spec.configs)
    yield from (((FileKind.SECRET, one.name), one.digest) for one in spec.secrets)


def _names(wanted: str) -> Iterator[str]:
    yield wanted
    yield from (f"{_NUMBER.sub('', wanted)}-{number}" for number in count(2))


def _renamed(spec: AppSpec, attached: Collection[Key], chosen: Mapping[Place, str]) -> AppSpec:
    """*spec* with these names for its attached files."""
    digests = {(at[1], chosen[at]): one.digest for at, one in _files(spec.services) if at in chosen}
    configs = {one.name: one for one in spec.configs if (FileKind.CONFIG, one.name) not in attached}
    secrets = {one.name: one for one in spec.secrets if (FileKind.SECRET, one.name) not in attached}
    for (kind, name), digest in digests.items():
        if kind is FileKind.CONFIG:
            configs[name] = ConfigSpec(name=name, digest=digest)
        else:
            secrets[name] = SecretSpec(name=name, digest=digest)
    return replace(
        spec,
        services=tuple(_with_names(one, chosen) for one in spec.services),
        configs=tuple(configs[name] for name in sorted(configs)),
        secrets=tuple(secrets[name] for name in sorted(secrets)),
    )


def _with_names(service: ServiceSpec, chosen: Mapping[Place, str]) -> ServiceSpec:
    files = tuple(replace(one, name=chosen.get(at, one.name)) for at, one in _files([service]))
    container = replace(service.task.container, files=files)
    return replace(service, task=replace(service.task, container=container))
