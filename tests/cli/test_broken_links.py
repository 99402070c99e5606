"""A file of the manifest is a link whose target is missing, as in a clone without submodules."""

from pathlib import Path

import pytest

from cli.apply_arguments import read_arguments
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_release_view, a_service_view

SHOP = "name: shop\nservices: {web: {image: web}}\n"


@pytest.mark.parametrize("above", [False, True])
@pytest.mark.parametrize("command", ["undo -d", "scale web=0 -d", "restart web -d", "down -y -d"])
def test_a_broken_manifest_does_not_lead_to_another_app(
    orbctl: Orbctl,
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    command: str,
    *,
    above: bool,
) -> None:
    cluster.services = [a_service_view()]
    cluster.releases = [a_release_view(2), a_release_view(1, current=False)]
    if above:
        Path("compose.yaml").write_text(SHOP)
    Path("blog").mkdir()
    monkeypatch.chdir("blog")
    Path("compose.yaml").symlink_to("deploy/compose.yaml")
    result = orbctl(*command.split())
    assert result.exit_code == 2
    assert "compose.yaml: cannot read this file: it is a broken link" in result.stderr


def test_a_readable_manifest_counts_before_a_broken_one(orbctl: Orbctl) -> None:
    Path("docker-compose.yml").write_text(SHOP)
    Path("compose.yaml").symlink_to("missing")
    result = orbctl("config", "--services")
    assert (result.exit_code, result.stdout) == (0, "web\n")


@pytest.mark.parametrize(
    ("name", "environment"),
    [
        (".env", "default"),
        (".env.prod", "prod"),
        ("compose.override.yaml", "default"),
        ("compose.prod.yaml", "prod"),
    ],
)
def test_a_broken_optional_file_gets_a_warning(orbctl: Orbctl, name: str, environment: str) -> None:
    Path("compose.yaml").write_text(SHOP)
    Path(name).symlink_to("missing")
    result = orbctl("config", "-e", environment)
    assert result.exit_code == 0
    assert result.stderr.count(f"{name}: warning: this is a broken link") == 1


@pytest.mark.usefixtures("orbctl")
def test_a_broken_manifest_in_its_folder_does_not_hide_a_service() -> None:
    Path("web").mkdir()
    Path("web/compose.yaml").symlink_to("missing")
    assert read_arguments(["web"], ()) == ((), ("web",))


@pytest.mark.parametrize("broken", [False, True])
@pytest.mark.parametrize(
    "manifest",
    [
        "services: {web: {image: web, env_file: [{path: .env, required: false}]}}",
        "include: [sub/../shop.yaml]",
    ],
)
def test_a_file_with_two_paths_gets_one_warning(
    orbctl: Orbctl, manifest: str, *, broken: bool
) -> None:
    Path("sub").mkdir()
    Path("shop.yaml").write_text(SHOP)
    Path("compose.yaml").write_text(manifest)
    Path(".env").symlink_to("variables")
    if not broken:
        Path("variables").write_text("A=$NOT_SET_HERE")
    assert orbctl("config").stderr.count("warning:") == 1
