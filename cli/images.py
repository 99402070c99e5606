"""Resolves the images of an app to exact digests before it is applied."""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from threading import Event
from typing import TYPE_CHECKING

from cli import build, engine
from cli.build_lock import reserved
from cli.build_records import BuildRecord, Purpose, remember, settings_of
from cli.earlier_builds import EarlierBuilds
from cli.image_choice import (
    Pin,
    RunningImage,
    chosen,
    kept_build,
    may_be_outdated,
    may_be_replaced,
    normal_name,
    note_other_build,
    of_cluster,
    over_copy_of_nodes,
    over_pulled_copy,
    without_registry,
)
from cli.image_push import send_image
from cli.image_questions import ask, ask_registries, in_private_registries
from cli.missing_images import refuse_missing
from cli.moved_tags import with_moved_tag
from cli.older_servers import check_supported
from cli.queries import ImageAnswer, ImageQuestion
from cli.screen import note
from cli.signals import in_thread
from orb.errors import InvalidInput, NotFound, Unavailable
from orb.images import (
    digest_in,
    names_host,
    registry_pins,
    repository_of,
    with_tag,
)
from orb.spec import AppSpec, ServiceSpec
from orb.tls import Credentials, cluster_mark

if TYPE_CHECKING:
    from cli.client import Client
    from orb.manifest import Loaded

_Running = Mapping[str, RunningImage]
"""The image that each service of the app has now."""
_Made = Callable[[build.Job, str], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageOptions:
    """How images are built and distributed before they are resolved."""

    build: bool = False
    """Build all images that can be built; else only those that always are."""
    push: bool = False
    """Push built images to their registry, instead of distributing them between nodes."""
    from_here: bool = False
    """Use this machine's images, even if a registry has them too."""
    only_look: bool = False
    """Build and distribute nothing, for a plan."""


@dataclass(frozen=True, slots=True)
class _Built:
    """The images that a command has built."""

    names: Mapping[str, str] = field(default_factory=dict)
    """The ID of each, by its full names."""
    pushed: frozenset[str] = frozenset()
    """The part of the names that was pushed."""


async def resolve_images(
    client: Client, environment: str, loaded: Loaded, options: ImageOptions | None = None
) -> AppSpec:
    """The app with resolved images; missing ones were sent to some nodes.

    If no node of the cluster runs images, the app is unchanged. Raises OrbError that lists the
    position of each missing image.
    """
    options = options or ImageOptions()
    if any(one.task.container.image.startswith("[") for one in loaded.app.services):
        what = "an IPv6 address in the name of an image"
        check_supported(await client.status(), what, "use a host name for the registry")
    work = [] if options.only_look else build.jobs(loaded, everything=options.build)
    async with reserved(engine.host(), _names_of(work)):
        return await _resolved(client, environment, loaded, options)


async def _resolved(
    client: Client, environment: str, loaded: Loaded, options: ImageOptions
) -> AppSpec:
    nodes = await client.nodes()
    at = engine.host()
    if options.only_look and (names := [name for name, one in loaded.builds.items() if one.always]):
        note(f"`apply` will build {', '.join(sorted(names))}: the plan cannot show the result")
    made = partial(_remember, client, environment, loaded)
    built = _Built() if options.only_look else await _build_cancellable(loaded, options, at, made)
    if not any(node.runtime == "docker" for node in nodes):
        if not nodes and loaded.builds and not options.push:
            note(
                "warning: the cluster has no node that could take the images of "
                f"{', '.join(sorted(loaded.builds))}: apply again once a node has joined, or their "
                "tasks may find no image, or another build of that name"
            )
        elif built.names and not options.push:
            note("no node of this cluster runs images: the built images stay on this machine")
        return loaded.app
    here = _Here(at, loaded, options, built)
    running = await _running(client, environment, loaded.app.name)
    found = await _find(client, environment, loaded, here, running)
    earlier = EarlierBuilds(at, loaded, _purpose(client, environment, loaded), running)
    doubtful = {each: pin for each, pin in found.items() if not here.is_final(each, pin)}
    found |= await asyncio.to_thread(earlier.checked, doubtful, only_look=options.only_look)
    for question, pin in found.items():
        if pin.local is not None and not options.only_look:
            await send_image(client, at, question.image, pin.local)
    services = tuple(_with_pin(each, _pin_of(each, found, running)) for each in loaded.app.services)
    return replace(loaded.app, services=services)


def _purpose(client: Client, environment: str, loaded: Loaded) -> Purpose:
    cluster = cluster_mark(Credentials.in_directory(client.context.certificates).ca)
    return Purpose(cluster, environment, loaded.app.name)


def _remember(client: Client, environment: str, loaded: Loaded, job: build.Job, image: str) -> None:
    purpose, settings = _purpose(client, environment, loaded), settings_of(job.build, loaded)
    remember(_names_of([job]), image, BuildRecord(purpose, client.context.name, settings))


async def _build_cancellable(loaded: Loaded, options: ImageOptions, at: str, made: _Made) -> _Built:
    """Like `_build_and_push`, but it stops when this is cancelled, or a signal ends the command: a
    builder that runs on would take the name of the image from a later build."""
    return await in_thread(lambda given_up: _build_and_push(loaded, options, at, given_up, made))


def _build_and_push(
    loaded: Loaded, options: ImageOptions, at: str, given_up: Event, made: _Made
) -> _Built:
    """Build, and push if requested."""
    work = build.jobs(loaded, everything=options.build)
    built = build.build_all(work, at, given_up, made)
    pushed = build.to_push(loaded, work) if options.push else []
    if options.build and not work:
        note("warning: nothing is built: none of the applied services has `build`")
    if options.push and not work:
        note("warning: nothing is pushed: --push pushes only what --build builds")
    build.push_all(pushed, at, given_up)
    return _Built(built, _names_of(pushed))


def _names_of(work: Iterable[build.Job]) -> frozenset[str]:
    return frozenset(normal_name(image) for job in work for image in (job.image, *job.build.tags))


def _pin_of(service: ServiceSpec, found: Mapping[ImageQuestion, Pin], running: _Running) -> Pin:
    """If what runs is kept, each service keeps its own: one name may stand for several images."""
    question = _question(service)
    pin, own = found[question], running.get(service.name)
    if own is None or own.name != normal_name(question.image):
        return pin
    keeps_all = pin.is_shadowed or pin.is_unconfirmed
    if keeps_all and own.suits(question) and own.digest != pin.digest:
        return Pin(own.digest, own.platform)
    return Pin(own.digest) if (pin.is_kept or keeps_all) and "@" in own.digest else pin


def _with_pin(service: ServiceSpec, pin: Pin) -> ServiceSpec:
    task = service.task
    container = replace(task.container, image_digest=pin.digest)
    platform = task.placement.platform or pin.platform
    placement = replace(task.placement, platform=platform)
    return replace(service, task=replace(task, container=container, placement=placement))


def _question(service: ServiceSpec) -> ImageQuestion:
    task = service.task
    return ImageQuestion(task.container.image, task.placement.platform, task.container.pull_policy)


async def _find(
    client: Client, environment: str, loaded: Loaded, here: _Here, running: _Running
) -> dict[ImageQuestion, Pin]:
    """Resolve each image: on this machine if possible, else by registries and nodes."""
    services: dict[ImageQuestion, list[str]] = {}
    for service in loaded.app.services:
        services.setdefault(_question(service), []).append(service.name)
    found: dict[ImageQuestion, Pin] = {}
    for question in services:
        if (pin := await asyncio.to_thread(here.find, question)) is not None:
            found[question] = pin
    older = {question: pin for question, pin in found.items() if not here.is_final(question, pin)}
    older |= await in_private_registries(client, environment, older)
    local = [pin for pin in (found | older).values() if pin.local or pin.is_own]
    found |= await _pins_of_registries(client, environment, older, running, local)
    asked = [question for question in services if question not in found]
    answers = dict(zip(asked, await ask(client, environment, asked) if asked else (), strict=True))
    missing = {each: f"{here.why}; {one.why}" for each, one in answers.items() if not one.pin}
    refuse_missing(missing, services, loaded)
    found |= await _checked_copies(client, environment, answers, running, here)
    whole = (loaded.whole or loaded).app
    for question, pin in found.items():
        users = [one for one in loaded.app.services if one.name in services[question]]
        choose = partial(with_moved_tag, question, pin, users, whole, running, here.has_asked_for)
        found[question] = await asyncio.to_thread(choose)
    return found


async def _running(client: Client, environment: str, app: str) -> _Running:
    """The current images of the app; empty for a new one."""
    try:
        now = (await client.describe(environment, app, "app")).spec
    except NotFound:
        return {}
    tasks = {service.name: service.task for service in now.services} if now else {}
    return {
        service: RunningImage(normal_name(one.image), one.image_digest, task.placement.platform)
        for service, task in tasks.items()
        if (one := task.container).image_digest
    }


def _by_name(running: _Running, local: Sequence[Pin]) -> dict[str, str]:
    """The current digests by the name of the image. If services differ, a digest in *local* counts:
    that image of this machine was deployed on purpose."""
    ranked = sorted(running.values(), key=lambda one: any(pin.is_same(one.digest) for pin in local))
    return {one.name: one.digest for one in ranked}


async def _pins_of_registries(
    client: Client,
    environment: str,
    found: Mapping[ImageQuestion, Pin],
    images: _Running,
    local: Sequence[Pin],
) -> dict[ImageQuestion, Pin]:
    """Update this machine's copies: their registries decide what a tag means.

    If a registry does not answer, the running image is kept, so that no older copy replaces it
    unnoticed.
    """
    runs = _by_name(images, local)
    copies = [
        question
        for question, pin in found.items()
        if may_be_outdated(question, pin, runs.get(normal_name(question.image), ""))
    ]
    answers = await ask_registries(client, environment, copies)
    pins = {}
    for question, here in found.items():
        running = runs.get(normal_name(question.image), "")
        if (answer := answers.get(question)) is None:
            pins[question] = without_registry(question, here, running)
            continue
        pins[question] = chosen(question, here, running, answer)
        if pins[question] is here and here.local is None:
            pins[question] = over_pulled_copy(question, here, _named(question, images), answer.why)
    return pins


def _named(question: ImageQuestion, running: _Running) -> list[RunningImage]:
    return [one for one in running.values() if one.name == normal_name(question.image)]


async def _checked_copies(
    client: Client,
    environment: str,
    answers: Mapping[ImageQuestion, ImageAnswer],
    running: _Running,
    here: _Here,
) -> dict[ImageQuestion, Pin]:
    """Check the answers that may be older copies of the nodes. Servers give one if it was tagged on
    a node, or if the registry does not answer."""
    images = {question: _named(question, running) for question in answers}
    runs = {question: [one.digest for one in images[question]] for question in answers}
    own = filter(here.builds, answers)
    kept = {each: pin for each in own if (pin := kept_build(each, answers[each], images[each]))}
    others = (each for each in answers if each not in kept)
    found = {each: of_cluster(each, answers[each], images[each]) for each in others}
    copies = [each for each, pin in found.items() if may_be_replaced(each, pin, runs[each])]
    found |= {
        each: over_copy_of_nodes(each, found[each], runs[each], answer, is_own=here.builds(each))
        for each, answer in (await ask_registries(client, environment, copies)).items()
    }
    for each, pin in found.items():
        note_other_build(each.image, pin, answers[each], images[each], is_own=here.builds(each))
        if answers[each].why and pin.digest == answers[each].pin:
            kept[each] = over_pulled_copy(each, pin, images[each], answers[each].why)
    return found | kept


class _Here:
    """The engine of this machine."""

    def __init__(self, at: str, loaded: Loaded, options: ImageOptions, built: _Built) -> None:
        self._at = at
        self._built = built
        whole = loaded.whole or loaded
        self._own = {
            normal_name(service.task.container.image)
            for service in whole.app.services
            if service.name in whole.builds
        }
        """The images that can be built here."""
        self._tags = {normal_name(tag) for one in whole.builds.values() for tag in one.tags}
        """Their additional names."""
        self._build_places = {
            _question(service): loaded.builds[service.name].place
            for service in loaded.app.services
            if service.name in loaded.builds
            and normal_name(service.task.container.image) in built.names
        }
        """Where the builds of this command stand in the manifest."""
        self._from_here = options.from_here
        self._silent = ""
        """Why the engine does not answer."""

    @property
    def why(self) -> str:
        """Why nothing was found here."""
        return self._silent or "this machine's engine does not have it"

    def builds(self, question: ImageQuestion) -> bool:
        """Whether the manifest builds the image."""
        return normal_name(question.image) in self._own | self._tags

    def is_final(self, question: ImageQuestion, pin: Pin) -> bool:
        """Whether the command asks for this very image, so that no registry may replace it."""
        return self._is_required(question.image) or pin.digest in self._built.names.values()

    def has_asked_for(self, question: ImageQuestion, pin: Pin) -> bool:
        """Whether the manifest builds the image, or this machine has it, as after a pull."""
        own = pin if self.builds(question) or self.is_final(question, pin) else self.find(question)
        return own is not None and own.is_same(pin.digest)

    def _is_required(self, image: str) -> bool:
        return self._from_here or normal_name(image) in self._built.names

    def find(self, question: ImageQuestion) -> Pin | None:
        """Resolve the name here; None if it is missing or must not be resolved here. Raises
        Unavailable or InvalidInput if no other image may be used instead."""
        image, _, policy = question
        if written := digest_in(image):
            return Pin(f"{repository_of(image)}@{written}")
        is_required = self._is_required(image)
        is_ours = is_required or normal_name(image) in self._own
        if (self._silent and not is_required) or (policy == "always" and not is_ours):
            return None
        try:
            return self._pin_local_image(question)
        except Unavailable as error:
            if is_required:
                remedy = f"start Docker: {image} must come from this machine. Nothing was applied"
                raise Unavailable(error.message, remedy=remedy) from None
            self._silent = error.message
            return None

    def _pin_local_image(self, question: ImageQuestion) -> Pin | None:
        image, platform, _ = question
        name = normal_name(image)
        # A command for another environment may have taken the name since the build.
        built = self._built.names.get(name)
        if (local := engine.image(self._at, built or with_tag(image))) is None:
            if built:
                raise NotFound(f"{image} was removed after its build", remedy="apply again")
            return None
        if platform and local.platform not in {"", platform}:
            if (place := self._build_places.get(question)) and name not in self._built.pushed:
                raise InvalidInput(
                    f"{place}: {image} was built for {local.platform}, but its service needs "
                    f"{platform}",
                    remedy=f"put {platform} first in `platforms` of `build`, or change `platform`",
                )
            return None
        if self._from_here:
            return Pin(local.identity, local.platform, local)
        is_own = name in self._own
        pushed = None
        for pin in registry_pins(image, local.digests):
            pushed = Pin(pin, source=local, is_copy=not is_own, is_own=is_own)
            if self._is_of_registry(name, pin, local):
                return pushed
        is_copy = not is_own and name not in self._tags and names_host(image)
        return Pin(local.identity, local.platform, local, is_copy, if_private=pushed)

    def _is_of_registry(self, name: str, pin: str, local: engine.LocalImage) -> bool:
        """Whether nodes can pull the image. Some engines also give local builds a registry digest,
        so the registry is asked."""
        if name in self._built.pushed:
            return True
        is_doubtful = name in self._own or pin.partition("@")[2] == local.identity
        return not is_doubtful or engine.is_in_registry(self._at, pin)
