"""What the surroundings of a manifest decide: the name of its app, and further files."""

import os
from pathlib import Path

import pytest

from orb.manifest import load

TEXT = "services: {web: {image: 'web:${TAG:-1}'}}\n"


@pytest.mark.parametrize("path", ["../compose.yaml", "..", "../../shop/tools/../compose.yaml"])
def test_an_app_has_the_name_of_its_folder_from_a_folder_below_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, path: str
) -> None:
    (tmp_path / "shop/tools").mkdir(parents=True)
    (tmp_path / "shop/compose.yaml").write_text(TEXT)
    monkeypatch.chdir(tmp_path / "shop/tools")
    assert load([Path(path)], environment={}).app.name == "shop"
    assert load([], environment={"COMPOSE_FILE": path}).app.name == "shop"


def test_files_called_default_override_nothing(tmp_path: Path) -> None:
    """Projects keep templates under such names."""
    (tmp_path / "compose.yaml").write_text(TEXT)
    (tmp_path / "compose.default.yaml").write_text("services: {web: {scale: 3}}\n")
    (tmp_path / ".env").write_text("TAG=2\n")
    (tmp_path / ".env.default").write_text("TAG=changeme\n")
    found = load([tmp_path], environment={})
    assert [(one.task.container.image, one.replicas) for one in found.app.services] == [
        ("web:2", 1)
    ]
    assert [str(each).replace(f"{tmp_path}/", "") for each in found.remarks] == [
        ".env.default: note: this file is ignored, as in Compose\n  Name it with --env-file.",
        "compose.default.yaml: note: this file is ignored, as in Compose\n  Name it with -f.",
    ]


def test_files_called_default_apply_if_they_are_named(tmp_path: Path) -> None:
    paths = [tmp_path / "compose.yaml", tmp_path / "compose.default.yaml"]
    paths[0].write_text(TEXT)
    paths[1].write_text("services: {web: {scale: 3}}\n")
    (tmp_path / ".env.default").write_text("TAG=2\n")
    found = load(paths, environment={"COMPOSE_ENV_FILES": str(tmp_path / ".env.default")})
    (web,) = found.app.services
    assert (web.task.container.image, web.replicas, found.remarks) == ("web:2", 3, ())


def test_an_app_is_said_not_to_have_the_name_of_a_link_to_its_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Compose names it after the link. With a folder for each release, each makes a new app."""
    (tmp_path / "v1/tools").mkdir(parents=True)
    (tmp_path / "v1/compose.yaml").write_text(TEXT)
    (tmp_path / "current").symlink_to("v1")
    monkeypatch.chdir(tmp_path / "current/tools")

    def said(folder: str, name: str | None = None) -> list[str]:
        found = load([], environment={"PWD": str(tmp_path / folder)}, project_name=name)
        return [each.message for each in found.warnings]

    assert said("current/tools") == [
        "the app is called v1 after its folder, not after the link current as in Compose"
    ]
    assert (said("v1/tools"), said("gone"), said("current/tools", "shop")) == ([], [], [])


@pytest.mark.parametrize("stem", ["orb", "docker-compose"])
def test_an_override_that_is_named_after_another_manifest_is_not_ignored_in_silence(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stem: str
) -> None:
    """`orbctl new --from compose.yaml` writes `orb.yaml`."""
    monkeypatch.chdir(tmp_path)
    manifest, override = Path(f"{stem}.yml"), Path("compose.prod.yaml")
    manifest.write_text(TEXT)
    override.write_text("services: {web: {scale: 3}}\n")

    def warnings(environment: str, *paths: Path) -> list[str]:
        found = load(paths, environment={}, target_environment=environment)
        return [str(each) for each in found.warnings]

    said = f"this file is ignored, because the manifest is called {manifest}"
    assert warnings("prod") == [f"{override}: warning: {said}\n  Rename it to {stem}.prod.yaml."]
    assert warnings("staging") == warnings("prod", manifest, override) == []
    Path(f"{stem}.prod.yaml").write_text(override.read_text())
    assert warnings("prod") == []


def test_an_empty_name_is_no_error_if_the_project_name_replaces_it(tmp_path: Path) -> None:
    (folder := tmp_path / "shop").mkdir()
    (folder / "compose.yaml").write_text("name: ${APP}\n" + TEXT)
    assert load([folder], environment={}, project_name="test").app.name == "test"
    assert load([folder], environment={"COMPOSE_PROJECT_NAME": "test"}).app.name == "test"
    (folder / "compose.yaml").write_text("name: ${COMPOSE_PROJECT_NAME}\n" + TEXT)
    assert load([folder], environment={}).app.name == "shop"


def test_it_is_said_that_compose_reads_the_other_of_two_manifests(tmp_path: Path) -> None:
    for name in ("docker-compose.yml", "docker-compose.yaml"):
        (tmp_path / name).write_text(TEXT)
    assert [each.message for each in load([tmp_path], environment={}).warnings] == [
        "this file is ignored, unlike in Compose, because docker-compose.yaml exists too"
    ]


@pytest.mark.parametrize(
    ("setting", "warnings"),
    [
        ("env_file: $X", ["a path of `env_file` is empty: no file is read"]),
        ("env_file: [{path: $X, required: false}]", []),
        ("secrets: [$X]", ["the name of a secret is empty: the container gets none"]),
    ],
)
def test_an_empty_variable_does_not_remove_a_file_in_silence(
    tmp_path: Path, setting: str, warnings: list[str]
) -> None:
    (tmp_path / "compose.yaml").write_text(f"services: {{web: {{image: i, {setting}}}}}\n")
    assert [each.message for each in load([tmp_path], environment={"X": ""}).warnings] == warnings


@pytest.mark.parametrize("is_written", [True, False])
def test_a_name_is_not_cut_in_silence(tmp_path: Path, *, is_written: bool) -> None:
    def warnings(name: str) -> list[str]:
        (folder := tmp_path / (f"{len(name)}" if is_written else name)).mkdir()
        (folder / "compose.yaml").write_text(f"name: {name}\n" * is_written + TEXT)
        loaded = load([folder], environment={})
        assert loaded.app.name == "a" * 63
        assert load([folder], environment={}, project_name="short").warnings == ()
        return [each.message for each in loaded.warnings]

    assert warnings("a" * 63) == []
    assert warnings("a" * 63 + "-12") == [
        "the name of the app is cut to 63 characters: all names that begin with these are one app"
    ]


@pytest.mark.parametrize(
    ("pipe", "text"),
    [
        (".env", TEXT),
        (".env.prod", TEXT),
        ("db/.env", "include: [db/compose.yaml]"),
        ("web.env", "services: {web: {image: i, env_file: [{path: web.env, required: false}]}}"),
    ],
)
def test_variables_in_a_named_pipe_are_not_ignored_in_silence(
    tmp_path: Path, pipe: str, text: str
) -> None:
    (tmp_path / "db").mkdir()
    (tmp_path / "db/compose.yaml").write_text(TEXT)
    (tmp_path / "compose.yaml").write_text("name: shop\n" + text)
    os.mkfifo(tmp_path / pipe)
    found = load([tmp_path], environment={}, target_environment="prod").warnings
    assert [(each.place.file, each.message) for each in found] == [
        (str(tmp_path / pipe), "this is a named pipe, not a file: its variables are not read")
    ]


def test_a_missing_pwd_is_explained(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text("services: {web: {image: web, command: '${PWD}/a'}}")
    assert [
        str(each).partition("warning: ")[2] for each in load([tmp_path], environment={}).warnings
    ] == [
        (
            "the variable PWD is not set: its value is empty\n  Unlike in Compose, `${PWD}/data` "
            "is then `/data`, as under `sudo`. Write `./data`; if the app has already run, move "
            "its data there."
        )
    ]


def test_an_override_that_an_import_has_left_behind_is_warned_of(tmp_path: Path) -> None:
    (tmp_path / "orb.yaml").write_text(TEXT)
    (tmp_path / "docker-compose.override.yml").write_text(TEXT)

    def warnings(path: Path, environment: str = "default") -> list[str]:
        found = load([path], environment={}, target_environment=environment)
        return [one.message for one in found.warnings]

    assert warnings(tmp_path) == ["this file is ignored, because the manifest is called orb.yaml"]
    assert warnings(tmp_path, "prod") == warnings(tmp_path / "orb.yaml") == []
    (tmp_path / "orb.override.yaml").touch()
    assert warnings(tmp_path) == []


@pytest.mark.parametrize(("listed", "is_partial"), [(".", False), ("a\0b", True), ("/", True)])
def test_an_unusual_list_of_files_above_the_folder(tmp_path, monkeypatch, listed, is_partial):
    for name in ("compose.yaml", "compose.override.yaml"):
        (tmp_path / name).write_text("services: {web: {image: i}}")
    (tmp_path / ".env").write_text(f"COMPOSE_FILE={listed}")
    (tmp_path / "below").mkdir()
    monkeypatch.chdir(tmp_path / "below")
    found = [load([], environment={}, target_environment=one) for one in ("default", "prod")]
    assert [bool(one.why_partial) for one in found] == [is_partial] * 2


@pytest.mark.parametrize("listed", ["live", "live/compose.yaml", "compose.override.yaml:."])
def test_the_same_files_in_another_folder_or_order_count_as_others(tmp_path, monkeypatch, listed):
    (tmp_path / "compose.yaml").write_text("services: {web: {image: i}}")
    if "override" in listed:
        (tmp_path / "compose.override.yaml").write_text("services: {web: {image: j}}")
    (tmp_path / ".env").write_text(f"COMPOSE_FILE={listed}")
    for name in ("below", "live"):
        (tmp_path / name).mkdir()
    (tmp_path / "live/compose.yaml").symlink_to("../compose.yaml")
    monkeypatch.chdir(tmp_path / "below")
    assert load([], environment={}).why_partial == "COMPOSE_FILE lists other files"


@pytest.mark.parametrize(("again", "is_partial"), [("", False), (":compose.yaml", True)])
def test_a_file_that_is_listed_twice_counts_twice(tmp_path, monkeypatch, again, is_partial):
    for name in ("compose.yaml", "compose.prod.yaml"):
        (tmp_path / name).write_text("services: {web: {image: i}}")
    (tmp_path / ".env").write_text(f"COMPOSE_FILE=compose.yaml:compose.prod.yaml{again}")
    (tmp_path / "below").mkdir()
    monkeypatch.chdir(tmp_path / "below")
    assert bool(load([], environment={}, target_environment="prod").why_partial) == is_partial
