"""Releases whose tasks pass their health check but accept no connections."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace

import pytest

from controlplane.routing.derive import route_of
from controlplane.routing.outages import Outages
from controlplane.routing.traffic import Window
from controlplane.state.tables import Task
from orb.container import Networking
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.routes import NO_REVISION, Traffic
from orb.spec import Healthcheck, ServiceSpec, UpdateConfig, UpdateOrder
from orb.traffic import Ingress, RolloutSpec
from orb.work import BoundPort, Report
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_steps import CANARY, GOES_ON, SHOP, WEB, web

S = ReleaseStatus
BLUE_GREEN = RolloutSpec(steps=(100,), bake_ms=Millis(20_000))
RATE = 20


@dataclass
class Proxy:
    """Sends RATE requests a second to the targets that accept them."""

    toy: Toy
    accepts: Callable[[int], bool] = lambda revision: revision != 2
    keeps_open: bool = False
    """The requests of revision 2 do not end."""
    window: Window = field(default_factory=Window)
    outages: Outages = field(default_factory=Outages)
    refused: int = 0

    def run(self, seconds: int) -> None:
        for _ in range(seconds):
            self.count(*self._traffic())
            self.toy.run(1, step_ms=1_000)

    def count(self, *traffic: Traffic) -> None:
        toy = self.toy
        self.window.add(traffic, toy.now)
        self.outages.add(traffic, toy.now)
        toy.traffic, toy.used = dict(self.window.sums(toy.now)), self.window.used
        toy.outages = self.outages.known(toy.now)

    def _traffic(self) -> list[Traffic]:
        route = route_of(self.toy.state, WEB)
        assert route is not None
        taking = {t.revision for t in route.targets if t.weight and self.accepts(t.revision)}
        if not taking:
            self.refused += RATE
            return [Traffic(service=WEB, revision=NO_REVISION, requests=RATE, errors=RATE)]
        return [
            Traffic(service=WEB, revision=one, sessions=1)
            if self.keeps_open and one == 2
            else Traffic(service=WEB, revision=one, requests=RATE)
            for one in sorted(taking)
        ]


def listening(ports: tuple[int, ...]) -> Callable[[Task], Report | None]:
    def listens(task: Task) -> Report | None:
        bound = tuple(BoundPort(container=port, host=port, address="10.0.0.1") for port in ports)
        return None if task.ready else replace(starting(task), ready=True, ports=bound)

    return listens


def starting(task: Task) -> Report:
    return Report(task=task.id, state=TaskState.RUNNING)


def updated(spec: ServiceSpec, ports: tuple[int, ...] = (80,)) -> Proxy:
    """A service with requests, and a new version that has just been applied."""
    proxy = Proxy(Toy(behaviour=listening(ports)))
    proxy.toy.apply_app(spec)
    proxy.toy.run(5)
    proxy.run(5)
    proxy.toy.apply_app(replace(spec, task=replace(spec.task, container=NEW)))
    return proxy


NEW = web("app:v2").task.container


def outcome(proxy: Proxy) -> tuple[ReleaseStatus, str]:
    release = proxy.toy.state.releases[SHOP][2]
    return release.status, release.message


@pytest.mark.parametrize("rollout", [CANARY, RolloutSpec(steps=(50, 100), bake_ms=Millis(1_000))])
def test_a_canary_that_takes_no_request_is_rolled_back_without_an_outage(
    rollout: RolloutSpec,
) -> None:
    proxy = updated(web(rollout=rollout))
    proxy.run(100)
    status, why = outcome(proxy)
    assert (status, proxy.refused) == (S.FAILED, 0)
    assert why.startswith("web: the new version took none of ")


@pytest.mark.parametrize("ports", [(80,), (80, 81)])
@pytest.mark.parametrize("rollout", [None, BLUE_GREEN])
def test_a_version_that_refuses_all_requests_is_rolled_back(
    rollout: RolloutSpec | None, ports: tuple[int, ...]
) -> None:
    proxy = updated(web(rollout=rollout), ports)
    proxy.run(120)
    status, why = outcome(proxy)
    assert (status, proxy.toy.release()) == (S.FAILED, (3, S.DONE, ""))
    assert why.endswith("reached no replica of the new version; check that it listens on its ports")


@pytest.mark.parametrize("rollout", [None, CANARY, BLUE_GREEN])
@pytest.mark.parametrize(("start_period_s", "opens_s"), [(0, 50), (200, 150)])
def test_a_version_may_open_its_port_late(
    rollout: RolloutSpec | None, start_period_s: int, opens_s: int
) -> None:
    spec = web(rollout=rollout)
    check = Healthcheck(test=("CMD", "true"), start_period_ms=Millis(start_period_s * 1_000))
    proxy = updated(replace(spec, task=replace(spec.task, healthcheck=check)))
    proxy.run(opens_s)
    assert outcome(proxy) == (S.ROLLING, "")
    proxy.accepts = lambda _: True
    proxy.run(100)
    assert outcome(proxy) == (S.DONE, "")


def test_a_canary_whose_connections_stay_open_passes() -> None:
    proxy = updated(web(rollout=CANARY))
    proxy.accepts, proxy.keeps_open = lambda _: True, True
    proxy.run(330)
    assert outcome(proxy) == (S.DONE, "")


def test_a_canary_passes_its_step_if_clients_keep_their_tasks() -> None:
    spec = replace(web(), ingress=(Ingress(host="a.example", port=80, tls="off", sticky=True),))
    proxy = updated(spec)
    proxy.run(30)
    assert proxy.toy.state.services[WEB].rollout.step == 1


def test_a_release_that_is_to_continue_does() -> None:
    proxy = updated(web(rollout=None, update=GOES_ON))
    proxy.run(100)
    assert outcome(proxy) == (S.DONE, "")


def test_a_port_that_was_closed_before_fails_no_release() -> None:
    proxy = updated(web(rollout=None), (80, 81))
    refused = Traffic(service=WEB, revision=NO_REVISION, requests=1, errors=1)
    proxy.outages.add([refused], Millis(proxy.toy.now - 1))
    proxy.run(100)
    assert outcome(proxy) == (S.DONE, "")


def test_a_canary_may_be_lost_together_with_the_leader() -> None:
    proxy = updated(web(rollout=replace(CANARY, bake_ms=Millis(300_000))))
    proxy.accepts = lambda _: True
    proxy.run(100)
    assert outcome(proxy) == (S.ROLLING, "")
    toy = proxy.toy
    toy.silent = [t.node for t in toy.state.tasks.values() if t.revision == 2 and t.node]
    toy.heard, toy.leading_since = {}, toy.now
    proxy = Proxy(toy, accepts=lambda _: True)
    for _ in range(3):
        proxy.count(Traffic(service=WEB, revision=1, requests=100))
        toy.run(1)
    proxy.run(100)
    assert outcome(proxy) == (S.ROLLING, "")


def with_new_leader(proxy: Proxy) -> Proxy:
    """Nothing that the old leader has counted remains, and the proxies need 3 s to connect."""
    after = Proxy(proxy.toy, accepts=proxy.accepts, refused=proxy.refused)
    after.toy.leading_since = after.toy.now
    after.count()
    after.toy.run(3)
    return after


@pytest.mark.parametrize("after_s", [1, 15, 28, 55])
@pytest.mark.parametrize("rollout", [None, BLUE_GREEN])
@pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
def test_a_new_leader_rolls_back_a_version_that_refuses_all_requests(
    after_s: int, rollout: RolloutSpec | None, order: UpdateOrder
) -> None:
    proxy = updated(web(replicas=1, rollout=rollout, update=UpdateConfig(order=order)))
    proxy.run(after_s)
    proxy = with_new_leader(proxy)
    proxy.run(90)
    assert (outcome(proxy)[0], proxy.toy.release()) == (S.FAILED, (3, S.DONE, ""))


def test_a_new_leader_does_not_pass_a_canary_that_takes_no_request() -> None:
    proxy = updated(web(rollout=RolloutSpec(steps=(50, 100), bake_ms=Millis(20_000))))
    proxy.run(40)
    proxy = with_new_leader(proxy)
    proxy.run(70)
    assert (outcome(proxy)[0], proxy.refused) == (S.FAILED, 0)


def test_a_new_leader_does_not_delay_a_version_that_has_answered() -> None:
    proxy = updated(web(replicas=1, rollout=None))
    proxy.accepts = lambda _: True
    proxy.run(25)
    with_new_leader(proxy).toy.run(5)
    assert (outcome(proxy), proxy.toy.log.count("MarkAnswered")) == ((S.DONE, ""), 2)


def test_a_new_leader_passes_a_version_that_nobody_asks() -> None:
    proxy = updated(web(replicas=1, rollout=None))
    proxy.toy.run(25)
    with_new_leader(proxy).toy.run(30)
    assert outcome(proxy) == (S.DONE, "")


@pytest.mark.parametrize("ports", [(80,), (80, 81)])
def test_a_new_leader_does_not_blame_a_version_for_an_earlier_outage(
    ports: tuple[int, ...],
) -> None:
    spec = web(replicas=1, rollout=None)
    proxy = Proxy(Toy(behaviour=listening(ports)))
    proxy.toy.apply_app(spec)
    proxy.run(10)
    proxy.accepts = lambda _: False
    proxy.run(5)
    proxy.toy.apply_app(replace(spec, task=replace(spec.task, container=NEW)))
    proxy.run(15)
    with_new_leader(proxy).run(100)
    assert outcome(proxy) == (S.DONE, "")


def test_open_connections_count_although_one_proxy_reaches_no_replica() -> None:
    proxy = updated(web(rollout=None))
    proxy.accepts, proxy.keeps_open = lambda _: True, True
    for _ in range(200):
        proxy.count(Traffic(service=WEB, revision=NO_REVISION, requests=1, errors=1))
        proxy.run(1)
    assert outcome(proxy) == (S.DONE, "")


def test_a_version_without_a_share_is_not_blamed_for_the_old_one() -> None:
    proxy = updated(web(rollout=BLUE_GREEN))
    listens = proxy.toy.behaviour
    proxy.toy.behaviour = lambda task: starting(task) if task.replica.number == 1 else listens(task)
    proxy.run(2)
    proxy.accepts = lambda revision: revision == 2
    proxy.run(100)
    proxy.toy.behaviour = listens
    proxy.run(100)
    assert outcome(proxy) == (S.DONE, "")


def test_a_version_may_wait_for_the_sidecar_that_serves_its_port() -> None:
    def app(image: str) -> tuple[ServiceSpec, ServiceSpec]:
        update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
        spec = web(image, replicas=1, rollout=None, update=update)
        inside = replace(spec.task.container, networking=Networking(mode="service:web"))
        return spec, replace(spec, name="side", task=replace(spec.task, container=inside))

    proxy = Proxy(Real(behaviour=listening((80,))))
    proxy.toy.apply_app(*app("app:v1"))
    proxy.toy.run(10)
    proxy.run(5)
    proxy.toy.apply_app(*app("app:v2"))
    listens = proxy.toy.behaviour
    proxy.toy.behaviour = lambda t: starting(t) if t.replica.service == "side" else listens(t)
    proxy.run(100)
    proxy.toy.behaviour, proxy.accepts = listens, lambda _: True
    proxy.run(100)
    assert outcome(proxy) == (S.DONE, "")


@pytest.mark.parametrize("is_fixed", [False, True])
def test_a_second_release_during_the_outage_is_judged_too(*, is_fixed: bool) -> None:
    proxy = updated(web(replicas=1, rollout=None))
    proxy.accepts = lambda revision: revision != 2 and (is_fixed or revision != 3)
    proxy.run(30)
    proxy.toy.apply_app(web("app:v3", replicas=1, rollout=None))
    proxy.run(100)
    assert proxy.toy.release() == (3 if is_fixed else 4, S.DONE, "")


def test_a_version_that_was_done_without_requests_passes_no_blame_on() -> None:
    proxy = updated(web(replicas=1, rollout=None))
    proxy.toy.run(40)
    proxy.accepts = lambda _: False
    proxy.run(30)
    proxy.toy.apply_app(web("app:v3", replicas=1, rollout=None))
    proxy.run(100)
    assert proxy.toy.release() == (3, S.DONE, "")
