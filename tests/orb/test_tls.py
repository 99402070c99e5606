"""The certificates of a cluster: damaged files are explained, and a full disk damages none."""

import datetime as dt
import errno
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from agent.link import dial_with
from orb import tls
from orb.errors import InvalidInput
from orb.tls import Authority, Identity, addresses_of, cluster_mark, peer_contexts
from orb.tls_renewal import ends


def _truncate(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:100])


def _encrypt(path: Path) -> None:
    command = ["openssl", "ec", "-aes128", "-passout", "pass:abcd", "-in", path, "-out", path]
    subprocess.run(command, check=True, capture_output=True)


def _replace_with_another(path: Path) -> None:
    Authority.create("other").save(path.parent / "other")
    path.write_bytes((path.parent / "other" / path.name).read_bytes())


@pytest.mark.parametrize(
    ("name", "damage", "message"),
    [
        ("ca.pem", _truncate, "ca.pem is not a certificate"),
        ("ca-key.pem", _truncate, "ca-key.pem is damaged"),
        ("ca-key.pem", _encrypt, "ca-key.pem is encrypted with a password"),
        ("ca-key.pem", _replace_with_another, "ca-key.pem does not belong to"),
    ],
)
def test_a_damaged_ca_is_explained(
    tmp_path: Path, name: str, damage: Callable[[Path], None], message: str
) -> None:
    Authority.create("test").save(tmp_path)
    damage(tmp_path / name)
    with pytest.raises(InvalidInput, match=message):
        Authority.load(tmp_path)


def test_a_damaged_certificate_is_explained(tmp_path: Path) -> None:
    server = Identity("server", "s1")
    path = Authority.create("test").issue(server, tmp_path).certificate
    _truncate(path)
    with pytest.raises(InvalidInput, match="is not a certificate"):
        addresses_of(path, server)


def test_a_full_disk_leaves_key_and_certificate_that_belong_together(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority, server = Authority.create("test"), Identity("server", "s1")
    credentials = authority.issue(server, tmp_path)
    written: list[int] = []

    def sync(file: int) -> None:
        written.append(file)
        if len(written) == 3:
            raise OSError(errno.ENOSPC, "no space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(os, "fsync", sync)
        with pytest.raises(OSError, match=r"no space left.*key\.pem"):
            authority.issue(server, tmp_path)
    peer_contexts(credentials)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["ca.pem", "cert.pem", "key.pem"]


@pytest.mark.parametrize("name", ["ca.pem", "cert.pem", "key.pem"])
def test_a_connection_with_a_damaged_file_names_the_files(tmp_path: Path, name: str) -> None:
    Authority.create("test").issue(Identity("node", "n1"), tmp_path)
    _truncate(tmp_path / name)
    with pytest.raises(InvalidInput, match=r"ca.pem, cert.pem and key.pem cannot be used"):
        dial_with(tmp_path)("127.0.0.1:9")


def test_a_damaged_ca_identifies_no_cluster(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_bytes(b"")
    with pytest.raises(InvalidInput, match="is not a certificate"):
        cluster_mark(tmp_path / "ca.pem")


@pytest.mark.parametrize(("kind", "begins"), [("server", 1), ("node", 1), ("user", 9)])
def test_certificates_of_machines_begin_with_the_first_ca_and_still_tell_their_creation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str, begins: int
) -> None:
    def noon(day: int) -> dt.datetime:
        return dt.datetime(2030, 1, day, 12, tzinfo=dt.UTC)

    monkeypatch.setattr(tls, "_now", lambda: noon(1))
    authority = Authority.create("test")
    monkeypatch.setattr(tls, "_now", lambda: noon(9))
    path = authority.renewed().issue(Identity(kind, "a"), tmp_path, ["10.0.0.1"]).certificate
    start, end = noon(begins) - dt.timedelta(minutes=10), noon(9) + dt.timedelta(days=825)
    assert tls.validity(path) == (start, end)
    assert tls.created_at(path.read_bytes()) == noon(9).timestamp() * 1000
    assert addresses_of(path, Identity(kind, "a")) == ["10.0.0.1"]


def test_a_certificate_ends_with_the_ca_file_beside_it(tmp_path: Path) -> None:
    """Else nothing warns of a node that has kept its `ca.pem` after the servers got a new one."""
    files = Authority.create("test", days=100).issue(Identity("node", "n1"), tmp_path)
    found = ends(files)
    assert round((found["cert.pem"] - found["ca.pem"]) / 3_600_000) == 0


@pytest.mark.parametrize("before", [b"\xef\xbb\xbf", b"\n", b"Certificate:\n    Data:\n"])
def test_text_before_a_ca_does_not_change_its_mark(tmp_path: Path, before: bytes) -> None:
    Authority.create("prod").save(tmp_path)
    saved = tmp_path / "saved.pem"
    saved.write_bytes(before + (tmp_path / "ca.pem").read_bytes())
    assert cluster_mark(saved) == cluster_mark(tmp_path / "ca.pem")
