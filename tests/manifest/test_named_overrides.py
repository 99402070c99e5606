"""Files of an environment that are also named, or that refer to the first manifest."""

from pathlib import Path

import pytest

from orb.manifest import ManifestError, load

BASE = """
services:
  base: {image: "x:${TAG:-1}"}
  web: {extends: base}
"""


def images(folder: Path, **variables: str) -> dict[str, str]:
    (folder / "compose.yaml").write_text(BASE)
    app = load([folder / "compose.yaml"], environment=variables, target_environment="prod").app
    return {one.name: one.task.container.image for one in app.services}


@pytest.mark.parametrize(
    ("names", "image"),
    [((".env.prod", "b.env"), "x:b"), (("b.env", ".env.prod"), "x:a"), (("b.env",), "x:a")],
)
def test_a_named_file_of_variables_keeps_its_place(
    tmp_path: Path, names: tuple[str, ...], image: str
) -> None:
    (tmp_path / ".env.prod").write_text("TAG=a")
    (tmp_path / "b.env").write_text("TAG=b")
    named = ",".join(str(tmp_path / name) for name in names)
    assert images(tmp_path, COMPOSE_ENV_FILES=named) == {"base": image, "web": image}


@pytest.mark.parametrize(
    "override",
    ["include: [compose.yaml]", "services: {web: {extends: {file: compose.yaml, service: web}}}"],
)
def test_an_override_may_refer_to_the_first_manifest(tmp_path: Path, override: str) -> None:
    (tmp_path / "compose.prod.yaml").write_text(override)
    assert images(tmp_path) == {"base": "x:1", "web": "x:1"}


@pytest.mark.parametrize("item", ["compose.prod.yaml", "{path: [compose.yaml, compose.prod.yaml]}"])
def test_an_override_must_not_include_itself(tmp_path: Path, item: str) -> None:
    (tmp_path / "compose.prod.yaml").write_text(f"include: [{item}]")
    with pytest.raises(ManifestError, match=r"compose\.prod\.yaml includes itself"):
        images(tmp_path)


def test_named_variables_of_the_current_folder_override_those_of_the_manifest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "compose.yaml").write_text(BASE)
    (tmp_path / ".env.prod").write_text("TAG=us")
    (tmp_path / "eu").mkdir()
    monkeypatch.chdir(tmp_path / "eu")
    Path(".env.prod").write_text("TAG=eu")
    app = load([], environment={"COMPOSE_ENV_FILES": ".env.prod"}, target_environment="prod").app
    assert {one.task.container.image for one in app.services} == {"x:eu"}
