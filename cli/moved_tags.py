"""Decides what a service gets if its registry has another image under the tag that it runs."""

from collections.abc import Callable, Mapping, Sequence

from cli.image_choice import Pin, RunningImage, normal_name
from cli.queries import ImageQuestion
from cli.screen import note
from orb.data_folders import written_folders
from orb.spec import AppSpec, MountKind, ServiceSpec


def with_moved_tag(
    question: ImageQuestion,
    pin: Pin,
    services: Sequence[ServiceSpec],
    app: AppSpec,
    running: Mapping[str, RunningImage],
    is_wanted: Callable[[ImageQuestion, Pin], bool],
) -> Pin:
    """The image for these *services* of the *app*, if their registry has *pin*. *is_wanted* tells
    whether the user has built or pulled it. Otherwise Compose would keep the running image, and so
    does Orb for `pull_policy: missing`. Without that, it warns if the services have data."""
    name, own = normal_name(question.image), {one.name for one in services}
    same = {key: one for key, one in running.items() if _is_pulled_as(one, name, question.platform)}
    # A new service may be a renamed one. If the others differ, a guess could be a downgrade.
    known = {one.digest for one in running.values() if one.name == name}
    of_new = min(known) if same and len(known) == 1 else pin.digest
    if len(known) > 1 and _is_kept(app, name):
        _warn_of_new(question.image, [one for one in services if one.name not in running])
    pins = {key: same[key].digest if key in same else of_new for key in own}
    older = sorted(key for key, digest in pins.items() if not pin.is_same(digest))
    if "@" not in pin.digest or pin.is_unconfirmed or not older:
        return pin
    if _is_kept(app, name) and question.pull_policy != "never" and not is_wanted(question, pin):
        option = f"--platform {question.platform} " if question.platform else ""
        note(
            f"{question.image}: keeping the image that runs, because of `pull_policy: missing`. "
            f"Its registry has another one; `docker pull {option}{question.image}` before `apply` "
            "deploys that"
        )
        return Pin(of_new, is_kept=True)
    at_risk = [one.name for one in services if one.name in older and _writes_data(one)]
    if at_risk and question.pull_policy in {"", "missing"} and not is_wanted(question, pin):
        note(
            f"warning: {question.image} has moved to another image in its registry, which starts "
            f"on the data of {', '.join(at_risk)}; a rollback does not undo a migration\n"
            "  → name an exact version, or write `pull_policy: missing` to keep the image that runs"
        )
    return pin


def _warn_of_new(image: str, services: Sequence[ServiceSpec]) -> None:
    for one in filter(_writes_data, services):
        note(
            f"warning: {one.name} gets the newest {image}, because the app runs several images of "
            "that name: if it takes over data, name an exact version"
        )


def _is_kept(app: AppSpec, name: str) -> bool:
    """All services with one image stay on one version, so `always` of one counts for all."""
    containers = (one.task.container for one in app.services)
    policies = {one.pull_policy for one in containers if normal_name(one.image) == name}
    return "missing" in policies and "always" not in policies


def _is_pulled_as(image: RunningImage, name: str, platform: str) -> bool:
    return image.name == name and "@" in image.digest and platform in {"", image.platform}


def _writes_data(service: ServiceSpec) -> bool:
    mounts = service.task.container.mounts
    written = {one.kind for one in mounts if not one.read_only}
    return bool(written & {MountKind.VOLUME, MountKind.ANONYMOUS} or written_folders(service.task))
