"""Paths that are bound: of the nodes, of this machine, or carried there; and what is said."""

import os
from pathlib import Path

import pytest

from cli.devplan import DEFAULT_DIRECTORY
from orb.contents import digest_of
from orb.manifest import Loaded, ManifestError, load
from orb.manifest.grants import rights_of
from orb.manifest.render import render
from orb.spec import Mount, MountKind
from tests.manifest.loading import loaded, service_of

TEXT = "services: {{web: {{image: web, volumes: ['{}']}}}}\n"


def bound(folder: Path, volume: str, *, here: bool = False) -> Loaded:
    path = folder / "compose.yaml"
    path.write_text(TEXT.format(volume))
    return load([path], environment={}, here=here)


def targets(found: Loaded) -> list[str]:
    return [grant.target for grant in found.app.services[0].task.container.files]


def said(found: Loaded, folder: Path) -> list[str]:
    return [str(each).replace(f"{folder}/", "") for each in found.remarks]


def test_a_path_of_the_nodes_is_said_to_tie_the_service_to_them(tmp_path: Path) -> None:
    found = bound(tmp_path, "/srv/data:/data")
    assert found.app.services[0].task.container.mounts == (
        Mount(kind=MountKind.BIND, source="/srv/data", target="/data", create_host_path=True),
    )
    what = "the service runs only on nodes that have the path /srv/data"
    note = f"compose.yaml:1:40: note: {what}; if none has it, Orb creates it"
    assert said(found, tmp_path) == [note]


def test_nobody_is_told_that_a_missing_file_is_created(tmp_path: Path) -> None:
    (tmp_path / "package.json").write_text("{}")
    (remark,) = said(bound(tmp_path, "./package.json:/code/package.json", here=True), tmp_path)
    assert remark.endswith("note: the service runs only on nodes that have the path package.json")


def test_services_that_share_a_line_are_not_told_of_it_again_and_again(tmp_path: Path) -> None:
    text = """x-all: &all
  image: i
  volumes: [/srv/data:/data]
services: {a: *all, b: *all, c: {<<: *all}}
"""
    assert len(said(loaded(tmp_path, text), tmp_path)) == 1


def test_of_what_every_node_has_nothing_is_said(tmp_path: Path) -> None:
    for path in ("/etc/localtime", "/var/run/docker.sock", "/proc", "/sys/fs"):
        assert said(bound(tmp_path, f"{path}:/x:ro"), tmp_path) == []


def a_folder(folder: Path) -> Path:
    (folder / "init" / "sub").mkdir(parents=True)
    (folder / "init" / "1.sql").write_text("select 1;\n")
    (folder / "init" / "sub" / "run.sh").write_text("echo\n")
    (folder / "init" / "sub" / "run.sh").chmod(0o755)
    return folder / "init"


def test_a_small_folder_to_read_goes_along_file_by_file(tmp_path: Path) -> None:
    a_folder(tmp_path)
    found = bound(tmp_path, "./init:/docker-entrypoint-initdb.d/:ro")
    assert targets(found) == [
        "/docker-entrypoint-initdb.d/1.sql",
        "/docker-entrypoint-initdb.d/sub/run.sh",
    ]
    assert [grant.mode for grant in found.app.services[0].task.container.files] == [0o644, 0o755]
    what = "the container gets the present content, read-only. A change makes a release"
    line = f"compose.yaml:1:40: note: ./init is sent with the app as 2 configs: {what}"
    assert said(found, tmp_path) == [line]


@pytest.mark.parametrize("content", [b"{}", b"SQLite format 3\0"])
@pytest.mark.parametrize(
    "written",
    [
        "./data:/var/lib/app",
        "./data:/var/lib/app:rw",
        "./data/notes:/notes",
        "{type: bind, source: ./data, target: /var/lib/app}",
        "{type: bind, source: ./data/notes, target: /notes, read_only: false}",
    ],
)
def test_what_the_app_may_write_to_stays_a_bind(
    tmp_path: Path, written: str, content: bytes
) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "notes").write_bytes(content)
    found = loaded(tmp_path, f"services:\n  web:\n    image: i\n    volumes:\n    - {written}\n")
    assert targets(found) == []
    (mount,) = found.app.services[0].task.container.mounts
    is_file = "notes" in written
    # A missing file is never made on a node: it would be a folder.
    assert (mount.kind, mount.create_host_path) == (MountKind.BIND, not is_file)
    (warning,) = found.warnings
    assert "is not copied" in warning.message
    assert warning.remedy.startswith("If the app only reads it, write `:ro`")


@pytest.mark.parametrize(
    "writer", ["./certs:/etc/letsencrypt", "{type: bind, source: certs/, target: /c}"]
)
@pytest.mark.parametrize("here", [True, False])
def test_what_another_service_writes_is_no_copy(tmp_path: Path, writer: str, *, here: bool) -> None:
    """Not even if that service runs only now and then. Its changes make no release."""
    (tmp_path / "certs").mkdir()
    (tmp_path / "certs" / "site.pem").write_text("old")
    (tmp_path / "compose.yaml").write_text(f"""services:
  web: {{image: nginx, volumes: ['./certs:/certs:ro']}}
  certbot: {{image: certbot, profiles: [renew], volumes: [{writer}]}}
""")
    found = load([tmp_path / "compose.yaml"], environment={}, here=here)
    assert targets(found) == []
    (mount,) = found.app.services[0].task.container.mounts
    assert (mount.source, mount.read_only, mount.content) == (str(tmp_path / "certs"), True, "")


def test_passwords_and_keys_of_a_folder_go_along_as_secrets(tmp_path: Path) -> None:
    folder = a_folder(tmp_path)
    (folder / ".env").write_text("PASSWORD=hunter2")
    (folder / ".env.example").write_text("PASSWORD=")
    (folder / "tls.pem").write_text("-----BEGIN PRIVATE KEY-----\n")
    found = bound(tmp_path, "./init:/init:ro")
    assert [secret.name for secret in found.app.secrets] == ["env", "tls.pem"]
    assert [config.name for config in found.app.configs] == ["1.sql", "env.example", "run.sh"]
    assert "./init is sent with the app as 3 configs and 2 secrets" in said(found, tmp_path)[0]
    shown = render(found.app, found.given)
    assert "hunter2" not in shown
    assert "BEGIN PRIVATE KEY" not in shown


def test_a_folder_with_a_socket_is_a_path_of_the_node(tmp_path: Path) -> None:
    folder = a_folder(tmp_path)
    os.mkfifo(folder / "pipe")
    assert targets(bound(tmp_path, "./init:/init:ro")) == []


def test_a_local_cluster_in_a_folder_changes_nothing(tmp_path: Path) -> None:
    """Its sockets and large files would make the folder a path of the node, which is empty."""
    (tmp_path / "index.html").write_text("hello")
    before = [bound(tmp_path, ".:/srv:ro", here=here).app for here in (True, False)]
    cluster = tmp_path / DEFAULT_DIRECTORY
    cluster.mkdir(parents=True)
    (cluster / "key.pem").write_text("-----BEGIN PRIVATE KEY-----\n")
    os.mkfifo(cluster / "socket")
    assert [bound(tmp_path, ".:/srv:ro", here=here).app for here in (True, False)] == before
    assert targets(bound(tmp_path, ".:/srv:ro")) == ["/srv/compose.yaml", "/srv/index.html"]


def test_an_empty_folder_and_one_that_is_not_there_are_paths_of_the_node(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / ".gitkeep").touch()
    for name in ("data", "none"):
        found = bound(tmp_path, f"./{name}:/data")
        (mount,) = found.app.services[0].task.container.mounts
        assert (mount.source, mount.create_host_path) == (str(tmp_path / name), True)


def test_where_this_machine_is_the_only_node_relative_paths_are_what_they_are(
    tmp_path: Path,
) -> None:
    a_folder(tmp_path)
    for path in ("init", "init/1.sql"):
        found = bound(tmp_path, f"./{path}:/x", here=True)
        assert found.app.services[0].task.container.mounts == (
            Mount(
                kind=MountKind.BIND,
                source=str(tmp_path / path),
                target="/x",
                create_host_path=True,
            ),
        )
        assert found.warnings == ()


def test_a_folder_with_too_many_files_is_a_path_of_the_node(tmp_path: Path) -> None:
    folder = a_folder(tmp_path)
    for number in range(100):
        (folder / f"{number}.txt").write_text("x")
    assert targets(bound(tmp_path, "./init:/init:ro")) == []


def test_what_is_mounted_over_a_part_of_a_folder_is_seen_there(tmp_path: Path) -> None:
    for name in ("conf/a", "conf/b", "conf/sub/c", "other"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(name)
    service = service_of(
        tmp_path, "volumes: ['./conf:/etc/x:ro', './other:/etc/x/a:ro', 'data:/etc/x/sub']"
    )
    files = {grant.target: grant.digest for grant in service.task.container.files}
    assert files == {"/etc/x/b": digest_of(b"conf/b"), "/etc/x/a": digest_of(b"other")}
    assert [mount.target for mount in service.task.container.mounts] == ["/etc/x/sub"]


def test_a_key_that_only_its_user_may_read_stays_so() -> None:
    def rights(mode: int, uid: int, gid: int) -> tuple[int, int, int]:
        return rights_of(os.stat_result((0o100000 | mode, 1, 1, 1, uid, gid, 0, 0, 0, 0)), person=0)

    assert rights(0o400, 999, 998) == (999, 998, 0o400)  # of MongoDB
    assert rights(0o600, 0, 0) == (0, 0, 0o644)
    assert rights(0o640, 999, 998) == (0, 0, 0o644)
    assert rights(0o755, 1000, 1000) == (0, 0, 0o755)


def test_a_folder_that_goes_along_hides_the_files_of_the_image(tmp_path: Path) -> None:
    """So does a bind: nginx would also read the image's `default.conf`."""
    a_folder(tmp_path)
    found = bound(tmp_path, "./init:/etc/nginx/conf.d/:ro")
    assert found.app.services[0].task.container.tmpfs == {"/etc/nginx/conf.d": "ro,mode=755"}
    assert bound(tmp_path, "./init/1.sql:/1.sql:ro").app.services[0].task.container.tmpfs == {}


def test_volumes_from_a_folder_that_goes_along_hide_the_same_files(tmp_path: Path) -> None:
    a_folder(tmp_path)
    text = """services:
  a: {image: i, volumes: ['./init:/init:ro'], tmpfs: /own}
  b: {image: i, volumes_from: [a]}
"""
    a, b = (one.task.container for one in loaded(tmp_path, text).app.services)
    assert a.files == b.files
    assert (dict(a.tmpfs), dict(b.tmpfs)) == (
        {"/init": "ro,mode=755", "/own": ""},
        {"/init": "ro,mode=755"},
    )


@pytest.mark.parametrize(
    ("read", "written", "is_warned"),
    [
        ("./public", "./public/uploads", True),
        ("./public/uploads", "./public", True),
        ("./public/uploads/logo.png", "./public", True),
        ("./public", "./public2", False),
    ],
)
def test_a_copy_is_said_to_lack_what_is_written_above_or_below_it(
    tmp_path: Path, read: str, written: str, *, is_warned: bool
) -> None:
    (tmp_path / "public/uploads").mkdir(parents=True)
    (tmp_path / "public/uploads/logo.png").write_text("old")
    found = loaded(
        tmp_path,
        f"""services:
  web: {{image: nginx, volumes: ['{read}:/srv:ro']}}
  app: {{image: app, volumes: ['{written}:/files']}}
""",
    )
    warning = f"{read} is a copy: it does not get what a service writes to {tmp_path / written}"
    of_web = [each.message for each in found.warnings if each.place.line == 2]
    assert of_web == ([warning] if is_warned else [])


@pytest.mark.parametrize(
    ("setting", "names"),
    [
        ("tmpfs: /app/cache/", {"/app/db.conf": "db.conf", "/app/cached": "cached"}),
        (
            "secrets: [{source: real, target: /app/db.conf}]",
            {"/app/db.conf": "real", "/app/cached": "cached", "/app/cache/old": "old"},
        ),
    ],
)
def test_a_tmpfs_or_secret_hides_files_of_a_folder_that_goes_along(
    tmp_path: Path, setting: str, names: dict[str, str]
) -> None:
    """In Compose, a read-only folder must have a file where a secret is mounted."""
    (tmp_path / "app/cache").mkdir(parents=True)
    for name in ("app/db.conf", "app/cached", "app/cache/old", "real"):
        (tmp_path / name).write_text(name)
    text = f"""services:
  web:
    image: i
    volumes: ['./app:/app:ro']
    {setting}
secrets: {{real: {{file: real}}}}
"""
    files = loaded(tmp_path, text).app.services[0].task.container.files
    assert {one.target: one.name for one in files} == names


def test_too_many_files_are_explained(tmp_path: Path) -> None:
    for folder in "abc":
        (tmp_path / folder).mkdir()
        for number in range(70):
            (tmp_path / folder / str(number)).touch()
    with pytest.raises(ManifestError, match="200 files of configs, secrets and read-only binds"):
        bound(tmp_path, "./a:/a:ro', './b:/b:ro', './c:/c:ro")


@pytest.mark.parametrize(("right", "is_live"), [("rw", True), ("ro", False)])
def test_a_folder_that_is_written_through_a_volume_stays_live(tmp_path, right, is_live) -> None:
    (tmp_path / "own").mkdir()
    (tmp_path / "own/state").write_text("old")
    text = f"""services:
  backup: {{image: b, volumes: ['./own:/src:ro']}}
  vault: {{image: v, volumes: ['data:/data:{right}']}}
volumes: {{data: {{driver_opts: {{type: none, o: bind, device: ./own/}}}}}}
"""
    backup = loaded(tmp_path, text).app.services[0].task.container
    assert [one.source for one in backup.mounts] == [str(tmp_path / "own")] * is_live


def test_a_saved_plan_is_not_sent_with_a_folder(tmp_path: Path) -> None:
    (tmp_path / "www").mkdir()
    (tmp_path / "www/friday.plan").write_text('{"kind": "orb-plan"}')
    (tmp_path / "www/plan.out").write_text('{"kind": "orb-plan"}')
    (tmp_path / "www/floor.plan").write_text("{}")
    [web] = loaded(tmp_path, "services: {web: {image: i, volumes: ['./www:/srv:ro']}}").app.services
    assert [one.target for one in web.task.container.files] == ["/srv/floor.plan"]
