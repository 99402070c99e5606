"""What a build of deploy/Dockerfile copies into the image."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from docker.utils.build import exclude_paths

ROOT = Path(__file__).parents[1]
NEEDED = {
    "LICENSE",
    "README.md",
    "pyproject.toml",
    "agent/main.py",
    "cli/main.py",
    "controlplane/main.py",
    "orb/v1/types_pb2.py",
    "build/wheels/click.whl",
    "deploy/Dockerfile",
    "deploy/lab/node.sh",
}
PRIVATE = {
    ".env",
    "certs/ca/ca-key.pem",
    "orb-certs/ca/ca-key.pem",
    "build/lab/certs/ca/ca-key.pem",
    "deploy/certs/ca/ca-key.pem",
    "examples/shop/.orb/dev/certs/ca/ca-key.pem",
}


def test_the_image_gets_no_keys_that_lie_in_the_clone(tmp_path: Path) -> None:
    """A layer keeps what it has copied, also if the next one deletes it."""
    for name in NEEDED | PRIVATE:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    rules = [line for line in lines if not line.startswith("#")]
    sent = exclude_paths(str(tmp_path), rules, "deploy/Dockerfile")
    assert {name for name in sent if (tmp_path / name).is_file()} == NEEDED


@pytest.mark.parametrize("file", ["deploy/Dockerfile", "deploy/lab/lab.sh"])
def test_the_image_has_the_packages_for_direct_connections(file: str) -> None:
    words = set(re.findall(r"[\w-]+", (ROOT / file).read_text()))
    assert {"conntrack", "iproute2", "nftables", "wireguard-go", "wireguard-tools"} - words == set()


def builds_of_the_lab(folder: Path, fails_with: str, base: str = "") -> tuple[int, list[str]]:
    """The exit code of `lab.sh image`, and the flags for pip in each build. A build fails if its
    arguments match the pattern *fails_with*."""
    shutil.copytree(ROOT / "deploy", folder / "deploy")
    (folder / "bin").mkdir()
    docker = f'echo "$*" >>calls; case "$*" in build{fails_with}) exit 1 ;; esac'
    for name, script in {"docker": docker, "pip": ""}.items():
        (folder / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / "bin" / name).chmod(0o755)
    variables = {"PATH": f"{folder}/bin:{os.defpath}", "VENV": str(folder), "PIP_FLAGS": "--pre"}
    variables |= {"BASE": base} if base else {}
    (folder / "deploy/example-image.sh").write_text('printf %s "$BASE" >base-of-examples')
    command = ["sh", "deploy/lab/lab.sh", "image"]
    ran = subprocess.run(command, cwd=folder, env=variables, capture_output=True, check=False)
    return ran.returncode, re.findall(r"PIP_FLAGS=(\S*)", (folder / "calls").read_text())


@pytest.mark.parametrize(
    ("fails_with", "expected"),
    [
        ("-never", (0, ["--no-index"])),
        ("*--no-index*", (0, ["--no-index", "--pre"])),
        ("*", (1, ["--no-index", "--pre"])),
    ],
)
def test_the_lab_downloads_packages_if_those_of_the_machine_do_not_fit_the_image(
    tmp_path: Path, fails_with: str, expected: tuple[int, list[str]]
) -> None:
    assert builds_of_the_lab(tmp_path, fails_with) == expected


def test_the_examples_do_not_get_the_base_of_the_lab(tmp_path: Path) -> None:
    assert builds_of_the_lab(tmp_path, "-never", base="debian:13") == (0, ["--no-index"])
    assert (tmp_path / "base-of-examples").read_text() == ""
