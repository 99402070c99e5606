"""Where a project comes from, as the servers are told."""

from pathlib import Path
from socket import gethostname
from typing import TYPE_CHECKING, cast

import grpc
import pytest

from cli.origin import origin_of
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, Refusal, a_service_view

if TYPE_CHECKING:
    from orb.v1.control_pb2 import ApplyRequest, PlanRequest


def a_checkout(folder: Path, url: str, remote: str = "origin") -> Path:
    """A clone of *url*, with a folder `deploy`."""
    (folder / ".git").mkdir(parents=True)
    (folder / "deploy").mkdir()
    text = f'[core]\n\tbare = false\n[remote "{remote}"]\n\turl = {url}\n\tfetch = +refs/x:y\n'
    (folder / ".git/config").write_text(text)
    return folder / "deploy"


@pytest.mark.parametrize(
    "url",
    [
        "https://github.com/acme/shop.git",
        "https://ci-token:secret@GitHub.com/acme/shop",
        "git@github.com:acme/shop.git",
        "ssh://git@github.com:22/acme/shop.git/",
        "HTTPS://ann:p@ss@github.com/acme/shop",
    ],
)
def test_all_clones_of_a_repository_are_one_project(tmp_path: Path, url: str) -> None:
    folder = a_checkout(tmp_path / "any", url)
    assert origin_of(folder, "laptop") == "deploy in github.com/acme/shop"
    assert origin_of(folder.parent, "ci-7") == "github.com/acme/shop"


def test_checkouts_whose_names_are_cut_to_that_of_one_app_are_different_projects(
    tmp_path: Path,
) -> None:
    def origin(name: str) -> str:
        return origin_of(a_checkout(tmp_path / name, "git@acme.org:shop").parent, "ci")

    start = "a" * 63
    assert [origin(start + end) for end in ("", "-12", "-13")] == [
        "acme.org/shop",
        f"{start}-12 from acme.org/shop",
        f"{start}-13 from acme.org/shop",
    ]


def test_a_further_worktree_and_a_submodule_know_their_repository(tmp_path: Path) -> None:
    main = a_checkout(tmp_path / "main", "https://git.acme.org/shop", remote="upstream").parent
    (main / ".git/worktrees/more").mkdir(parents=True)
    (main / ".git/worktrees/more/commondir").write_text("../..\n")
    other = tmp_path / "more"
    other.mkdir()
    (other / ".git").write_text(f"gitdir: {main}/.git/worktrees/more\n")
    assert origin_of(other, "laptop") == "git.acme.org/shop"


def test_without_a_remote_repository_it_is_a_folder_of_a_machine(tmp_path: Path) -> None:
    plain = tmp_path / "plain"
    plain.mkdir()
    assert origin_of(plain, "laptop") == f"laptop:{plain}"
    local = a_checkout(tmp_path / "local", "")
    assert origin_of(local, "laptop") == f"laptop:{local}"


@pytest.mark.parametrize("content", ["", "[remote", "\0", '[remote "origin"]\nurl\n'])
def test_a_configuration_that_cannot_be_read_says_nothing(tmp_path: Path, content: str) -> None:
    folder = a_checkout(tmp_path / "odd", "x")
    (folder.parent / ".git/config").write_text(content)
    assert origin_of(folder, "laptop") == f"laptop:{folder}"


def test_only_an_app_that_no_one_has_named_is_told_from_others_by_its_project(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    path = home / "project/compose.yaml"
    path.write_text("services: {web: {image: i}}\n")
    orbctl("apply", "-d")
    orbctl("apply", "-d", "--take-over")
    orbctl("apply", "-d", "-p", "shop")
    path.write_text("name: shop\nservices: {web: {image: i}}\n")
    orbctl("apply", "-d")
    requests = cast("list[ApplyRequest]", cluster.asked("Apply"))
    here = f"{gethostname()}:{home}/project"
    assert [(request.origin, request.take_over) for request in requests] == [
        (here, False),
        (here, True),
        ("", False),
        ("", False),
    ]


@pytest.mark.parametrize(
    ("url", "told"),
    [
        ("https://ann:secret@[2001:db8::1]:3000/acme/shop.git", "[2001:db8::1]/acme/shop"),
        ("https://ann:secret@git.example", "git.example"),
        ("https://ann:sec/ret@git.example/shop", "git.example/shop"),
        ("codecommit::eu-west-1://ann:secret@shop", "shop"),
    ],
)
def test_a_password_in_an_address_is_told_to_nobody(tmp_path: Path, url: str, told: str) -> None:
    assert origin_of(a_checkout(tmp_path, url).parent, "m") == told


OF_ANOTHER = (
    "error: project was applied from another project, whose folder has the same name\n"
    "  → if you mean that app, repeat the command with its name: project\n"
)


def a_refused_plan(error: str, details: str) -> Refusal:
    code = grpc.StatusCode.FAILED_PRECONDITION
    return Refusal(code=code, error=error, details=details, method="Plan")


@pytest.mark.parametrize("service", ["{image: i}", "{image: i, env_file: missing.env}"])
def test_the_app_of_another_project_is_deleted_only_by_its_name(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, service: str
) -> None:
    cluster.services = [a_service_view(app="project")]
    (home / "project/compose.yaml").write_text(f"services: {{web: {service}}}\n")
    cluster.refusals.append(a_refused_plan("Conflict", "project is the app of another project"))
    refused = orbctl("down", "-y")
    assert (refused.exit_code, cluster.asked("Delete")) == (1, [])
    assert refused.stderr == OF_ANOTHER
    assert orbctl("down", "project", "-y").exit_code == 0
    plans = [
        one for one in cast("list[PlanRequest]", cluster.asked("Plan")) if one.HasField("apply")
    ]
    assert [one.apply.origin for one in plans] == [f"{gethostname()}:{home}/project"]
    assert [one.checks_only for one in plans] == [True]  # it must not wait for other plans


@pytest.mark.parametrize("error", ["Outdated", "InvalidInput"])
def test_the_app_of_this_project_is_deleted_without_its_name(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, error: str
) -> None:
    cluster.services = [a_service_view(app="project")]
    (home / "project/compose.yaml").write_text("services: {web: {image: i}}\n")
    cluster.refusals.append(a_refused_plan(error, "it exists"))
    assert orbctl("down", "-y").stdout == "project is deleted; 0 tasks told to stop\n"


@pytest.mark.parametrize("command", ["undo -y", "restart", "rollout pause", "rollout promote"])
def test_a_command_without_a_name_leaves_the_app_of_another_project_alone(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, command: str
) -> None:
    cluster.services = [a_service_view(app="project", name=name) for name in ("web", "db")]
    (home / "project/compose.yaml").write_text("services: {web: {image: i}}\n")
    cluster.refusals.append(a_refused_plan("Conflict", "project is the app of another project"))
    refused = orbctl(*command.split())
    assert (refused.exit_code, refused.stdout, refused.stderr) == (1, "", OF_ANOTHER)


@pytest.mark.parametrize("command", ["undo web -y", "restart web", "scale web=0", "exec web/1 ls"])
def test_the_name_of_a_service_does_not_mean_that_of_another_project(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, command: str
) -> None:
    cluster.services = [a_service_view(app="project", name=name) for name in ("web", "db")]
    (home / "project/compose.yaml").write_text("services: {web: {image: i}}\n")
    cluster.refusals.append(a_refused_plan("Conflict", "project is the app of another project"))
    refused = orbctl(*command.split())
    said = OF_ANOTHER.replace("name: project", "name: project.web")
    assert (refused.exit_code, refused.stdout, refused.stderr) == (1, "", said)


def test_a_service_of_another_project_is_changed_by_its_full_name(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.services = [a_service_view(app="project", name=name) for name in ("web", "db")]
    (home / "project/compose.yaml").write_text("services: {web: {image: i}}\n")
    orbctl("scale", "project.web=0", "-d")
    assert (len(cluster.asked("Scale")), cluster.asked("Plan")) == (1, [])


def test_a_copy_of_the_project_on_another_machine_needs_no_full_name(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.services = [a_service_view(app="project")]
    (home / "project/compose.yaml").write_text("services: {web: {image: i}}\n")
    cluster.refusals.append(a_refused_plan("Conflict", "project is the app of another project"))
    orbctl("scale", "web=0", "-d")
    assert (len(cluster.asked("Scale")), cluster.asked("Plan")) == (1, [])
