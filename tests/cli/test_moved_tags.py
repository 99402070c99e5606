"""A registry gives the tag that a service runs to another image."""

import pytest

from orb.v1 import control_pb2 as pb
from tests.cli.test_image_choice import IMAGE, NEWER, OLDER, add_service, services_run
from tests.cli.test_images import ARCHIVE, engine, pinned, rolled_out, runs, write

__all__ = ["engine", "rolled_out"]

KEEPS = (
    f"{IMAGE}: keeping the image that runs, because of `pull_policy: missing`. Its registry has "
    f"another one; `docker pull {IMAGE}` before `apply` deploys that\n"
)
WARNS = f"warning: {IMAGE} has moved to another image in its registry, which starts on the data of "


@pytest.mark.parametrize("policy", ["missing", "if_not_present"])
@pytest.mark.parametrize(("pulled", "expected"), [("", OLDER), (OLDER, OLDER), (NEWER, NEWER)])
def test_with_missing_only_a_pull_on_this_machine_updates_it(
    orbctl, cluster, engine, home, *, policy, pulled, expected
):
    if pulled:
        engine.add(IMAGE, ARCHIVE, pulled)
    runs(cluster, IMAGE, OLDER)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=NEWER)
    write(home, f"image: {IMAGE}", f"pull_policy: {policy}")
    said = orbctl("apply").stderr
    assert (pinned(cluster), KEEPS in said) == ((expected, ""), expected == OLDER)


@pytest.mark.parametrize(
    ("running", "more", "expected"),
    [
        ({}, (), NEWER),
        ({"former-name": OLDER}, (), OLDER),
        ({"other": OLDER, "web": NEWER}, (), NEWER),
        ({"other": OLDER, "third": NEWER}, (), NEWER),
        ({"web": OLDER}, ("platform: linux/amd64",), NEWER),
    ],
)
@pytest.mark.usefixtures("engine")
def test_with_missing_the_registry_decides_if_the_app_has_no_such_image(
    orbctl, cluster, home, running, more, expected
):
    services_run(cluster, running)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=NEWER)
    write(home, f"image: {IMAGE}", "pull_policy: missing", *more)
    assert (orbctl("apply").exit_code, pinned(cluster)[0]) == (0, expected)


@pytest.mark.parametrize(
    ("lines", "pulled", "is_warned"),
    [
        (["volumes: ['/srv/wiki:/data']"], "", True),
        (["volumes: ['/data']"], OLDER, True),
        (["volumes: ['/data']"], NEWER, False),
        (["volumes: ['/data']", "pull_policy: always"], "", False),
        (["volumes: ['/srv/wiki:/data:ro']"], "", False),
    ],
)
def test_an_update_that_nobody_has_asked_for_warns_of_data(
    orbctl, cluster, engine, home, *, lines, pulled, is_warned
):
    if pulled:
        engine.add(IMAGE, ARCHIVE, pulled)
    runs(cluster, IMAGE, OLDER)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=NEWER)
    write(home, f"image: {IMAGE}", *lines)
    said = orbctl("apply").stderr
    assert (pinned(cluster), WARNS in said) == ((NEWER, ""), is_warned)


@pytest.mark.parametrize(("other", "expected"), [("always", NEWER), ("''", OLDER)])
@pytest.mark.usefixtures("engine")
def test_services_with_one_image_stay_on_one_version(orbctl, cluster, home, other, expected):
    services_run(cluster, {"web": OLDER, "worker": OLDER})
    cluster.images[IMAGE] = pb.ImageAnswer(pin=NEWER)
    write(home, f"image: {IMAGE}", "pull_policy: missing")
    add_service(home, f"worker: {{image: '{IMAGE}', pull_policy: {other}}}")
    orbctl("apply", "-d")
    (asked,) = cluster.asked("Apply")
    assert [one.task.container.image_digest for one in asked.spec.services] == [expected] * 2


@pytest.mark.usefixtures("engine")
def test_a_new_service_gets_the_newest_image_that_the_app_runs(orbctl, cluster, home):
    services_run(cluster, {"web": NEWER, "worker": OLDER})
    cluster.images[IMAGE] = pb.ImageAnswer(pin=NEWER)
    write(home, f"image: {IMAGE}", "pull_policy: missing")
    for name in ("worker", "xtra"):
        add_service(home, f"{name}: {{image: '{IMAGE}', pull_policy: missing}}")
    orbctl("apply", "-d")
    (asked,) = cluster.asked("Apply")
    pins = [one.task.container.image_digest for one in asked.spec.services]
    assert pins == [NEWER, OLDER, NEWER]


@pytest.mark.usefixtures("engine")
def test_a_new_service_with_data_is_warned_if_the_app_runs_several_images(orbctl, cluster, home):
    services_run(cluster, {"former-name": OLDER, "worker": NEWER})
    cluster.images[IMAGE] = pb.ImageAnswer(pin=NEWER)
    write(home, f"image: {IMAGE}", "pull_policy: missing", "volumes: [/data]")
    add_service(home, f"worker: {{image: '{IMAGE}', pull_policy: missing}}")
    assert f"warning: web gets the newest {IMAGE}, because" in orbctl("apply", "-d").stderr
    (asked,) = cluster.asked("Apply")
    assert [one.task.container.image_digest for one in asked.spec.services] == [NEWER, NEWER]


@pytest.mark.usefixtures("engine")
def test_with_missing_a_pushed_build_is_deployed_from_a_machine_without_it(orbctl, cluster, home):
    runs(cluster, IMAGE, OLDER)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=NEWER)
    write(home, f"image: {IMAGE}", "build: .", "pull_policy: missing")
    assert (orbctl("apply").exit_code, pinned(cluster)) == (0, (NEWER, ""))


def test_no_tag_has_moved_while_the_registry_does_not_answer(orbctl, cluster, engine, home):
    engine.add(IMAGE, ARCHIVE, NEWER)
    services_run(cluster, {"web": OLDER, "other": NEWER})
    cluster.images[IMAGE] = pb.ImageAnswer(why="timeout")
    write(home, f"image: {IMAGE}", "volumes: ['/data']")
    add_service(home, f"other: {{image: '{IMAGE}', volumes: ['/data']}}")
    done = orbctl("apply")
    assert (done.exit_code, WARNS in done.stderr) == (0, False)
