"""An ordinary user who runs some commands with `sudo`."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.contexts import Context, resolve, save, use
from cli.devcluster import Wish, plan_for, prepare
from cli.devplan import directory_of
from cli.image_exclusions import exclude_clusters
from cli.main import main
from cli.read_notes import write_json
from orb.errors import NotFound

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="another user needs root")

USER = 54_321


@pytest.fixture
def project(home: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A folder that the user can reach, unlike those of pytest. The current context is `prod`."""
    before = os.umask(0o022)
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        os.chown(name, USER, USER)
        monkeypatch.setenv("XDG_CONFIG_HOME", f"{name}/config")
        save(Context(name="prod", servers=("prod.invalid:7400",), certificates=home))
        use("prod")
        yield Path(name)
    os.umask(before)


@contextmanager
def without_sudo() -> Iterator[None]:
    os.setresuid(USER, USER, 0)
    try:
        yield
    finally:
        os.setresuid(0, 0, 0)


def a_cluster(project: Path) -> Path:
    directory = project / ".orb/dev"
    prepare(plan_for(Wish(directory=directory, runtime="fake")))
    return directory


def test_sudo_does_not_lead_from_a_local_cluster_to_production(project: Path) -> None:
    directory = a_cluster(project)
    (project / "config/orb/contexts/dev.toml").unlink()
    assert resolve(None, os.environ, project).name == "prod"
    os.chown(directory, USER, USER)
    with pytest.raises(NotFound, match="belongs to another user"):
        resolve(None, os.environ, project)
    assert resolve("prod", os.environ, project).name == "prod"


@pytest.mark.parametrize("owner", [0, USER])
@pytest.mark.parametrize(
    ("mode", "said"), [(0o755, "belongs to another user"), (0o700, "may contain a local cluster")]
)
def test_nor_does_a_forgotten_sudo(project: Path, mode: int, said: str, owner: int) -> None:
    a_cluster(project).parent.chmod(mode)
    (project / "config/orb/contexts/dev.toml").unlink()
    (project / "src").mkdir()
    os.chown(project, owner, owner)
    project.chmod(0o755)
    with without_sudo(), pytest.raises(NotFound, match=said):
        resolve(None, os.environ, project / "src")


@pytest.mark.parametrize("mode", [0o755, 0o775, 0o2775, 0o1775])
def test_nor_does_a_forgotten_sudo_in_the_project_of_a_group(project: Path, mode: int) -> None:
    a_cluster(project).parent.chmod(0o700)  # by the umask of root
    (project / "config/orb/contexts/dev.toml").unlink()
    (project / "src").mkdir()
    os.chown(project / "src", USER, USER)
    os.chown(project, 0, os.getegid())
    project.chmod(mode)
    with without_sudo(), pytest.raises(NotFound, match="may contain a local cluster"):
        resolve(None, os.environ, project / "src", changes=True)


def test_a_closed_folder_in_a_public_one_above_is_no_local_cluster(project: Path) -> None:
    os.chown(project, 0, 0)
    project.chmod(0o1777)
    (project / ".orb").mkdir(0o700)
    shop = project / "shop"
    shop.mkdir()
    os.chown(shop, USER, USER)
    with without_sudo():
        assert resolve(None, os.environ, shop, changes=True).name == "prod"
        assert directory_of(None, shop) == shop / ".orb/dev"


@pytest.mark.parametrize(("owner", "owner_below"), [(USER, 0), (0, 0)])
def test_a_public_project_keeps_its_local_cluster(project, owner, owner_below):
    a_cluster(project).parent.chmod(0o700)
    (project / "config/orb/contexts/dev.toml").unlink()
    (project / "src").mkdir()
    os.chown(project / "src", owner_below, owner_below)
    os.chown(project, owner, owner)
    project.chmod(0o1777)
    with without_sudo(), pytest.raises(NotFound, match="may contain a local cluster"):
        resolve(None, os.environ, project / "src", changes=True)


def test_a_closed_working_folder_has_no_local_cluster(project: Path) -> None:
    (project / "root").mkdir(0o700)
    with without_sudo():
        assert resolve(None, os.environ, project / "root").name == "prod"


def test_a_cluster_of_root_keeps_its_name_and_stays_out_of_images(project: Path) -> None:
    a_cluster(project)
    with without_sudo():
        assert plan_for(Wish(directory=project / "other", runtime="fake")).context == "dev-2"
        exclude_clusters(project)
    assert (project / ".dockerignore").read_text() == ".orb/dev\n"


def test_root_is_warned_of_a_cluster_in_a_folder_of_the_user(project: Path, capsys) -> None:
    a_cluster(project)
    assert f"configs will fail, because {project} belongs" in capsys.readouterr().err
    os.chown(project, 0, 0)
    a_cluster(project)
    assert not capsys.readouterr().err


def test_replaced_keys_and_records_keep_their_owner(project: Path) -> None:
    command = ["init", "--node", "n1", str(project / "certs")]
    CliRunner().invoke(main, command)
    write_json(project / "builds.json", [])
    files = [project / "builds.json", project / "certs/nodes/n1/key.pem"]
    for file in files:
        os.chown(file, USER, USER)

    assert CliRunner().invoke(main, [*command, "--renew"]).exit_code == 0
    write_json(project / "builds.json", [])

    assert [file.stat().st_uid for file in files] == [USER, USER]


def test_an_unreadable_folder_is_not_taken_for_an_empty_one(project: Path) -> None:
    manifest = project / "compose.yaml"
    manifest.write_text("name: a\nservices: {web: {image: i, volumes: ['./tls:/tls:ro']}}")
    (project / "tls").mkdir(0o700)
    command = ["config", "-f", str(manifest)]
    assert "is not copied" not in CliRunner().invoke(main, command).stderr
    with without_sudo():
        assert "./tls on this machine is not copied" in CliRunner().invoke(main, command).stderr
