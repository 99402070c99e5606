"""`orbctl apply` fixes images, builds them, and brings them where they are needed."""

import asyncio
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from cli.engine import LocalImage
from cli.image_push import send_image
from orb.images import Login
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests import virtual_time
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import (
    FakeCluster,
    Refusal,
    a_node_view,
    a_release_view,
    a_replica_view,
    a_service_view,
)
from tests.cli.fake_engine import FakeEngine, docker_program, listening
from tests.factories import a_service_spec, a_task_spec, an_app_spec

HEX = "a" * 64
ARCHIVE = b"an image" * 200_000


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeEngine]:
    with listening(FakeEngine()) as found:
        monkeypatch.setenv("DOCKER_HOST", found.host)
        yield found


@pytest.fixture(autouse=True)
def rolled_out(cluster: FakeCluster) -> None:
    cluster.nodes = [a_node_view("n1", runtime="docker")]
    cluster.releases = [a_release_view(2)]
    cluster.services = [a_service_view()]
    cluster.replicas = [a_replica_view(1)]


def write(home: Path, *lines: str) -> None:
    text = "".join(f"    {line}\n" for line in lines)
    (home / "project" / "compose.yaml").write_text(f"name: shop\nservices:\n  web:\n{text}")


def pinned(cluster: FakeCluster) -> tuple[str, str]:
    """What the one service was fixed to, and the platform that it needs."""
    [request] = cluster.asked("Apply")
    [service] = request.spec.services
    return service.task.container.image_digest, service.task.placement.platform


def test_what_is_on_this_machine_alone_is_brought_to_the_nodes(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    identity = engine.add("app:v1", ARCHIVE)
    write(home, "image: app:v1")
    result = orbctl("apply")
    assert result.exit_code == 0
    assert result.stderr == "sending app:v1 to n1\napp:v1 is on n1; 1.6 MB sent\n"
    assert pinned(cluster) == (identity, "linux/amd64")
    [push] = cluster.asked("PushImage")
    assert push.start == pb.PushImageStart(
        image="app:v1",
        pin=identity,
        platform="linux/amd64",
        size_bytes=len(ARCHIVE),
        layers=["sha256:one"],
    )
    assert cluster.received == ARCHIVE


@pytest.mark.parametrize("platform", ["", "linux/arm64"])
def test_an_image_that_names_no_processor_runs_where_it_should(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path, platform: str
) -> None:
    identity = engine.add("app:v1", ARCHIVE, arch="")
    write(home, "image: app:v1", f"platform: '{platform}'")
    result = orbctl("apply")
    assert (result.exit_code, pinned(cluster)) == (0, (identity, platform))


def test_a_push_that_breaks_goes_on_where_it_broke(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    engine.add("app:v1", ARCHIVE)
    cluster.breaks = 2
    cluster.refusals.append(
        Refusal(method="PushImage", error="NotLeader", code=grpc.StatusCode.UNAVAILABLE)
    )
    write(home, "image: app:v1")
    result = orbctl("apply")
    assert result.exit_code == 0, result.stderr
    assert cluster.received == ARCHIVE
    assert len(cluster.asked("PushImage")) == 4


def test_a_push_outlasts_an_election(monkeypatch: pytest.MonkeyPatch) -> None:
    """A server names the dead leader until another one is elected."""
    dead = grpc.aio.Metadata(("orb-error", "NotLeader"), ("orb-leader", "10.0.0.1:7400"))

    async def push(_: object) -> None:
        if asyncio.get_running_loop().time() < 6:
            raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, dead, dead, "no leader")

    monkeypatch.setattr("cli.image_push._Push.run", push)
    client: Any = SimpleNamespace(channels=SimpleNamespace(follow=bool))
    image = LocalImage("sha256:1", (), "linux/amd64", 1, ())
    virtual_time.run(send_image(client, "", "app:v1", image))


def test_what_a_registry_has_too_is_pulled_from_there(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    engine.add("app:v1", ARCHIVE, f"other@sha256:{HEX}", f"app@sha256:{HEX}")
    write(home, "image: app:v1")
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster) == (f"app@sha256:{HEX}", "")
    assert cluster.asked("PushImage") == []


def runs(cluster: FakeCluster, image: str, pin: str) -> None:
    """The app has a release with that image."""
    task = a_task_spec(image=image)
    task = replace(task, container=replace(task.container, image_digest=pin))
    spec = to_message(an_app_spec(a_service_spec(task=task)), types_pb2.AppSpec)
    cluster.description = pb.DescribeReply(kind="app", spec=spec)


def test_a_tag_that_has_moved_in_its_registry_is_what_the_registry_says(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    engine.add("app:latest", ARCHIVE, f"app@sha256:{HEX}")
    cluster.images["app:latest"] = pb.ImageAnswer(pin=f"app@sha256:{'b' * 64}")
    write(home, "image: app:latest")
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster) == (f"app@sha256:{'b' * 64}", "")


def test_an_image_of_this_machine_alone_does_not_replace_that_of_the_registry_unseen(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    newest = f"app@sha256:{HEX}"
    engine.add("app:latest", ARCHIVE)
    runs(cluster, "app:latest", newest)
    cluster.images["app:latest"] = pb.ImageAnswer(pin=newest)
    write(home, "image: app:latest")
    result = orbctl("apply")
    assert result.exit_code == 0
    assert pinned(cluster) == (newest, "")
    assert (
        "using the image of its registry; `--from-here` uses the image of this machine"
        in result.stderr
    )


def test_what_runs_stays_while_its_registry_does_not_answer(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    engine.add("app:latest", ARCHIVE, f"app@sha256:{HEX}")
    runs(cluster, "app", f"app@sha256:{'b' * 64}")
    cluster.images["app:latest"] = pb.ImageAnswer(why="docker.io said to n1: timeout")
    write(home, "image: app:latest")
    result = orbctl("apply")
    assert result.exit_code == 0
    assert pinned(cluster) == (f"app@sha256:{'b' * 64}", "")
    assert "does not answer (docker.io said to n1: timeout)" in result.stderr


def test_from_here_what_a_registry_has_is_brought_too(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    identity = engine.add("app:v1", ARCHIVE, f"app@sha256:{HEX}")
    write(home, "image: app:v1")
    assert orbctl("apply", "--from-here").exit_code == 0
    assert pinned(cluster) == (identity, "linux/amd64")
    assert cluster.received == ARCHIVE


def test_a_digest_that_no_registry_has_is_not_taken_for_one(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    identity = f"sha256:{1:064x}"
    engine.add("app:v1", ARCHIVE, f"app@{identity}")
    write(home, "image: app:v1")
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster) == (identity, "linux/amd64")


@pytest.mark.parametrize("policy", ["always", "daily", "every_12h"])
def test_with_always_the_registry_is_asked_and_not_this_machine(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path, policy: str
) -> None:
    engine.add("app:v1", ARCHIVE)
    cluster.images["app:v1"] = pb.ImageAnswer(pin=f"app@sha256:{HEX}")
    write(home, "image: app:v1", f"pull_policy: {policy}")
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster) == (f"app@sha256:{HEX}", "")
    [asked] = cluster.asked("FindImages")
    assert list(asked.questions) == [pb.ImageQuestion(image="app:v1", pull_policy="always")]


def test_a_written_digest_needs_no_question(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    write(home, f"image: reg.example/app:v1@sha256:{HEX}")
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster) == (f"reg.example/app@sha256:{HEX}", "")
    assert cluster.asked("FindImages") == []


@pytest.mark.parametrize(
    ("lines", "says", "remedy"),
    [
        (
            ["image: reg.example/app:v1"],
            (
                "compose.yaml:4:5: the image reg.example/app:v1 of web is not available: "
                "this machine's engine does not have it; no node has it under that name"
            ),
            "`orbctl registry login reg.example` if it is private",
        ),
        (
            ["image: reg.example/app:v1", "pull_policy: never"],
            "compose.yaml:4:5: the image reg.example/app:v1 of web is not available",
            "or remove `pull_policy: never`",
        ),
        (
            ["build: ."],
            "compose.yaml:4:5: the image shop-web of web is not available",
            "add `--build` to your `apply` to build it",
        ),
    ],
)
def test_an_image_that_nobody_has_is_refused_where_it_stands(  # noqa: PLR0917 - fixtures
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    lines: list[str],
    says: str,
    remedy: str,
) -> None:
    assert engine.images == {}
    write(home, *lines)
    result = orbctl("apply")
    assert result.exit_code == 1
    assert says in result.stderr
    assert remedy in result.stderr
    assert cluster.asked("Apply") == []


def test_without_an_engine_here_the_nodes_are_asked(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{home}/nothing.sock")
    identity = f"sha256:{HEX}"
    cluster.images["app:v1"] = pb.ImageAnswer(pin=identity, platform="linux/arm64")
    write(home, "image: app:v1")
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster) == (identity, "linux/arm64")


def test_where_nodes_run_no_images_nothing_is_fixed(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.nodes = [a_node_view("n1", runtime="process")]
    write(home, "image: app:v1")
    assert orbctl("apply").exit_code == 0
    assert pinned(cluster) == ("", "")


def test_a_cluster_without_nodes_gets_no_built_image_and_apply_says_what_to_do(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.nodes = []
    write(home, "build: .")
    assert orbctl("apply").stderr.splitlines()[-1] == (
        "warning: the cluster has no node that could take the images of web: apply again once a "
        "node has joined, or their tasks may find no image, or another build of that name"
    )
    assert pinned(cluster) == ("", "")


def program(
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
    *,
    buildx: bool = True,
    fails: bool = False,
    version: str = "28.2.2",
) -> Path:
    notes = docker_program(home, buildx=buildx, fails=fails, version=version)
    monkeypatch.setenv("PATH", f"{home / 'bin'}:{os.environ['PATH']}")
    return notes


def test_a_build_does_not_record_its_time_in_the_image(
    orbctl: Orbctl, engine: FakeEngine, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With the containerd image store, the same files would otherwise give another image."""
    program(home, monkeypatch)
    engine.add("shop-web:latest", ARCHIVE)
    write(home, "build: .")
    assert orbctl("apply", "--build").exit_code == 0
    assert "BUILDX_NO_DEFAULT_ATTESTATIONS=1" in (home / "docker-variables").read_text().split()


@pytest.mark.parametrize("build", [".", "{context: .}"])
def test_the_default_platform_of_builds_may_come_from_the_file_of_variables(
    orbctl: Orbctl, engine: FakeEngine, home: Path, monkeypatch: pytest.MonkeyPatch, build: str
) -> None:
    program(home, monkeypatch)
    engine.add("shop-web:latest", ARCHIVE)
    write(home, f"build: {build}")
    Path(".env").write_text(variable := "DOCKER_DEFAULT_PLATFORM=linux/amd64")
    assert orbctl("apply", "--build").exit_code == 0
    assert variable in (home / "docker-variables").read_text().split()


def test_what_can_be_built_is_built_and_brought(
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    notes = program(home, monkeypatch)
    identity = engine.add("shop-web:latest", ARCHIVE)
    write(home, "build: {context: ., args: {A: 1}, target: final, secrets: [token]}")
    with (home / "project" / "compose.yaml").open("a") as file:
        file.write("secrets: {token: {environment: TOKEN}}\n")
    result = orbctl("apply", "--build")
    assert result.exit_code == 0, result.stderr
    assert notes.read_text() == (
        f"1 --host {engine.host} buildx build --load --progress=plain --tag shop-web "
        f"--file {home}/project/Dockerfile --build-arg A=1 --target=final "
        f"--secret id=token,env=TOKEN {home}/project\n"
    ).replace(f"--file {home}/project/Dockerfile ", "")
    assert pinned(cluster) == (identity, "linux/amd64")
    assert cluster.received == ARCHIVE


@pytest.mark.parametrize("pin", [f"app@sha256:{HEX}", ""])
def test_what_was_just_built_replaces_the_image_of_the_registry(
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
    pin: str,
) -> None:
    program(home, monkeypatch)
    identity = engine.add("app:latest", ARCHIVE)
    runs(cluster, "app:latest", f"app@sha256:{HEX}")
    cluster.images["app:latest"] = pb.ImageAnswer(pin=pin)
    write(home, "image: app:latest", "build: .")
    assert orbctl("apply", "--build").exit_code == 0
    assert pinned(cluster) == (identity, "linux/amd64")


@pytest.mark.parametrize(
    ("words", "up_to_date"),
    [((), ("web",)), ((), ("worker",)), (("worker",), ("web", "worker"))],
)
def test_services_that_share_a_built_image_do_not_return_to_that_of_the_registry(
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    words: tuple[str, ...],
    up_to_date: tuple[str, ...],
) -> None:
    image, older = "reg.example/app:1", f"reg.example/app@sha256:{HEX}"
    identity = engine.add(image, ARCHIVE)
    cluster.images[image] = pb.ImageAnswer(pin=older)
    task = a_task_spec(image=image)
    services = []
    for name in ("web", "worker"):
        container = replace(task.container, image_digest=identity if name in up_to_date else older)
        services.append(a_service_spec(name=name, task=replace(task, container=container)))
    spec = to_message(an_app_spec(*services), types_pb2.AppSpec)
    cluster.description = pb.DescribeReply(kind="app", spec=spec)
    write(home, f"image: {image}", "build: .")
    with (home / "project" / "compose.yaml").open("a") as file:
        file.write(f"  worker: {{image: '{image}'}}\n")
    assert orbctl("apply", "-d", *words).exit_code == 0
    [request] = cluster.asked("Apply")
    assert [one.task.container.image_digest for one in request.spec.services] == [identity] * 2


@pytest.mark.parametrize(
    "case",
    [
        ("--build", "amd64", 1, "answered 500: it is stopping"),
        ("--from-here", "amd64", 0, "answered 500: it is stopping"),
        ("--build", "arm64", None, "app:1 was built for linux/arm64, but its service needs"),
    ],
)
def test_the_registry_does_not_stand_in_for_the_image_that_was_asked_for(
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
    case: tuple[str, str, int | None, str],
) -> None:
    option, arch, engine.looks_left, says = case
    program(home, monkeypatch)
    engine.add("app:1", ARCHIVE, arch=arch)
    cluster.images["app:1"] = pb.ImageAnswer(pin=f"app@sha256:{HEX}")
    write(home, "image: app:1", "build: .", "platform: linux/amd64")
    result = orbctl("apply", option)
    assert cluster.asked("Apply") == []
    assert says in result.stderr


def test_a_build_reads_a_secret_that_stands_in_the_file_of_variables(
    orbctl: Orbctl, engine: FakeEngine, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = home / "seen"
    program = program_that(home, monkeypatch, f'printf %s "$TOKEN" >{seen}')
    assert program.exists()
    engine.add("shop-web:latest", ARCHIVE)
    write(home, "build: {context: ., secrets: [token]}")
    with (home / "project" / "compose.yaml").open("a") as file:
        file.write("secrets: {token: {environment: TOKEN}}\n")
    (home / "project" / ".env").write_text("TOKEN=abc\n")
    assert orbctl("apply", "--build").exit_code == 0
    assert seen.read_text() == "abc"


def program_that(home: Path, monkeypatch: pytest.MonkeyPatch, command: str) -> Path:
    """A `docker` that runs this when it is to build."""
    program = home / "bin" / "docker"
    program.parent.mkdir(exist_ok=True)
    program.write_text(f'#!/bin/sh\ncase "$*" in *--secret*) {command};; *) echo v1;; esac\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{home / 'bin'}:{os.environ['PATH']}")
    return program


def test_what_is_always_built_is_built_unasked(
    orbctl: Orbctl, engine: FakeEngine, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    notes = program(home, monkeypatch, buildx=False)
    engine.add("shop-web:latest", ARCHIVE)
    write(home, "build: .", "pull_policy: build")
    (home / "project/.orb/dev").mkdir(parents=True)
    (home / "project/.orb/dev/cluster.json").touch()
    assert orbctl("apply").exit_code == 0
    assert (home / "project/.dockerignore").read_text() == ".orb/dev\n"
    assert notes.read_text() == f" --host {engine.host} build --tag shop-web {home}/project\n"


@pytest.mark.parametrize("words", [("--build",), ("--build", "web"), ()])
def test_an_image_is_built_after_that_of_a_service_in_its_contexts(
    orbctl: Orbctl,
    engine: FakeEngine,
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
    words: tuple[str, ...],
) -> None:
    notes = program(home, monkeypatch)
    for name in ("shop-web:latest", "shop-node:latest", "shop-o-s:latest"):
        engine.add(name, ARCHIVE)
    write(home, "build: {additional_contexts: {base: 'service:node'}}", "pull_policy: build")
    with (home / "project" / "compose.yaml").open("a") as file:
        file.write(
            "  node: {build: {additional_contexts: [base=service:o.s]}}\n  o.s: {build: .}\n"
        )
    orbctl("apply", "-d", *words)
    calls = [line.partition("--tag ")[2].split()[:-1] for line in notes.read_text().splitlines()]
    assert calls == [
        ["shop-o-s"],
        ["shop-node", "--build-context", "base=docker-image://shop-o-s"],
        ["shop-web", "--build-context", "base=docker-image://shop-node"],
    ]


def test_a_plan_says_what_is_built_only_by_the_apply(
    orbctl: Orbctl, engine: FakeEngine, home: Path
) -> None:
    engine.add("app:v1", ARCHIVE)
    write(home, "image: app:v1", "build: .", "pull_policy: build")
    result = orbctl("plan")
    assert result.exit_code == 0
    assert "`apply` will build web: the plan cannot show the result" in result.stderr


def test_the_image_of_a_service_is_not_pulled_as_a_base(
    orbctl: Orbctl, engine: FakeEngine, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its registry has the previous build, or none."""
    notes = program(home, monkeypatch)
    engine.add("shop-web:latest", ARCHIVE)
    engine.add("shop-base:latest", ARCHIVE)
    write(home, "build: {pull: true, additional_contexts: [base=service:base]}")
    with (home / "project" / "compose.yaml").open("a") as file:
        file.write("  base: {build: {pull: true, additional_contexts: [os=docker-image://os]}}\n")
    result = orbctl("apply", "--build", "web")
    assert result.exit_code == 0, result.stderr
    assert [line.split("--tag ")[1].split()[:-1] for line in notes.read_text().splitlines()] == [
        ["shop-base", "--pull", "--build-context", "os=docker-image://os"],
        ["shop-web", "--build-context", "base=docker-image://shop-base"],
    ]
    [warning] = [line for line in result.stderr.splitlines() if "`pull`" in line]
    assert warning.split(": ", 2)[2] == (
        "web is built without `pull`, which would take the image of base from a registry; "
        "`docker pull` updates its other base images"
    )


def test_an_older_program_has_buildkit_in_itself(
    orbctl: Orbctl, engine: FakeEngine, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    notes = program(home, monkeypatch, buildx=False, version="20.10.24+dfsg1")
    engine.add("shop-web:latest", ARCHIVE)
    write(home, "build: {context: ., ssh: [default]}")
    assert orbctl("apply", "--build").exit_code == 0
    words = "--progress=plain --tag shop-web --ssh default"
    assert notes.read_text() == f"1 --host {engine.host} build {words} {home}/project\n"


def test_what_is_pushed_is_pulled_from_its_registry(
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    notes = program(home, monkeypatch)
    engine.add("reg.example/web:1", ARCHIVE, f"reg.example/web@sha256:{HEX}")
    write(home, "image: reg.example/web:1", "build: {context: ., tags: [reg.example/web:extra]}")
    assert orbctl("apply", "--build", "--push").exit_code == 0
    assert notes.read_text().splitlines()[1:] == [
        f" --host {engine.host} push reg.example/web:1",
        f" --host {engine.host} push reg.example/web:extra",
    ]
    assert pinned(cluster) == (f"reg.example/web@sha256:{HEX}", "")
    assert cluster.asked("PushImage") == []


def test_what_was_not_pushed_is_not_looked_for_in_a_registry(
    orbctl: Orbctl, cluster: FakeCluster, engine: FakeEngine, home: Path
) -> None:
    """Some engines give a digest also to an image that was never pushed."""
    identity = engine.add("reg.example/web:1", ARCHIVE, f"reg.example/web@sha256:{HEX}")
    write(home, "image: reg.example/web:1", "build: .")
    result = orbctl("apply", "--push")
    assert pinned(cluster) == (identity, "linux/amd64")
    assert "warning: nothing is pushed: --push pushes only what --build builds\n" in result.stderr


@pytest.mark.parametrize(
    ("lines", "docker", "says"),
    [
        (["build: {context: .}"], "fails", "the image shop-web of web could not be built"),
        (["build: {context: nowhere}"], "buildx", "there is no folder"),
        (
            ["build: {context: ., ssh: [default]}"],
            "old",
            "`ssh` of `build` needs BuildKit, and this machine has no `docker buildx`",
        ),
        (
            ["build: {context: ., additional_contexts: {base: 'service:web'}}"],
            "buildx",
            "the images of web depend on each other in a circle",
        ),
        (
            ["build: {context: ., additional_contexts: {base: 'service:node'}}"],
            "buildx",
            "web is built from the service 'node', but no enabled service of that name has `build`",
        ),
    ],
)
def test_what_cannot_be_built_is_said_and_nothing_is_applied(  # noqa: PLR0917 - fixtures
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
    lines: list[str],
    docker: str,
    says: str,
) -> None:
    program(home, monkeypatch, buildx=docker != "old", fails=docker == "fails")
    engine.add("shop-web:latest", ARCHIVE)
    write(home, *lines)
    result = orbctl("apply", "--build")
    assert result.exit_code != 0
    assert says in result.stderr
    assert cluster.asked("Apply") == []


def test_a_login_is_stored_and_never_told(orbctl: Orbctl, cluster: FakeCluster) -> None:
    result = orbctl("registry", "login", "Reg.example:5000", "-u", "me", given="hush\n")
    assert (result.exit_code, "hush" in result.output) == (0, False)
    assert result.stdout == "nodes log in to reg.example:5000 as me, for default\n"
    [request] = cluster.asked("SetSecret")
    assert (request.name, request.content) == (
        "registry/reg.example:5000",
        Login("me", "hush").content,
    )


@pytest.mark.parametrize(
    ("host", "given", "says"),
    [
        ("https://reg.example", "hush", "is not a valid registry host"),
        ("reg.example", "\n", "the password is missing"),
    ],
)
def test_what_is_no_login_is_refused(
    orbctl: Orbctl, cluster: FakeCluster, host: str, given: str, says: str
) -> None:
    result = orbctl("registry", "login", host, "-u", "me", given=given)
    assert (result.exit_code, says in result.stderr) == (2, True)
    assert cluster.asked("SetSecret") == []


def test_a_login_is_forgotten(orbctl: Orbctl, cluster: FakeCluster) -> None:
    result = orbctl("registry", "logout", "reg.example", "-y")
    assert (result.exit_code, result.stdout) == (0, "the login for reg.example is removed\n")
    [request] = cluster.asked("RemoveSecret")
    assert request.name == "registry/reg.example"
