"""Validates the container of a service and its mounts."""

import re
from collections.abc import Iterator, Mapping
from posixpath import normpath
from typing import Final

from orb.container import Hook
from orb.images import IPV6_HOST, digest_in, full_name, is_identity, is_pin
from orb.placeholders import like
from orb.resources import Resources
from orb.spec import ContainerSpec, Mount, MountKind, VolumeSpec
from orb.validate.contents import grant_findings
from orb.validate.networking import networking_findings
from orb.validate.privileges import kernel_findings, security_findings
from orb.validate.shapes import (
    AMOUNT_MAX,
    ITEMS_MAX,
    Finding,
    Steps,
    is_text,
    item_findings,
    pair_findings,
    path_findings,
    range_findings,
    text_findings,
    time_findings,
    word_findings,
)

PULL_POLICIES: Final = ("", "missing", "always", "never")
HOOKS_MAX: Final = 20
"""Commands after the start, or before the stop."""

_IMAGE: Final = re.compile(
    rf"(([A-Za-z0-9.-]+|{IPV6_HOST})(:[0-9]+)?/)?"
    r"[a-z0-9]+([._-]+[a-z0-9]+)*+(/[a-z0-9]+([._-]+[a-z0-9]+)*+)*+"
    r"(:\w[\w.-]{0,127})?(@[a-z0-9]+:[0-9a-f]{32,128})?",
    re.ASCII,
)
_IMAGE_CHARACTERS_MAX: Final = 512
_HOSTNAME: Final = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_.-]{0,251}[A-Za-z0-9_])?")
_CONTAINER_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,127}")
_NETWORK: Final = re.compile(r"[A-Za-z0-9._-]+")
_USER: Final = re.compile(r"[\w.@-]{1,64}(:[\w.@-]{1,64})?")
_SIGNAL: Final = re.compile(r"SIG[A-Z0-9]{2,9}([+-]\d{1,2})?")
_DRIVER: Final = re.compile(r"[A-Za-z0-9][\w./:-]{0,254}")

PROPAGATIONS: Final = ("", "private", "rprivate", "shared", "rshared", "slave", "rslave")
SELINUX: Final = ("", "z", "Z")
RECURSIVE: Final = ("", "disabled", "writable", "readonly")
MODE_MAX: Final = 0o7777
_DIGEST: Final = re.compile(r"[0-9a-f]{64}")
_ONLY: Final[Mapping[str, tuple[MountKind, ...]]] = {
    "size_bytes": (MountKind.TMPFS,),
    "mode": (MountKind.TMPFS,),
    "volume": (MountKind.VOLUME,),
    "no_copy": (MountKind.VOLUME, MountKind.ANONYMOUS),
    "subpath": (MountKind.VOLUME,),
    "propagation": (MountKind.BIND,),
    "create_host_path": (MountKind.BIND,),
    "selinux": (MountKind.BIND,),
    "recursive": (MountKind.BIND,),
    "content": (MountKind.BIND,),
}
"""The types of mounts to which each option applies."""


def container_findings(
    container: ContainerSpec, limits: Resources, at: Steps, volumes: Mapping[str, VolumeSpec]
) -> Iterator[Finding]:
    """Everything that is wrong with what is run."""
    yield from _named(container, at)
    for name, words in (("command", container.command), ("entrypoint", container.entrypoint)):
        yield from word_findings(words or (), (*at, name))
    for name, pairs in (
        ("environment", container.environment),
        ("labels", container.labels),
        ("annotations", container.annotations),
    ):
        yield from pair_findings(pairs, (*at, name))
    yield from mount_findings(container, at, volumes)
    yield from grant_findings(container, at)
    yield from time_findings(container.stop_grace_period_ms, (*at, "stop_grace_period"), "it")
    if container.working_dir:
        yield from path_findings(container.working_dir, (*at, "working_dir"))
    yield from security_findings(container.security, at)
    yield from kernel_findings(container.kernel, limits, at)
    yield from networking_findings(container.networking, container.networks, at)
    driver = container.logging.driver
    if driver and not _DRIVER.fullmatch(driver):
        yield Finding((*at, "logging"), f"{driver[:80]!r} is not the name of a log driver")
    yield from pair_findings(container.logging.options, (*at, "logging"))
    for name, hooks in (("post_start", container.post_start), ("pre_stop", container.pre_stop)):
        yield from _hooks(hooks, (*at, name))


def _named(container: ContainerSpec, at: Steps) -> Iterator[Finding]:
    image = container.image
    if len(image) > _IMAGE_CHARACTERS_MAX or not _IMAGE.fullmatch(image):
        remedy = "Write it as `name:tag` or `registry.example.com/name:tag`, in lower case."
        yield Finding((*at, "image"), f"{image[:80]!r} is not an image name", remedy)
    pin = container.image_digest
    if pin and not (is_pin(pin) and _is_of(pin, image)):
        yield Finding((*at, "image"), f"{pin[:80]!r} is not a digest of {image[:80]!r}")
    for name, value, shape in (
        ("hostname", like(container.hostname, "1"), _HOSTNAME),
        ("container_name", container.container_name, _CONTAINER_NAME),
        ("user", container.user, _USER),
        ("stop_signal", container.stop_signal, _SIGNAL),
    ):
        if value and not shape.fullmatch(value):
            yield Finding((*at, name), f"{value[:80]!r} is not a {name.replace('_', ' ')}")
    if container.pull_policy not in PULL_POLICIES:
        words = ", ".join(PULL_POLICIES[1:])
        yield Finding((*at, "pull_policy"), f"{container.pull_policy[:80]!r} is not one of {words}")
    yield from item_findings(container.networks, _NETWORK, (*at, "networks"), "a network name")


def _is_of(pin: str, image: str) -> bool:
    """Whether a digest can belong to an image of that name."""
    name, _, digest = pin.rpartition("@")
    same_name = is_identity(pin) or full_name(name) == full_name(image)
    return same_name and digest_in(image) in {"", digest}


def _hooks(hooks: tuple[Hook, ...], at: Steps) -> Iterator[Finding]:
    if len(hooks) > HOOKS_MAX:
        yield Finding(at, f"{len(hooks)} commands; at most {HOOKS_MAX} are allowed")
    for number, hook in enumerate(hooks[:ITEMS_MAX]):
        steps = (*at, number)
        if not hook.command:
            yield Finding(steps, "a hook needs a command")
        yield from word_findings(hook.command, steps)
        yield from pair_findings(hook.environment, steps)
        if hook.user and not _USER.fullmatch(hook.user):
            yield Finding(steps, f"{hook.user[:80]!r} is not a user")
        if hook.working_dir:
            yield from path_findings(hook.working_dir, steps)


def mount_findings(
    container: ContainerSpec, at: Steps, volumes: Mapping[str, VolumeSpec]
) -> Iterator[Finding]:
    """Everything that is wrong with mounts and memory file systems."""
    mounts = container.mounts
    if len(mounts) + len(container.tmpfs) > ITEMS_MAX:
        count = len(mounts) + len(container.tmpfs)
        yield Finding((*at, "volumes"), f"{count} mounts; at most {ITEMS_MAX} are allowed")
    targets: set[str] = set()
    for number, mount in enumerate(mounts):
        steps = (*at, "volumes", number)
        yield from _target(mount.target, targets, steps)
        yield from range_findings(mount.size_bytes, 0, AMOUNT_MAX, steps, "size")
        yield from range_findings(mount.mode, 0, MODE_MAX, steps, "mode")
        yield from _source(mount, steps, volumes)
        yield from _options(mount, steps)
    for target, options in container.tmpfs.items():
        yield from _target(target, targets, (*at, "tmpfs"))
        yield from text_findings(options, (*at, "tmpfs"))
        if ":" in target:
            yield Finding(
                (*at, "tmpfs"),
                f"{target[:80]!r} contains a colon, which is not allowed in such a path",
            )


def plain_target(path: str) -> str:
    """The normal form of a path in the container: `/a/b` for `//a//b/`, as the engine reads it."""
    return re.sub("^//", "/", normpath(path)) if path.startswith("/") else path


def _target(target: str, targets: set[str], steps: Steps) -> Iterator[Finding]:
    yield from path_findings(target, steps)
    place = plain_target(target)
    if place == "/":
        yield Finding(steps, "a mount cannot replace the root folder `/`")
    if place in targets:
        yield Finding(steps, f"two mounts have the target {target[:80]!r}")
    targets.add(place)


def _source(mount: Mount, steps: Steps, volumes: Mapping[str, VolumeSpec]) -> Iterator[Finding]:
    match mount.kind:
        case MountKind.BIND:
            yield from path_findings(mount.source, steps)
        case MountKind.VOLUME:
            declared = volumes.get(mount.source)
            if declared is None:
                yield Finding(steps, f"the volume {mount.source[:80]!r} is not declared")
            elif (mount.volume or VolumeSpec(name=mount.source)) != declared:
                what = f"its volume {mount.source[:80]!r} differs from the declared one"
                yield Finding(steps, what)
        case MountKind.TMPFS | MountKind.ANONYMOUS:
            if mount.source:
                yield Finding(steps, "a mount of this type cannot have a source")


def _options(mount: Mount, steps: Steps) -> Iterator[Finding]:
    for name, kinds in _ONLY.items():
        if getattr(mount, name) and mount.kind not in kinds:
            what = f"`{name}` does not apply to a mount of the type {mount.kind.name.lower()}"
            yield Finding(steps, what)
    for name, value, known in (
        ("propagation", mount.propagation, PROPAGATIONS),
        ("selinux", mount.selinux, SELINUX),
        ("recursive", mount.recursive, RECURSIVE),
    ):
        if value not in known:
            yield Finding(
                steps, f"{value[:80]!r} is not one of {', '.join(known[1:])} for `{name}`"
            )
    if mount.content and not _DIGEST.fullmatch(mount.content):
        yield Finding(steps, f"{mount.content[:80]!r} is not a digest")
    below = mount.subpath
    if below and (below.startswith("/") or ".." in below.split("/") or not is_text(below)):
        yield Finding(steps, f"{below[:80]!r} is not a path inside the volume")
