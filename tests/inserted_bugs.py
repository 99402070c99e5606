"""Whether the suite finds bugs: each of these is inserted into a copy of the code, and some test of
`make test` must fail.

`python -m tests.inserted_bugs` tries all, `python -m tests.inserted_bugs NAME…` some. Add one here
when tests become fewer or faster.
"""

import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[1]
SECONDS_MAX = 1_200
"""A bug may make a test hang; it is found then too."""
TESTS_FAILED = 1
"""What pytest ends with; anything else is a mistake in the list."""


class Bug(NamedTuple):
    """One change of one line, and the tests that are to find it."""

    name: str
    file: str
    right: str
    wrong: str
    tests: str


SIMULATION = "tests/simulation/test_seeds.py tests/simulation/test_mixed.py"
MIXED = "tests/simulation/test_mixed.py"
DEAD_AGENTS = "tests/simulation/test_dead_agents.py"
FULL_NODES = "tests/reconcilers/test_full_nodes.py"
BAD_CANARIES = "tests/reconcilers/test_bad_canaries.py"
ONE_VIEW = "tests/reconcilers/test_commands_in_releases.py"
HUNG_TASKS = "tests/reconcilers/test_hung_tasks.py"
NEIGHBOURS = "tests/reconcilers/test_waiting_neighbours.py"
RENAMES = "tests/routing/test_renames.py"
TOOLS = "tests/properties/test_tools_of_profiles.py"
SERVED = "tests/reconcilers/test_served_versions.py"
VOLUME_KEYS = "tests/api/test_random_volume_keys.py"
SWAPS = "tests/state/test_random_undos.py"
BUGS = (
    Bug(
        "undo-onto-other-volume",
        "controlplane/state/rollouts.py",
        "refused := refused or is_swapped",
        "refused",
        SWAPS,
    ),
    Bug(
        "rollback-onto-other-volume",
        "controlplane/state/rollouts.py",
        "is_enough and not swapped_volumes.moves_staying(part, now.spec, spec)",
        "is_enough",
        SWAPS,
    ),
    Bug(
        "key-of-other-data",
        "controlplane/api/renamed_volumes.py",
        "is_foreign=key in foreign",
        "is_foreign=False",
        VOLUME_KEYS,
    ),
    Bug(
        "kept-service-follows-key",
        "orb/volume_keys.py",
        "return is_declared and (has_left or _users(key, declared).isdisjoint(_users(key, held)))",
        "return False",
        VOLUME_KEYS,
    ),
    Bug(
        "served-version-skipped",
        "controlplane/state/unproven.py",
        "replace(release, served=names)",
        "replace(release, served=())",
        SERVED,
    ),
    Bug(
        "reverted-version-returns",
        "controlplane/state/served_targets.py",
        "and _is_good(good, release, name) and not was_reverted(state, release, name):",
        "and _is_good(good, release, name):",
        SERVED,
    ),
    Bug(
        "data-twice",
        "controlplane/state/tasks.py",
        "return any(other.node is not None and not other.ended for other in others)",
        "return False",
        "tests/state/test_tasks.py",
    ),
    Bug(
        "database-given-up",
        "controlplane/reconcilers/silent_nodes.py",
        "if (is_unknown or task.id in survey.view.reached) and may_be_kept(state, task):",
        "if False:",
        DEAD_AGENTS,
    ),
    Bug(
        "database-not-tried",
        "controlplane/dispatcher/witnesses.py",
        "if node.status is not NodeStatus.READY:",
        "if node.status is NodeStatus.SUSPECT:",
        DEAD_AGENTS,
    ),
    Bug(
        "database-twice",
        "controlplane/reconcilers/data_in_use.py",
        "return not task.ended and may_be_kept(survey.state, task)",
        "return False",
        DEAD_AGENTS,
    ),
    Bug(
        "old-task-stays",
        "controlplane/reconcilers/surplus_tasks.py",
        "if task is not keeper and (rank < best or equal):",
        "if task is not keeper and equal:",
        SIMULATION,
    ),
    Bug(
        "no-back-off",
        "controlplane/reconcilers/replica_tasks.py",
        "return Millis(last.since + min(wait, max(policy.delay_max_ms, policy.delay_ms)))",
        "return Millis(0)",
        "tests/reconcilers/test_restart.py",
    ),
    Bug(
        "rebalance-without-end",
        "controlplane/scheduler/gains.py",
        "if spread.crowd(there, (here,)) < spread.crowd(here, (here,)):",
        "if spread.crowd(there, (here,)) <= spread.crowd(here, (here,)):",
        "tests/scheduler/test_gains.py",
    ),
    Bug(
        "two-leaders",
        "controlplane/raft/core.py",
        "return 2 * sum(name in names for name in voters) > len(voters)",
        "return 2 * sum(name in names for name in voters) > len(voters) - 2",
        "tests/raft/test_simulation.py",
    ),
    Bug(
        "votes-for-an-older-log",
        "controlplane/raft/core.py",
        "return (last_term, last_index) >= (self.journal.last_term, self.journal.last_index)",
        "return True",
        "tests/raft/test_simulation.py",
    ),
    Bug(
        "a-purge-leaves-entries",
        "controlplane/raft/segments.py",
        "min([index, *(segment.lowest_index - 1 for segment in self._segments)])",
        "index",
        "tests/raft/test_simulation.py",
    ),
    Bug(
        "a-replaced-log-file-is-not-noticed",
        "controlplane/raft/data_files.py",
        "is_gone(disk, self.name, *self.written)",
        "False",
        "tests/raft/test_simulation.py",
    ),
    Bug(
        "commits-an-older-term",
        "controlplane/raft/replication.py",
        "if index > self.commit_index and self.journal.term_at(index) == self.term:",
        "if index > self.commit_index:",
        "tests/raft/test_safety.py",
    ),
    Bug(
        "a-retry-is-done-twice",
        "controlplane/state/clients.py",
        "if known is None or entry.sequence > known.sequence:",
        "if known is None or entry.sequence >= known.sequence:",
        "tests/state/test_clients.py",
    ),
    Bug(
        "more-tasks-than-asked-for",
        "controlplane/state/tasks.py",
        "return there < command.copies",
        "return there <= command.copies",
        "tests/state/test_tasks.py",
    ),
    Bug(
        "room-for-one-made-twice",
        "controlplane/scheduler/preempt.py",
        "        if task.makes_room_for\n",
        "        if not task.makes_room_for\n",
        "tests/scheduler/test_preempt.py",
    ),
    Bug(
        "requests-to-silent-nodes",
        "controlplane/routing/moved_entry_points.py",
        "return node is not None and node.status is NodeStatus.READY",
        "return node is not None",
        "tests/routing",
    ),
    Bug(
        "stops-before-proxies-know",
        "controlplane/dispatcher/connection_draining.py",
        "if now - leaving.unrouted_at >= max(limits, default=0):",
        "if True:",
        "tests/dispatcher",
    ),
    Bug(
        "a-doubt-is-enough-for-a-rollback",
        "controlplane/reconcilers/gate.py",
        'worse=next((what for odds, what in found if odds < SURE), ""),',
        'worse=next((what for odds, what in found if odds < DOUBTFUL), ""),',
        "tests/simulation/test_rollouts.py",
    ),
    Bug(
        "slow-versions-stay",
        "controlplane/reconcilers/gate.py",
        "    if gate.p99_ms is None:\n        return\n    mine",
        "    if gate.p99_ms is not None:\n        return\n    mine",
        "tests/simulation/test_rollouts.py",
    ),
    Bug(
        "a-condemned-task-runs-on",
        "agent/lifecycle.py",
        "    if condemned:\n        return Step.STOP\n",
        "    if condemned:\n        return step\n",
        "tests/agent/test_lifecycle.py",
    ),
    Bug(
        "work-again-after-a-drain",
        "controlplane/reconcilers/reap.py",
        " or _records_completed_work(survey, place)",
        "",
        MIXED,
    ),
    Bug(
        "a-stand-in-for-one-time-work",
        "controlplane/reconcilers/silent_nodes.py",
        "is_work = (runs_once(spec) and not is_server) or",
        "is_work = spec.is_job or",
        MIXED,
    ),
    Bug(
        "an-old-failure-undoes-scaling",
        "controlplane/reconcilers/failing.py",
        "return (tries > 0 or was_interrupted) and is_over(place, survey.now)",
        "return is_over(place, survey.now)",
        MIXED,
    ),
    Bug(
        "an-undo-restores-a-password",
        "controlplane/state/restored.py",
        "return externals.as_stored(state, release.app.environment, release.spec)",
        "return release.spec",
        MIXED,
    ),
    Bug(
        "a-network-volume-ties-to-a-node",
        "orb/task_spec.py",
        " and is_on_one_node(volume.driver, volume.driver_opts)",
        "",
        MIXED,
    ),
    Bug(
        "a-failed-version-stops-the-next-replica",
        "controlplane/reconcilers/rollout.py",
        " or ends_release(survey, service):",
        ":",
        MIXED,
    ),
    Bug(
        "a-drain-does-not-watch-a-move",
        "controlplane/reconcilers/drain_turns.py",
        "is_safe = _keeps_one(survey, service)",
        "is_safe = True",
        MIXED,
    ),
    Bug(
        "scaling-down-stops-the-last-server",
        "controlplane/reconcilers/replicas.py",
        "if not is_server and _ended_for_good(",
        "if _ended_for_good(",
        MIXED,
    ),
    Bug(
        "many-attempts-count-for-life",
        "controlplane/reconcilers/replica_tasks.py",
        "_failures_in_window(place, now), asked)",
        "(place.replica.restarts + 1) * (place.service.spec.restart.attempts_max >= 20), asked)",
        MIXED,
    ),
    Bug(
        "grows-into-the-room-of-others",
        "controlplane/reconcilers/successor.py",
        " or self.displaces(node):",
        ":",
        FULL_NODES,
    ),
    Bug(
        "a-waiting-replica-gets-what-fits-nowhere",
        "controlplane/reconcilers/rollout.py",
        " and not prevents_return(survey, place)",
        "",
        FULL_NODES,
    ),
    Bug(
        "a-sidecar-needs-no-room",
        "controlplane/reconcilers/successor.py",
        "chain(there, joining)",
        "there",
        FULL_NODES,
    ),
    Bug(
        "newcomers-return-with-a-node",
        "controlplane/scheduler/one_pass.py",
        "if self._down and may_split",
        "if False and may_split",
        FULL_NODES,
    ),
    Bug(
        "other-ports-are-asked",
        "controlplane/reconcilers/successor.py",
        "(ports and not ports.isdisjoint(host_ports(other.service.spec.task)))",
        "ports",
        "tests/reconcilers/test_cost_of_releases.py",
    ),
    Bug(
        "hanging-leader-closes-its-port",
        "controlplane/hanging_leader.py",
        "if is_ours and not borrowed.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):",
        "if is_ours:",
        "tests/test_hanging_leader.py",
    ),
    Bug(
        "one-node-deposes-the-leader",
        "controlplane/unreached_leader.py",
        "if self._outweighs(outside, len(ready)) and",
        "if outside and",
        "tests/test_unreached_leader.py",
    ),
    Bug(
        "failed-tool-runs-again",
        "cli/finished_tools.py",
        "again = (failed | changed | (followers(spec.services, changed) - may_follow)) & free",
        "again = (changed | (followers(spec.services, changed) - may_follow)) & free",
        TOOLS,
    ),
    Bug(
        "tool-follows-its-database",
        "cli/finished_tools.py",
        "again = (failed | changed | (followers(spec.services, changed) - may_follow)) & free",
        "again = (failed | changed) & free",
        TOOLS,
    ),
    Bug(
        "removed-tool-runs-again",
        "controlplane/state/idle_work.py",
        "return is_outgoing(state, service.key) and is_idle_work(state, service)",
        "return False",
        TOOLS,
    ),
    Bug(
        "failing-step-passes",
        "controlplane/reconcilers/steps.py",
        "if not serves_worse(survey, release, service):",
        "if True:",
        BAD_CANARIES,
    ),
    Bug(
        "scaling-retries-canary",
        "controlplane/state/releases.py",
        "if origin == DECLARED and failed_steps.stays_failed(state, before, spec):",
        "if False:",
        BAD_CANARIES,
    ),
    Bug(
        "good-version-stays-away",
        "controlplane/reconcilers/returning.py",
        "return service.rollout.has_failed or (rollout is not None and rollout.approve)",
        "return False",
        BAD_CANARIES,
    ),
    Bug(
        "update-beside-drain",
        "controlplane/reconcilers/rollout.py",
        "after_moves(survey, due)",
        "due",
        ONE_VIEW,
    ),
    Bug(
        "sidecar-update-beside-drain",
        "controlplane/reconcilers/drain.py",
        "yield from (one.replica for task in place.wanted",
        "yield from (one.replica for task in place.wanted[:0]",
        ONE_VIEW,
    ),
    Bug(
        "redis-ends-in-held-release",
        "controlplane/reconcilers/unhealthy.py",
        "if _has_lasted(service, task) and (",
        "if False and (",
        HUNG_TASKS,
    ),
    Bug(
        "waiting-task-delays-repair",
        "controlplane/reconcilers/unhealthy.py",
        "if task.node or _follows_failure(state, task)]",
        "]",
        HUNG_TASKS,
    ),
    Bug(
        "drained-task-ends",
        "controlplane/reconcilers/unhealthy.py",
        "if not _cannot_leave(state, service, task))",
        ")",
        HUNG_TASKS,
    ),
    Bug(
        "misplaced-task-ends",
        "controlplane/reconcilers/unhealthy.py",
        "if suits and node.availability",
        "if node.availability",
        HUNG_TASKS,
    ),
    Bug(
        "sleeper-loses-its-port",
        "controlplane/routing/moved_entry_points.py",
        "if not wakes(state, service):",
        "if True:",
        RENAMES,
    ),
    Bug(
        "route-stale-after-undo",
        "controlplane/state/indexes.py",
        "for name in () if old is None else old.outgoing:",
        "for name in ():",
        RENAMES,
    ),
    Bug(
        "waiter-takes-renamed-room",
        "controlplane/scheduler/renamed_room.py",
        "if not lacks:",
        "if True:",
        NEIGHBOURS,
    ),
    Bug(
        "rename-displaces-all",
        "controlplane/scheduler/serving_half.py",
        "return len(left - hit) < min(old.half, len(left))",
        "return False",
        "tests/reconcilers/test_random_renames.py",
    ),
    Bug(
        "renamed-database-loses-room",
        "controlplane/scheduler/renamed_room.py",
        "if any(request.service.service in one.users for one in heirs):",
        "if True:",
        "tests/reconcilers/test_random_renames.py",
    ),
    Bug(
        "waiter-displaces-renamed",
        "controlplane/scheduler/one_pass.py",
        "if self.reservations.spares_any(stopped, task):",
        "if False:",
        NEIGHBOURS,
    ),
    Bug(
        "waiter-takes-sidecar-room",
        "controlplane/scheduler/missing_members.py",
        "[home or _node_of_crash(state, key)]",
        "[home]",
        NEIGHBOURS,
    ),
    Bug(
        "crashes-displace-database",
        "controlplane/scheduler/preempt.py",
        " or _may_return(state, task)",
        "",
        HUNG_TASKS,
    ),
    Bug(
        "restart-displaces-database",
        "controlplane/scheduler/preempt.py",
        "if one.wanted and one.node)",
        "if one.wanted and one.ready)",
        HUNG_TASKS,
    ),
)


def copied(folder: Path) -> None:
    """The files that git knows, as they are now."""
    listed = subprocess.run(
        ["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, check=True
    ).stdout
    packed = subprocess.run(
        ["tar", "c", "--null", "--files-from=-"],
        cwd=ROOT,
        input=listed,
        capture_output=True,
        check=True,
    )
    subprocess.run(["tar", "x", "-C", folder], input=packed.stdout, check=True)


def _pytest(bug: Bug, folder: Path, option: str) -> subprocess.CompletedProcess[str]:
    options = ["-qx", option, "-m", "not slow and not docker and not soak"]
    return subprocess.run(
        [sys.executable, "-m", "pytest", *options, *bug.tests.split()],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
        check=False,
    )


def is_found(bug: Bug, folder: Path) -> bool:
    """Whether a test fails with the bug. Raises RuntimeError if they cannot be run, or if it fails
    without the bug too."""
    path = folder / bug.file
    code = path.read_text()
    path.write_text(code.replace(bug.right, bug.wrong))
    try:
        done = _pytest(bug, folder, "--cache-clear")
    except subprocess.TimeoutExpired:
        return True
    finally:
        path.write_text(code)
    if done.returncode not in {0, TESTS_FAILED}:
        raise RuntimeError(f"{bug.name}: the tests do not run:\n{done.stdout[-2000:]}")
    if done.returncode and (again := _pytest(bug, folder, "--last-failed")).returncode:
        raise RuntimeError(f"{bug.name}: a test fails without it too:\n{again.stdout[-2000:]}")
    return done.returncode == TESTS_FAILED


def main(names: Sequence[str]) -> int:
    """Try the bugs of these names, or all; the number of those that no test finds."""
    if unknown := sorted({*names} - {bug.name for bug in BUGS}):
        raise SystemExit(f"there is no bug named {', '.join(unknown)}")
    missed = 0
    with tempfile.TemporaryDirectory() as name:
        copied(Path(name))
        for bug in BUGS:
            if not names or bug.name in names:
                began = time.monotonic()
                found = is_found(bug, Path(name))
                missed += not found
                seconds = time.monotonic() - began
                print(f"{'found ' if found else 'MISSED'} {seconds:4.0f} s  {bug.name}", flush=True)  # noqa: T201 - its output
    return missed


if __name__ == "__main__":
    sys.exit(min(main(sys.argv[1:]), 1))
