"""Chooses the problems to show if there are too many: those of one app must not hide all others."""

from collections.abc import Mapping, Sequence

Group = tuple[str, ...]
"""What a problem is about, from the general to the specific."""


def shown_first(problems: Sequence[tuple[Group, str]], room: int) -> list[str]:
    """All problems, beginning with *room* of them in their order. Groups share that room evenly."""
    turns = _in_turns({place: group for place, (group, _) in enumerate(problems)})
    return [problems[place][1] for place in (*sorted(turns[:room]), *turns[room:])]


def _in_turns(groups: Mapping[int, Group]) -> list[int]:
    """The first place of each group, then the second of each, and likewise within a group."""
    if not any(groups.values()):
        return list(groups)
    parts: dict[Group, dict[int, Group]] = {}
    for place, group in groups.items():
        parts.setdefault(group[:1], {})[place] = group[1:]
    turns = [one for part in parts.values() for one in enumerate(_in_turns(part))]
    return [place for _, place in sorted(turns)]
