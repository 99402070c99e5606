"""Folders and keys that others could read are taken from them, or refused."""

import errno
from pathlib import Path

import pytest

from controlplane.raft.disk import FolderDisk
from orb.errors import InvalidInput, NotFound
from orb.file_permissions import how_to_read, keep_folder_private
from orb.tls import Authority, Credentials, Identity


def mode(path: Path) -> int:
    return path.stat().st_mode & 0o7777


@pytest.mark.parametrize("wide", [0o777, 0o755, 0o770, 0o701])
def test_the_data_of_a_server_is_its_own(tmp_path: Path, wide: int) -> None:
    data = tmp_path / "data"
    data.mkdir()
    data.chmod(wide)
    FolderDisk(data).close()
    assert mode(data) == 0o700


def test_a_folder_that_all_users_share_is_refused_and_left_as_it_is(tmp_path: Path) -> None:
    tmp_path.chmod(0o1777)
    with pytest.raises(InvalidInput, match="all users share"):
        keep_folder_private(tmp_path)
    assert mode(tmp_path) == 0o1777


def test_a_folder_that_contains_those_of_others_is_refused_and_left_as_it_is(
    tmp_path: Path,
) -> None:
    for name in ("postgresql", "lock", "tasks"):  # /var has a folder `lock`
        (tmp_path / name).mkdir()
    tmp_path.chmod(0o755)
    with pytest.raises(InvalidInput, match="contains other folders, such as lock") as caught:
        keep_folder_private(tmp_path, ["tasks"])
    assert caught.value.remedy.endswith("nobody else needs it, give it the mode 700 instead")
    assert mode(tmp_path) == 0o755


@pytest.mark.parametrize(
    ("folders", "files"),
    [(["lost+found", ".zfs"], []), (["tasks"], ["node"]), (["tasks"], ["lock"])],
)
def test_an_empty_disk_and_a_folder_that_was_used_before_become_private(
    tmp_path: Path, folders: list[str], files: list[str]
) -> None:
    for name in folders:
        (tmp_path / name).mkdir()
    for name in files:
        (tmp_path / name).touch()
    tmp_path.chmod(0o755)
    keep_folder_private(tmp_path, ["tasks"])
    assert mode(tmp_path) == 0o700


def test_of_a_used_folder_that_others_share_only_the_own_folders_become_private(
    tmp_path: Path,
) -> None:
    before = {".": 0o755, "postgresql": 0o755, "tasks": 0o755, "proxy": 0o711}
    for name, rights in before.items():
        (tmp_path / name).mkdir(exist_ok=True)
        (tmp_path / name).chmod(rights)
    (tmp_path / "lock").touch()
    keep_folder_private(tmp_path, ["tasks", "proxy", "images"])
    assert {name: mode(tmp_path / name) for name in before} == before | {"tasks": 0o700}


@pytest.mark.parametrize("wide", [0o777, 0o775])
def test_others_cannot_replace_files_in_a_used_folder_that_they_share(
    tmp_path: Path, wide: int
) -> None:
    (tmp_path / "postgresql").mkdir()
    (tmp_path / "lock").touch()
    tmp_path.chmod(wide)
    keep_folder_private(tmp_path)
    assert mode(tmp_path) == 0o755


def test_a_folder_whose_rights_cannot_be_corrected_is_refused_with_the_remedy() -> None:
    # Nobody can change the rights of a process's own folder in /proc.
    folder = Path("/proc/self/net")
    with pytest.raises(InvalidInput) as caught:
        keep_folder_private(folder, [path.name for path in folder.iterdir()])
    assert "other users can read or change /proc/self/net (mode 555)" in caught.value.message
    assert caught.value.remedy == "run `chmod 500 /proc/self/net` as its owner"


@pytest.mark.parametrize(("wide", "right"), [(0o644, 0o640), (0o666, 0o640), (0o440, 0o440)])
def test_a_key_is_taken_from_others(tmp_path: Path, wide: int, right: int) -> None:
    credentials = Authority.create("test").issue(Identity("node", "n1"), tmp_path)
    credentials.key.chmod(wide)
    credentials.check()
    assert mode(credentials.key) == right


def test_a_certificate_file_that_cannot_be_read_is_named(tmp_path: Path) -> None:
    credentials = Authority.create("test").issue(Identity("node", "n1"), tmp_path)
    credentials.key.unlink()
    with pytest.raises(NotFound, match=r"key\.pem does not exist"):
        credentials.check()
    credentials.key.mkdir()  # nobody can read a folder as a file, root included
    with pytest.raises(InvalidInput, match=r"cannot read the certificate file .*key\.pem: Is a"):
        Credentials.in_directory(tmp_path).check()


def test_another_user_is_not_simply_told_to_take_the_certificates_of_a_server(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 61_234)
    assert how_to_read(Path("/etc/orb/my certs")) == (
        "run this as its owner; or if only the user 61234 needs the folder: "
        "`chown -R 61234: '/etc/orb/my certs'`"
    )


@pytest.fixture
def of_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A used folder of another owner, in which this process writes as a member of the group."""

    def refuse(*_: object) -> None:
        raise PermissionError(errno.EPERM, "")

    (tmp_path / "lock").touch()
    tmp_path.chmod(0o775)
    monkeypatch.setattr(Path, "chmod", refuse)
    monkeypatch.setattr("os.geteuid", lambda: 61_234)
    return tmp_path


def test_a_shared_folder_that_only_its_group_can_change_is_accepted(of_root: Path) -> None:
    (of_root / "postgresql").mkdir()
    keep_folder_private(of_root)
    assert mode(of_root) == 0o775


def test_the_remedy_does_not_lock_out_a_member_of_the_group(of_root: Path) -> None:
    with pytest.raises(InvalidInput) as caught:
        keep_folder_private(of_root)
    assert caught.value.remedy == f"run `chmod 770 {of_root}` as its owner"
