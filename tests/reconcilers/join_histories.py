"""Releases that change which containers join which, also in chains and in the other direction.

`web:vpn:db,log:x` is a service that joins the network of `vpn` and the volumes of `db` and `log`.
Its letters: `x` has a volume, `!` crashes, `2` has two replicas, `s` stops first, `p` pauses after
a failure, `t` has steps, `d` depends on those that it joins, as a manifest makes it, and `=` keeps
its image.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field, replace
from random import Random

from controlplane.api.checks import check_undo
from controlplane.state.commands import UndoRelease
from orb.colocation import joined_by
from orb.container import Networking
from orb.errors import Conflict
from orb.ids import AppKey
from orb.lifecycle import Availability
from orb.spec import Dependency, FailureAction, UpdateConfig
from orb.traffic import RolloutSpec
from tests.factories import a_service_spec, a_volume, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_shared_folders import STOP_FIRST

SHOP = AppKey("default", "shop")


def service(words, version):
    name, network, volumes, letters, *_ = f"{words}:::".split(":")
    update = STOP_FIRST if {"x", "s"} & {*letters} else UpdateConfig()
    spec = a_service_spec(
        name,
        replicas=1 + ("2" in letters),
        image="bad" if "!" in letters else f"app:{0 if '=' in letters else version}",
        needs=some_resources(cpus=0.01, memory_mib=1),
        mounts=(a_volume(name, f"/{name}"),) * ("x" in letters),
        update=replace(update, failure_action=FailureAction.PAUSE) if "p" in letters else update,
    )
    container = replace(
        spec.task.container,
        networking=Networking(mode=network and f"service:{network}"),
        volumes_from=tuple(filter(None, volumes.split(","))),
    )
    return replace(
        spec,
        task=replace(spec.task, container=container),
        depends_on=tuple(Dependency(service=one) for one in joined_by(container) if "d" in letters),
        rollout=RolloutSpec(steps=(50, 100)) if "t" in letters else None,
    )


@dataclass
class Joins:
    toy: Real = field(default_factory=Real)
    version: int = 0

    def play(self, *steps):
        self.toy.behaviour = self._run
        for step in steps:
            self.begin(step)
            self.toy.run(60, step_ms=5_000)
            self.toy.run(900, step_ms=100_000)
        return self

    def begin(self, step):
        verb, *words = step.split()
        if verb == "apply":
            self.toy.apply_app(*(service(one, self.version) for one in words))
            self.version += 1
        elif verb == "undo":
            command = UndoRelease(app=SHOP, services=tuple(words))
            with suppress(Conflict):
                asyncio.run(check_undo(self.toy.state, command))
                self.toy.apply_all([command])
        else:
            self.toy.set_availability(*words, Availability.DRAINING)

    def down(self):
        services = self.toy.state.services.values()
        names = (f"{one.key.service}/{n + 1}" for one in services for n in range(one.spec.replicas))
        serving = {one.replica.name for one in self.toy.state.tasks.values() if self._serves(one)}
        return sorted({*names} - serving)

    def _serves(self, task):
        state = self.toy.state
        if task.ended or not task.ready:
            return False
        beside = filter(None, map(state.tasks.get, task.beside))
        living = {one.replica.service for one in beside if not one.ended}
        return living.issuperset(joined_by(state.spec_of(task).container))

    def _run(self, task):
        return failed(task) if self.toy.state.spec_of(task).container.image == "bad" else None


def history(seed, letters="xs=="):
    """A good release, then others that may fail or be undone."""
    random = Random(seed)
    names, share = "abcd"[: random.randint(2, 4)], random.choice((0, 0, 0.3))
    count = random.choice(("", "", "2"))
    kinds = {name: random.choice(("", "", *letters)) + count for name in names}

    def release(bad):
        order, words = random.sample(names, len(names)), ["apply"]
        for at, name in enumerate(order):
            network = random.choice(order[:at]) if at and random.random() < 0.8 else ""
            volumes = ",".join(one for one in order[:at] if random.random() < share)
            words.append(f"{name}:{network}:{volumes}:{kinds[name]}{'!' * (name == bad)}")
        return " ".join(words)

    last = ("undo", f"undo {random.choice(names)}", "drain n1", release(""))
    return [release(""), release(random.choice(names + "---")), random.choice(last)]
