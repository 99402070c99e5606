"""The version of `apply`'s rules: servers of two releases must derive the same state from one log.

A release that changes what `apply` does or stores increments `tables.RULES`, and keeps the old
behaviour while `state.rules` is lower. The leader raises the version once every server supports it;
it never decreases.
"""

from collections.abc import Iterable
from typing import Final

from controlplane.state import (
    environments,
    events,
    first_homes,
    indexes,
    last_uses,
    path_reports,
    releases,
    removed_work,
    steering,
    times,
)
from controlplane.state.codec import NEWER
from controlplane.state.commands import Answer, Applied, Refused
from controlplane.state.former_revisions import PAUSES_SERVICES_RULES
from controlplane.state.own_commands import SetRules
from controlplane.state.stamp import Stamp
from controlplane.state.tables import RULES, State
from controlplane.state.vocabulary import SINCE
from orb.errors import StorageDamaged

FIRST_RELEASE: Final = 1
"""The rules of the first release, which stored no number: every log starts with them."""


def check_known(rules: int, words: Iterable[str]) -> None:
    """Raise StorageDamaged unless this Orb supports the rules and words of its cluster."""
    unknown = [] if rules <= RULES else [f"the rules {rules}"]
    unknown += sorted(set(words) - SINCE)
    if unknown:
        raise StorageDamaged(
            f"the cluster uses {unknown[0]}, which this Orb does not know", remedy=NEWER
        )


def set_rules(state: State, stamp: Stamp, command: SetRules) -> Answer:
    """Follow newer rules from this entry on."""
    if command.rules < state.rules:
        return Refused(f"the cluster follows the rules {state.rules} already")
    words = None if state.words is None else state.words.union(command.words)
    if command.rules == state.rules and words == state.words:
        return Applied(changed=False)
    _upgrade(state, stamp, command.rules, words)
    events.record(state, stamp, "cluster.rules", f"all servers know the rules {command.rules} now")
    return Applied(number=command.rules)


def _prepare(state: State, rules: int) -> None:
    """The steps of an upgrade that run under the former rules."""
    if state.rules < environments.MORE_PERMISSIONS_RULES <= rules:
        environments.learn_words(state)
    if state.rules == FIRST_RELEASE < rules:
        state.latest = times.newest(state)
    if state.rules < removed_work.STAYS_REMOVED_RULES <= rules:
        removed_work.remember_earlier(state)
    if state.rules < PAUSES_SERVICES_RULES <= rules:
        steering.keep_pauses_whole(state)


def _upgrade(state: State, stamp: Stamp, rules: int, words: frozenset[str] | None) -> None:
    """Store the rules and words, with the records that the former rules did not keep."""
    _prepare(state, rules)
    ends_steps = state.rules < releases.ENDS_STEPS_RULES <= rules
    learns_disks = state.rules < indexes.DISKS_RULES <= rules
    learns_data = state.rules == FIRST_RELEASE and rules >= last_uses.LAST_USES_RULES
    learns_folders = state.rules < path_reports.NOTES_EACH_PATH_RULES <= rules
    state.rules, state.words = rules, words
    for app in state.services_of_app if learns_disks else ():
        indexes.tie(state, app)
    if learns_data:
        first_homes.record(state)
    if learns_folders:
        path_reports.note_sole_writers(state)
    for app in state.apps if ends_steps else ():
        releases.end_steps(state, stamp, app)
