"""`orbctl apply` chooses between the image of this machine and that of its registry."""

from pathlib import Path

import pytest

from orb.environment_views import FileView
from orb.images import login_name
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster
from tests.cli.fake_engine import FakeEngine
from tests.cli.test_images import ARCHIVE, engine, pinned, program, rolled_out, runs, write
from tests.factories import a_service_spec, an_app_spec

__all__ = ["engine", "rolled_out"]

IMAGE = "reg.example/app:latest"
OLDER, NEWER = (f"reg.example/app@sha256:{digit * 64}" for digit in "ab")


def services_run(cluster: FakeCluster, running: dict[str, str]) -> None:
    cluster.description = pb.DescribeReply(
        kind="app", spec=to_message(an_app_spec(), types_pb2.AppSpec)
    )
    del cluster.description.spec.services[:]
    for name, pin in running.items():
        service = cluster.description.spec.services.add()
        service.CopyFrom(to_message(a_service_spec(name=name), types_pb2.ServiceSpec))
        service.task.container.image, service.task.container.image_digest = IMAGE, pin


def add_service(home: Path, line: str) -> None:
    with (home / "project" / "compose.yaml").open("a") as file:
        file.write(f"  {line}\n")


@pytest.mark.parametrize("answer", [OLDER, ""])
def test_from_here_replaces_a_running_image_of_the_registry(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path, answer: str
) -> None:
    identity = engine.add(IMAGE, ARCHIVE)
    runs(cluster, IMAGE, OLDER)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=answer)
    write(home, f"image: {IMAGE}")
    assert orbctl("apply", "--from-here").exit_code == 0
    assert pinned(cluster) == (identity, "linux/amd64")


@pytest.mark.parametrize("answer", [NEWER, ""])
def test_an_earlier_build_of_this_machine_does_not_replace_what_others_have_pushed(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path, answer: str
) -> None:
    engine.add(IMAGE, ARCHIVE, OLDER)
    engine.registry.add(OLDER)
    runs(cluster, IMAGE, NEWER)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=answer)
    write(home, f"image: {IMAGE}", "build: .")
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster) == (NEWER, "")


def test_what_was_just_pushed_replaces_what_runs_though_no_node_reaches_the_registry(
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    program(home, monkeypatch)
    engine.add(IMAGE, ARCHIVE, NEWER)
    runs(cluster, IMAGE, OLDER)
    write(home, f"image: {IMAGE}", "build: .")
    assert orbctl("apply", "--build", "--push").exit_code == 0
    assert pinned(cluster) == (NEWER, "")


@pytest.mark.parametrize(
    "builder",
    [
        "{image: reg.example/app, build: .}",
        f"{{image: '{IMAGE}', build: .}}",
        "{image: other, build: {context: ., tags: [reg.example/app]}}",
    ],
)
def test_a_built_image_stays_under_each_of_its_names(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path, builder: str
) -> None:
    identity = engine.add(IMAGE, ARCHIVE)
    runs(cluster, IMAGE, identity)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=OLDER)
    write(home, f"image: {IMAGE}")
    add_service(home, f"builder: {builder}")
    assert orbctl("apply", "-d", "web").exit_code == 0
    assert pinned(cluster) == (identity, "linux/amd64")


@pytest.mark.parametrize(
    ("base", "words"),
    [
        ("{build: .}", ()),
        ("{build: .}", ("web",)),
        ("{build: ., image: shop-base:latest}", ("web",)),
    ],
)
def test_only_images_that_were_asked_for_and_have_a_name_are_pushed(
    orbctl: Orbctl,
    engine: FakeEngine,
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
    base: str,
    words: tuple[str, ...],
) -> None:
    notes = program(home, monkeypatch)
    engine.add(IMAGE, ARCHIVE, NEWER)
    engine.add("shop-base:latest", ARCHIVE)
    write(home, f"image: {IMAGE}", "build: {additional_contexts: {base: 'service:base'}}")
    add_service(home, f"base: {base}")
    assert orbctl("apply", "-d", "--build", "--push", *words).exit_code == 0
    assert notes.read_text().splitlines()[2:] == [f" --host {engine.host} push {IMAGE}"]


USES_REGISTRY = (
    f"{IMAGE}: using the image of its registry; `--from-here` uses the image of this machine"
)
KEEPS = (
    f"{IMAGE}: keeping the image of this machine, but its registry has another one; "
    f"`docker pull {IMAGE}` before `apply` deploys that"
)
NOT_UPDATED = f"{IMAGE} is not updated because its registry does not answer (timeout)"
OUTDATED = (
    f"warning: {IMAGE}: using sha256:aaaaaaaaaaaa of {{}}, which may be outdated, because its "
    "registry does not answer (timeout)"
)
IDENTITY = f"sha256:{1:064x}"
"""The ID of the first image of an engine."""


def notes_in(stderr: str) -> list[str]:
    return [line for line in stderr.splitlines() if "registry" in line]


@pytest.mark.parametrize(
    "case",
    [
        (NEWER, NEWER, "missing", NEWER, [USES_REGISTRY]),
        ("", NEWER, "missing", NEWER, [USES_REGISTRY]),
        (OLDER, NEWER, "missing", OLDER, [KEEPS]),
        (IDENTITY, NEWER, "missing", IDENTITY, [KEEPS]),
        (OLDER, NEWER, "always", NEWER, [USES_REGISTRY]),
        (NEWER, NEWER, "never", OLDER, []),
        (OLDER, OLDER, "missing", OLDER, []),
        ("", "", "missing", OLDER, [OUTDATED.format("this machine")]),
    ],
)
def test_apply_says_when_a_pushed_build_of_this_machine_and_its_registry_differ(
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    case: tuple[str, str, str, str, list[str]],
) -> None:
    running, answer, policy, deployed, notes = case
    engine.add(IMAGE, ARCHIVE, OLDER)
    engine.registry.add(OLDER)
    runs(cluster, IMAGE, running)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=answer, why="" if answer else "timeout")
    write(home, f"image: {IMAGE}", "build: .", f"pull_policy: {policy}")
    result = orbctl("apply")
    assert (result.exit_code, pinned(cluster)[0], notes_in(result.stderr)) == (0, deployed, notes)


def test_with_never_the_registry_does_not_replace_the_image_of_this_machine(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    identity = engine.add(IMAGE, ARCHIVE)
    runs(cluster, IMAGE, OLDER)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=NEWER)
    write(home, f"image: {IMAGE}", "pull_policy: never")
    assert orbctl("apply").exit_code == 0
    assert (pinned(cluster), cluster.asked("FindImages")) == ((identity, "linux/amd64"), [])


@pytest.mark.parametrize("running", [(OLDER, ""), (IDENTITY, "linux/amd64")])
def test_the_same_image_stays_as_it_runs_while_its_registry_does_not_answer(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path, running: tuple[str, str]
) -> None:
    engine.add(IMAGE, ARCHIVE, OLDER)
    runs(cluster, IMAGE, running[0])
    cluster.images[IMAGE] = pb.ImageAnswer(why="timeout")
    write(home, f"image: {IMAGE}")
    result = orbctl("apply")
    assert (pinned(cluster), notes_in(result.stderr)) == (running, [NOT_UPDATED])


SENT = f"sha256:{'c' * 64}"


@pytest.fixture(params=["this machine", "the nodes"])
def holder(request, cluster: FakeCluster, engine: FakeEngine, home: Path) -> str:
    """Who has pulled OLDER before its registry stopped answering."""
    is_here = request.param == "this machine"
    if is_here:
        engine.add(IMAGE, ARCHIVE, OLDER)
    cluster.images[IMAGE] = pb.ImageAnswer(pin="" if is_here else OLDER, why="timeout")
    write(home, f"image: {IMAGE}")
    return request.param


def test_a_pulled_copy_does_not_replace_a_sent_image_while_the_registry_does_not_answer(
    orbctl: Orbctl, cluster: FakeCluster, holder: str
) -> None:
    runs(cluster, IMAGE, SENT)
    cluster.description.spec.services[0].task.placement.platform = "linux/arm64"
    result = orbctl("apply")
    remedy = "; `--from-here` uses the image of this machine" if holder == "this machine" else ""
    assert pinned(cluster) == (SENT, "linux/arm64")
    assert notes_in(result.stderr) == [NOT_UPDATED + remedy]


@pytest.mark.usefixtures("holder")
@pytest.mark.parametrize("pins", [(SENT, OLDER), (OLDER, SENT), (SENT, NEWER), (NEWER, SENT)])
def test_a_sent_image_stays_beside_a_pulled_one_of_the_same_name(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, pins: tuple[str, str]
) -> None:
    services_run(cluster, dict(zip(("web", "worker"), pins, strict=True)))
    add_service(home, f"worker: {{image: '{IMAGE}'}}")
    result = orbctl("apply", "-d")
    [request] = cluster.asked("Apply")
    assert tuple(one.task.container.image_digest for one in request.spec.services) == pins
    assert [line.partition(";")[0] for line in notes_in(result.stderr)] == [NOT_UPDATED]


def test_an_image_of_the_containerd_store_may_be_an_earlier_pull(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    engine.add(IMAGE, ARCHIVE, f"reg.example/app@{IDENTITY}")
    runs(cluster, IMAGE, SENT)
    cluster.images[IMAGE] = pb.ImageAnswer(why="timeout")
    write(home, f"image: {IMAGE}")
    warning = OUTDATED.format("this machine").replace("a" * 12, "0" * 12)
    assert notes_in(orbctl("apply").stderr) == [warning]


def test_a_pulled_copy_that_no_registry_confirms_is_deployed_with_a_warning(
    orbctl: Orbctl, cluster: FakeCluster, holder: str
) -> None:
    result = orbctl("apply")
    assert (pinned(cluster), notes_in(result.stderr)) == ((OLDER, ""), [OUTDATED.format(holder)])


@pytest.mark.parametrize("case", [("", NEWER, [NOT_UPDATED]), (OLDER, OLDER, [])])
@pytest.mark.usefixtures("engine")
def test_a_copy_of_the_nodes_does_not_replace_what_runs_unless_the_registry_agrees(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, case: tuple[str, str, list[str]]
) -> None:
    answer, deployed, notes = case
    runs(cluster, IMAGE, NEWER)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=OLDER)
    cluster.registries[IMAGE] = pb.ImageAnswer(pin=answer, why="timeout")
    write(home, f"image: {IMAGE}")
    result = orbctl("apply")
    assert (pinned(cluster), notes_in(result.stderr)) == ((deployed, ""), notes)


@pytest.mark.parametrize("lines", [(), ("build: .",)])
def test_with_never_an_image_that_was_sent_from_here_keeps_its_id(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path, lines: tuple[str, ...]
) -> None:
    engine.add(IMAGE, ARCHIVE, OLDER)
    engine.registry.add(OLDER)
    runs(cluster, IMAGE, IDENTITY)
    write(home, f"image: {IMAGE}", "pull_policy: never", *lines)
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster) == (IDENTITY, "linux/amd64")


@pytest.mark.parametrize("copy", [OLDER, NEWER])
@pytest.mark.parametrize("is_here", [False, True])
def test_each_service_keeps_its_own_image_while_the_registry_does_not_answer(
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    copy: str,
    *,
    is_here: bool,
) -> None:
    running = {"web": NEWER, "worker": OLDER}
    services_run(cluster, running)
    if is_here:
        engine.add(IMAGE, ARCHIVE, copy)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=copy)
    cluster.registries[IMAGE] = pb.ImageAnswer(why="timeout")
    write(home, f"image: {IMAGE}")
    add_service(home, f"worker: {{image: '{IMAGE}'}}")
    result = orbctl("apply", "-d")
    [request] = cluster.asked("Apply")
    deployed = {one.name: one.task.container.image_digest for one in request.spec.services}
    notes = [line.partition(";")[0] for line in notes_in(result.stderr)]
    assert (deployed, notes) == (running, [NOT_UPDATED])


@pytest.mark.parametrize(("answer", "expected"), [(NEWER, NEWER), ("", NEWER), (OLDER, OLDER)])
def test_a_shared_build_replaces_the_image_of_one_service_only_if_its_registry_agrees(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path, answer: str, expected: str
) -> None:
    services_run(cluster, {"web": NEWER, "worker": OLDER})
    engine.add(IMAGE, ARCHIVE, OLDER)
    engine.registry.add(OLDER)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=answer, why="timeout")
    write(home, f"image: {IMAGE}", "build: .")
    add_service(home, f"worker: {{image: '{IMAGE}'}}")
    orbctl("apply", "-d")
    [request] = cluster.asked("Apply")
    deployed = {one.name: one.task.container.image_digest for one in request.spec.services}
    assert deployed == {"web": expected, "worker": OLDER}


USES_REGISTRY_NOT_NODES = f"{IMAGE}: using the image of its registry, not that of the nodes"
KEEPS_BUILD = (
    f"{IMAGE}: keeping the build that runs, but its registry has an image of that name; "
    f"`docker pull {IMAGE}` before `apply` deploys that"
)


@pytest.mark.parametrize(
    "case",
    [
        (NEWER, NEWER, "", NEWER, []),
        (OLDER, NEWER, "", NEWER, []),
        (NEWER, "", "", NEWER, [NOT_UPDATED]),
        (NEWER, NEWER, "build: .", NEWER, []),
        (NEWER, NEWER, "pull_policy: never", IDENTITY, []),
        ("", NEWER, "", NEWER, [USES_REGISTRY_NOT_NODES]),
        ("", "", "", IDENTITY, []),
        (IDENTITY, NEWER, "", NEWER, [USES_REGISTRY_NOT_NODES]),
        (IDENTITY, NEWER, "build: .", IDENTITY, [KEEPS_BUILD]),
        (IDENTITY, "", "build: .", IDENTITY, []),
    ],
)
@pytest.mark.usefixtures("engine")
def test_an_image_that_was_tagged_on_a_node_does_not_hide_that_of_the_registry(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, case: tuple[str, str, str, str, list[str]]
) -> None:
    running, answer, line, deployed, notes = case
    runs(cluster, IMAGE, running)
    cluster.images[IMAGE] = pb.ImageAnswer(pin=IDENTITY, platform="linux/amd64")
    cluster.registries[IMAGE] = pb.ImageAnswer(pin=answer, why="timeout")
    write(home, f"image: {IMAGE}", line)
    result = orbctl("apply")
    platform = "linux/amd64" if deployed == IDENTITY else ""
    assert (pinned(cluster), notes_in(result.stderr)) == ((deployed, platform), notes)


@pytest.mark.parametrize("is_pulled", [False, True])
@pytest.mark.usefixtures("engine")
def test_a_name_without_a_host_means_the_image_of_the_nodes_unless_a_pulled_one_runs(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, *, is_pulled: bool
) -> None:
    pulled = f"app@sha256:{'a' * 64}"
    runs(cluster, "app:1", pulled if is_pulled else "")
    cluster.images["app:1"] = pb.ImageAnswer(pin=IDENTITY)
    cluster.registries["app:1"] = pb.ImageAnswer(pin=pulled)
    write(home, "image: app:1")
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster)[0] == (pulled if is_pulled else IDENTITY)


def log_in(cluster: FakeCluster, host: str) -> None:
    cluster.secrets = [
        FileView(environment="default", app="", name=login_name(host), digest="", size_bytes=1)
    ]


@pytest.mark.parametrize(
    "case",
    [
        ("reg.example", OLDER, NEWER, [USES_REGISTRY]),
        ("reg.example", "", IDENTITY, []),
        ("other.example", OLDER, IDENTITY, []),
    ],
)
def test_a_private_registry_is_asked_with_the_login_whether_it_has_a_build(
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    case: tuple[str, str, str, list[str]],
) -> None:
    host, pushed, deployed, notes = case
    log_in(cluster, host)
    engine.add(IMAGE, ARCHIVE, OLDER)
    cluster.registries = {OLDER: pb.ImageAnswer(pin=pushed), IMAGE: pb.ImageAnswer(pin=NEWER)}
    write(home, f"image: {IMAGE}", "build: .")
    result = orbctl("apply")
    assert (pinned(cluster)[0], notes_in(result.stderr)) == (deployed, notes)


def test_a_private_image_whose_id_is_its_digest_is_updated_by_its_registry(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    older, newer = f"team/app@{IDENTITY}", f"team/app@sha256:{'b' * 64}"
    log_in(cluster, "docker.io")
    engine.add("team/app:1", ARCHIVE, older)
    runs(cluster, "team/app:1", IDENTITY)
    cluster.registries = {older: pb.ImageAnswer(pin=older), "team/app:1": pb.ImageAnswer(pin=newer)}
    write(home, "image: team/app:1")
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster) == (newer, "")


@pytest.mark.parametrize("name", ["reg.example/app", "postgres"])
@pytest.mark.parametrize(
    "case",
    [
        ("''", "", "a"),
        ("''", "a", "a"),
        ("''", "b", "b"),
        ("missing", "b", "a"),
        ("never", "", "a"),
    ],
)
@pytest.mark.usefixtures("engine")
def test_an_image_of_a_registry_does_not_become_an_id_because_a_node_cannot_confirm_its_origin(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, name: str, case: tuple[str, str, str]
) -> None:
    policy, answer, deployed = case
    image, pins = f"{name}:1", {digit: f"{name}@sha256:{digit * 64}" for digit in "ab"}
    runs(cluster, image, pins["a"])
    cluster.images[image] = pb.ImageAnswer(pin=f"sha256:{'a' * 64}", platform="linux/amd64")
    cluster.registries[image] = pb.ImageAnswer(pin=pins.get(answer, ""), why="timeout")
    write(home, f"image: {image}", f"pull_policy: {policy}")
    assert (orbctl("apply").exit_code, pinned(cluster)) == (0, (pins[deployed], ""))
