"""Which parts of an app its unfinished releases change."""

from collections.abc import Sequence
from itertools import takewhile

from cli.older_servers import changed_parts, is_scaled
from orb.cluster import ReleaseView


def others_under_way(releases: Sequence[ReleaseView], mine: frozenset[str]) -> frozenset[str]:
    """The parts that unfinished releases without *mine* change. A superseded release counts,
    because its successor, such as a `scale`, continues it."""
    views = _unfinished(releases)
    if own_under_way(
        releases, mine
    ):  # a bad version must not wait for a `scale` that came after it
        views = [view for view in views if not is_scaled(view)]
    return frozenset().union(*(parts for parts in map(changed_parts, views) if not parts & mine))


def own_under_way(releases: Sequence[ReleaseView], mine: frozenset[str]) -> frozenset[str]:
    """Those of *mine* that unfinished releases change, other than by scaling."""
    changed = (changed_parts(view) for view in _unfinished(releases) if not is_scaled(view))
    return mine & frozenset().union(*changed)


def _unfinished(releases: Sequence[ReleaseView]) -> list[ReleaseView]:
    views = sorted(releases, key=lambda view: -view.number)
    return [*takewhile(lambda view: view.status in {"rolling", "paused", "superseded"}, views)]
