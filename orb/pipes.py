"""Keeps what was read from pipes. A pipe gives its contents once, and looks empty afterwards."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

_KEPT: ContextVar[dict[Path, bytes] | None] = ContextVar("piped", default=None)
"""The contents of pipes, inside `pipes_kept`."""


@contextmanager
def pipes_kept() -> Iterator[None]:
    """A context in which a manifest can be loaded several times, even from a pipe, which is read
    once. An inner context shares the contents of the outer one."""
    outer = _KEPT.get()
    token = _KEPT.set({} if outer is None else outer)
    try:
        yield
    finally:
        _KEPT.reset(token)


def read_once(path: Path, read: Callable[[Path], bytes]) -> bytes:
    """The contents of a pipe; inside `pipes_kept`, those that *read* has returned first."""
    kept = _KEPT.get()
    if kept is None:
        return read(path)
    if path not in kept:
        kept[path] = read(path)
    return kept[path]
