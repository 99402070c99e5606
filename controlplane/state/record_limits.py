"""Limits the records of data that a node has.

Those of deleted apps count apart. A pipeline that deletes an app for each branch leaves thousands,
and they must not push out those of the apps that exist.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Sequence
from dataclasses import replace
from typing import Final

from controlplane.state import indexes
from controlplane.state.left_data import FOLDERS
from controlplane.state.tables import State
from orb.ids import AppKey

LEFT_MAX: Final = 1_000
"""Volumes and folders of removed replicas that are recorded for a node, as many of deleted apps,
and as many names that do not depend on an app; the oldest are dropped first."""
DELETED_APART_RULES: Final = 3
"""Since these rules, the records of deleted apps count apart."""


def newest_left(state: State, records: Sequence[str]) -> tuple[str, ...]:
    """The records for `Node.left` that are within the limit."""

    def kind_of(record: str) -> tuple[bool, bool]:
        is_name = state.rules >= DELETED_APART_RULES and record.startswith("name:")
        return is_name, is_of_existing_app(state, record)

    return newest(records, LEFT_MAX, kind_of)


def renew(state: State, app: AppKey) -> None:
    """Make the records of an app that is deleted the newest of their nodes. If it has run for
    long, they would be the first to go, although it may be applied again at once."""
    if state.rules < DELETED_APART_RULES:
        return
    starts = (f"{app.environment}.{app.app}.", f"{FOLDERS}{app.environment}.{app.app}.")
    names = {name for key, (name, _) in state.used_on.items() if key.startswith(starts)}
    names.update(*(nodes for key, nodes in state.left_on.items() if key.startswith(starts)))
    for node in map(state.nodes.__getitem__, sorted(names)):
        used = sorted(node.used, key=lambda use: use.key.startswith(starts))
        left = sorted(node.left, key=lambda record: record.startswith(starts))
        indexes.put_node(state, replace(node, used=tuple(used), left=tuple(left)))


def newest[T](records: Sequence[T], limit: int, kind_of: Callable[[T], Hashable]) -> tuple[T, ...]:
    """The last *limit* records of each kind, in their order."""
    if len(records) <= limit:
        return tuple(records)
    counts, kept = Counter[Hashable](), list[T]()
    for record in reversed(records):
        kind = kind_of(record)
        counts[kind] += 1
        if counts[kind] <= limit:
            kept.append(record)
    return tuple(reversed(kept))


def is_of_existing_app(state: State, key: str) -> bool:
    """Whether the key of a record begins with an app that exists. `name:pgdata/1` has none."""
    app = tuple(key.removeprefix(FOLDERS).split(".", 2)[:2])
    return state.rules >= DELETED_APART_RULES and app in state.apps
