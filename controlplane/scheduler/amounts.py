"""Amounts of several resources for all nodes: a row per resource, a column per node.

Also formats amounts for explanations.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

Ints = npt.NDArray[np.int64]
Mask = npt.NDArray[np.bool_]
Floats = npt.NDArray[np.float64]

_UNITS = (("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10))


class Needs(NamedTuple):
    """The amounts that a demand needs, by the position of the resource in a table."""

    places: tuple[tuple[int, int], ...]
    """The position and amount of each required resource."""
    each: tuple[int, ...]
    """The amount of every resource; 0 if it is not required."""
    is_met: bool
    """False if no node has one of the resources."""


class Holdings:
    """The needs of many tasks by row. Equal needs are stored once and referred to by number."""

    __slots__ = ("_known", "_rows", "_which")

    def __init__(self, known: Sequence[Needs]) -> None:
        """*known* has the needs by number; the caller may add to it."""
        self._known = known
        self._rows: list[int] = []
        self._which: list[int] = []

    def add(self, row: int, which: int) -> None:
        """Record that a task on *row* has the needs with this number."""
        self._rows.append(row)
        self._which.append(which)

    def columns(self) -> tuple[Ints, Ints]:
        """The rows, and the amounts of each resource that are used there."""
        rows, which = np.array(self._rows, np.int64), np.array(self._which, np.int64)
        each: Ints = np.array([needs.each for needs in self._known], np.int64)
        return rows, each[which].T if len(rows) else np.zeros((0, 0), np.int64)


class Amounts:
    """The amount of each resource on each node, in one table that is changed in place."""

    __slots__ = ("table",)

    def __init__(self, table: Ints) -> None:
        self.table = table

    def copy(self) -> Amounts:
        """An independent copy."""
        return Amounts(self.table.copy())

    def hold(self, needs: Needs, at: slice) -> Mask:
        """The nodes of *at* with enough of everything."""
        table = self.table
        (place, amount), *others = needs.places
        mask: Mask = table[place, at] >= amount
        for place, amount in others:
            mask &= table[place, at] >= amount
        if not needs.is_met:
            mask[:] = False
        return mask

    def add(self, row: int, needs: Needs, times: int) -> None:
        """Add the needed amounts to a node, *times* over (negative to subtract)."""
        for place, amount in needs.places:
            self.table[place, row] += times * amount

    def take_many(self, rows: Ints, needs: Needs, times: Ints) -> None:
        """Subtract the needed amounts from several nodes, *times* over."""
        for place, amount in needs.places:
            has = self.table[place]
            has[rows] -= times * amount

    def plus(self, held: Holdings) -> Amounts:
        """These amounts plus all that is in use."""
        return self._with(held, np.add)

    def highest(self, held: Holdings) -> Amounts:
        """For each resource, these amounts or the largest single use, whichever is more."""
        return self._with(held, np.maximum)

    def _with(self, held: Holdings, combine: np.ufunc) -> Amounts:
        more = self.copy()
        rows, amounts = held.columns()
        for place, amount in enumerate(amounts):
            combine.at(more.table[place], rows, amount)
        return more

    def set(self, row: int, base: Sequence[int], held: Sequence[Needs]) -> None:
        """Set a node to *base*, or the largest single use of a resource if that is more."""
        columns = zip(base, *[needs.each for needs in held], strict=True)
        self.table[:, row] = [has + max(most, default=0) for has, *most in columns]

    def lower_to(self, row: int, other: Amounts) -> None:
        """Limit the amounts of a node to those in *other*."""
        np.minimum(self.table[:, row], other.table[:, row], out=self.table[:, row])


def memory(size_bytes: int) -> str:
    """A size in the largest suitable unit: `512 MiB`, `1.5 GiB`."""
    for unit, size in _UNITS:
        if size_bytes >= size:
            # Round up, so that the stated amount is enough.
            tenths = -(-size_bytes * 10 // size)
            return f"{tenths // 10}{f'.{tenths % 10}' if tenths % 10 else ''} {unit}"
    return f"{size_bytes} bytes"


def cpus(milli: int) -> str:
    """CPUs from thousandths: `0.25 CPU`, `2 CPUs`."""
    return f"{milli / 1000:.3f}".rstrip("0").rstrip(".") + (" CPU" if milli <= 1000 else " CPUs")


def many(count: int, noun: str) -> str:
    """`1 node`, `3 nodes`."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def listed(parts: Sequence[str]) -> str:
    """`a`, `a and b`, `a, b and c`."""
    return " and ".join([", ".join(parts[:-1]), parts[-1]] if len(parts) > 1 else parts)


def amount(what: str, least: int, most: int) -> str:
    """An amount of a resource, or a range: `200 MiB to 1.5 GiB of memory`."""
    match what:
        case "cpu":
            texts, unit = [cpus(least), cpus(most)], ""
        case "memory":
            texts, unit = [memory(least), memory(most)], " of memory"
        case _:
            texts, unit = [str(least), str(most)], f" {what}"
    return " to ".join(dict.fromkeys(texts)) + unit
