"""Every course of a rename: the port and the host name lead to a service that can answer."""

from dataclasses import replace
from itertools import product

import pytest

from controlplane.dispatcher.routes import Routes
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import UndoRelease
from orb.autoscale import Autoscale
from orb.ids import AppKey
from orb.lifecycle import TaskState
from orb.spec import FailureAction, Mode, Placement, Port, UpdateConfig
from orb.traffic import Ingress, RolloutSpec
from orb.work import BoundPort, Report
from tests.factories import a_service_key, a_service_spec, a_task_spec
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

BOUND = (BoundPort(container=80, host=32_000, address=""),)
NOWHERE = Placement(constraints=("node.labels.typo == 1",))
OLD = ("serves", "sleeps", "hangs", "crashes")
NEW = ("serves", "hangs", "crashes", "has no node", "is global without a node")
ENDS = ("undo", "apply", "rollback", "pause")


class Rename:
    def __init__(self, entry):
        self.entry, self.toy = entry, Real(nodes=2)
        self.does = {"web": "serves"}
        self.toy.behaviour = self._behave
        self.routes = Routes(self.toy.state)

    def spec(self, name, action=FailureAction.ROLLBACK):
        does, published = self.does[name], 8080 if self.entry == "port" else None
        task = a_task_spec(
            ports=(Port(target=80, published=published),),
            placement=NOWHERE if does.endswith("node") else None,
        )
        return replace(
            a_service_spec(name, replicas=1, task=task, update=UpdateConfig(failure_action=action)),
            mode=Mode.GLOBAL if "global" in does else Mode.REPLICATED,
            ingress=() if published else (Ingress(host="shop.test"),),
            autoscale=Autoscale(least=0, most=2, requests=5) if name == "web" else None,
            rollout=RolloutSpec(deadline_ms=40_000),
        )

    def owners(self, seconds):
        """The services that have had the entry point in that time."""
        seen = set()
        for _ in range(seconds // 2):
            self.toy.run(2, 2_000)
            self.routes.catch_up()
            fresh = Routes(self.toy.state)
            fresh.catch_up()
            (owner,) = self._owners(self.routes)
            assert self._owners(fresh) == [owner]
            seen.add(owner)
        return seen

    def _owners(self, routes):
        return [
            key.service
            for key, route in routes.of.items()
            if route.rules or any(one.published == 8080 for one in route.listens)
        ]

    def _behave(self, task):
        does = self.does[task.replica.service]
        is_ready = does != "hangs"
        report = Report(task=task.id, state=TaskState.RUNNING, ready=is_ready, ports=BOUND)
        return failed(task) if does == "crashes" else report


@pytest.mark.parametrize(
    ("entry", "old", "new", "end"), [*product(("port", "host"), OLD, NEW, ENDS)]
)
def test_one_service_has_the_entry_point_and_the_good_one_gets_it(entry, old, new, end):
    shop = Rename(entry)
    toy, web = shop.toy, shop.spec("web")
    toy.apply_app(web)
    assert shop.owners(10) == {"web"}
    shop.does |= {"web": old, "site": new}
    if old == "sleeps":
        toy.do(ChooseReplicas(service=a_service_key(), old=1, new=0))
    shop.owners(4)
    action = FailureAction.PAUSE if end == "pause" else FailureAction.ROLLBACK
    toy.apply_app(shop.spec("site", action))
    seen = shop.owners(10)
    shop.does["web"] = "serves"
    if end == "undo" and toy.release()[0] == 2:  # else it is rolled back already
        toy.do(UndoRelease(app=AppKey("default", "shop")))
    elif end == "apply":
        toy.apply_app(web)
    seen |= shop.owners(70)
    if old in {"serves", "sleeps"} and new != "serves":
        assert seen == {"web"}
    stays = new == "serves" and end in {"rollback", "pause"}
    assert shop.owners(2) == {"site" if stays else "web"}
