"""Digits that are no numbers, and users that the machine does not know."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.main import main
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, a_service_view
from tests.required import required

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize("digit", ["²", "٣", "①"])
def test_only_plain_digits_are_a_count(orbctl: Orbctl, cluster: FakeCluster, digit: str) -> None:
    cluster.services = [a_service_view()]

    result = orbctl("scale", f"web={digit}")

    said = f"error: 'web={digit}' is not a service with a count\n  → write it as web=5\n"
    assert (result.exit_code, result.stderr) == (2, said)


@pytest.mark.skipif(os.geteuid() != 0, reason="another user needs root")
@pytest.mark.parametrize(
    ("command", "said"),
    [
        ("status", "there is no home folder for the contexts\n  → set HOME or XDG_CONFIG_HOME"),
        (
            "config",
            (
                "compose.yaml:1:1: `~` is the home folder, but this user has none\n"
                "  Set HOME, or write the whole path."
            ),
        ),
    ],
)
def test_a_user_without_a_home_or_an_entry_is_told_what_to_set(
    tmp_path: Path, command: str, said: str
) -> None:
    (tmp_path / "compose.yaml").write_text("services: {web: {image: i, volumes: ['~/d:/d']}}\n")
    # The user keeps root's right to read: the project may be in a private folder.
    reads = ("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")
    unknown = (required("setpriv"), "--reuid=54321", *reads)

    done = subprocess.run(
        [*unknown, sys.executable, "-P", "-m", "cli.main", command],
        env={"PYTHONPATH": str(ROOT), "PYTHONUTF8": "1"},
        cwd=tmp_path,
        capture_output=True,
        encoding="utf-8",
        check=False,
    )

    assert (done.returncode, done.stderr) == (2, f"error: {said}\n")


def test_an_empty_word_that_may_be_several_things_is_called_an_argument(orbctl: Orbctl) -> None:
    assert orbctl("undo", "").stderr == (
        "error: an argument is empty: nothing was changed\n"
        "  → remove it, or check whether a shell variable is unset\n"
    )


@pytest.mark.parametrize("words", [("status",), ("stop", "--wipe", "-y")])
@pytest.mark.usefixtures("home")
def test_an_empty_folder_name_selects_no_local_cluster(words: tuple[str, ...]) -> None:
    result = CliRunner().invoke(main, ["dev", *words, "--dir", ""])
    assert (result.exit_code, result.stderr.splitlines()[-1]) == (
        2,
        "Error: Invalid value for '--dir': it is empty: check whether a shell variable is unset",
    )
