"""The keys that `orbctl init` leaves in a project get neither into Git nor into images."""

import shutil

import pytest

from cli.build import Builder, keep_keys_out
from cli.certificate_folder import authority_in, ensure
from cli.keys_in_images import exclude_keys
from orb.manifest.build_spec import BuildSpec
from orb.manifest.diagnostics import Place
from orb.tls import Identity
from tests.manifest.loading import loaded

KEYS = ["certs/ca/ca-key.pem", "certs/nodes/*/key.pem", "certs/users/*/key.pem"]


def init(directory):
    authority, _ = authority_in(directory, "prod")
    wanted = (Identity("user", "admin"), Identity("user", "ci"), Identity("node", "n1"))
    ensure(directory, authority, {one: [] for one in wanted})


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.setattr("cli.keys_in_images.all_contexts", list)
    monkeypatch.delenv("ORB_CERTS", raising=False)
    return tmp_path


def test_git_ignores_only_a_folder_that_has_nothing_else(project):
    init(project / "orb-certs")
    init(project)
    files = {one: one.read_text() for one in project.rglob(".gitignore")}
    assert files == {project / "orb-certs/.gitignore": "/ca/\n/nodes/\n/servers/\n/users/\n"}


@pytest.mark.parametrize(
    ("folder", "before", "added"),
    [
        ("certs", "", KEYS),
        ("deploy/prod/certs", "", [f"deploy/prod/{one}" for one in KEYS]),
        ("certs", "*.pem\n!certs/ca/ca.pem\n", KEYS),
        (".", "", ["ca/ca-key.pem", "nodes/*/key.pem", "users/*/key.pem"]),
        ("certs", "certs\n", []),
        ("certs", "**/*.pem\n", []),
        ("certs", "**/*.pem\n!certs/nodes/n1/*.pem\n", [KEYS[1]]),
        ("certs", "certs\n!certs/users/admin\n", [KEYS[2]]),
        ("certs", "!./certs/users/ci/key.pem\n", [*KEYS[:2], "certs/users/admin/key.pem"]),
        ("certs", "!certs/users/ci/key.pem\n", [*KEYS[:2], "certs/users/admin/key.pem"]),
        ("certs", "\n".join([*KEYS, "!certs/users/ci/key.pem\n"]), []),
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


@pytest.mark.parametrize("is_ca_offline", [False, True])
@pytest.mark.parametrize(
    ("bound", "expected"),
    [("www", []), ("www/certs", []), ("www/certs/users/ci", ["/srv/key.pem"])],
)
def test_a_sent_folder_has_only_a_key_that_it_is_meant_for(project, bound, expected, is_ca_offline):
    init(project / "www/certs")
    if is_ca_offline:
        shutil.rmtree(project / "www/certs/ca")
    found = loaded(project, f"services: {{web: {{image: i, volumes: ['./{bound}:/srv:ro']}}}}")
    sent = [one.target for one in found.app.services[0].task.container.files]
    assert [one for one in sent if one.endswith("key.pem")] == expected
    assert any(one.endswith("/cert.pem") for one in sent)
    assert len(found.warnings) == (0 if expected else 1)


def test_so_it_is_once_the_users_have_taken_their_folders(project):
    init(project / "certs")
    shutil.rmtree(project / "certs/users")
    exclude_keys(project)
    assert (project / ".dockerignore").read_text().splitlines() == KEYS[:2]
    found = loaded(project, "services: {web: {image: i, volumes: ['./certs:/srv:ro']}}")
    assert [one.name for one in found.app.secrets] == []


@pytest.mark.parametrize(
    ("before", "added"), [("", ["ci/key.pem"]), ("!ci/key.pem\n", [])], ids=["plain", "wanted"]
)
def test_a_build_excludes_the_key_of_a_pipeline(project, monkeypatch, before, added):
    (project / "ci").mkdir()
    (project / "ci/key.pem").touch()
    (ignored := project / ".dockerignore").write_text(before)
    monkeypatch.chdir(project)
    monkeypatch.setenv("ORB_CERTS", "ci")
    exclude_keys(project)
    assert ignored.read_text().splitlines() == [*before.splitlines(), *added]


def test_each_build_does_it_for_keys_and_plans(project):
    init(project / "certs")
    (project / "a.plan").write_text('{"kind": "orb-plan"}')
    keep_keys_out(BuildSpec(place=Place("compose.yaml"), context=str(project)), Builder.OLD)
    assert (project / ".dockerignore").read_text().splitlines() == [*KEYS, "a.plan"]
