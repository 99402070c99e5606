"""No command writes a file named `-`."""

from pathlib import Path

import pytest

PLAN = (
    "error: a saved plan cannot go to standard output: it may contain secrets\n"
    "  → save it with `-o my.plan`, or print the changes with `-o json`\n"
)
NEW = (
    "error: a new manifest cannot go to standard output: its meaning depends on its folder\n"
    "  → name a file with -f\n"
)


@pytest.mark.parametrize(
    ("line", "said"), [("plan -o -", PLAN), ("new -f - --name a --image a --port 80", NEW)]
)
def test_it_is_refused(orbctl, line, said):
    result = orbctl(*line.split())
    assert (result.exit_code, result.stderr, Path("-").exists()) == (2, said, False)
