"""A plain `apply` notices that the last build of this machine was made for something else."""

import errno
import fcntl
import json
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

import cli.build
import cli.images
from cli.build_records import BuildRecord, Purpose, read_records, remember
from cli.image_choice import normal_name
from orb.v1 import control_pb2 as pb
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster
from tests.cli.fake_engine import FakeEngine
from tests.cli.test_image_choice import IMAGE, NEWER, OLDER, add_service, services_run
from tests.cli.test_images import engine, program, rolled_out, write

__all__ = ["engine", "rolled_out"]

RUNS = f"sha256:{'f' * 64}"
STAGING = "the environment staging"


def keeps(why: str, image: str = IMAGE) -> str:
    return (
        f"warning: {image}: this plan keeps the image that runs, because the last build was made "
        f"for {why}. `apply` needs `--build` or `--from-here`"
    )


def uses(why: str) -> str:
    return (
        f"warning: {IMAGE}: using a build that was made for {why}; `apply --build` builds it for "
        "prod"
    )


@dataclass
class Laptop:
    orbctl: Orbctl
    cluster: FakeCluster
    engine: FakeEngine
    home: Path

    def manifest(self, build: str, in_prod: str = "{}") -> None:
        write(self.home, f"image: {IMAGE}", f"build: {build}")
        Path("compose.prod.yaml").write_text(f"services: {{web: {{build: {in_prod}}}}}")

    def build(self, environment: str, *words: str) -> str:
        identity = self.engine.add(IMAGE, b"an image")
        assert self.orbctl("apply", "-d", "--build", "-e", environment, *words).exit_code == 0
        return identity

    def to_prod(self, *words: str) -> tuple[list[str], list[str]]:
        """The deployed images, and the warnings."""
        result = self.orbctl("apply", "-d", "-e", "prod", *words)
        assert result.exit_code == 0, result.stderr
        services = self.cluster.asked("Apply")[-1].spec.services
        warnings = [line for line in result.stderr.splitlines() if line.startswith("warning")]
        return [one.task.container.image_digest for one in services], warnings

    def refused(self) -> tuple[list[str], list[str]]:
        """The same for a preview, after `apply` and a saved plan were refused."""
        applied = len(self.cluster.asked("Apply"))
        assert self.orbctl("apply", "-d", "-e", "prod").exit_code == 1
        assert self.orbctl("plan", "-e", "prod", "-o", "saved.plan").exit_code == 1
        assert (len(self.cluster.asked("Apply")), Path("saved.plan").exists()) == (applied, False)
        result = self.orbctl("plan", "-e", "prod")
        assert result.exit_code == 0, result.stderr
        services = self.cluster.asked("Plan")[-1].apply.spec.services
        warnings = [line for line in result.stderr.splitlines() if line.startswith("warning")]
        return [one.task.container.image_digest for one in services], warnings


@pytest.fixture
def laptop(
    orbctl: Orbctl,
    cluster: FakeCluster,
    engine: FakeEngine,
    home: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> Laptop:
    program(home, monkeypatch)
    services_run(cluster, {"web": RUNS})
    return Laptop(orbctl, cluster, engine, home)


@pytest.mark.parametrize(
    ("in_prod", "differs"),
    [
        ("{target: small}", "target"),
        ("{args: {API: prod, NEW: 1}}", "args.API, args.NEW"),
        ("{args: !reset {}}", "args.API"),
        ("{context: web}", "context"),
        ("{dockerfile: Dockerfile.prod}", "dockerfile"),
        ("{additional_contexts: {assets: prod}}", "additional_contexts.assets"),
    ],
)
def test_a_build_with_the_settings_of_another_environment_does_not_replace_what_runs(
    laptop: Laptop, in_prod: str, differs: str
) -> None:
    laptop.manifest("{args: {API: staging}}", in_prod)
    built = laptop.build("staging")
    warning = keeps(f"{STAGING}, with other settings ({differs})")
    assert laptop.refused() == ([RUNS], [warning])
    assert laptop.to_prod("--from-here") == ([built], [])


@pytest.mark.parametrize("words", [("apply", "-o", "json"), ("plan", "-o", "saved.plan")])
def test_a_pipeline_does_not_succeed_with_the_old_image(
    laptop: Laptop, words: tuple[str, ...]
) -> None:
    laptop.manifest(".", "{target: small}")
    laptop.build("staging")
    result = laptop.orbctl(*words, "-e", "prod")
    error = (
        f"error: {IMAGE}: the last build was made for {STAGING}, with other settings (target)\n"
        "  → nothing was changed. `apply --build` builds for prod, and `--from-here` takes that "
        "build anyway. `apply --no-deps SERVICE` changes only a service with another image\n"
    )
    assert (result.exit_code, result.stdout, result.stderr) == (1, "", error)


def test_a_saved_plan_takes_the_other_build_on_request(laptop: Laptop) -> None:
    laptop.manifest(".", "{target: small}")
    built = laptop.build("staging")
    assert laptop.orbctl("plan", "-e", "prod", "--from-here", "-o", "saved.plan").exit_code == 0
    assert laptop.to_prod("saved.plan") == ([built], [])


def test_a_parallel_build_that_takes_the_name_is_not_deployed(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch
) -> None:
    def build_elsewhere(*_: object) -> None:
        laptop.engine.images["dangling"] = laptop.engine.images[IMAGE]
        laptop.engine.add(IMAGE, b"the build for staging")

    laptop.manifest(".")
    built = laptop.engine.add(IMAGE, b"the build for prod")
    monkeypatch.setattr(cli.build, "push_all", build_elsewhere)
    assert laptop.to_prod("--build") == ([built], [])


OTHER_COMMAND = """
import asyncio, sys
from cli.build_lock import reserved
async def main():
    async with reserved(sys.argv[1], sys.argv[2:]):
        print("reserved", file=sys.stderr, flush=True)
        sys.stdin.read()
asyncio.run(main())
"""


def other_command(laptop: Laptop, image: str) -> tuple[subprocess.Popen[str], str]:
    """A process that reserves the name until its input ends, and the first thing that it says."""
    words = [sys.executable, "-c", OTHER_COMMAND, laptop.engine.host, normal_name(image)]
    other = subprocess.Popen(words, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    assert other.stderr is not None
    return other, other.stderr.readline().strip()


def test_others_wait_with_a_build_of_the_same_name_until_the_image_is_sent(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch
) -> None:
    others = []

    async def send(*_: object) -> None:
        others.extend(other_command(laptop, name) for name in (IMAGE, "another"))

    laptop.manifest(".")
    monkeypatch.setattr(cli.images, "send_image", send)
    laptop.build("prod")
    waiting = (
        f"waiting for another orbctl command that builds {normal_name(IMAGE)}: if it hangs or is "
        "suspended on this machine, end it or resume it"
    )
    assert [(first, other.communicate()[1]) for other, first in others] == [
        (waiting, "reserved\n"),
        ("reserved", ""),
    ]


def test_no_other_image_stands_in_for_a_build_that_was_pruned(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch
) -> None:
    laptop.manifest(".")
    laptop.engine.add(IMAGE, b"the build for prod")
    monkeypatch.setattr(cli.build, "push_all", lambda *_: laptop.engine.add(IMAGE, b"another"))
    result = laptop.orbctl("apply", "-d", "--build", "-e", "prod")
    error = [f"error: {IMAGE} was removed after its build", "  → apply again"]
    assert (result.exit_code, result.stderr.splitlines()[-2:]) == (1, error)


def test_the_command_for_a_saved_plan_can_be_pasted(laptop: Laptop) -> None:
    laptop.manifest(".")
    laptop.build("default")
    last = laptop.orbctl("plan", "-o", "my shop.plan").stderr.splitlines()[-1]
    assert last == "saved as my shop.plan; run it with `orbctl apply 'my shop.plan'`"


def test_a_service_with_another_image_can_be_applied_alone(laptop: Laptop) -> None:
    laptop.manifest(".", "{target: small}")
    add_service(laptop.home, "db: {image: 'db:1'}")
    database = laptop.engine.add("db:1", b"a database")
    laptop.build("staging")
    assert sorted(laptop.to_prod("--no-deps", "db")[0]) == sorted([database, RUNS])


def test_the_variables_of_an_environment_count_and_are_not_stored(laptop: Laptop) -> None:
    laptop.manifest("{args: ['API=https://${HOST_OF_API}', TOKEN_OF_API]}")
    for name in ("staging", "prod"):
        Path(f".env.{name}").write_text(f"HOST_OF_API={name}\nTOKEN_OF_API=hush-{name}\n")
    laptop.build("staging")
    why = f"{STAGING}, with other settings (args.API, args.TOKEN_OF_API)"
    assert laptop.refused() == ([RUNS], [keeps(why)])
    assert "hush" not in (laptop.home / "config/orb/builds.json").read_text()


@pytest.mark.parametrize("args", ["[]", "[COMMIT]", "['V=v${COMMIT:-0}']", "{V: '${COMMIT:-0}'}"])
def test_a_tested_build_is_promoted_also_if_the_shell_gave_it_an_argument(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch, args: str
) -> None:
    laptop.manifest(f"{{args: {args}}}", "{dockerfile: ./Dockerfile}")
    monkeypatch.setenv("COMMIT", "abc")
    built = laptop.build("staging")
    monkeypatch.delenv("COMMIT")
    monkeypatch.chdir(shutil.copytree(".", laptop.home / "another checkout"))
    assert laptop.to_prod() == ([built], [uses(STAGING)])
    services_run(laptop.cluster, {"web": built})
    assert laptop.to_prod() == ([built], [])


@pytest.mark.parametrize(("folder", "is_same"), [("../..", True), ("..", False)])
def test_a_manifest_in_another_folder_may_name_the_same_paths(
    laptop: Laptop, folder: str, *, is_same: bool
) -> None:
    def build(root: str) -> str:
        return f"{{context: {root}, dockerfile: Dockerfile, additional_contexts: [a={root}/a]}}"

    laptop.manifest(build("."))
    Path("a").mkdir()
    built = laptop.build("staging")
    deeper = Path("deploy/prod/compose.yaml")
    deeper.parent.mkdir(parents=True)
    deeper.write_text(
        f"name: shop\nservices: {{web: {{image: '{IMAGE}', build: {build(folder)}}}}}"
    )
    if is_same:
        assert laptop.to_prod("-f", str(deeper)) == ([built], [uses(STAGING)])
    else:
        result = laptop.orbctl("apply", "-d", "-e", "prod", "-f", str(deeper))
        why = f"{STAGING}, with other settings (additional_contexts.a, context)"
        error = f"error: {IMAGE}: the last build was made for {why}"
        assert (result.exit_code, result.stderr.splitlines()[-2]) == (1, error)


@pytest.mark.parametrize(("folder", "is_same"), [("one/prod", False), ("two/staging", True)])
@pytest.mark.parametrize("by_link", [False, True])
def test_folders_of_a_repository_differ_but_its_checkouts_do_not(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch, folder: str, *, is_same: bool, by_link: bool
) -> None:
    for each in (laptop.home / "one/staging", laptop.home / folder):
        each.mkdir(parents=True)
        (each.parent / ".git").mkdir(exist_ok=True)
        (each.parent / ".git/config").touch()
        (each / "Dockerfile").write_text("FROM scratch")
        (each / "compose.yaml").write_text(
            f"name: shop\nservices: {{web: {{image: '{IMAGE}', build: .}}}}"
        )
    monkeypatch.chdir(laptop.home / "one/staging")
    built = laptop.build("staging")
    monkeypatch.chdir(laptop.home / folder)
    if by_link:
        (laptop.home / "current").symlink_to(folder)
        monkeypatch.setenv("COMPOSE_FILE", str(laptop.home / "current/compose.yaml"))
    if is_same:
        assert laptop.to_prod() == ([built], [uses(STAGING)])
    else:
        assert laptop.refused() == ([RUNS], [keeps(f"{STAGING}, with other settings (context)")])


def test_a_new_service_gets_the_other_build_with_a_warning(laptop: Laptop) -> None:
    laptop.manifest(".", "{target: small}")
    built = laptop.build("staging")
    services_run(laptop.cluster, {"web": ""})
    assert laptop.to_prod() == ([built], [uses(f"{STAGING}, with other settings (target)")])


def test_an_app_does_not_get_a_part_of_another_version(laptop: Laptop) -> None:
    laptop.manifest(".", "{target: small}")
    add_service(laptop.home, "api: {build: .}")
    add_service(laptop.home, f"worker: {{image: '{IMAGE}'}}")
    laptop.engine.add("shop-api:latest", b"an image")
    laptop.build("staging")
    services_run(laptop.cluster, {"api": RUNS, "web": RUNS})
    laptop.cluster.description.spec.services[0].task.container.image = "shop-api"
    pins, warnings = laptop.refused()
    assert (pins, sorted(warnings)) == (
        [RUNS] * 3,
        [keeps(f"{STAGING}, with other settings (target)"), keeps(STAGING, "shop-api")],
    )


def test_a_pushed_build_is_known_by_its_digest(laptop: Laptop) -> None:
    laptop.manifest(".", "{target: small}")
    laptop.build("staging")
    laptop.engine.images[IMAGE]["RepoDigests"] = [NEWER]
    laptop.engine.images[NEWER] = laptop.engine.images[IMAGE]
    laptop.engine.registry.add(NEWER)
    laptop.cluster.images[IMAGE] = pb.ImageAnswer(pin=NEWER)
    services_run(laptop.cluster, {"web": OLDER})
    why = f"{STAGING}, with other settings (target)"
    assert laptop.refused() == ([OLDER], [keeps(why)])


def test_another_app_and_another_cluster_are_named(laptop: Laptop) -> None:
    laptop.manifest(".")
    built = laptop.build("prod", "-p", "preview")
    path = laptop.home / "config/orb/builds.json"
    [[name, identity, [_, *purpose], _, settings]] = json.loads(path.read_text())
    path.write_text(json.dumps([[name, identity, ["0", *purpose], "lab", settings]]))
    why = "the app preview in the environment prod of another cluster (lab)"
    assert laptop.to_prod() == ([built], [uses(why)])


def test_only_the_build_of_a_colleague_is_replaced_with_a_warning(laptop: Laptop) -> None:
    laptop.manifest(".")
    first, second = laptop.build("prod"), laptop.build("prod")
    warning = (
        f"warning: {IMAGE}: the last build of this machine replaces sha256:ffffffffffff, which was "
        "built elsewhere and may be newer; `apply --build` builds the present files"
    )
    assert laptop.to_prod() == ([second], [warning])
    services_run(laptop.cluster, {"web": first})
    assert laptop.to_prod() == ([second], [])
    add_service(laptop.home, f"worker: {{build: ., image: '{IMAGE}'}}")
    services_run(laptop.cluster, {"web": RUNS, "worker": second})
    assert laptop.to_prod() == ([second] * 2, [warning])


@pytest.mark.parametrize("text", ["", "{", "1", "[[1]]", '[["a", "b", 1, "c", {}]]'])
def test_a_damaged_record_stops_nothing(laptop: Laptop, text: str) -> None:
    laptop.manifest(".", "{target: small}")
    built = laptop.build("staging")
    (laptop.home / "config/orb/builds.json").write_text(text)
    assert laptop.to_prod() == ([built], [])
    assert [laptop.build("prod")] == laptop.to_prod()[0]


def test_a_first_release_from_another_machine_warns_of_the_build_of_the_nodes(
    laptop: Laptop,
) -> None:
    laptop.manifest(".")
    services_run(laptop.cluster, {"web": ""})
    laptop.cluster.images[IMAGE] = pb.ImageAnswer(pin=RUNS, received=True)
    laptop.cluster.registries[IMAGE] = pb.ImageAnswer(why="timeout")
    warning = (
        f"warning: {IMAGE}: using sha256:ffffffffffff of the nodes, which may be the build of "
        "another environment; `apply --build` builds it for this one"
    )
    assert laptop.to_prod() == ([RUNS], [warning])


@pytest.mark.usefixtures("laptop")
def test_parallel_builds_keep_all_records() -> None:
    record = BuildRecord(Purpose("cluster", "prod", "shop"), "lab", {})
    names = [f"app{number}" for number in range(100)]
    with ThreadPoolExecutor(8) as builds:
        list(builds.map(lambda name: remember([name], RUNS, record), names))
    assert read_records() == {(name, RUNS): record for name in names}


def test_a_build_is_recorded_also_where_files_cannot_be_locked(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOLCK, "No locks available")

    monkeypatch.setattr(fcntl, "flock", refuse)
    laptop.manifest(".")
    built = laptop.build("staging")
    assert laptop.to_prod() == ([built], [uses(STAGING)])


@pytest.mark.parametrize("needs", ["[]", "[db]"])
def test_a_build_of_a_service_in_another_profile_is_noticed(laptop: Laptop, needs: str) -> None:
    """Its settings are only known if all profiles had to be read."""
    write(laptop.home, f"image: {IMAGE}", "build: {args: {API: staging}}", "profiles: [web]")
    add_service(laptop.home, f"db: {{image: '{IMAGE}', profiles: [db]}}")
    add_service(laptop.home, f"always: {{image: '{IMAGE}'}}")
    add_service(laptop.home, f"worker: {{image: '{IMAGE}', profiles: [w], depends_on: {needs}}}")
    Path("compose.prod.yaml").write_text("services: {web: {build: {args: {API: prod}}}}")
    laptop.build("staging", "--profile", "*")
    result = laptop.orbctl("apply", "-d", "-e", "prod", "worker")
    said = uses(STAGING) if needs == "[]" else f"was made for {STAGING}, with other settings"
    assert (result.exit_code, said in result.stderr) == (int(needs != "[]"), True), result.stderr


def test_a_build_that_only_an_override_file_declares_is_named(laptop: Laptop) -> None:
    write(laptop.home, f"image: {IMAGE}", "pull_policy: never")
    Path("compose.staging.yaml").write_text("services: {web: {build: {context: ., target: dev}}}")
    built = laptop.build("staging")
    used = (
        f"warning: {IMAGE}: using a build that was made for {STAGING}; if prod needs another one, "
        "give it its own tag or `build`"
    )
    nothing = "warning: nothing is built: none of the applied services has `build`"
    assert laptop.to_prod() == ([built], [used])
    assert laptop.to_prod("--build") == ([built], [nothing, used])


@pytest.mark.parametrize(("role", "count"), [("debug", 1), ("web", 0)])
def test_the_build_of_another_service_with_that_name_is_named(
    laptop: Laptop, role: str, count: int
) -> None:
    write(laptop.home, f"image: {IMAGE}", "build: {args: {ROLE: web}}")
    tool = f"{{image: '{IMAGE}', profiles: [debug], build: {{args: {{ROLE: {role}}}}}}}"
    add_service(laptop.home, f"tool: {tool}")
    laptop.build("prod", "tool")
    said = f"warning: web gets a build of {IMAGE} with other settings (args.ROLE); "
    assert sum(line.startswith(said) for line in laptop.to_prod()[1]) == count
