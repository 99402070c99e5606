"""The nodes as a struct of arrays, with a row for each node by name, updated from the state."""

from collections.abc import Collection, Iterable
from copy import copy
from dataclasses import dataclass
from functools import cached_property
from itertools import compress, count
from operator import is_not
from typing import Final

import numpy as np

from controlplane.scheduler.amounts import Floats, Ints, Mask, Needs
from controlplane.scheduler.placement_request import CPU, DEMANDS_REMEMBERED_MAX, MEMORY, Demand
from controlplane.scheduler.spread import Where, group_name, value_of, where
from controlplane.state.tables import Node, State
from orb.constraints import matches, parse_stored
from orb.errors import InvalidInput
from orb.ids import NodeName
from orb.resources import Resources

MASKS_REMEMBERED_MAX: Final = 4_096
"""Masks of constraints that are cached between passes; at the limit, all are dropped."""
ATTRIBUTES_REMEMBERED_MAX: Final = 256
"""Attributes whose values are cached between passes; at the limit, all are dropped."""
ROWS_MAX: Final = 1 << 17
"""The largest number of rows that keys can distinguish; far more than a cluster can have."""

AMOUNT_MAX: Final = 1 << 60
"""The largest amount that is exact; larger capacities are reduced to it."""
LEFT_UNIT: Final = 1 << 20
"""The value for one unused resource on the largest node, if nothing is in use."""
EMPTINESS_UNIT: Final = 1 << 10
"""More than the emptiness of any node."""

_NOTHING: Final = Resources()


@dataclass(frozen=True, slots=True)
class Groups:
    """Rows grouped by an attribute, within the groups of the previous attribute."""

    code: Ints
    """The group of each row."""
    parent: Ints
    """The parent group of each group."""
    names: tuple[str, ...]
    """The name of each group, such as `zone a`."""


@dataclass(frozen=True)
class Factors:
    """Factors that make amounts of different resources comparable.

    The remaining amount is relative to the largest node, and emptiness to the node itself.
    """

    table: Floats
    """The factors by measure (remaining amount, emptiness), resource and row."""

    @cached_property
    def of_row(self) -> list[tuple[list[float], list[float]]]:
        """The same as lists, for fast access to one row."""
        return [(left, empty) for left, empty in self.table.transpose(2, 0, 1).tolist()]


@dataclass(frozen=True, slots=True)
class Places:
    """The groups of the rows, for services that are spread over the same attributes."""

    of_row: list[Where]
    groups: tuple[int, ...]
    """The number of groups at each level; the last level is that of nodes."""


class Candidates:
    """All nodes. Only `refresh` changes them; a pass copies the free amounts."""

    def __init__(self) -> None:
        self.names: list[NodeName] = []
        self.row_of: dict[NodeName, int] = {}
        self.nodes: list[Node] = []
        self.resources: tuple[str, ...] = (CPU, MEMORY)
        """The resources in the rows of the tables: these two, then the kinds of devices by name."""
        self.held: list[Resources | None] = []
        self._masks: dict[tuple[str, ...], Mask] = {}
        self._groups: dict[tuple[str, ...], tuple[Groups, ...]] = {}
        self._values: dict[str, tuple[list[str], Ints]] = {}
        self._places: dict[tuple[str, ...], Places] = {}
        self._factors: Factors | None = None
        self._needs: dict[Demand, Needs] = {}
        self._resize(0)

    def _resize(self, rows: int) -> None:
        self.open: Mask = np.zeros(rows, np.bool_)
        """The rows that take new tasks."""
        self.disk_full: Mask = np.zeros(rows, np.bool_)
        self.capacity: Ints = np.zeros((len(self.resources), rows), np.int64)
        self.free: Ints = np.zeros((len(self.resources), rows), np.int64)

    def refresh(self, state: State) -> None:
        """Update the rows from *state*; only changed nodes are read again."""
        if state.nodes.keys() != self.row_of.keys():
            self._rebuild(state)
            return
        nodes = list(map(state.nodes.__getitem__, self.names))
        held = list(map(state.reserved.get, self.names))
        moved = list(compress(count(), map(is_not, nodes, self.nodes, strict=False)))
        if any(_new_kinds(nodes[row], self.resources) for row in moved):
            self._rebuild(state)
            return
        refilled = compress(count(), map(is_not, held, self.held, strict=False))
        if any(_asks_differ(nodes[row], self.nodes[row]) for row in moved):
            self._forget()
        self.nodes, self.held = nodes, held
        for row in moved:
            self._set_node(row)
        for row in dict.fromkeys([*moved, *refilled]):
            self._set_free(row)

    def _rebuild(self, state: State) -> None:
        before = copy(self)
        self.names = sorted(state.nodes)
        assert len(self.names) <= ROWS_MAX, "keys must differ"  # noqa: S101 - a named bound
        self.row_of = {name: row for row, name in enumerate(self.names)}
        self.nodes = [state.nodes[name] for name in self.names]
        self.held = list(map(state.reserved.get, self.names))
        kinds = {kind: None for node in self.nodes for kind in node.facts.capacity.devices}
        self.resources = (CPU, MEMORY, *sorted(kinds))
        self._needs.clear()
        self._factors = None
        self._forget()
        self._resize(len(self.names))
        copied = self._copy_rows(before) if before.resources == self.resources else ()
        for row in range(len(self.names)):
            if row not in copied:
                self._set_node(row)
                self._set_free(row)

    def _copy_rows(self, before: Candidates) -> Collection[int]:
        """Copy the unchanged rows and return them: thousands of nodes may join one by one."""
        same = {
            row: old
            for row, old in enumerate(map(before.row_of.get, self.names))
            if old is not None
            and before.nodes[old] is self.nodes[row]
            and before.held[old] is self.held[row]
        }
        rows, olds = np.fromiter(same, np.int64), np.fromiter(same.values(), np.int64)
        self.open[rows] = before.open[olds]
        self.disk_full[rows] = before.disk_full[olds]
        self.capacity[:, rows], self.free[:, rows] = before.capacity[:, olds], before.free[:, olds]
        return same

    def _forget(self) -> None:
        self._masks.clear()
        self._groups.clear()
        self._values.clear()
        self._places.clear()

    @property
    def factors(self) -> Factors:
        """The current factors, recalculated after a change of capacity."""
        if self._factors is None:
            largest = self.capacity.max(axis=1, initial=0)
            scales = np.where(largest > 0, LEFT_UNIT / np.maximum(largest, 1), 0.0)
            sorts = np.maximum((self.capacity > 0).sum(axis=0), 1)
            shares = (EMPTINESS_UNIT - 1) / sorts / np.maximum(self.capacity, 1)
            table: Floats = np.stack([np.broadcast_to(scales[:, None], shares.shape), shares])
            self._factors = Factors(table)
        return self._factors

    def needs(self, demand: Demand) -> Needs:
        """The amounts that the demand needs."""
        needs = self._needs.get(demand)
        if needs is None:
            if len(self._needs) >= DEMANDS_REMEMBERED_MAX:
                self._needs.clear()
            needs = self._needs[demand] = self._placed(demand)
        return needs

    def _placed(self, demand: Demand) -> Needs:
        if not demand.kinds:
            (_, cpu), (_, memory) = demand.needs
            none = (0,) * (len(self.resources) - 2)
            return Needs(((0, cpu), (1, memory)), (cpu, memory, *none), is_met=True)
        asked = dict(demand.needs)
        each = tuple(asked.get(resource, 0) for resource in self.resources)
        places = tuple(
            (place, amount)
            for place, (resource, amount) in enumerate(zip(self.resources, each, strict=True))
            if resource in asked
        )
        return Needs(places, each, is_met=len(places) == len(asked))

    def _set_node(self, row: int) -> None:
        self._factors = None
        node, capacity = self.nodes[row], self.nodes[row].facts.capacity
        self.open[row] = node.schedulable
        self.disk_full[row] = node.facts.disk_full
        amounts = _amounts(capacity, self.resources)
        self.capacity[:, row] = [min(amount, AMOUNT_MAX) for amount in amounts]

    def _set_free(self, row: int) -> None:
        capacity = _amounts(self.nodes[row].facts.capacity, self.resources)
        held = _amounts(self.held[row] or _NOTHING, self.resources)
        left = (has - taken for has, taken in zip(capacity, held, strict=True))
        self.free[:, row] = [max(-AMOUNT_MAX, min(amount, AMOUNT_MAX)) for amount in left]

    def satisfying(self, constraints: tuple[str, ...]) -> Mask:
        """The rows that satisfy all *constraints*; no node satisfies an invalid one."""
        mask = self._masks.get(constraints)
        if mask is None:
            if len(self._masks) >= MASKS_REMEMBERED_MAX:
                self._masks.clear()
            mask = np.ones(len(self.names), np.bool_)
            for text in constraints:
                mask &= (
                    self._satisfying_one(text)
                    if len(constraints) == 1
                    else self.satisfying((text,))
                )
            self._masks[constraints] = mask
        return mask

    def _satisfying_one(self, text: str) -> Mask:
        try:
            constraint = parse_stored(text)
        except InvalidInput:
            return np.zeros(len(self.names), np.bool_)
        values, code = self.values(constraint.attribute)
        verdicts = [matches(constraint, {constraint.attribute: value}) for value in values]
        return np.array(verdicts, np.bool_)[code]

    def values(self, attribute: str) -> tuple[list[str], Ints]:
        """The values of *attribute*, and the index of the value for each row."""
        known = self._values.get(attribute)
        if known is None:
            if len(self._values) >= ATTRIBUTES_REMEMBERED_MAX:
                self._values.clear()
            column = [value_of(node, attribute) for node in self.nodes]
            values = sorted(dict.fromkeys(column))
            places = {value: place for place, value in enumerate(values)}
            code = np.fromiter((places[value] for value in column), np.int64, len(column))
            known = self._values[attribute] = (values, code)
        return known

    def groups(self, attributes: tuple[str, ...]) -> tuple[Groups, ...]:
        """The rows grouped by the first attribute, then within it by the second, and so on.

        An attribute with a single value for all rows is left out.
        """
        known = self._groups.get(attributes)
        if known is None:
            if len(self._groups) >= ATTRIBUTES_REMEMBERED_MAX:
                self._groups.clear()
            known = self._groups[attributes] = tuple(self._nested(attributes))
        return known

    def places(self, attributes: tuple[str, ...]) -> Places:
        """The groups of each row, for services that are spread over *attributes*."""
        known = self._places.get(attributes)
        if known is None:
            if len(self._places) >= ATTRIBUTES_REMEMBERED_MAX:
                self._places.clear()
            of_row = [where(node, attributes) for node in self.nodes]
            depths = range(1, len(attributes) + 2)
            groups = tuple(len({place[:depth]: None for place in of_row}) for depth in depths)
            known = self._places[attributes] = Places(of_row, groups)
        return known

    def _nested(self, attributes: Iterable[str]) -> Iterable[Groups]:
        above: Ints = np.zeros(len(self.names), np.int64)
        for attribute in attributes:
            values, code = self.values(attribute)
            if len(values) < 2:
                continue
            pairs, inside = np.unique(above * len(values) + code, return_inverse=True)
            own = (values[pair] for pair in (pairs % len(values)).tolist())
            names = tuple(group_name(attribute, value) for value in own)
            yield Groups(inside.astype(np.int64), pairs // len(values), names)
            above = inside.astype(np.int64)


def _amounts(resources: Resources, names: tuple[str, ...]) -> list[int]:
    devices = (resources.devices.get(name, 0) for name in names[2:])
    return [resources.milli_cpus, resources.memory_bytes, *devices]


def _asks_differ(new: Node, old: Node) -> bool:
    """Whether the difference can matter to a constraint or spread."""
    return (
        new.labels != old.labels
        or new.facts.labels != old.facts.labels
        or (new.facts.os, new.facts.arch) != (old.facts.os, old.facts.arch)
    )


def _new_kinds(node: Node, known: tuple[str, ...]) -> bool:
    return any(kind not in known[2:] for kind in node.facts.capacity.devices)
