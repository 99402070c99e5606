"""Who lacks a package is told which extra brings it."""

import re
import tomllib
from pathlib import Path

import pytest

from orb.errors import InvalidInput
from orb.extras import PACKAGES, check_extra

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]


def test_what_is_installed_is_no_error() -> None:
    for extra in PACKAGES:
        check_extra(extra, "this")


def test_a_missing_package_is_named_with_its_extra() -> None:
    with pytest.raises(InvalidInput) as caught:
        check_extra("server", "orb-server", {"server": ("click", "no_such_package")})
    assert caught.value.message == (
        "orb-server needs no_such_package, which this installation of Orb lacks"
    )
    assert "pip install 'orb[server]'" in caught.value.remedy


def test_the_packages_are_those_of_the_extras() -> None:
    extras = PROJECT["optional-dependencies"]
    declared = {
        name: tuple(re.split(r"[<>=]", one)[0] for one in extras[name]) for name in PACKAGES
    }
    assert declared == PACKAGES


def test_every_allowed_protobuf_can_run_the_generated_stubs() -> None:
    """Stubs refuse an older runtime, and one that is two major versions newer."""
    stubs = (ROOT / "orb/v1/types_pb2.py").read_text()
    found = re.search(r"Protobuf Python Version: (\d+)\.(\S+)", stubs)
    assert found is not None
    (bound,) = [one for one in PROJECT["dependencies"] if one.startswith("protobuf")]
    lowest, below = bound.removeprefix("protobuf>=").split(",<")
    assert [*map(int, lowest.split("."))] >= [*map(int, f"{found[1]}.{found[2]}".split("."))]
    assert int(below) == int(found[1]) + 2
