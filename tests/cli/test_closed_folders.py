"""What is in a folder that the user cannot enter is not reported as missing."""

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from cli import contexts
from controlplane.config import read_config
from controlplane.raft.backup import back_up
from controlplane.raft.founding import recover
from orb.errors import InvalidInput
from orb.tls import Authority
from tests.cli.conftest import Orbctl


@pytest.fixture
def closed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder that even root cannot enter, as Python 3.14 shows it."""
    folder, real = tmp_path / "closed", Path.stat

    def stat(path: Path, *, follow_symlinks: bool = True) -> os.stat_result:
        if folder in path.parents:
            raise PermissionError(13, "Permission denied", str(path))
        return real(path, follow_symlinks=follow_symlinks)

    monkeypatch.setattr(Path, "stat", stat)
    monkeypatch.setattr(Path, "is_file", os.path.isfile)
    monkeypatch.setattr(Path, "is_dir", os.path.isdir)
    return folder


def test_the_ca_is_not_taken_for_lost(closed: Path) -> None:
    with pytest.raises(PermissionError):
        Authority.load(closed)


def test_the_data_of_a_server_is_not_taken_for_lost(closed: Path, tmp_path: Path) -> None:
    with pytest.raises(PermissionError):
        back_up(closed / "data", tmp_path / "copy")
    with pytest.raises(PermissionError):
        recover(closed / "data", "s1", Mock(), Mock(), Mock())


def test_a_server_says_why_it_cannot_read_the_ca_for_acme(closed: Path) -> None:
    words = ["--name=s1", "--servers=s1=127.0.0.1", f"--acme-ca={closed}/ca.pem"]
    with pytest.raises(InvalidInput, match="Permission denied"):
        read_config(words, {})


def test_init_keeps_the_context_of_another_cluster(
    orbctl: Orbctl, closed: Path, tmp_path: Path
) -> None:
    other = contexts.Context(name="orb", servers=("127.0.0.1:1",), certificates=closed / "admin")
    contexts.save(other)
    result = orbctl("init", str(tmp_path / "new"), "--server", "s1=127.0.0.1")
    assert contexts.load("orb") == other
    assert "Permission denied" in result.stderr


@pytest.mark.parametrize(
    "words", [("apply",), ("context", "add", "c", "--server", "127.0.0.1:1", "--certs")]
)
def test_an_argument_in_a_closed_folder_is_not_called_missing(orbctl, closed, words):
    assert "Permission denied" in orbctl(*words, str(closed / "sub")).stderr
