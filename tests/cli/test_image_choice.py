"""`orbctl apply` chooses between the image of this machine and that of its registry."""

from pathlib import Path

import pytest

from orb.v1 import control_pb2 as pb
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster
from tests.cli.fake_engine import FakeEngine
from tests.cli.test_images import ARCHIVE, engine, pinned, program, rolled_out, runs, write

__all__ = ["engine", "rolled_out"]

IMAGE = "reg.example/app:latest"
OLDER, NEWER = (f"reg.example/app@sha256:{digit * 64}" for digit in "ab")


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
