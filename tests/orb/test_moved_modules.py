"""Programs outside of this repository import modules by their former paths."""

import importlib
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from orb.moved_modules import MOVED, SIMULATION, present_path

ROOT = Path(__file__).parents[2]
OF_SIMULATION = {
    f"{SIMULATION[0]}.{path.stem}": f"{SIMULATION[1]}.{path.stem}"
    for path in (ROOT / "tests/simulation").glob("*.py")
    if not path.stem.startswith("test_")
}
FORMER = {**OF_SIMULATION, **MOVED}


def test_a_former_path_gives_the_module_that_has_its_content() -> None:
    wrong = {
        former: present
        for former, present in FORMER.items()
        if present and importlib.import_module(former) is not importlib.import_module(present)
    }

    assert wrong == {}


def test_a_module_that_was_imported_by_a_former_path_keeps_its_own_name() -> None:
    from agent.runtime import docker_container  # type: ignore[attr-defined]  # noqa: PLC0415

    assert docker_container.__name__ == "agent.runtime.containers.body"
    assert docker_container.__spec__.name == "agent.runtime.containers.body"


def test_no_former_path_is_that_of_a_module() -> None:
    paths = [ROOT / name.replace(".", "/") for name in (SIMULATION[0], *MOVED)]
    files = [path.with_suffix(".py") for path in paths] + [path / "__init__.py" for path in paths]

    assert [str(path) for path in files if path.exists()] == []


def test_what_has_not_moved_is_found_as_always() -> None:
    assert present_path("orb.spec") is None
    assert present_path("controlplane.simple") is None


@pytest.mark.parametrize("module", ["controlplane.sim", "controlplane.sim.__main__"])
def test_a_program_runs_by_its_former_path(module: str) -> None:
    command = [sys.executable, "-m", module, "--help"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert (done.returncode, done.stderr) == (0, "")
    assert "--seed" in done.stdout


def test_an_installation_has_no_simulation(tmp_path: Path) -> None:
    (tmp_path / "orb").symlink_to(ROOT / "orb")
    (
        tmp_path / "controlplane"
    ).mkdir()  # a checkout may still have compiled files of the old folder
    shutil.copy(ROOT / "controlplane/__init__.py", tmp_path / "controlplane")
    program = f"import sys; sys.path.append({str(tmp_path)!r}); import controlplane.sim.story"
    command = [sys.executable, "-I", "-S", "-c", program]
    done = subprocess.run(command, capture_output=True, text=True, check=False)

    error = done.stderr.splitlines()[-1].partition(". ")[0]  # Python 3.15 adds advice
    assert error == "ModuleNotFoundError: No module named 'controlplane.sim'"
