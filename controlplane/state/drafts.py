"""A fast copy of a record with changes, which is most of the work of `apply`."""

from collections.abc import Callable
from functools import cache
from typing import Any


@cache
def _drafting(kind: Any) -> Callable[[Any], Any]:
    """A generated function that copies all fields, as dataclasses generate theirs, into a mutable
    object with the same memory layout, so that it can become a record."""
    names = tuple(kind.__dataclass_fields__)
    draft = type("Draft", (), {"__slots__": names})
    copies = (f"draft.{name} = record.{name}" for name in names)
    lines = ("def drafted(record):", "draft = new(kind)", *copies, "return draft")
    made: dict[str, Callable[[Any], Any]] = {}
    exec("\n ".join(lines), {"new": object.__new__, "kind": draft}, made)  # noqa: S102 - names of fields
    return made["drafted"]


def changed[Record](record: Record, **changes: object) -> Record:
    """Like `dataclasses.replace`, in a tenth of the time."""
    kind: Any = record.__class__
    draft = _drafting(kind)(record)
    for name, value in changes.items():
        setattr(draft, name, value)
    draft.__class__ = kind  # both have the same slots, and no others
    made: Record = draft
    return made
