"""A renewal never changes whose certificate a folder has."""

import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.main import main
from orb.certificate_files import owner_of


@pytest.mark.parametrize("name", ["ann-laptop", "ann (Kopie für später)"])
def test_a_copied_folder_is_named_and_not_renewed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    certs, copy = tmp_path / "certs", tmp_path / "certs" / "users" / name
    CliRunner().invoke(main, ["init", str(certs), "--user", "ann"], catch_exceptions=False)
    shutil.copytree(certs / "users" / "ann", copy)

    told = CliRunner().invoke(main, ["init", str(certs), "--renew"], catch_exceptions=False)

    assert (told.exit_code, owner_of(copy / "cert.pem")) == (0, "user:ann")
    assert told.stderr.splitlines()[1:] == [
        f"warning: {copy} is not renewed: it has the certificate of user:ann",
        "  → if it is in use, name it users/ann, or copy the renewed files from there",
    ]
