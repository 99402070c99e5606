"""Whoever could read the files of a certificate can read the renewed ones, and nobody else."""

import os
import stat
import struct
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.main import main
from orb.tls import Authority

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="another user needs root"),
    pytest.mark.usefixtures("home"),
]

SERVER, OPERATOR, KEYS = 54_321, 54_322, 54_323
ANYBODY = 0xFFFFFFFF
FOR_SERVER = struct.pack(
    "<I" + "HHI" * 5,
    *(2, 1, 6, ANYBODY, 2, 4, SERVER, 4, 0, ANYBODY, 16, 4, ANYBODY, 32, 0, ANYBODY),
)
"""What `setfacl -m u:SERVER:r` stores for a file with the mode 600."""


@pytest.fixture
def own() -> Iterator[Path]:
    """The folder of a node's certificate, which other users can reach."""
    before = os.umask(0o022)
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        Path(name).chmod(0o755)
        CliRunner().invoke(main, ["init", "--node", "n1", name])
        yield Path(name, "nodes/n1")
    os.umask(before)


@contextmanager
def acting_as(user: int, *groups: int) -> Iterator[None]:
    before = os.getgroups()
    os.setgroups(groups)
    os.setresgid(user, user, 0)
    os.setresuid(user, user, 0)
    try:
        yield
    finally:
        os.setresuid(0, 0, 0)
        os.setresgid(0, 0, 0)
        os.setgroups(before)


def renew(own: Path) -> str:
    result = CliRunner().invoke(main, ["init", "--renew", "--node", "n1", str(own.parents[1])])
    assert result.exit_code == 0
    return result.stderr


def rights(path: Path) -> tuple[int, int, int]:
    found = path.lstat()
    return found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode)


def give(path: Path, user: int, group: int, mode: int) -> None:
    os.chown(path, user, group)
    path.chmod(mode)


def readable(own: Path, user: int, *groups: int) -> list[str]:
    with acting_as(user, *groups):
        return sorted(path.name for path in own.iterdir() if os.access(path, os.R_OK))


def set_access_list(path: Path, kind: str) -> None:
    try:
        os.setxattr(path, f"system.posix_acl_{kind}", FOR_SERVER)
    except OSError:
        pytest.skip("this file system has no access control lists")


@pytest.mark.parametrize("umask", [0o022, 0o077])
def test_the_group_still_reads_all_files(own: Path, umask: int) -> None:
    give(own / "key.pem", 0, KEYS, 0o640)
    os.umask(umask)
    assert renew(own) == ""
    assert readable(own, SERVER, KEYS) == ["ca.pem", "cert.pem", "key.pem"]
    assert readable(own, SERVER) == ["ca.pem", "cert.pem"]


@pytest.mark.parametrize("mode", [0o600, 0o644, 0o777])
def test_a_key_that_was_private_or_open_to_all_becomes_private(own: Path, mode: int) -> None:
    give(own / "key.pem", SERVER, KEYS, mode)
    renew(own)
    assert rights(own / "key.pem") == (SERVER, KEYS, 0o600)


def test_an_access_list_stays_and_opens_nothing_to_the_group(own: Path) -> None:
    give(own / "key.pem", 0, KEYS, 0o600)
    set_access_list(own / "key.pem", "access")
    renew(own)
    assert readable(own, SERVER) == ["ca.pem", "cert.pem", "key.pem"]
    assert readable(own, OPERATOR, KEYS) == ["ca.pem", "cert.pem"]


def test_the_access_list_of_the_folder_adds_no_reader(own: Path) -> None:
    give(own / "key.pem", 0, KEYS, 0o640)
    set_access_list(own, "default")
    renew(own)
    assert readable(own, SERVER) == ["ca.pem", "cert.pem"]


@pytest.mark.parametrize(
    ("groups", "after"), [((KEYS,), (OPERATOR, KEYS, 0o640)), ((), (OPERATOR, OPERATOR, 0o600))]
)
def test_without_root_only_an_own_group_is_kept(
    own: Path, groups: tuple[int, ...], after: tuple[int, int, int]
) -> None:
    for path in (own, own.parents[1] / "ca/ca-key.pem"):
        os.chown(path, OPERATOR, OPERATOR)
    give(own / "key.pem", SERVER, KEYS, 0o640)
    with acting_as(OPERATOR, *groups):
        said = renew(own)
    assert rights(own / "key.pem") == after
    assert said == (
        f"warning: the readers of {own}/key.pem could not be kept\n  → if another user needs it, "
        f"run `sudo chown {SERVER}:{KEYS} {own}/key.pem && sudo chmod 640 {own}/key.pem`\n"
    )


def test_a_link_passes_on_the_rights_of_its_target_which_stays(own: Path) -> None:
    key, target = own / "key.pem", own.parents[1] / "n1.key"
    key.rename(target)
    key.symlink_to(target)
    give(target, SERVER, KEYS, 0o640)
    before = target.read_bytes()
    assert renew(own) == (
        f"warning: {key} is no longer a link, and {target} is not renewed\n"
        f"  → if that file is in use, copy {key} to it\n"
    )
    assert (rights(key), target.read_bytes()) == ((SERVER, KEYS, 0o640), before)


@pytest.mark.parametrize(
    ("group", "mode", "reads"),
    [(KEYS, 0o700, False), (OPERATOR, 0o750, False), (KEYS, 0o710, True), (0, 0o711, True)],
)
def test_a_link_into_a_closed_folder_opens_the_key_to_nobody_new(
    own: Path, group: int, mode: int, *, reads: bool
) -> None:
    vault = own.parents[1] / "vault"
    (vault / "keys").mkdir(parents=True)
    give(vault, 0, group, mode)
    (own / "key.pem").rename(vault / "keys/n1.key")
    (own / "key.pem").symlink_to(vault / "keys/n1.key")
    give(vault / "keys/n1.key", 0, KEYS, 0o640)
    before = "key.pem" in readable(own, SERVER, KEYS)
    is_silent = "could not be kept" not in renew(own)
    assert (before, "key.pem" in readable(own, SERVER, KEYS), is_silent) == (reads, reads, reads)


def test_nor_does_a_link_that_leads_through_a_closed_folder(own: Path) -> None:
    vault, key = own.parents[1] / "vault", own.parents[1] / "n1.key"
    vault.mkdir()
    give(vault, 0, 0, 0o700)
    (own / "key.pem").rename(key)
    give(key, 0, KEYS, 0o640)
    (vault / "n1.key").symlink_to(key)
    (own / "key.pem").symlink_to("../../vault/n1.key")
    renew(own)
    assert rights(own / "key.pem") == (0, KEYS, 0o600)


def test_nor_does_a_link_to_a_folder_that_leads_through_a_closed_one(own: Path) -> None:
    vault, keys = own.parents[1] / "vault", own.parents[1] / "keys"
    for folder, mode in ((vault, 0o700), (keys, 0o755)):
        folder.mkdir()
        give(folder, 0, 0, mode)
    (own / "key.pem").rename(keys / "n1.key")
    give(keys / "n1.key", 0, KEYS, 0o640)
    (vault / "keys").symlink_to(keys)
    (own.parents[1] / "current").symlink_to("vault/keys")
    (own / "key.pem").symlink_to("../../current/n1.key")
    assert "key.pem" not in readable(own, SERVER, KEYS)
    renew(own)
    assert rights(own / "key.pem") == (0, KEYS, 0o600)


def test_links_to_the_ca_and_to_its_key_stay(own: Path) -> None:
    ca, offline = own.parents[1] / "ca", own.parents[1] / "offline.key"
    Authority.create("orb", days=30).save(ca)
    (ca / "ca-key.pem").rename(offline)
    (ca / "ca-key.pem").symlink_to(offline)
    (own / "ca.pem").unlink()
    (own / "ca.pem").symlink_to(ca / "ca.pem")
    assert renew(own) == ""
    assert not Authority.load(ca).ends_too_soon
    assert [path.is_symlink() for path in (ca / "ca-key.pem", own / "ca.pem")] == [True, True]


def test_a_link_to_a_missing_disk_is_named(own: Path) -> None:
    key, target = own / "key.pem", own.parents[1] / "disk/n1.key"
    key.unlink()
    key.symlink_to(target)
    assert renew(own) == (
        f"warning: {key} is no longer a link, and {target} is not renewed\n"
        f"  → if that file is in use, copy {key} to it\n"
    )
