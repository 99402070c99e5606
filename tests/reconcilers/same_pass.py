"""Random releases, with every command of a user just before every pass that decides something.

The leader gives all reconcilers one view. A pass that takes a service down is repeated with a fresh
view per reconciler, forwards and backwards. If the service then stays up, the pass was wrong.
There are no faults: one that came a moment later would do the same harm with any view.

`python -m tests.reconcilers.same_pass FIRST COUNT` prints the seeds with such a pass.
"""

import pickle
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random

import yaml

from controlplane.reconcilers import RECONCILERS, Reconciler, decide, look
from controlplane.state.apply import apply
from controlplane.state.commands import (
    ApplyApp,
    Entry,
    ScaleService,
    SetAvailability,
    Steering,
    SteerRollout,
    UndoRelease,
)
from controlplane.state.view import View
from orb.lifecycle import Availability, Desired, TaskState
from orb.work import Report
from tests.factories import a_service_key
from tests.manifest.loading import loaded
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_steps import SHOP
from tests.soak import print_findings

PASS_MS = 500
PASSES = 45
"""Enough for one release."""
PASSES_AFTER_EVENT = 3
NODES = ("n1", "n2", "n3")
RENAMED = "2"
"""The suffix of a service's new name."""


def _server(image, *, replicas=1, is_global=False, memory="1m", update=None, **keys):
    deploy = {
        **({"mode": "global"} if is_global else {"replicas": replicas}),
        "update_config": {"monitor": "8s", **(update or {})},
        "resources": {"reservations": {"memory": memory}},
    }
    check = {"test": ["CMD", "true"]}
    return {"image": image, "healthcheck": check, "restart": "always", "deploy": deploy, **keys}


def _update(chance: Random) -> dict[str, str]:
    order = chance.choice(["start-first", "stop-first"])
    return {"order": order, "delay": chance.choice(["0s", "0s", "4s"])}


def _services(seed: int, version: int) -> dict[str, dict]:
    """One version of a random app. All versions draw the same numbers in the same order."""
    chance = Random(seed)

    def has(share):
        return chance.random() < share

    def tag(share):
        return version if has(share) else 1

    def name(old, share):
        return old + RENAMED if has(share) and version > 1 else old

    action = chance.choice(["rollback", "rollback", "pause"])
    found = {"api": _server(f"api:{version}", update={"failure_action": action})}
    after = {}
    if has(0.4):
        found["work"] = {"image": f"work:{tag(0.9)}", "restart": "no"}
        after = {"work": {"condition": "service_completed_successfully", "required": has(0.7)}}
    if has(0.4):
        image, needs = f"redis:{tag(0.7)}", after if has(0.5) else {}
        found[name("db", 0.4)] = _server(image, volumes=["data:/data"], depends_on=needs)
    web, counts = name("web", 0.15), [chance.choice([1, 2, 2, 2, 3])] * 2
    counts[1] += chance.choice([0, 0, 0, 1, -1 if counts[0] > 1 else 0])
    size = {"replicas": counts[version > 1], "is_global": has(0.15)}
    memory = chance.choice(["1m", "1m", "30g"])
    found[web] = _server(f"web:{tag(0.8)}", update=_update(chance), memory=memory, **size)
    found[web] |= {"depends_on": after, "x-orb": {"priority": "high"}}
    if has(0.4):
        joins = f"service:{web}"
        found["side"] = _server(
            f"side:{tag(0.6)}", update=_update(chance), network_mode=joins, **size
        )
    if has(0.3):
        found["low"] = _server(f"low:{tag(0.4)}", replicas=3, memory="30g", update=_update(chance))
    return found


def _apply_command(seed: int, version: int) -> ApplyApp:
    app = {"name": "shop", "services": _services(seed, version), "volumes": {"data": {}}}
    with tempfile.TemporaryDirectory() as folder:
        return ApplyApp(environment="default", spec=loaded(Path(folder), yaml.safe_dump(app)).app)


@dataclass
class Cluster(Real):
    """Containers need some passes to start, become ready and stop."""

    seed: int = 0

    def copy(self) -> Cluster:
        return pickle.loads(pickle.dumps(self))  # noqa: S301 - its own data

    def one_pass(self, order: Sequence[Reconciler] = ()) -> bool:
        """Whether something is decided. With an *order*, each reconciler gets a fresh view."""
        self.now += PASS_MS
        self.beat()
        since = self.leading_since
        view = View(state=self.state, heard=self.heard, leading_since=since, watching_since=since)
        if order:
            has_decided = self._decide_in_turn(view, order)
        else:
            has_decided = self.apply_all(decide(view, self.now))
        self.apply_all(self._place())
        self.apply_all(self._obey())
        return has_decided

    def _decide_in_turn(self, view: View, order: Sequence[Reconciler]) -> bool:
        survey, has_decided = look(view, self.now), False
        for reconcile in order:
            if self.apply_all(list(reconcile(survey))):
                survey, has_decided = look(view, self.now), True
        return has_decided

    def serving(self) -> set[str]:
        tasks = self.state.tasks
        return {
            task.replica.service.removesuffix(RENAMED)
            for task in tasks.values()
            if task.ready and task.wanted
            if all(one in tasks and tasks[one].wanted for one in task.beside)
        }

    def may_stop(self) -> set[str]:
        """The services whose only replica an update or a drain may stop."""
        versions = [_services(self.seed, version) for version in (1, 2, 3)]
        webs = (one for each in versions for name, one in each.items() if name.startswith("web"))
        has_one = any(one["deploy"].get("replicas") == 1 for one in webs)
        return {"web", "side"} if has_one else set()

    def _step(self, task) -> Report | None:
        age = self.now - task.since
        is_work, is_running = task.replica.service == "work", task.state is TaskState.RUNNING
        if task.desired is Desired.STOP:
            if self.now - self.told_at.setdefault(task.id, self.now) < 2 * PASS_MS:
                return None
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=143)
        if not is_running:
            return self._start(task) if age >= PASS_MS else None
        if is_work and age >= 8 * PASS_MS:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return None if task.ready or age < 2 * PASS_MS else _running(task, is_ready=True)

    def _start(self, task) -> Report | None:
        joined = (self.state.tasks[one] for one in task.beside if one in self.state.tasks)
        if any(one.state < TaskState.RUNNING for one in joined):
            return None
        return _running(task, is_ready=task.replica.service == "work")

    def _try(self, command) -> None:
        """Send a command that may be refused."""
        apply(self.state, Entry(command=command, now=self.now, author="test"), self.state.index + 1)

    # --- events ---------------------------------------------------------------------------------
    def drain(self, node: str) -> None:
        self._try(SetAvailability(node=node, availability=Availability.DRAINING))

    def pause(self) -> None:
        self._try(SteerRollout(app=SHOP, wish=Steering.PAUSE))

    def undo(self) -> None:
        self._try(UndoRelease(app=SHOP))

    def scale(self, replicas: int) -> None:
        self._try(ScaleService(service=a_service_key("web"), replicas=replicas))

    def deploy(self, version: int) -> None:
        self._try(_apply_command(self.seed, version))


def _running(task, *, is_ready: bool) -> Report:
    return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready, container_id=f"c{task.id}")


EVENTS = (
    *(("drain", node) for node in NODES),
    *(("pause",), ("undo",), ("scale", 2), ("scale", 4), ("deploy", 3)),
)


def _after(before: Cluster, event, passes: int) -> Cluster:
    cluster = before.copy()
    getattr(cluster, event[0])(*event[1:])
    for _ in range(passes):
        cluster.one_pass()
    return cluster


def _needless_outages(before: Cluster, event) -> Iterator[str]:
    cluster = _after(before, event, 0)
    for number in range(PASSES_AFTER_EVENT):
        serving = cluster.serving()
        cluster.one_pass()
        stopped = serving - cluster.serving() - cluster.may_stop()
        for order in (RECONCILERS, RECONCILERS[::-1]) if stopped else ():
            other = _after(before, event, number)
            other.one_pass(order)
            yield from sorted(stopped & other.serving())


def broken(seed: int) -> str:
    """The first needless outage in this release, with its event; empty if there is none."""
    cluster = Cluster(seed=seed)
    cluster.deploy(1)
    for _ in range(PASSES):
        cluster.one_pass()
    cluster.deploy(2)
    for number in range(PASSES):
        before = cluster.copy()
        for event in EVENTS if cluster.one_pass() else ():
            for name in _needless_outages(before, event):
                return f"{seed}: {name} is down after {event} in pass {number}"
    return ""


if __name__ == "__main__":
    print_findings(broken)
