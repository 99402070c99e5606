"""The start script of the book shop keeps a second PostgreSQL out of its folder."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

START = Path(__file__).parents[1] / "examples/bookshop/postgres/start"


@pytest.mark.skipif(not shutil.which("flock"), reason="needs flock")
@pytest.mark.parametrize("program", ["initdb", "postgres"])
def test_the_folder_is_locked_until_the_first_one_ends(tmp_path: Path, program: str) -> None:
    (volume := tmp_path / "data").mkdir()
    if program == "postgres":
        (volume / "main").mkdir()
    (tmp_path / program).write_text("#!/bin/sh\necho runs; read -r line\n")
    (tmp_path / program).chmod(0o755)
    script = START.read_text().replace("/var/lib/postgresql/data", str(volume))
    assert str(volume) in script
    command = ["env", f"PATH={tmp_path}:{os.environ['PATH']}", "sh", "-c", script]

    def another() -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(command, input=b"", capture_output=True, timeout=60, check=False)

    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as first:
        assert first.stdout is not None
        assert first.stdout.readline() == b"runs\n"
        second = another()
        assert (second.returncode, second.stdout) == (1, b"")
        assert b"another PostgreSQL may use it" in second.stderr
    assert another().stdout == b"runs\n"
