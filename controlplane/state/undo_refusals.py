"""Explains why an undo has no release to return to."""

from typing import Final

from controlplane.state.commands import UndoRelease
from controlplane.state.restored import has_failed, is_unchanged
from controlplane.state.tables import RELEASES_PER_APP_MAX, Release, State
from orb.lifecycle import ReleaseStatus

NAMES_SECRETS_RULES: Final = 3
"""Since these rules, a refused undo says how to bring back the old content of secrets."""
NAMES_KEPT_RULES: Final = 3
"""Since these rules, a refused undo of services says which releases are kept."""


def why_no_target(state: State, now: Release, command: UndoRelease) -> str:
    """The reason, with what the person can do."""
    to = command.to
    if command.services and (to is None or to in state.releases[now.app]):
        names = ", ".join(command.services)
        if to is None:
            why = f"{names} of {now.app.app}: there is no earlier version that had not failed"
            return f"{why}{_among_kept(state, now)}"
        return f"release {to} of {now.app.app} does not have all of {names}"
    if to is None and now.automatic:
        why = f"release {now.number - 1} was rolled back already"
        where = f"{now.app.app} is back at release {now.restores}"
        return f"{why}, and {where}; name a release to return to"
    if to is None and is_unchanged(state, command, now):
        why = f"{now.app.app} has nothing to undo: its earlier releases have the same manifest"
        return f"{why}{_other_secrets(state, now)}"
    if to is None:
        if hint := "" if command.with_secrets else _other_secrets(state, now):
            return f"{now.app.app} has no other version that had not failed{hint}"
        return f"{now.app.app} has no earlier release to go back to that had not failed"
    kept = _spans(sorted(state.releases[now.app]))
    return f"{now.app.app} has no release {to} any more, or never had; kept are {kept}"


def _among_kept(state: State, now: Release) -> str:
    """The releases that were searched, if older ones may have been dropped; else empty."""
    kept = sorted(state.releases[now.app])
    is_cut = len(kept) >= RELEASES_PER_APP_MAX and state.rules >= NAMES_KEPT_RULES
    return f" in the releases that are kept: {_spans(kept)}" if is_cut else ""


def _other_secrets(state: State, now: Release) -> str:
    """How to restore the secrets of the last good release if they were different; else empty."""
    others = (
        number
        for number, each in state.releases[now.app].items()
        if number < now.number
        and each.status is ReleaseStatus.DONE
        and not has_failed(state, each)
        and secrets_of(each) != secrets_of(now)
    )
    number = max(others, default=None)
    if number is None or state.rules < NAMES_SECRETS_RULES:
        return ""
    how = f"`orbctl undo {now.app.app} {number} --with-secrets`"
    return f"; only stored secrets were different: {how} brings back the old ones"


def secrets_of(release: Release) -> dict[str, str]:
    """The digests of its secrets by name."""
    return {one.name: one.digest for one in release.spec.secrets}


def _spans(numbers: list[int]) -> str:
    """Numbers as ranges: `1, 17 to 66`."""
    spans: list[tuple[int, int]] = []
    for number in numbers:
        if spans and spans[-1][1] == number - 1:
            spans[-1] = (spans[-1][0], number)
        else:
            spans.append((number, number))
    return ", ".join(f"{a}" if a == z else f"{a} to {z}" for a, z in spans)
