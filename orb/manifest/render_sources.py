"""Writes `build`, `configs` and `secrets` in canonical form.

Configs are written with their content, secrets never. A secret is written with its source; if that
is unknown, with asterisks, which the loader refuses. A config whose file or variable holds a secret
is written with its source too.
"""

from collections.abc import Iterable, Mapping, Sequence
from os.path import realpath
from pathlib import Path
from typing import Final

from orb.contents import ConfigSpec, FileKind, Grant
from orb.manifest.build_spec import BuildSpec
from orb.manifest.contents import Given, Source
from orb.manifest.emit import Value, pairs, present, size, text, texts
from orb.spec import AppSpec

HIDDEN: Final = "***"
"""Replaces the file of a content that is unknown or secret."""

_File = tuple[int, int] | str
"""The device and inode of a file, or the path of one that is missing."""


def build_keys(build: BuildSpec | None) -> Mapping[str, Value]:
    """The keys of a service that describe its build."""
    if build is None:
        return {}
    return present(
        {"build": _build(build), "pull_policy": "build" if build.always else None},
    )


def build_secrets(builds: Iterable[BuildSpec]) -> dict[str, Value]:
    """The secrets that builds use, as top-level declarations."""
    return {
        secret.source: {"environment": text(secret.variable)}
        if secret.variable
        else {"file": text(secret.path)}
        for build in builds
        for secret in build.secrets
    }


def _build(build: BuildSpec) -> Mapping[str, Value]:
    return present(
        {
            "context": text(build.context),
            "dockerfile": text(build.dockerfile),
            "dockerfile_inline": text(build.dockerfile_inline),
            "args": pairs(build.args),
            "target": text(build.target),
            "labels": pairs(build.labels),
            "cache_from": texts(build.cache_from),
            "cache_to": texts(build.cache_to),
            "network": text(build.network),
            "shm_size": size(build.shm_size_bytes) if build.shm_size_bytes else None,
            "platforms": texts(build.platforms),
            "secrets": [
                {"source": text(secret.source), "target": text(secret.name)}
                for secret in build.secrets
            ],
            "ssh": texts(build.ssh),
            "extra_hosts": texts(build.extra_hosts),
            "additional_contexts": pairs(build.additional_contexts),
            "ulimits": {
                limit.name: {"soft": limit.soft, "hard": limit.hard} for limit in build.ulimits
            },
            "tags": texts(build.tags),
            "entitlements": texts(build.entitlements),
            "provenance": text(build.provenance),
            "sbom": text(build.sbom),
            "no_cache": build.no_cache or None,
            "pull": build.pull or None,
        }
    )


def declared_files(app: AppSpec, given: Given | None) -> Mapping[str, Value]:
    """The top level's `configs` and `secrets`."""
    configs: dict[str, Value] = {}
    files = set() if given is None else set(map(_identity, given.secret_paths))
    for config in app.configs:
        is_hidden = given is not None and _is_secret_too(config, app, given, files)
        content = None if given is None or is_hidden else given.contents.get(config.digest)
        shown = None if content is None else _text(content)
        configs[config.name] = (
            _by_source(given, (FileKind.CONFIG, config.name))
            if shown is None
            else {"content": text(shown)}
        )
    secrets: dict[str, Value] = {}
    for secret in app.secrets:
        secrets[secret.name] = (
            present({"external": True, "name": text(secret.outside_name)})
            if secret.external
            else _by_source(given, (FileKind.SECRET, secret.name))
        )
    return present({"configs": configs, "secrets": secrets})


def _is_secret_too(config: ConfigSpec, app: AppSpec, given: Given, files: set[_File]) -> bool:
    """Whether its file or variable holds a secret, as when a bound folder contains that of one."""
    source = given.sources.get((FileKind.CONFIG, config.name), Source())
    if source.path and files and not files.isdisjoint(_with_folders(source.path)):
        return True
    if source.variable in given.secret_variables:
        return True
    has_text = source != Source() and given.contents.get(config.digest) != b""
    return has_text and any(secret.digest == config.digest for secret in app.secrets)


def _with_folders(path: str) -> set[_File]:
    """A file and the folders above it, before and behind links: a secret may name a folder."""
    folders = {*Path(path).parents, *Path(realpath(path)).parents}
    return {_identity(str(each)) for each in (path, *folders)}


def _identity(path: str) -> _File:
    """The same for all links to a file. The file of an unused secret need not exist."""
    try:
        found = Path(path).stat()
    except OSError, ValueError:
        return path
    return found.st_dev, found.st_ino


def granted_files(grants: Sequence[Grant]) -> Mapping[str, Value]:
    """A service's `configs` and `secrets`."""
    found: dict[FileKind, list[Value]] = {kind: [] for kind in FileKind}
    for grant in grants:
        found[grant.kind].append(
            {
                "source": text(grant.name),
                "target": text(grant.target),
                "uid": str(grant.uid),
                "gid": str(grant.gid),
                "mode": f"{grant.mode:04o}",
            }
        )
    return present({f"{kind.word}s": items for kind, items in found.items()})


def _by_source(given: Given | None, key: tuple[FileKind, str]) -> Mapping[str, Value]:
    source = Source(path=HIDDEN) if given is None else given.sources.get(key, Source(path=HIDDEN))
    if source.variable:
        return {"environment": text(source.variable)}
    return {"file": text(source.path or HIDDEN)}


def _text(content: bytes) -> str | None:
    """The content as text that YAML preserves; None if that is impossible."""
    try:
        return content.decode()
    except UnicodeDecodeError:
        return None
