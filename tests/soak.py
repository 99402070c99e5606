"""What `make soak` tries more of than `make test`."""

import os
import sys
from collections.abc import Callable

import pytest


def blocks(count: int, tested: int) -> list[object]:
    """The numbers below *count*; those from *tested* on are for `make soak`."""
    return [
        pytest.param(number, marks=() if number < tested else pytest.mark.soak)
        for number in range(count)
    ]


def examples(count: int) -> int:
    """How many examples a property tries: *count*, or $ORB_EXAMPLES times as many."""
    return count * int(os.environ.get("ORB_EXAMPLES", "1"))


def print_findings(finding_of: Callable[[int], str]) -> None:
    """Try the seeds that the command line gives as FIRST COUNT, and print what each finds."""
    first, count = map(int, sys.argv[1:])
    for found in filter(None, map(finding_of, range(first, first + count))):
        print(found, flush=True)  # noqa: T201 - its output
