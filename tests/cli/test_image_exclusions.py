"""Images contain no files of local clusters, such as their private keys."""

from contextlib import nullcontext
from pathlib import Path

import pytest

from cli.build import Builder, keep_keys_out
from cli.contexts import Context, save
from cli.devcluster import prepare
from cli.devplan import Plan, new_nodes, new_servers
from cli.image_exclusions import check_links, exclude_clusters
from cli.queries import Failed
from orb.manifest.build_spec import BuildSpec
from orb.manifest.diagnostics import Place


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
    ("target", "has_own", "is_refused"),
    [
        ("../shared", False, True),
        ("../project/shared", False, True),
        ("{project}/shared", False, True),
        ("second-link", False, True),
        ("absolute/shared", False, True),
        ("shared", False, False),
        (".orb/../shared", False, False),
        ("../shared", True, False),
    ],
)
def test_a_link_that_buildkit_does_not_follow_is_refused(
    home: Path, target: str, *, has_own: bool, is_refused: bool
) -> None:
    project = home / "project"
    start_in(project / ".orb/dev")
    (project / "absolute").symlink_to(project)
    (project / "second-link").symlink_to("../shared")
    file = project / ".dockerignore"
    file.symlink_to(target.format(project=project))
    for each in (file, project / "Dockerfile.dockerignore")[: 1 + has_own]:
        each.write_text(".orb\n")
    exclude_clusters(project)
    said = (
        f"BuildKit ignores {file}, because the link is absolute or leaves its folder: "
        "`COPY .` would put the keys of the local cluster into the image"
    )
    assert refusal(project, "") == said * is_refused
    assert refusal(project, None) == said * (is_refused or has_own)


def refusal(project: Path, dockerfile: str | None) -> str:
    try:
        check_links(project, dockerfile)
    except Failed as error:
        return error.message
    return ""


def test_the_link_of_a_dockerfile_is_refused_only_if_buildkit_finds_another_file(home):
    project = home / "project"
    start_in(project / ".orb/dev")
    (project / "web").mkdir()
    (project / "web/Dockerfile.dockerignore").symlink_to("../.dockerignore")
    exclude_clusters(project, "web/Dockerfile")
    assert refusal(project, "web/Dockerfile") == ""
    (project / "web/.dockerignore").write_text("*.log")
    assert refusal(project, "web/Dockerfile").startswith(f"BuildKit ignores {project}/web/Docker")


@pytest.mark.parametrize("builder", Builder)
@pytest.mark.parametrize("use", ["main", "inline", "additional"])
def test_the_ignore_file_of_a_dockerfile_protects_only_its_own_build(home, builder, use):
    project = home / "project"
    start_in(project / ".orb/dev")
    (project / ".dockerignore").symlink_to("../shared")
    (project / "Dockerfile.dockerignore").touch()
    build = BuildSpec(
        place=Place("compose.yaml"),
        context=str(project / "web" if use == "additional" else project),
        dockerfile_inline="FROM scratch" * (use == "inline"),
        additional_contexts={"all": str(project)} if use == "additional" else {},
    )
    is_safe = builder is Builder.OLD or use == "main"
    with nullcontext() if is_safe else pytest.raises(Failed, match="BuildKit ignores"):
        keep_keys_out(build, builder)


def test_another_context_behind_a_loop_of_links_stops_no_build(home: Path) -> None:
    project = home / "project"
    start_in(project / ".orb/dev")
    (home / "loop").symlink_to("loop")
    save(Context(name="old", servers=("127.0.0.1:1",), certificates=home / "loop"))
    exclude_clusters(project)
    assert (project / ".dockerignore").read_text() == ".orb/dev\n"


def test_a_broken_link_is_refused_if_it_leads_to_a_file_for_buildkit(home: Path) -> None:
    project = home / "project"
    start_in(project / ".orb/dev")
    (project / "Dockerfile.dockerignore").symlink_to("../shared")
    exclude_clusters(project)
    assert refusal(project, "") == ""
    (project / "shared").write_text("*.log")
    assert refusal(project, "").startswith(f"BuildKit ignores {project}/Dockerfile.dockerignore")


@pytest.mark.parametrize("name", ["i[1]", "i\\1", "!i", "i ", "a[1]/i"])
def test_a_link_is_refused_if_buildkit_takes_its_target_for_a_pattern(home: Path, name) -> None:
    project = home / "project [1]"
    start_in(project / ".orb/dev")
    (project / name).parent.mkdir(exist_ok=True)
    (project / ".dockerignore").symlink_to(name)
    exclude_clusters(project)
    assert refusal(project, "") == (
        f"BuildKit may ignore {project}/.dockerignore, because the link has special characters: "
        "`COPY .` would put the keys of the local cluster into the image"
    )
