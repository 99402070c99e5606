"""Builds images with Docker's command-line program, on this machine's engine."""

import csv
import io
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from enum import Enum
from pathlib import Path
from threading import Event
from typing import Final, NamedTuple

from cli import engine
from cli.docker_contexts import program_options
from cli.image_choice import normal_name
from cli.image_exclusions import check_links, exclude_clusters
from cli.keys_in_images import exclude_keys
from cli.own_ignore_files import check_own_ignore_file
from cli.plans_in_images import exclude_plans
from cli.queries import Failed
from cli.screen import note
from orb.combined_specs import needed_by
from orb.errors import InvalidInput, NotFound, Unavailable
from orb.images import host_of, with_tag
from orb.manifest import Loaded
from orb.manifest.build import image_name
from orb.manifest.build_spec import SERVICE_CONTEXT, BuildSecret, BuildSpec
from orb.spec import ServiceSpec

PROGRAM: Final = "docker"
OWN_BUILDKIT: Final = (18, 22)
"""Versions of Docker's program with built-in BuildKit; later ones need buildx."""
SWITCH: Final = "DOCKER_BUILDKIT"
REPEATABLE: Final = {"BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}
"""By default buildx records the time of each build. With the containerd image store this record is
part of the image's ID, so each build would replace all tasks."""
_BUILDX_KEYS: Final = ("additional_contexts", "cache_to", "entitlements", "provenance", "sbom")
STDERR: Final = 2
"""The file descriptor: output of a builder must not mix with ours on stdout."""
LOOK_EVERY_S: Final = 0.2
"""How often to check for cancellation, in seconds."""
ASK_S: Final = 10.0
"""The timeout for asking the program about its features, in seconds."""


class Builder(Enum):
    """The available builders."""

    BUILDX = "buildx"
    BUILDKIT = "buildkit"
    """The BuildKit that is built into older versions of the program; it lacks some features."""
    OLD = "old"
    """The builder before BuildKit."""


class Job(NamedTuple):
    """An image to build."""

    service: str
    image: str
    build: BuildSpec
    platform: str
    """`os/arch`, or empty for the engine's own."""


_LACKS: Final[Mapping[Builder, Sequence[str]]] = {
    Builder.BUILDX: (),
    Builder.BUILDKIT: _BUILDX_KEYS,
    Builder.OLD: (*_BUILDX_KEYS, "secrets", "ssh"),
}
"""The keys of `build` that each builder does not support."""


def jobs(loaded: Loaded, *, everything: bool) -> list[Job]:
    """The images to build, each after those that it uses: with *everything* all that can be built,
    else those that always are. Raises InvalidInput."""
    whole = loaded.whole or loaded
    services, builds = {service.name: service for service in whole.app.services}, whole.builds
    names = sorted(name for name, build in loaded.builds.items() if everything or build.always)
    for name in names:  # the list grows
        for base in sorted(bases_of(builds[name]).difference(names)):
            if base not in builds:  # a builder would pull a stranger's image of that name
                raise InvalidInput(
                    f"{builds[name].place}: {name} is built from the service {base!r}, but no "
                    "enabled service of that name has `build`",
                    remedy="enable its profile, or name an image: `docker-image://NAME`",
                )
            names.append(base)
    needs = {name: set(needed_by([name], services)).intersection(names) - {name} for name in names}
    return list(_in_order({name: _job(services[name], builds[name]) for name in names}, needs))


def build_all(
    work: Sequence[Job],
    at: str,
    given_up: Event | None = None,
    made: Callable[[Job, str], None] = lambda _job, _identity: None,
) -> Mapping[str, str]:
    """Build the images one after the other on the engine *at*; returns their identities by all
    full names, and tells *made* at once, because a later build may fail. Stops at *given_up*.

    Raises NotFound, InvalidInput, Unavailable, Failed.
    """
    if not work:
        return {}
    program = _program()
    if isinstance(found := engine.find(at), str):
        remedy = "start Docker, join the group `docker`, or set DOCKER_HOST to where it runs"
        raise Unavailable(found, remedy=remedy)
    builder = _builder(program)
    images = {job.service: job.image for job in work}
    command = (program, *program_options(at))
    until = given_up or Event()
    identities = []
    for job in work:
        identities.append(_build_image(command, job, images, builder, until))
        made(job, identities[-1])
    for warning in overwritten(work, identities):
        note(warning)
    built = zip(work, identities, strict=True)
    return {normal_name(name): one for job, one in built for name in (job.image, *job.build.tags)}


def overwritten(work: Sequence[Job], identities: Sequence[str]) -> Iterator[str]:
    """Warnings for the jobs whose image has lost its name to a later, different build."""
    built = list(zip(work, identities, strict=True))
    last = {
        normal_name(name): (job, identity)
        for job, identity in built
        for name in (job.image, *job.build.tags)
    }
    for job, identity in built:
        other, final = last[normal_name(job.image)]
        if identity != final and replace(job.build, place=other.build.place) != other.build:
            yield (
                f"warning: {job.build.place}: {job.service} runs the build of {other.service}, "
                f"because both are named {job.image}; give each its own `image`"
            )


def to_push(loaded: Loaded, work: Sequence[Job]) -> list[Job]:
    """The jobs whose images `--push` pushes: not the mere bases of the selected services and, as in
    Compose, none without `image`, because its name has no registry."""
    selected = [job for job in work if job.service in loaded.builds]
    unnamed = [job for job in selected if job.image == image_name(loaded.app.name, job.service)]
    for job in unnamed:
        note(f"warning: {job.service} is not pushed: it has no `image` that names a registry")
    return [job for job in selected if job not in unnamed]


def push_all(work: Sequence[Job], at: str, given_up: Event | None = None) -> None:
    """Push the built images under all of their names, with the user's Docker login. Stops when
    *given_up* is set.

    Raises NotFound, Failed.
    """
    until = given_up or Event()
    for job in work:
        for name in (job.image, *job.build.tags):
            note(f"{job.service}: pushes {name}")
            command = [_program(), *program_options(at), "push", with_tag(name)]
            if _run(command, os.environ, until):
                raise Failed(
                    f"{job.build.place}: the image {name} of {job.service} could not be pushed",
                    remedy=(
                        "check that the name starts with your registry, and log in with "
                        f"`docker login {host_of(name)}`. Nothing was applied"
                    ),
                )


def _program() -> str:
    found = shutil.which(PROGRAM)
    if found is None:
        raise NotFound(
            f"building needs the program `{PROGRAM}`, which is not installed here",
            remedy="install Docker's client, or build the image elsewhere and push it",
        )
    return found


def _run(command: Sequence[str], environment: Mapping[str, str], given_up: Event) -> int:
    """Run a command with its output on stderr; returns the exit code. Raises Failed when *given_up*
    is set: a cancelled pipeline only interrupts orbctl itself."""
    if given_up.is_set():
        raise Failed("it was interrupted")
    with subprocess.Popen(  # noqa: S603 - Docker's own program, and words that no shell sees
        command, stdin=subprocess.DEVNULL, stdout=STDERR, env=environment
    ) as running:
        while True:
            try:
                return running.wait(LOOK_EVERY_S)
            except subprocess.TimeoutExpired:
                if given_up.is_set():
                    running.terminate()
                    running.wait()
                    raise Failed("it was interrupted") from None


def _builder(program: str) -> Builder:
    if _output_of((program, "buildx", "version")):
        return Builder.BUILDX
    version = _output_of((program, "version", "--format", "{{.Client.Version}}"))
    first = version.partition(".")[0]
    has_own = first.isdigit() and OWN_BUILDKIT[0] <= int(first) <= OWN_BUILDKIT[1]
    return Builder.BUILDKIT if has_own else Builder.OLD


def _build_image(
    program: Sequence[str],
    job: Job,
    images: Mapping[str, str],
    builder: Builder,
    given_up: Event,
) -> str:
    where = job.build.place
    if key := next((key for key in _LACKS[builder] if getattr(job.build, key)), ""):
        raise InvalidInput(
            f"{where}: `{key}` of `build` needs BuildKit, and this machine has no `docker buildx`",
            remedy="install Docker's buildx plugin, or remove the key",
        )
    _check_folder(job)
    keep_keys_out(job.build, builder)
    if builder is Builder.OLD:
        check_own_ignore_file(job.build)
    if job.build.pull and (bases := ", ".join(sorted(bases_of(job.build)))):
        note(
            f"warning: {where}: {job.service} is built without `pull`, which would take the image "
            f"of {bases} from a registry; `docker pull` updates its other base images"
        )
    note(f"{job.service}: builds {job.image}")
    with _dockerfile(job.build) as dockerfile:
        command = [*program, *arguments(job, dockerfile, images, builder)]
        secrets = {one.variable: one.value for one in job.build.secrets if one.value is not None}
        platform = {"DOCKER_DEFAULT_PLATFORM": job.build.default_platform}  # also from `.env`
        environment = {**REPEATABLE, **platform, **os.environ, **secrets}
        environment.pop(SWITCH, None)
        if builder is not Builder.OLD:  # the old builder warns about the variable
            environment[SWITCH] = "1"
        failed = _run(command, environment, given_up)
    if failed:
        raise Failed(
            f"{where}: the image {job.image} of {job.service} could not be built",
            remedy="see the output of the build above; nothing was applied",
        )
    made = engine.image(program[-1], with_tag(job.image))
    if made is None:
        raise Failed(f"{where}: the build created no image {job.image}")
    return made.identity


def arguments(
    job: Job, dockerfile: str, images: Mapping[str, str], builder: Builder
) -> Iterator[str]:
    """The arguments of the program; *images* are the names of all images that are built."""
    build = job.build
    yield from ("buildx", "build", "--load") if builder is Builder.BUILDX else ("build",)
    if builder is not Builder.OLD and not sys.stderr.isatty():
        yield "--progress=plain"
    for name in (job.image, *build.tags):
        yield from ("--tag", name)
    if dockerfile:
        yield from ("--file", dockerfile)
    yield from _values(job)
    for name, value in build.additional_contexts.items():
        service = value.removeprefix(SERVICE_CONTEXT)
        is_service = value.startswith(SERVICE_CONTEXT)
        target = f"docker-image://{images.get(service, service)}" if is_service else value
        yield from ("--build-context", f"{name}={target}")
    for secret in build.secrets:
        yield from ("--secret", _secret(secret))
    yield build.context


def _values(job: Job) -> Iterator[str]:
    build = job.build
    several = {
        "--build-arg": [f"{name}={value}" for name, value in build.args.items()],
        "--label": [f"{name}={value}" for name, value in build.labels.items()],
        "--cache-from": build.cache_from,
        "--cache-to": build.cache_to,
        "--add-host": [host.replace("=", ":", 1) for host in build.extra_hosts],
        "--ulimit": [f"{each.name}={each.soft}:{each.hard}" for each in build.ulimits],
        "--ssh": build.ssh,
        "--allow": build.entitlements,
    }
    for option, words in several.items():
        for word in words:
            yield from (option, word)
    single = {
        "--target": build.target,
        "--network": build.network,
        "--shm-size": str(build.shm_size_bytes or ""),
        "--platform": job.platform,
        "--provenance": build.provenance,
        "--sbom": build.sbom,
    }
    for option, word in single.items():
        if word:
            yield f"{option}={word}"
    if build.no_cache:
        yield "--no-cache"
    # The builder would take the previous build of a service from its registry, or mix the two.
    if build.pull and not bases_of(build):
        yield "--pull"


def _secret(secret: BuildSecret) -> str:
    source = f"src={secret.path}" if secret.path else f"env={secret.variable}"
    fields = io.StringIO()  # the builder reads them as CSV, and a path may contain a comma
    csv.writer(fields, lineterminator="").writerow((f"id={secret.name}", source))
    return fields.getvalue()


def keep_keys_out(build: BuildSpec, builder: Builder) -> None:
    """The ignore file of a Dockerfile applies only to the main context. Raises Failed."""
    main = (build.context, None if build.dockerfile_inline else build.dockerfile)
    for folder, dockerfile in (main, *((one, None) for one in build.additional_contexts.values())):
        if folder.startswith("/"):
            exclude_clusters(Path(folder), build.dockerfile)
            exclude_keys(Path(folder), build.dockerfile)
            exclude_plans(Path(folder), build.dockerfile)
            if builder is not Builder.OLD:
                check_links(Path(folder), dockerfile)


def _check_folder(job: Job) -> None:
    context = job.build.context
    if context.startswith("/") and not Path(context).is_dir():
        raise NotFound(
            f"{job.build.place}: there is no folder {context} to build {job.service} from",
            remedy="`context` starts at the folder of the first manifest",
        )


@contextmanager
def _dockerfile(build: BuildSpec) -> Iterator[str]:
    """The path of the Dockerfile as an argument; nothing for the default one."""
    if not build.dockerfile_inline:
        is_folder = build.context.startswith("/")
        inside = build.dockerfile and is_folder
        yield str(Path(build.context, build.dockerfile)) if inside else build.dockerfile
        return
    with tempfile.TemporaryDirectory(prefix="orb-build-") as folder:
        path = Path(folder, "Dockerfile")
        path.write_text(build.dockerfile_inline, encoding="utf-8")
        yield str(path)


def _job(service: ServiceSpec, build: BuildSpec) -> Job:
    platform = build.platforms[0] if build.platforms else service.task.placement.platform
    return Job(service.name, service.task.container.image, build, platform)


def _in_order(wanted: Mapping[str, Job], needs: Mapping[str, set[str]]) -> Iterator[Job]:
    """The jobs, each after those in its contexts, and if possible after the services that it
    *needs*: its Dockerfile may start `FROM` their images. Raises InvalidInput for a circle."""
    done: set[str] = set()
    while len(done) < len(wanted):
        ready = [
            name
            for name, job in wanted.items()
            if name not in done and bases_of(job.build) & wanted.keys() <= done
        ]
        if not ready:
            names = ", ".join(sorted(wanted.keys() - done))
            raise InvalidInput(f"the images of {names} depend on each other in a circle")
        for name in [name for name in ready if needs[name] <= done] or ready:
            done.add(name)
            yield wanted[name]


def bases_of(build: BuildSpec) -> set[str]:
    """The services whose images the build uses."""
    contexts = build.additional_contexts.values()
    return {
        each.removeprefix(SERVICE_CONTEXT) for each in contexts if each.startswith(SERVICE_CONTEXT)
    }


def _output_of(command: Sequence[str]) -> str:
    """The output of a command; empty if it fails."""
    try:
        done = subprocess.run(  # noqa: S603 - Docker's own program
            command, capture_output=True, timeout=ASK_S, check=False, text=True
        )
    except OSError, subprocess.TimeoutExpired:
        return ""
    return done.stdout.strip() if done.returncode == 0 else ""
