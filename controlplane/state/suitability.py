"""Which nodes a task may use, by its constraints and platform; ignores free resources."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import islice

from controlplane.state.tables import Node
from orb.constraints import (
    LABEL_PREFIX,
    Constraint,
    Operator,
    canonical_arch,
    matches,
    parse_stored,
)
from orb.errors import InvalidInput
from orb.ids import NodeName
from orb.spec import AppSpec, Placement, ServiceSpec


@dataclass(frozen=True, slots=True)
class Suitability:
    """Checks the nodes of one state, and caches the results for one pass."""

    nodes: Mapping[NodeName, Node]
    _attributes: dict[NodeName, dict[str, str]] = field(default_factory=dict)
    _answers: dict[tuple[tuple[str, ...], str, NodeName], bool] = field(default_factory=dict)
    _counts: dict[tuple[tuple[str, ...], str, int], int] = field(default_factory=dict)
    _with_value: dict[tuple[str, str], list[NodeName]] = field(default_factory=dict)

    def suits(self, placement: Placement, name: NodeName) -> bool:
        """Whether the node exists and satisfies the constraints and the platform."""
        node = self.nodes.get(name)
        if node is None:
            return False
        if not placement.constraints and not placement.platform:
            return True
        key = (placement.constraints, placement.platform, name)
        if key not in self._answers:
            self._answers[key] = self._satisfies(placement, node)
        return self._answers[key]

    def count(self, placement: Placement, most: int) -> int:
        """How many nodes suit, up to *most*. It avoids checking every node for every placement."""
        key = (placement.constraints, placement.platform, most)
        if key not in self._counts:
            self._counts[key] = len([*islice(self.suiting(placement), most)])
        return self._counts[key]

    def suiting(self, placement: Placement) -> Iterator[NodeName]:
        """The nodes that suit, in no certain order."""
        return (name for name in self._candidates(placement) if self.suits(placement, name))

    def _candidates(self, placement: Placement) -> Collection[NodeName]:
        """The nodes with a value that the narrowest `==` or `in` names; else all."""
        found: list[Collection[NodeName]] = [self.nodes.keys()]
        for each in map(_parse, placement.constraints):
            if each and each.op in {Operator.EQUAL, Operator.IN}:
                lists = (self._having(each.attribute, value) for value in each.values)
                found.append({name for names in lists for name in names})
        return min(found, key=len)

    def _having(self, attribute: str, value: str) -> list[NodeName]:
        if not self._with_value:
            for node in self.nodes.values():
                known = attributes(node) | {"node.platform.arch": canonical_arch(node.facts.arch)}
                for name, has in known.items():
                    self._with_value.setdefault((name, has.casefold()), []).append(node.name)
        return self._with_value.get((attribute, value.casefold()), [])

    def _satisfies(self, placement: Placement, node: Node) -> bool:
        if placement.platform and not _is_platform(placement.platform, node):
            return False
        if node.name not in self._attributes:
            self._attributes[node.name] = attributes(node)
        known = self._attributes[node.name]
        parsed = (_parse(text) for text in placement.constraints)
        return all(each is not None and matches(each, known) for each in parsed)


def without_newly_placed(
    nodes: Mapping[NodeName, Node], services: Mapping[str, ServiceSpec], spec: AppSpec
) -> Mapping[str, ServiceSpec]:
    """The *services* without global ones that no node suits, and to which *spec* gives one."""
    suitability, found = Suitability(nodes), dict(services)
    for new in spec.services:
        old = services.get(new.name)
        if old is not None and old.is_global and old.task.placement != new.task.placement:
            had, has = (suitability.count(one.task.placement, 1) for one in (old, new))
            if has and not had:
                del found[new.name]
    return found


def attributes(node: Node) -> dict[str, str]:
    """The attributes of a node that constraints can use, by full name."""
    labels = {LABEL_PREFIX + name: value for name, value in node.all_labels.items()}
    return {
        "node.name": node.name,
        "node.hostname": node.name,
        "node.zone": node.zone,
        "node.platform.os": node.facts.os,
        "node.platform.arch": node.facts.arch,
        **labels,
    }


@lru_cache(maxsize=1_024)
def _parse(text: str) -> Constraint | None:
    """The parsed constraint; None if it is invalid, which no node satisfies."""
    try:
        return parse_stored(text)
    except InvalidInput:
        return None


def _is_platform(platform: str, node: Node) -> bool:
    system, _, arch = platform.partition("/")
    if system != node.facts.os:
        return False
    wanted = arch.partition("/")[0]
    return not wanted or canonical_arch(wanted) == canonical_arch(node.facts.arch)
