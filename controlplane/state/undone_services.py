"""Prepares an earlier version of some services for its return beside the others, which must not
change.

An app has each config, secret, volume and network once. So former contents get another name if
other services use newer ones. Volumes and networks that others use stay as they are now, and so
does the source of a secret with the same content.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Final

from orb.combined_specs import aligned, by_name, limited, needed_by, with_services
from orb.contents import FileKind, SecretSpec
from orb.spec import AppSpec, ServiceSpec

NAME_MAX: Final = 128
"""The most characters in the name of a config or secret."""
DIGEST_CHARACTERS: Final = 8
"""Characters of a content's digest that are added to its name."""

_Names = Mapping[tuple[FileKind, str], str]
"""New names of configs and secrets."""


def beside_others(now: AppSpec, then: AppSpec, names: Collection[str]) -> AppSpec:
    """*then* without anything that would change the services of *now* that are not in *names*."""
    staying = limited(now, [one for one in now.services if one.name not in names])
    new = dict(_new_names(staying, then))
    known = {one.name for one in (*now.services, *then.services)}
    volumes = by_name(staying.volumes)
    same = {(one.name, one.digest): one for one in staying.secrets}
    return replace(
        then,
        services=tuple(aligned(_renamed(one, new), staying, known) for one in then.services),
        volumes=tuple(volumes.get(one.name, one) for one in then.volumes),
        configs=tuple(
            replace(one, name=new.get((FileKind.CONFIG, one.name), one.name))
            for one in then.configs
        ),
        secrets=tuple(
            same.get((one.name, one.digest)) or _secret(one, new) for one in then.secrets
        ),
    )


def _new_names(staying: AppSpec, then: AppSpec) -> Iterator[tuple[tuple[FileKind, str], str]]:
    """New names for the files of *then* that have other contents than those that stay."""
    now, before = _digests(staying), _digests(then)
    for key, digest in before.items():
        if digest and now.get(key, digest) != digest:
            start = key[1][: NAME_MAX - DIGEST_CHARACTERS - 1]
            yield key, f"{start}-{digest[:DIGEST_CHARACTERS]}"


def _digests(spec: AppSpec) -> dict[tuple[FileKind, str], str]:
    configs = {(FileKind.CONFIG, one.name): one.digest for one in spec.configs}
    return configs | {(FileKind.SECRET, one.name): one.digest for one in spec.secrets}


def _secret(secret: SecretSpec, new: _Names) -> SecretSpec:
    name = new.get((FileKind.SECRET, secret.name))
    if name is None:
        return secret
    return replace(secret, name=name, outside_name=secret.stored_name if secret.external else "")


def _renamed(service: ServiceSpec, new: _Names) -> ServiceSpec:
    container = service.task.container
    files = tuple(
        replace(one, name=new.get((one.kind, one.name), one.name)) for one in container.files
    )
    ingress = tuple(
        replace(one, tls=new.get((FileKind.SECRET, one.tls), one.tls)) for one in service.ingress
    )
    task = replace(service.task, container=replace(container, files=files))
    return replace(service, task=task, ingress=ingress)


def in_circle_with(now: AppSpec, then: AppSpec, names: Collection[str]) -> set[str]:
    """The other services whose new dependencies would close a circle, if only *names* returned."""
    had, mixed = by_name(then.services), by_name(with_services(now, then, names).services)
    found: set[str] = set()
    for name in {*needed_by(names, mixed)}.difference(names):
        old = {one.service for one in had[name].depends_on} if name in had else set()
        added = (one.service for one in mixed[name].depends_on if one.service not in old)
        if name in needed_by(added, mixed):
            found.add(name)
    return found
