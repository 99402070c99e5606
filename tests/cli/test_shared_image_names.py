"""Environments share the names of images on the nodes: `apply` does not swap their builds."""

from pathlib import Path

import pytest

from orb.v1 import control_pb2 as pb
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster
from tests.cli.test_image_choice import IMAGE, NEWER, OLDER, add_service, services_run
from tests.cli.test_images import engine, pinned, rolled_out, write

__all__ = ["engine", "rolled_out"]

pytestmark = pytest.mark.usefixtures("engine")

OURS, SECOND, THEIRS = (f"sha256:{digit * 64}" for digit in "123")
AMD, ARM = "linux/amd64", "linux/arm64"
KEEPS = (
    f"{IMAGE}: keeping the image that runs; the nodes have sha256:333333333333 under this name, "
    "from another app, environment or release. To deploy another image, apply from a machine that "
    "has it"
)
KEEPS_BUILD = KEEPS.replace("apply from", "use `apply --build`, or apply from")
KEEPS_OVER_REGISTRY = (
    f"{IMAGE}: keeping the build that runs, but its registry has an image of that name; "
    f"`docker pull {IMAGE}` before `apply` deploys that"
)
REPLACES = (
    f"warning: {IMAGE}: sha256:333333333333 of the nodes replaces the image that runs; all "
    "environments share this name, so it may be the build of another one"
)


def builds_run(cluster: FakeCluster, running: dict[str, str], *, received: bool = True) -> None:
    """The app runs these builds, the nodes have THEIRS under the name, and no registry answers."""
    services_run(cluster, running)
    for service in cluster.description.spec.services:
        service.task.placement.platform = AMD
    cluster.images[IMAGE] = pb.ImageAnswer(pin=THEIRS, platform=ARM, received=received)
    cluster.registries[IMAGE] = pb.ImageAnswer(why="timeout")


@pytest.mark.parametrize(
    "case",
    [
        (OURS, True, "", (OURS, AMD), [KEEPS]),
        (OURS, True, "build: .", (OURS, AMD), [KEEPS_BUILD]),
        (OURS, True, "pull_policy: never", (OURS, AMD), [KEEPS]),
        (OURS, True, f"platform: {ARM}", (THEIRS, ARM), [REPLACES]),
        (OURS, False, "", (THEIRS, ARM), [REPLACES]),
        (THEIRS, True, "", (THEIRS, ARM), []),
        ("", True, "", (THEIRS, ARM), []),
    ],
)
def test_only_an_image_that_a_person_put_on_the_nodes_replaces_the_build_that_runs(
    orbctl: Orbctl,
    cluster: FakeCluster,
    home: Path,
    case: tuple[str, bool, str, tuple[str, str], list[str]],
) -> None:
    running, received, line, deployed, notes = case
    builds_run(cluster, {"web": running}, received=received)
    write(home, f"image: {IMAGE}", line)
    result = orbctl("apply")
    assert (pinned(cluster), result.stderr.splitlines()) == (deployed, notes)


def test_each_service_keeps_its_build_and_a_new_one_gets_that_of_its_app(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    builds_run(cluster, {"web": OURS, "worker": SECOND})
    write(home, f"image: {IMAGE}")
    for name in ("worker", "added"):
        add_service(home, f"{name}: {{image: '{IMAGE}'}}")
    orbctl("apply", "-d")
    [request] = cluster.asked("Apply")
    deployed = {one.name: one.task.container.image_digest for one in request.spec.services}
    assert deployed == {"web": OURS, "worker": SECOND, "added": OURS}


def test_the_registry_still_decides_about_an_image_without_a_build(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    builds_run(cluster, {"web": OURS})
    cluster.registries[IMAGE] = pb.ImageAnswer(pin=NEWER)
    write(home, f"image: {IMAGE}")
    result = orbctl("apply")
    note = f"{IMAGE}: using the image of its registry, not that of the nodes\n"
    assert (pinned(cluster), result.stderr) == ((NEWER, ""), note)


@pytest.mark.parametrize(
    "case",
    [
        (OURS, "build: .", "", (OURS, AMD), [KEEPS_OVER_REGISTRY]),
        (OURS, "build: .", "pull_policy: always", (NEWER, ""), []),
        (OURS, "build: .", f"platform: {ARM}", (NEWER, ARM), []),
        (OURS, "", "", (NEWER, ""), []),
        (OLDER, "build: .", "", (NEWER, ""), []),
    ],
)
def test_the_registry_does_not_replace_a_build_whose_name_the_nodes_have_lost(
    orbctl: Orbctl,
    cluster: FakeCluster,
    home: Path,
    case: tuple[str, str, str, tuple[str, str], list[str]],
) -> None:
    running, build, line, deployed, notes = case
    builds_run(cluster, {"web": running})
    cluster.images[IMAGE] = cluster.registries[IMAGE] = pb.ImageAnswer(pin=NEWER)
    write(home, f"image: {IMAGE}", build, line)
    result = orbctl("apply")
    assert (pinned(cluster), result.stderr.splitlines()) == (deployed, notes)


@pytest.mark.parametrize("registry", [pb.ImageAnswer(pin=NEWER), pb.ImageAnswer(why="timeout")])
@pytest.mark.parametrize(("policy", "web"), [("missing", NEWER), ("never", OURS)])
def test_the_build_of_one_service_does_not_replace_the_pushed_image_of_another(
    orbctl: Orbctl,
    cluster: FakeCluster,
    home: Path,
    registry: pb.ImageAnswer,
    policy: str,
    web: str,
) -> None:
    builds_run(cluster, {"web": NEWER, "worker": OURS})
    cluster.images[IMAGE] = pb.ImageAnswer(pin=OURS, platform=AMD, received=True)
    cluster.registries[IMAGE] = registry
    write(home, f"image: {IMAGE}", "build: .", f"pull_policy: {policy}")
    add_service(home, f"worker: {{image: '{IMAGE}', pull_policy: {policy}}}")
    orbctl("apply", "-d")
    [request] = cluster.asked("Apply")
    deployed = {one.name: one.task.container.image_digest for one in request.spec.services}
    assert deployed == {"web": web, "worker": OURS}
