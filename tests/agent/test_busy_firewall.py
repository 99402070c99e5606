"""A rule is added only if the firewall has said that it is missing."""

import asyncio
import os
from pathlib import Path

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.firewall import Firewall

THERE, MISSING, BUSY = 0, 1, 4
"""Exit codes of `iptables -C`."""


@pytest.mark.parametrize(
    ("code", "commands", "is_tried_again"),
    [(THERE, ["-C"], False), (MISSING, ["-C", "-I"], False), (BUSY, ["-C"], True)],
)
def test_a_rule_is_not_added_twice(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    code: int,
    commands: list[str],
    *,
    is_tried_again: bool,
) -> None:
    program, asked = tmp_path / "iptables", tmp_path / "asked"
    program.write_text(f'#!/bin/sh\necho "$4" >>{asked}\n[ "$4" != -C ] || exit {code}\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    temporary = []

    try:
        asyncio.run(Firewall().have("filter", "INPUT", "-j", "ACCEPT"))
    except RuntimeFailure as failure:
        temporary.append(failure.temporary)

    assert (asked.read_text().split(), temporary) == (commands, [True] * is_tried_again)
