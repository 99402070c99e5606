"""Files to an app: the short form, names, files on top of each other, profiles, variables."""

import os
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from orb.ids import Millis
from orb.manifest import ManifestError, load
from orb.manifest.diagnostics import Place
from orb.manifest.files import FILE_BYTES_MAX
from orb.resources import Resources
from orb.spec import (
    IDLE_RESERVATION,
    AppSpec,
    ContainerSpec,
    Mount,
    MountKind,
    Port,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from tests.manifest.loading import loaded, refusal, service_of, warnings_of

ROOT = Path(__file__).parents[2]
NAMED = {"COMPOSE_PROJECT_NAME": "shop"}


def test_the_example_of_the_readme_is_three_replicas_behind_one_port() -> None:
    found = load([ROOT / "examples/my-app.yaml"], environment={})
    web = ServiceSpec(
        name="my-app",
        replicas=3,
        task=TaskSpec(
            container=ContainerSpec(image="my-app:v2", stop_grace_period_ms=Millis(30_000)),
            ports=(Port(target=8080, published=8080),),
            reservations=IDLE_RESERVATION,
        ),
    )
    assert (found.app, found.warnings) == (AppSpec(name="my-app", services=(web,)), ())


def test_the_short_form_takes_the_keys_of_a_service(tmp_path: Path) -> None:
    text = "application: a\nimage: i\nport: 80:8080\nvolumes: [data:/d]\ncommand: run me\n"
    (service,) = loaded(tmp_path, text).app.services
    assert service.task.container.command == ("run", "me")
    assert service.task.container.mounts == (
        Mount(kind=MountKind.VOLUME, source="data", target="/d"),
    )
    assert service.task.ports == (Port(target=8080, published=80),)
    assert loaded(tmp_path, text).app.volumes == (VolumeSpec(name="data"),)


def test_the_app_is_called_as_asked_else_as_the_file_says_else_as_its_folder(
    tmp_path: Path,
) -> None:
    folder = tmp_path / "My_Shop.v2"
    folder.mkdir()
    path = folder / "compose.yaml"
    path.write_text("services: {web: {image: i}}\n")
    assert load([path], environment={}).app.name == "my_shopv2"
    assert load([path], environment={}, project_name="asked").app.name == "asked"
    assert load([path], environment={"COMPOSE_PROJECT_NAME": "env"}).app.name == "env"
    path.write_text("name: ${N:-written}\nservices: {web: {image: i}}\n")
    assert load([path], environment={}).app.name == "written"
    assert load([path], environment={}, project_name="asked").app.name == "asked"
    assert load([path], environment={"COMPOSE_PROJECT_NAME": "env"}).app.name == "env"
    path.write_text("name: My App\nservices: {web: {image: 'i:$COMPOSE_PROJECT_NAME'}}\n")
    app = load([path], environment={}).app
    assert (app.name, app.services[0].task.container.image) == ("myapp", "i:myapp")


def test_the_name_of_an_option_is_the_project_name_in_the_manifest_too(tmp_path: Path) -> None:
    path = tmp_path / "compose.yaml"
    path.write_text(
        "services: {db: {image: i, volumes: ['data:/data']}}\n"
        "volumes: {data: {name: '${COMPOSE_PROJECT_NAME}-data'}}\n"
    )
    app = load([path], environment={"COMPOSE_PROJECT_NAME": "shop"}, project_name="test").app
    assert (app.name, [volume.outside_name for volume in app.volumes]) == (
        "test",
        ["test-data"],
    )


def test_the_service_of_a_short_form_keeps_its_name_when_the_app_gets_another(
    tmp_path: Path,
) -> None:
    path = tmp_path / "a.yaml"
    path.write_text("application: web\nimage: i\n")
    app = load([path], environment={}, project_name="second").app
    assert (app.name, app.services[0].name) == ("second", "web")


def test_a_folder_stands_for_its_manifest_and_compose_s_own_override(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text("name: a\nservices: {web: {image: one}}\n")
    (tmp_path / "compose.override.yaml").write_text("services: {web: {image: two}}\n")
    found = load([tmp_path], environment={})
    assert found.app.services[0].task.container.image == "two"
    assert found.files == (tmp_path / "compose.yaml", tmp_path / "compose.override.yaml")
    named = load([tmp_path / "compose.yaml"], environment={})
    assert named.app.services[0].task.container.image == "one"


def test_the_first_of_compose_s_override_files_counts_whatever_the_manifest_is_called(
    tmp_path: Path,
) -> None:
    (tmp_path / "compose.yaml").write_text("services: {web: {image: one}}\n")
    (tmp_path / "docker-compose.override.yml").write_text("services: {web: {image: two}}\n")
    assert load([tmp_path], environment={}).app.services[0].task.container.image == "two"
    (tmp_path / "compose.override.yaml").write_text("services: {web: {image: three}}\n")
    found = load([tmp_path], environment={})
    assert found.app.services[0].task.container.image == "three"
    (told,) = found.warnings
    assert told.place.file == str(tmp_path / "docker-compose.override.yml")
    assert "because compose.override.yaml exists too" in told.message


def test_a_second_manifest_in_the_folder_is_named(tmp_path: Path) -> None:
    for name in ("docker-compose.yml", "compose.yaml"):
        (tmp_path / name).write_text("services: {web: {image: one}}\n")
    (tmp_path / "docker-compose.yaml").symlink_to("compose.yaml")
    [told] = load([tmp_path], environment={}).warnings
    assert told.place.file == str(tmp_path / "docker-compose.yml")
    assert "is ignored, as in Compose, because compose.yaml exists too" in told.message
    assert load([tmp_path / "compose.yaml"], environment={}).warnings == ()
    (tmp_path / "orb.yaml").write_text("services: {web: {image: one}}\n")
    assert load([tmp_path], environment={}).warnings == ()


def test_without_a_path_the_environment_or_the_folder_says_which_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "compose.yaml").write_text("services: {web: {image: one}}\n")
    (tmp_path / "b.yaml").write_text("services: {web: {image: two}}\n")
    monkeypatch.chdir(tmp_path)
    (one,) = load([], environment={}).app.services
    (two,) = load([], environment={"COMPOSE_FILE": "compose.yaml:b.yaml"}).app.services
    assert (one.task.container.image, two.task.container.image) == ("one", "two")
    (tmp_path / ".env").write_text("COMPOSE_FILE=b.yaml\n")
    assert load([], environment={}).files == (Path("b.yaml"),)
    (tmp_path / "src/deep").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "src/deep")
    assert load([], environment={}).files == (tmp_path / "compose.yaml",)


def test_a_manifest_in_shared_memory_belongs_to_the_current_folder(tmp_path, monkeypatch):
    (folder := tmp_path / "blog").mkdir()
    (folder / ".env").write_text("TAG=2\n")
    monkeypatch.chdir(folder)
    with TemporaryDirectory(dir="/dev/shm") as memory:
        (path := Path(memory, "compose.yaml")).write_text("services: {web: {image: 'i:$TAG'}}\n")
        app = load([path], environment={}).app
    assert (app.name, app.services[0].task.container.image) == ("blog", "i:2")


@pytest.mark.parametrize("pipes", ["/dev/fd", "/proc/self/fd"])
def test_a_manifest_may_come_by_a_pipe(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pipes: str
) -> None:
    monkeypatch.chdir(tmp_path)
    reading, writing = os.pipe()
    os.write(writing, b"services: {web: {image: i, volumes: ['./x:/x']}}\n")
    os.close(writing)
    (web,) = load([Path(f"{pipes}/{reading}")], environment={}).app.services
    os.close(reading)
    assert web.task.container.mounts[0].source == str(tmp_path / "x")
    monkeypatch.setattr(sys, "stdin", None)
    with pytest.raises(ManifestError, match="the standard input is closed"):
        load([Path("-")], environment={})


def test_the_environment_may_name_other_files_of_variables(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "compose.yaml").write_text("services: {web: {image: 'i:$A$B$C'}}\n")
    (tmp_path / ".env").write_text("A=0\nB=0\nC=0\n")
    (tmp_path / "a.env").write_text("A=1\nB=1\nC=1\n")
    (tmp_path / "b.env").write_text("B=2\nC=2\n")
    (tmp_path / ".env.prod").write_text("C=3\n")
    environment = {"COMPOSE_ENV_FILES": "a.env,b.env"}
    (web,) = load([], environment=environment, target_environment="prod").app.services
    assert web.task.container.image == "i:123"


def test_variables_of_the_current_folder_go_before_those_beside_the_manifest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "deploy").mkdir()
    manifest = tmp_path / "deploy/compose.yaml"
    manifest.write_text("services: {web: {image: 'i:${A:-x}-${B:-x}-${C:-x}'}}\n")
    (tmp_path / ".env").write_text("A=here\nC=here\n")
    (tmp_path / "deploy/.env").write_text("A=beside\nB=beside\n")
    (tmp_path / "deploy/.env.prod").write_text("C=prod\n")
    monkeypatch.chdir(tmp_path)

    def image(paths: list[Path], target_environment: str) -> str:
        environment = {"COMPOSE_FILE": "deploy/compose.yaml"}
        found = load(paths, environment=environment, target_environment=target_environment)
        return found.app.services[0].task.container.image

    assert image([], "default") == "i:here-beside-here"
    assert image([], "prod") == "i:here-beside-prod"
    assert image([manifest], "default") == "i:beside-beside-x"  # as in Compose, -f says where it is


def test_variables_beside_the_manifest_use_those_of_the_current_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "deploy").mkdir()
    (tmp_path / "deploy/compose.yaml").write_text("services: {web: {image: '$IMAGE-$KIND'}}\n")
    (tmp_path / "deploy/.env").write_text("TAG=1\nIMAGE=i:$TAG\nSIZE=small\n")
    (tmp_path / ".env").write_text("COMPOSE_FILE=deploy/compose.yaml\nTAG=2\nKIND=${SIZE:-any}\n")
    monkeypatch.chdir(tmp_path)
    assert load([], environment={}).app.services[0].task.container.image == "i:2-any"


def test_an_environment_has_its_own_override_and_variables(tmp_path: Path) -> None:
    (tmp_path / "shop.yaml").write_text("services: {web: {image: 'i:${TAG}'}}\n")
    (tmp_path / "shop.prod.yaml").write_text("services: {web: {deploy: {replicas: 5}}}\n")
    (tmp_path / ".env").write_text("TAG=1\n")
    (tmp_path / ".env.prod").write_text("TAG=2\n")
    path = tmp_path / "shop.yaml"
    (prod,) = load([path], environment={}, target_environment="prod").app.services
    (default,) = load([path], environment={}).app.services
    (outside,) = load([path], environment={"TAG": "3"}).app.services
    assert (prod.task.container.image, prod.replicas) == ("i:2", 5)
    assert (default.task.container.image, default.replicas) == ("i:1", 1)
    assert outside.task.container.image == "i:3"


def test_the_override_of_an_environment_is_last_unless_it_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("a", "a.prod", "tag"):
        (tmp_path / f"{name}.yaml").write_text(f"services: {{web: {{image: {name}}}}}\n")

    def result(*names: str) -> tuple[str, list[str]]:
        paths = [Path(f"{name}.yaml") for name in names]
        found = load(paths, environment={}, target_environment="prod")
        return found.app.services[0].task.container.image, [one.message for one in found.warnings]

    assert result("a") == ("a.prod", [])
    assert result("a", "tag") == ("a.prod", ["this file is merged last: it overrides tag.yaml"])
    assert result("a", "a.prod", "tag") == ("tag", [])
    assert result("a", f"{tmp_path}/a.prod", "tag") == ("tag", [])


def test_a_file_that_is_named_again_is_merged_again(tmp_path: Path) -> None:
    a, b = tmp_path / "a.yaml", tmp_path / "b.yaml"
    a.write_text("services: {web: {image: a, ports: ['80:80']}}\n")
    b.write_text("services: {web: {image: b}}\n")
    (web,) = load([a, b, a], environment={}).app.services
    assert (web.task.container.image, len(web.task.ports)) == ("a", 1)


@pytest.mark.parametrize(("value", "tag"), [("1", "x"), ("true", "x"), ("0", "1"), ("", "1")])
def test_the_usual_file_of_variables_can_be_disabled(tmp_path: Path, value: str, tag: str) -> None:
    (tmp_path / ".env").write_text("TAG=1\n")
    text = "services: {web: {image: 'i:${TAG:-x}'}}\n"
    (web,) = loaded(tmp_path, text, {"COMPOSE_DISABLE_ENV_FILE": value}).app.services
    assert web.task.container.image == f"i:{tag}"


def test_an_override_in_the_short_form_needs_no_name(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text("application: a\nimage: i:1\nreplicas: 3\nport: 80\n")
    (tmp_path / "a.prod.yaml").write_text("replicas: 9\n")
    found = load([tmp_path / "a.yaml"], environment={}, target_environment="prod")
    assert [(s.name, s.replicas, s.task.container.image) for s in found.app.services] == [
        ("a", 9, "i:1")
    ]


def test_several_documents_of_a_file_are_put_on_top_of_each_other(tmp_path: Path) -> None:
    text = "services: {web: {image: one}}\n---\nservices: {web: {image: two}}\n"
    assert loaded(tmp_path, text).app.services[0].task.container.image == "two"


def test_services_of_other_profiles_are_left_out(tmp_path: Path) -> None:
    text = """
services:
  web: {image: i}
  debug: {image: i, profiles: [debug, all]}
"""
    path = tmp_path / "compose.yaml"
    path.write_text(text)

    def names(**more: str) -> list[str]:
        profiles = tuple(filter(None, [more.get("profile")]))
        environment = {"COMPOSE_PROFILES": more.get("variable", "")}
        found = load([path], environment=environment, profiles=profiles)
        return [service.name for service in found.app.services]

    assert names() == ["web"]
    assert names(profile="debug") == ["debug", "web"]
    assert names(profile="*") == ["debug", "web"]
    assert names(variable="x, all ") == ["debug", "web"]
    assert names(variable="debug", profile="other") == ["web"]  # an option replaces the variable


def test_a_dependency_on_a_service_left_out_is_refused_unless_it_is_not_required(
    tmp_path: Path,
) -> None:
    text = """services:
  web:
    image: i
    depends_on:
      db: {condition: service_started, required: REQUIRED}
  db: {image: i, profiles: [x]}
"""
    assert refusal(tmp_path, text.replace("REQUIRED", "true")) == (
        "compose.yaml:5:7: web depends on 'db', whose profiles are not enabled\n  Enable "
        "its profile with --profile."
    )
    (web,) = loaded(tmp_path, text.replace("REQUIRED", "false")).app.services
    assert web.depends_on == ()


def test_variables_that_are_not_set_are_said_once(tmp_path: Path) -> None:
    text = "services:\n  web:\n    image: i:1$TAG\n    hostname: h$TAG\n"
    assert warnings_of(tmp_path, text) == [
        (
            "compose.yaml:3:12: warning: the variable TAG is not set: its value is "
            "empty\n  Set it, or write `${TAG:-default}`."
        )
    ]


def test_keys_are_not_looked_into_for_variables(tmp_path: Path) -> None:
    service = service_of(tmp_path, 'labels: {"$A": "$B"}', {"A": "1", "B": "2"})
    assert service.task.container.labels == {"$A": "2"}


def test_the_project_name_can_be_used_in_the_file(tmp_path: Path) -> None:
    service = service_of(tmp_path, "hostname: $COMPOSE_PROJECT_NAME-web", NAMED)
    assert service.task.container.hostname == "shop-web"


def test_numbers_and_truth_values_may_come_from_variables(tmp_path: Path) -> None:
    body = "tty: ${T}\ndeploy: {replicas: '${N}', resources: {limits: {cpus: '${C}'}}}"
    service = service_of(tmp_path, body, {"T": "true", "N": "4", "C": "1.5"})
    assert (service.task.container.tty, service.replicas) == (True, 4)
    assert service.task.limits == Resources(milli_cpus=1500)


def test_all_errors_of_all_files_are_told_at_once(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text("services:\n  web:\n    imag: x\n    ports: [99999]\n")
    (tmp_path / "b.yaml").write_text("services: [\n")
    with pytest.raises(ManifestError) as caught:
        load([tmp_path / "a.yaml", tmp_path / "b.yaml"], environment={})
    places = [each.place for each in caught.value.diagnostics]
    a, b = str(tmp_path / "a.yaml"), str(tmp_path / "b.yaml")
    assert places == [Place(a, 2, 3), Place(a, 3, 5), Place(a, 4, 13), Place(b, 2, 1)]


@pytest.mark.parametrize("kind", ["absent", "folder", "large", "device", "binary", "empty"])
def test_what_is_not_a_manifest_is_refused(tmp_path: Path, kind: str) -> None:
    path = tmp_path / "x.yaml"
    match kind:
        case "folder":
            path.mkdir()
        case "large":
            path.write_bytes(b"#" * (FILE_BYTES_MAX + 1))
        case "device":
            path = Path("/dev/zero")
        case "binary":
            path.write_bytes(b"a: \xff\xfe\n")
        case "empty":
            path.write_text("# nothing\n")
    with pytest.raises(ManifestError) as caught:
        load([path], environment={})
    expected = {
        "absent": "cannot read", "folder": "no manifest in this folder",
        "large": "larger than", "device": "is not a file", "binary": "not UTF-8",
        "empty": "the file is empty",
    }  # fmt: skip
    assert expected[kind] in str(caught.value)


def test_the_example_with_keys_of_later_versions_says_what_each_would_lack() -> None:
    with pytest.raises(ManifestError) as caught:
        load([Path(__file__).parent / "shop.yaml"], environment={})
    assert {each.message.split(":")[0] for each in caught.value.diagnostics} >= {
        "`schedule` of `x-orb` of a service is not active yet",
    }
