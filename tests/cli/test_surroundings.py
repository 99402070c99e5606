"""What orbctl makes of an unusual place to run in."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from cli.scope import Scope
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_service_view


def test_without_standard_streams_nothing_breaks(tmp_path: Path) -> None:
    command = f"{sys.executable} -P -m cli.main"
    environment = {"HOME": str(tmp_path), "PYTHONPATH": os.getcwd(), "PATH": os.environ["PATH"]}  # noqa: PTH109 - of this checkout
    script = f"{command} --version >&-; {command} registry login reg.example -u me <&-"
    done = subprocess.run(
        ["sh", "-c", script], env=environment, capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stdout) == (2, "")
    assert "error: the password is missing" in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize("words", [("--help",), ("--version",), ("status", "--help")])
def test_a_full_disk_is_an_error_in_one_line(words: tuple[str, ...]) -> None:
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(
            [sys.executable, "-m", "cli.main", *words],
            env={**os.environ, "PYTHONUNBUFFERED": ""},
            stdout=full,
            stderr=subprocess.PIPE,
            text=True,
            check=False,
        )
    assert (done.returncode, done.stderr) == (1, "error: No space left on device\n")


def test_an_address_of_this_machine_does_not_say_that_the_nodes_are_here(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORB_SERVERS", "localhost:7400")
    monkeypatch.setenv("ORB_CERTS", str(tmp_path / "certs" / "me"))
    assert not Scope().is_here
    (tmp_path / "cluster.json").write_text("{}")  # of `orbctl dev`
    assert Scope().is_here


def test_an_unreadable_manifest_lets_no_other_app_be_undone(
    orbctl: Orbctl, cluster: FakeCluster, home: Path
) -> None:
    cluster.services = [a_service_view()]
    manifest = "name: blog\nservices: {web: {image: 'x:${TAG:?set it}'}}\n"
    (home / "project" / "compose.yaml").write_text(manifest)
    result = orbctl("undo", "-y")
    assert result.exit_code == 2
    assert "the variable TAG must have a value: set it" in result.stderr
    assert cluster.asked("Undo") == []


@pytest.mark.parametrize("encoding", ["latin-1", "cp1252", "ascii", "utf-8"])
def test_a_document_in_a_pipe_is_utf_8_whatever_the_terminal_has(
    tmp_path: Path, encoding: str
) -> None:
    (tmp_path / "compose.yaml").write_text("services: {web: {image: i, environment: {A: →}}}\n")
    environment = {"PYTHONPATH": os.getcwd(), "PYTHONIOENCODING": encoding}  # noqa: PTH109 - of this checkout
    command = [sys.executable, "-P", "-m", "cli.main", "config"]
    done = subprocess.run(command, env=environment, cwd=tmp_path, capture_output=True, check=False)
    assert done.returncode == 0
    assert 'A: "→"' in done.stdout.decode()


def test_bytes_that_are_no_text_are_refused(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.services = [a_service_view()]
    for words in (("logs", "\udcff"), ("exec", "web", "--", "\udcff"), ("undo", "-m", "\udcff")):
        result = orbctl(*words)
        assert result.exit_code == 2
        assert "is not UTF-8 text" in result.stderr


def test_numbers_beyond_all_bounds_are_refused(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.services = [a_service_view()]
    many = "9" * 5_000
    assert orbctl("scale", f"web={many}").exit_code == 2
    assert orbctl("undo", f"shop@{many}").exit_code == 2
    assert orbctl("logs", "web", "--tail", "9" * 30).exit_code == 0
