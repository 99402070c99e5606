"""What the surroundings of a manifest decide: the name of its app, and further files."""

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
