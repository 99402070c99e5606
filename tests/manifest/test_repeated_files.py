"""A file of variables that two manifests list for one service: the results are those of Compose."""

from pathlib import Path

import pytest

from orb.manifest import Loaded, load

EXTENDS = "services: {web: {extends: {file: BASE, service: web}, KEY: [OWN]}}"
INCLUDES = "include: [BASE]\n---\nservices: {web: {KEY: [OWN]}}"


def project(folder: Path, manifest: str, base: str, listed: str, own: str, key: str) -> Loaded:
    """The file *base* lists `a.env` as *listed*, then `b.env`; *manifest* lists it as *own*."""
    (folder / base).parent.mkdir(exist_ok=True)
    (folder / "a.env").write_text("FROM=a")
    (folder / base).with_name("b.env").write_text("FROM=b")
    (folder / base).write_text(f"services: {{web: {{image: i, {key}: [{listed}, b.env]}}}}")
    text = manifest.replace("BASE", base).replace("KEY", key).replace("OWN", own)
    (folder / "compose.yaml").write_text(text)
    return load([folder / "compose.yaml"], environment={})


@pytest.mark.parametrize("manifest", [EXTENDS, INCLUDES], ids=["extends", "include"])
@pytest.mark.parametrize(
    ("base", "listed"),
    [("base.yaml", "a.env"), ("base.yaml", "./a.env"), ("common/base.yaml", "../a.env")],
)
@pytest.mark.parametrize(("own", "winner"), [("./a.env", "a"), ("a.env", "b")])
def test_a_path_of_another_file_is_the_same_only_in_its_shortest_form(
    tmp_path: Path, manifest: str, base: str, listed: str, own: str, winner: str
) -> None:
    variables = project(tmp_path, manifest, base, listed, own, "env_file").app.services[0]
    labels = project(tmp_path, manifest, base, listed, own, "label_file").app.services[0]
    found = (variables.task.container.environment, labels.task.container.labels)
    assert found == ({"FROM": winner}, {"FROM": winner})


@pytest.mark.parametrize(
    ("own", "warnings"),
    [
        ("a.env", ["a file is listed twice in `env_file`: only its first position counts"]),
        ("a.env, b.env", []),
        ("./a.env", []),
    ],
)
def test_a_repeated_file_that_overrides_nothing_gets_a_warning(
    tmp_path: Path, own: str, warnings: list[str]
) -> None:
    found = project(tmp_path, EXTENDS, "base.yaml", "a.env", own, "env_file")
    assert [each.message for each in found.warnings] == warnings


def test_a_path_of_the_same_file_stays_as_written(tmp_path: Path) -> None:
    manifest = (
        "services: {web: {extends: x, env_file: OWN}, x: {image: i, env_file: [./a.env, b.env]}}"
    )
    web = project(tmp_path, manifest, "base.yaml", "a.env", "a.env", "env_file").app.services[0]
    assert web.task.container.environment == {"FROM": "a"}


def test_a_folder_that_begins_with_a_tilde_is_not_the_home_folder(tmp_path: Path) -> None:
    found = project(tmp_path, EXTENDS, "~old/base.yaml", "../a.env", "a.env", "env_file")
    assert found.app.services[0].task.container.environment == {"FROM": "b"}


@pytest.mark.parametrize("manifest", [EXTENDS, INCLUDES], ids=["extends", "include"])
def test_a_path_that_returns_from_outside_is_another_one(tmp_path: Path, manifest: str) -> None:
    (app := tmp_path / "app").mkdir()
    found = project(app, manifest, "../base/base.yaml", "../app/a.env", "a.env", "env_file")
    assert found.app.services[0].task.container.environment == {"FROM": "a"}


def test_each_file_in_a_row_of_extends_lists_paths_from_its_own_folder(tmp_path: Path) -> None:
    (tmp_path / "x/y").mkdir(parents=True)
    (tmp_path / "x/y/base.yaml").write_text("services: {web: {image: i, env_file: c.env}}")
    (tmp_path / "x/y/c.env").write_text("FROM=c")
    for file, base in (("compose.yaml", "x/base.yaml"), ("x/base.yaml", "y/base.yaml")):
        (tmp_path / file).write_text(EXTENDS.replace("BASE", base).replace(", KEY: [OWN]", ""))
    web = load([tmp_path / "compose.yaml"], environment={}).app.services[0]
    assert web.task.container.environment == {"FROM": "c"}
