"""Warns if replicas are to be spread over a label that no node has.

All nodes then count as one group, and the usual spread over zones is lost.
"""

from collections.abc import Iterator

from controlplane.api.nodes import listed
from controlplane.scheduler.spread import value_of
from controlplane.state.tables import State
from orb.constraints import LABEL_PREFIX
from orb.spec import AppSpec


def notes_on_spread(state: State, spec: AppSpec) -> Iterator[str]:
    """A warning for each such label. A single node spreads nothing anyway."""
    users: dict[str, list[str]] = {}
    for service in spec.services if len(state.nodes) > 1 else ():
        for attribute in service.task.placement.spread:
            users.setdefault(attribute, []).append(service.name)
    for attribute, names in users.items():
        is_known = any(value_of(node, attribute) for node in state.nodes.values())
        if attribute.startswith(LABEL_PREFIX) and not is_known:
            yield (
                f"warning: no node has the label {attribute.removeprefix(LABEL_PREFIX)!r}, so it "
                f"does not spread {listed(names)}. Correct `spread`, or set it with `orbctl label`"
            )
