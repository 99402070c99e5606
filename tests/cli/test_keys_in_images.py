"""The keys that `orbctl init` leaves in a project get neither into Git nor into images."""

import pytest

from cli.certificate_folder import authority_in, ensure
from cli.keys_in_images import exclude_keys
from orb.tls import Identity


def init(directory):
    authority, _ = authority_in(directory, "prod")
    ensure(directory, authority, {Identity("user", "admin"): [], Identity("node", "n1"): []})


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.setattr("cli.keys_in_images.all_contexts", list)
    return tmp_path


def test_git_ignores_only_a_folder_that_has_nothing_else(project):
    init(project / "orb-certs")
    init(project)
    files = {one: one.read_text() for one in project.rglob(".gitignore")}
    assert files == {project / "orb-certs/.gitignore": "*\n"}


@pytest.mark.parametrize(
    ("folder", "before", "added"),
    [
        ("certs", "", ["certs/ca/ca-key.pem", "certs/nodes/*/key.pem", "certs/users/*/key.pem"]),
        (".", "", ["ca/ca-key.pem", "nodes/*/key.pem", "users/*/key.pem"]),
        ("certs", "certs\n", []),
        ("certs", "!certs/users/admin\n", ["certs/ca/ca-key.pem", "certs/nodes/*/key.pem"]),
    ],
)
def test_a_build_excludes_them_once(project, folder, before, added):
    init(project / folder)
    (ignored := project / ".dockerignore").write_text(before)
    for _ in range(2):
        exclude_keys(project)
    assert ignored.read_text().splitlines() == [*before.splitlines(), *added]


def test_other_keys_stay(project):
    (folder := project / "tests/users/ann").mkdir(parents=True)
    for name in ("cert.pem", "key.pem"):
        (folder / name).write_text("a fixture")
    exclude_keys(project)
    assert not (project / ".dockerignore").exists()
