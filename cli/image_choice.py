"""Chooses between the image of this machine, that of its registry, and the one that runs."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from cli.engine import LocalImage
from cli.queries import ImageAnswer, ImageQuestion
from cli.screen import note
from orb.images import digest_in, full_name, is_identity, names_host, repository_of, short, with_tag


class RunningImage(NamedTuple):
    """The image that a service has now."""

    name: str
    """Its full name."""
    digest: str
    platform: str

    def suits(self, question: ImageQuestion) -> bool:
        """Whether it is a built or loaded image for the platform in question."""
        return is_identity(self.digest) and question.platform in {"", self.platform}


@dataclass(frozen=True, slots=True)
class Pin:
    """A resolved image."""

    digest: str
    platform: str = ""
    """The platform of an image that no registry has, and which fits no other."""
    source: LocalImage | None = None
    """The image of this machine that it stands for."""
    is_copy: bool = False
    """Whether a registry may have a newer image with that name."""
    is_own: bool = False
    """Whether it can be built here, and a registry has it too."""
    is_kept: bool = False
    """Whether it is what runs, and its registry does not confirm that it is the newest."""
    if_private: Pin | None = None
    """What it is if its registry has it, but shows it only after a login."""
    is_shadowed: bool = False
    """Whether it is what runs, and its name means another image on the nodes."""
    is_unconfirmed: bool = False
    """Whether its registry does not answer, so that each service keeps the image that it runs."""

    @property
    def local(self) -> LocalImage | None:
        """The local image, if it must be sent to the nodes from this machine."""
        return self.source if is_identity(self.digest) else None

    def is_same(self, other: str) -> bool:
        """Whether the pin *other* means this image, by its ID or by a registry's digest."""
        known = (self.source.identity, *self.source.digests) if self.source else ()
        return _digest(other) in map(_digest, (self.digest, *known))


def normal_name(image: str) -> str:
    """The same for all spellings of a name: `app` is `docker.io/library/app:latest`."""
    return full_name(image) + with_tag(image).removeprefix(repository_of(image))


def may_be_outdated(question: ImageQuestion, pin: Pin, running: str) -> bool:
    """Whether a registry has it too, or it would replace an image that came from a registry."""
    replaces = "@" in running and pin.local is not None
    return question.pull_policy != "never" and (pin.is_copy or pin.is_own or replaces)


def without_registry(question: ImageQuestion, here: Pin, running: str) -> Pin:
    """The image to deploy if its registry is not asked."""
    is_unchanged = question.pull_policy == "never" and here.is_same(running)
    return _as_it_runs(here, running) if is_unchanged else here


def chosen(question: ImageQuestion, here: Pin, running: str, answer: ImageAnswer) -> Pin:
    """The image to deploy, given the *answer* of its registry. Says if another may be expected."""
    image = question.image
    if answer.pin and here.is_own and here.is_same(running) and question.pull_policy != "always":
        # `--build` or `--from-here` may have deployed it on purpose.
        if not here.is_same(answer.pin):
            note(
                f"{image}: keeping the image of this machine, but its registry has another one; "
                f"`docker pull {image}` before `apply` deploys that"
            )
        return replace(_as_it_runs(here, running), is_kept=not here.is_same(answer.pin))
    if answer.pin:
        if (here.local or here.is_own) and not here.is_same(answer.pin):
            note(
                f"{image}: using the image of its registry; `--from-here` uses the image "
                "of this machine"
            )
        return Pin(answer.pin)
    if "@" in running or (here.local is None and here.is_same(running)):
        remedy = "" if here.is_same(running) else "; `--from-here` uses the image of this machine"
        note(not_updated(image, answer) + remedy)
        return replace(_as_it_runs(here, running), is_unconfirmed=True)
    if here.is_copy and here.if_private and not here.is_same(running):
        # With the containerd store, only the registry tells a pull from a build.
        _warn_of_copy(image, here, answer.why)
    return here


def over_pulled_copy(
    question: ImageQuestion, copy: Pin, running: Sequence[RunningImage], why: str
) -> Pin:
    """The image to deploy if *copy* was pulled earlier, and its registry does not confirm it now
    because of *why*. It may be older than an image that was sent to the nodes."""
    image = question.image
    same = any(copy.is_same(one.digest) for one in running)
    own = next((one for one in running if one.suits(question)), None)
    if not same and own is None:
        _warn_of_copy(image, copy, why)
        return copy
    remedy = "; `--from-here` uses the image of this machine" if copy.source and not same else ""
    note(not_updated(image, ImageAnswer("", "", why)) + remedy)
    kept = copy if same or own is None else Pin(own.digest, own.platform)
    return replace(kept, is_unconfirmed=True)


def _warn_of_copy(image: str, copy: Pin, why: str) -> None:
    note(
        f"warning: {image}: using {short(copy.digest)} of "
        f"{'this machine' if copy.source else 'the nodes'}, which may be outdated, because its "
        f"registry does not answer ({why})"
    )


def of_cluster(
    question: ImageQuestion, answer: ImageAnswer, running: Sequence[RunningImage]
) -> Pin:
    """The image that the servers name, unless Orb has copied it over the name of one that runs:
    all environments share the names on a node."""
    same = [one.digest for one in running if _digest(one.digest) == answer.pin]
    if question.pull_policy == "never" and same and answer.pin not in same:
        return Pin(same[0])  # a node gives the ID if the registry does not confirm the image
    is_foreign = answer.received and all(one.digest != answer.pin for one in running)
    if is_foreign and (own := next((one for one in running if one.suits(question)), None)):
        return Pin(own.digest, own.platform, is_shadowed=True)
    # A build that one service runs may be older than what others have from its registry.
    is_kept = is_identity(answer.pin) and answer.pin in same and question.pull_policy != "never"
    return Pin(answer.pin, answer.platform, is_kept=is_kept)


def kept_build(
    question: ImageQuestion, answer: ImageAnswer, running: Sequence[RunningImage]
) -> Pin | None:
    """The build that runs, if the servers name an image of its registry instead: after a prune no
    node has the name, and one without a task may have an older build under it."""
    if "@" not in answer.pin or question.pull_policy in {"always", "never"}:
        return None
    if (own := next((one for one in running if one.suits(question)), None)) is None:
        return None
    note(not_updated(question.image, answer) if answer.why else _keeps_build(question.image))
    return Pin(own.digest, own.platform, is_shadowed=True)


def _keeps_build(image: str) -> str:
    return (
        f"{image}: keeping the build that runs, but its registry has an image of that "
        f"name; `docker pull {image}` before `apply` deploys that"
    )


def note_other_build(
    image: str, pin: Pin, answer: ImageAnswer, running: Sequence[RunningImage], *, is_own: bool
) -> None:
    """Say which image is deployed if the name on the nodes means another one than runs. *is_own*:
    the manifest builds it."""
    if pin.is_shadowed:
        build = "use `apply --build`, or " if is_own else ""
        note(
            f"{image}: keeping the image that runs; the nodes have {short(answer.pin)} under this "
            f"name, from another app, environment or release. To deploy another image, {build}"
            "apply from a machine that has it"
        )
    elif is_identity(pin.digest) and running and all(one.digest != pin.digest for one in running):
        note(
            f"warning: {image}: {short(pin.digest)} of the nodes replaces the image that runs; "
            "all environments share this name, so it may be the build of another one"
        )
    elif is_identity(pin.digest) and is_own and not running:
        note(
            f"warning: {image}: using {short(pin.digest)} of the nodes, which may be the build of "
            "another environment; `apply --build` builds it for this one"
        )


def may_be_replaced(question: ImageQuestion, copy: Pin, running: Sequence[str]) -> bool:
    """Whether a registry must confirm the image that the nodes have under a name."""
    if question.pull_policy in {"always", "never"}:
        return False
    is_tagged = is_identity(copy.digest) and names_host(question.image)
    return is_tagged or bool(_replaced(copy, running))


def over_copy_of_nodes(
    question: ImageQuestion, copy: Pin, running: Sequence[str], answer: ImageAnswer, *, is_own: bool
) -> Pin:
    """The image to deploy if the nodes have *copy*, given the *answer* of its registry. *is_own*:
    the manifest builds it."""
    image, replaced = question.image, _replaced(copy, running)
    if not answer.pin:
        if not replaced:
            return copy
        note(not_updated(image, answer))
        return Pin(replaced, is_unconfirmed=True)
    if is_identity(copy.digest) and not replaced:
        if is_own and copy.digest in running:
            note(_keeps_build(image))
            return copy
        note(f"{image}: using the image of its registry, not that of the nodes")
    return Pin(answer.pin)


def _replaced(copy: Pin, running: Sequence[str]) -> str:
    """A running image of a registry that *copy* would replace; empty if there is none, or if *copy*
    is an ID that was deployed on purpose. The ID of the same image would replace its tasks too."""
    is_id = is_identity(copy.digest)
    if is_id and copy.digest in running:
        return ""
    pulled = (one for one in reversed(running) if "@" in one)
    return next((one for one in pulled if is_id or not copy.is_same(one)), "")


def not_updated(image: str, answer: ImageAnswer) -> str:
    """The message that the running image stays."""
    return f"{image} is not updated because its registry does not answer ({answer.why})"


def _as_it_runs(here: Pin, running: str) -> Pin:
    """The running pin. An ID stays one: the nodes may reach no registry."""
    if here.source is not None and running == here.source.identity:
        return Pin(running, here.source.platform, here.source)
    return Pin(running)


def _digest(pin: str) -> str:
    return digest_in(pin) or pin
