"""The record of a service's build settings."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from orb.container import Ulimit
from orb.manifest.diagnostics import Place

DEFAULT_CONTEXT: Final = "."
SERVICE_CONTEXT: Final = "service:"
"""The prefix of a service whose image is an additional context."""
_REMOTE: Final = ("https://", "http://", "git://", "ssh://", "git@", "github.com/")
_SCHEMES: Final = ("docker-image://", "oci-layout://", SERVICE_CONTEXT)


def is_fetched(context: str) -> bool:
    """Whether the builder fetches this context, so that it is no folder of this machine."""
    return context.startswith((*_REMOTE, *_SCHEMES))


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildSecret:
    """A secret that the build may read: a file or a variable of this machine."""

    name: str
    """Its name in the Dockerfile."""
    source: str
    """Its name in the manifest."""
    path: str = ""
    variable: str = ""
    value: str | None = field(default=None, repr=False, compare=False)
    """The value of the variable if it is set in `.env` and not in the environment."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildSpec:
    """How the image of a service is built. Names are those of Compose."""

    place: Place
    """Its place in the manifest."""
    context: str = DEFAULT_CONTEXT
    """An absolute path, or an address that the builder fetches."""
    dockerfile: str = ""
    """Relative to the context, or an absolute path; empty: `Dockerfile`."""
    dockerfile_inline: str = ""
    args: Mapping[str, str] = field(default_factory=dict)
    arg_variables: Mapping[str, set[str]] = field(default_factory=dict, compare=False)
    """The variables that the value of each argument depends on."""
    target: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    cache_from: tuple[str, ...] = ()
    cache_to: tuple[str, ...] = ()
    network: str = ""
    shm_size_bytes: int = 0
    platforms: tuple[str, ...] = ()
    default_platform: str = field(default="", compare=False)
    """DOCKER_DEFAULT_PLATFORM, for a service that names no platform."""
    secrets: tuple[BuildSecret, ...] = ()
    ssh: tuple[str, ...] = ()
    extra_hosts: tuple[str, ...] = ()
    additional_contexts: Mapping[str, str] = field(default_factory=dict)
    ulimits: tuple[Ulimit, ...] = ()
    tags: tuple[str, ...] = ()
    entitlements: tuple[str, ...] = ()
    provenance: str = ""
    sbom: str = ""
    no_cache: bool = False
    pull: bool = False
    always: bool = False
    """`pull_policy: build`: each apply builds it, even without the option."""
