"""Images contain no files of local clusters, such as their private keys."""

from pathlib import Path

import pytest

from cli.devcluster import prepare
from cli.devplan import Plan, new_nodes, new_servers
from cli.image_exclusions import exclude_clusters
from cli.queries import Failed


def start_in(directory: Path) -> None:
    prepare(
        Plan(
            directory=directory,
            context="dev",
            runtime="fake",
            reason="as asked for",
            docker_host="unix:///none",
            servers=new_servers(1, directory),
            nodes=new_nodes(1),
        )
    )


@pytest.mark.parametrize(
    ("cluster", "before", "after"),
    [
        (".orb/dev", None, ".orb/dev\n"),
        (".orb/dev", "*.log\n!.orb", "*.log\n!.orb\n.orb/dev/**\n"),
        (".orb/dev", "*.log\n**/.orb/\n", "*.log\n**/.orb/\n"),
        (".orb/dev", "*\n!src\n", "*\n!src\n"),
        (".orb/dev", "./.orb/*\n", "./.orb/*\n"),
        (".orb/dev", ".orb\n!.orb/dev\n", ".orb\n!.orb/dev\n.orb/dev/**\n"),
        (".orb/dev", "*dev*\n", "*dev*\n.orb/dev\n"),
        (".orb/dev", "*\n!**/*.pem\n", "*\n!**/*.pem\n.orb/dev/**\n"),
        (".orb/dev", "*\n!**/certs\n", "*\n!**/certs\n.orb/dev/**\n"),
        (".orb/dev", ".orb\n! **/key.pem\n", ".orb\n! **/key.pem\n.orb/dev/**\n"),
        (".orb/dev", ".orb\n!**/ca/\n", ".orb\n!**/ca/\n.orb/dev/**\n"),
        (".orb/dev", ".orb\n! .orb/dev\n", ".orb\n! .orb/dev\n.orb/dev/**\n"),
        (".orb/dev", ".*\n!**/*.pem\n.orb/dev\n", ".*\n!**/*.pem\n.orb/dev\n.orb/dev/**\n"),
        (".orb/dev", "!**/*.pem\n.orb\n", "!**/*.pem\n.orb\n.orb/dev/**\n"),
        (".orb/dev", "**/dev\n!**/*.pem\n", "**/dev\n!**/*.pem\n.orb/dev/**\n"),
        (" dev ", "", "?dev?\n"),
        (".orb/dev", ".[!a]rb\n", ".[!a]rb\n.orb/dev\n"),
        (".orb/dev", "*\n![^a]*\n", "*\n![^a]*\n.orb/dev/**\n"),
        (".orb/dev", "*\n!\\.orb\n", "*\n!\\.orb\n.orb/dev/**\n"),
        (".orb/dev", "*\n!.orb//dev\n", "*\n!.orb//dev\n.orb/dev/**\n"),
        (".orb/dev", "*\n!src/../.orb\n", "*\n!src/../.orb\n.orb/dev/**\n"),
        (".orb/dev", "# not/../.orb\n", "# not/../.orb\n.orb/dev\n"),
        ("[shop]/.orb/dev", "", "?shop?/.orb/dev\n"),
        ("shop/.orb/dev", "", "shop/.orb/dev\n"),
        ("cluster", "", "cluster\n"),
        ("../other/.orb/dev", "", ""),
    ],
)
def test_a_build_leaves_out_the_local_clusters_in_its_folder(
    home: Path, cluster: str, before: str | None, after: str
) -> None:
    project = home / "project"
    start_in((project / cluster).resolve())
    files = [project / ".dockerignore", project / "Dockerfile.dockerignore"]
    for file in files if before is not None else ():
        file.write_text(before or "")
    for _ in range(2):
        exclude_clusters(project)
    assert [file.read_text() for file in files if file.exists()] == [after] * (
        1 if before is None else 2
    )


def test_a_new_local_cluster_stays_out_of_images_that_others_build(home: Path) -> None:
    project = home / "project"
    (project / "Dockerfile").write_text("FROM scratch\nCOPY . .\n")
    start_in(project / ".orb/dev")
    assert (project / ".dockerignore").read_text() == ".orb/dev\n"


def test_a_pattern_that_would_exclude_files_of_the_project_is_refused(home: Path) -> None:
    project = home / "project"
    start_in(project / "c++")
    (project / "cmd").mkdir()

    with pytest.raises(Failed, match=r"c\?\? in .dockerignore would also exclude .*/cmd"):
        exclude_clusters(project)
    assert not (project / ".dockerignore").exists()


@pytest.mark.parametrize(
    ("target", "has_own", "warns"),
    [
        ("../shared", False, True),
        ("../project/shared", False, True),
        ("{project}/shared", False, True),
        ("second-link", False, True),
        ("shared", False, False),
        ("../shared", True, False),
    ],
)
def test_a_link_that_buildkit_does_not_follow_gets_a_warning(
    home: Path, capsys: pytest.CaptureFixture[str], target: str, *, has_own: bool, warns: bool
) -> None:
    project = home / "project"
    start_in(project / ".orb/dev")
    (project / "second-link").symlink_to("../shared")
    file = project / ".dockerignore"
    file.symlink_to(target.format(project=project))
    for each in (file, project / "Dockerfile.dockerignore")[: 1 + has_own]:
        each.write_text(".orb\n")
    exclude_clusters(project)
    warning = (
        f"warning: BuildKit ignores {file}, because the link is absolute or leaves its folder: "
        "`COPY .` puts the keys of the local cluster into the image\n"
        "  → replace the link with a copy of the file\n"
    )
    assert capsys.readouterr().err == warning * warns
