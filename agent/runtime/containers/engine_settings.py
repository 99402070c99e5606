"""Reads the settings of the Docker Engine that its API does not tell."""

import contextlib
import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

CONFIG: Final = "/etc/docker/daemon.json"


def command_of_engine(processes: Path) -> Sequence[str]:
    """The words of the engine in the agent's network namespace; empty: the agent sees none."""
    for process in processes.glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has ended, or belongs to another user
            is_engine = (process / "comm").read_bytes() == b"dockerd\n"
            if is_engine and (process / "ns/net").samefile(processes / "self/ns/net"):
                return (process / "cmdline").read_text(errors="replace").split("\0")
    return ()


def values_of(words: Sequence[str], flag: str) -> Iterator[str]:
    """The values of a flag, in both notations."""
    for before, word in zip(("", *words), words, strict=False):
        if before == flag or word.startswith(f"{flag}="):
            yield word.removeprefix(f"{flag}=")


def config_of(words: Sequence[str], root: Path) -> Mapping[str, object]:
    """The settings in the file of the engine with these words; empty if it cannot be read."""
    path = root / next(values_of(words, "--config-file"), CONFIG).lstrip("/")
    with contextlib.suppress(OSError, ValueError):
        if isinstance(found := json.loads(path.read_bytes()), dict):
            return found
    return {}
