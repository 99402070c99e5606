"""Programs that were written for the first release rely on these forms."""

from pathlib import Path

from orb.manifest import assemble
from orb.manifest.commands import read_healthcheck
from orb.manifest.contents import Given
from orb.manifest.context import Context
from orb.manifest.diagnostics import Problems
from orb.manifest.files import Files
from orb.manifest.mounts import read_mounts
from orb.manifest.yaml12 import parse


def test_readers_of_a_service_return_pairs(tmp_path: Path) -> None:
    problems = Problems()
    files = Files(problems)
    context = Context(problems, files, tmp_path, {}, Given(problems, files))
    [node] = parse("disable: true", "f.yaml", problems)
    assert read_healthcheck(node, context) == (None, True)
    assert read_mounts({}, context, "web") == ((), [])


def test_problems_take_their_arguments_in_the_former_order() -> None:
    assert Problems([], {}, {}, set()) == Problems()


def test_the_empty_file_has_its_former_module() -> None:
    assert str(assemble.NOTHING) == "/dev/null"
