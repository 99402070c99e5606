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


def test_a_rule_that_several_parts_want_at_once_is_added_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program, added = tmp_path / "iptables", tmp_path / "added"
    program.write_text(f'#!/bin/sh\n[ "$4" = -C ] && exec test -e {added}\necho "$5" >>{added}\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    async def together() -> None:
        await asyncio.gather(*(Firewall().have("filter", "INPUT", "-j", "DROP") for _ in range(3)))

    asyncio.run(together())

    assert added.read_text().split() == ["INPUT"]


@pytest.mark.parametrize("rule", [("-d", "192.0.2.0/24", "-j", "ACCEPT"), ("-j", "ORB-1")])
def test_a_jump_that_the_engine_deletes_at_the_same_moment_is_still_moved(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rule: tuple[str, ...]
) -> None:
    failed, accepted = tmp_path / "failed", tmp_path / "accepted"
    once = f"[ -e {failed} ] && exec cat >{accepted}\ncat >{failed}\necho Bad rule\nexit 1"
    for name, text in (("iptables", ""), ("iptables-restore", once)):
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    asyncio.run(Firewall().have_forwarding(*rule))

    assert accepted.read_text() == failed.read_text()
