"""Rollbacks and undos return to versions that have served in releases that were never done."""

import random
from dataclasses import replace

import pytest

from controlplane.state.commands import (
    ApplyApp,
    RestartServices,
    ScaleService,
    SetSecret,
    Steering,
    SteerRollout,
    UndoRelease,
)
from controlplane.state.restored import target
from orb.contents import FileKind
from orb.ids import ServiceKey
from orb.lifecycle import TaskState
from orb.spec import Condition, Dependency, FailureAction, Mode, UpdateConfig, UpdateOrder
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_grant, a_service_spec, an_app_with_files, with_files
from tests.reconcilers.settling import failed
from tests.reconcilers.test_steps import CANARY, SHOP, S, a_toy, web

APPROVED = replace(CANARY, approve=True)


class Shop:
    """web has steps that need an approval; api and worker have none."""

    def __init__(self, **api):
        self.toy, self.api, self.broken = a_toy(web(rollout=APPROVED)), api, {"bad"}
        self.toy.behaviour = self.behaviour
        self.images = {"web": "app:v1", "api": "api:1", "worker": "worker:1"}
        self.apply()

    def behaviour(self, task):
        image = self.toy.state.spec_of(task).container.image
        return failed(task) if image in self.broken else None

    def spec(self, name, image):
        if name == "web":
            return web(image, rollout=APPROVED)
        return replace(a_service_spec(name, image=image), **(self.api if name == "api" else {}))

    def apply(self, *more, seconds=120, **images):
        self.images |= images
        specs = (self.spec(name, image) for name, image in self.images.items() if image)
        self.toy.apply_app(*specs, *more)
        self.toy.run(seconds, 2_000)
        return self

    def do(self, command):
        self.toy.do(command)
        self.toy.run(120, 2_000)

    def undo(self, *services):
        self.do(UndoRelease(app=SHOP, services=services))

    def running(self):
        state = self.toy.state
        return {state.spec_of(t).container.image for t in state.tasks.values() if t.ready}


def beside_a_canary(**api):
    return Shop(**api).apply(web="app:v2", api="api:2", worker="worker:2")


BEFORE = {"app:v1", "app:v2", "api:2", "worker:2"}
FIRST = {"app:v1", "api:1", "worker:1"}


@pytest.mark.parametrize(
    "change", [{"api": "bad"}, {"api": "bad", "worker": "worker:3"}, {"api": "api:3", "new": "bad"}]
)
def test_a_rollback_returns_to_what_ran_and_leaves_the_canary_open(change):
    shop = beside_a_canary().apply(**change)
    assert shop.running() - {"bad"} == BEFORE
    assert shop.toy.state.releases[SHOP][5].restores == 3


def test_a_canary_that_the_failed_release_has_replaced_does_not_return():
    shop = beside_a_canary().apply(web="app:v3", api="bad")
    assert shop.running() == {"app:v1", "api:2", "worker:2"}
    assert shop.toy.release() == (5, S.DONE, "")


def test_a_failing_canary_still_takes_its_whole_release_back():
    shop = beside_a_canary()
    shop.broken.add("app:v2")
    shop.toy.run(200, 2_000)
    assert shop.running() == FIRST


def test_a_version_that_was_replaced_within_its_monitoring_does_not_return():
    shop = Shop().apply(web="app:v2", api="api:2", seconds=4).apply(api="bad")
    assert shop.running() == FIRST


def test_it_goes_further_back_if_the_served_version_fails_too():
    shop = beside_a_canary().apply(api="api:3")
    shop.broken.add("api:3")
    shop.toy.run(200, 2_000)
    assert shop.running() == BEFORE
    shop.broken.add("api:2")
    shop.toy.run(400, 2_000)
    assert (shop.running(), shop.toy.release()) == (FIRST, (6, S.DONE, ""))


def test_a_paused_update_that_stops_first_serves_with_the_last_version():
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST, failure_action=FailureAction.PAUSE)
    shop = beside_a_canary(update=update).apply(api="bad")
    assert (shop.running(), shop.toy.release()[1]) == (BEFORE, S.PAUSED)


def test_a_service_that_has_passed_its_steps_keeps_that_version_beside_its_next_canary():
    shop = beside_a_canary(rollout=RolloutSpec(steps=(20, 100), bake_ms=20_000))
    assert shop.running() == BEFORE
    assert shop.apply(api="api:3", seconds=14).running() == BEFORE | {"api:3"}
    shop.undo()
    assert shop.running() == BEFORE


@pytest.mark.parametrize("services", [(), ("api",)])
def test_an_undo_reverts_only_the_last_change(services):
    shop = beside_a_canary().apply(api="api:3")
    shop.undo(*services)
    assert shop.running() == BEFORE
    shop.undo(*services)
    assert shop.running() == BEFORE - {"api:2"} | {"api:3"}


def test_an_undo_after_a_scale_reverts_only_that():
    shop = beside_a_canary()
    shop.api = {"replicas": 4}
    shop.apply().undo()
    assert shop.running() == BEFORE
    assert shop.toy.state.releases[SHOP][5].spec == shop.toy.state.releases[SHOP][3].spec


def after_a_canary(shop=None):
    """The canary came alone, and three releases of the others have served since."""
    shop = (shop or Shop()).apply(web="app:v2").apply(worker="worker:2")
    return shop.apply(api="api:2").apply(api="api:3")


def test_an_undo_after_a_scale_of_the_canary_reverts_only_that():
    shop = after_a_canary()
    shop.do(ScaleService(service=ServiceKey(*SHOP, "web"), replicas=7))
    assert shop.toy.do(UndoRelease(app=SHOP)).details[-1] == (
        "only replicas were undone, the version stays: `orbctl undo shop SERVICE` goes back from it"
    )
    kept = shop.toy.state.releases[SHOP]
    assert kept[8].spec == kept[6].spec
    shop.undo("api")
    assert shop.running() == BEFORE


class ShopWithSecret(Shop):
    def apply(self, **images):
        if not self.toy.state.secrets:
            self.store(b"old")
        self.images |= images
        web, api, worker = (self.spec(*each) for each in self.images.items())
        api = with_files(api, a_grant("pass", b"", kind=FileKind.SECRET))
        spec = an_app_with_files(api, web, worker, external=("pass",))
        self.do(ApplyApp(environment="default", spec=spec))
        return self

    def store(self, content):
        self.do(SetSecret(environment="default", name="pass", content=content))


@pytest.mark.parametrize("services", [(), ("api",)])
def test_an_undo_after_a_new_secret_reverts_only_the_change_before_it(services):
    shop = after_a_canary(ShopWithSecret())
    shop.store(b"new")
    shop.undo(*services)
    assert shop.running() == BEFORE


@pytest.mark.parametrize("services", [(), ("api",)])
@pytest.mark.parametrize("end", ["promoted", "dropped", "open"])
@pytest.mark.parametrize("seed", range(4))
def test_releases_that_leave_the_versions_do_not_change_an_undo(seed, end, services):
    chance, shop = random.Random(seed), after_a_canary(ShopWithSecret())
    if end == "promoted":
        shop.do(SteerRollout(app=SHOP, wish=Steering.FINISH))
    elif end == "dropped":
        shop.apply(web="app:v1")
    expected = shop.running() - {"api:3"} | {"api:2"}
    for number, what in enumerate(chance.choices(["secret", "restart", "bad"], k=seed + 1)):
        if what == "secret":
            shop.store(b"new %d" % number)
        elif what == "restart":
            shop.do(RestartServices(app=SHOP, services=(chance.choice(["api", "worker"]),)))
        else:
            shop.apply(worker="bad").images["worker"] = "worker:2"
    shop.undo(*services)
    assert shop.running() == expected


def test_the_advice_after_a_scale_skips_no_version_that_served_before_a_promotion():
    shop = after_a_canary()
    shop.do(SteerRollout(app=SHOP, wish=Steering.FINISH))
    shop.do(ScaleService(service=ServiceKey(*SHOP, "worker"), replicas=7))
    assert shop.toy.do(UndoRelease(app=SHOP)).details[-1] == (
        "only replicas were undone, the version stays: `orbctl undo shop SERVICE` goes back from it"
    )
    shop.undo("api")
    assert shop.running() == {"app:v2", "api:2", "worker:2"}


def test_an_undo_after_a_dropped_canary_reverts_the_change_before_it():
    shop = after_a_canary().apply(web="app:v1")
    shop.undo()
    assert shop.running() == {"app:v1", "api:2", "worker:2"}


@pytest.mark.parametrize("is_promoted", [True, False])
def test_an_undo_names_the_promoted_version_that_it_keeps(is_promoted):
    shop = after_a_canary()
    if is_promoted:
        shop.do(SteerRollout(app=SHOP, wish=Steering.FINISH))
    said = shop.toy.do(UndoRelease(app=SHOP)).details
    kept = (
        "warning: web keeps the version that has completed its steps since release 5; "
        "`orbctl undo shop web` reverts it"
    )
    assert said == ("api: image api:3 -> api:2", *[kept] * is_promoted)


def test_an_undo_of_a_changed_canary_returns_to_the_done_release():
    shop = beside_a_canary().apply(web="app:v3")
    shop.undo()
    assert shop.running() == FIRST


def test_an_undo_of_a_changed_canary_keeps_what_other_releases_have_brought():
    shop = beside_a_canary().apply(api="api:3").apply(web="app:v3")
    shop.undo()
    assert shop.running() == {"app:v1", "api:3", "worker:2"}


@pytest.mark.parametrize("by", ["undo", "apply"])
@pytest.mark.parametrize("then", ["fails", "pauses", "crashes", "undo of another"])
def test_a_version_that_a_person_has_reverted_does_not_return(by, then):
    pauses = UpdateConfig(order=UpdateOrder.STOP_FIRST, failure_action=FailureAction.PAUSE)
    shop = Shop(**({"update": pauses} if then == "pauses" else {}))
    shop.apply(web="app:v2", api="api:2").images["api"] = "api:1"
    shop.undo("api") if by == "undo" else shop.apply()
    if then == "undo of another":
        shop.apply(worker="worker:2").undo()
    elif then == "crashes":
        shop.broken.add("api:1")
        shop.apply(worker="worker:2")
    else:
        shop.apply(api="bad")
    api = {image for image in shop.running() if image.startswith("api")}
    assert api == (set() if then == "crashes" else {"api:1"})


def test_an_undo_does_not_go_forward_to_a_version_that_a_rollback_has_passed():
    shop = beside_a_canary().apply(web="bad", api="api:3")
    shop.apply(web="app:v3", api="api:1", worker="worker:1")
    state = shop.toy.state
    assert target(state, UndoRelease(app=SHOP, services=("api",))) is None


def test_a_long_job_keeps_running_and_its_migration_counts_as_served():
    def jobs(number):
        migrate = a_service_spec(
            "migrate", image=f"m:{number}", replicas=1, mode=Mode.REPLICATED_JOB
        )
        return migrate, a_service_spec("export", image="long", replicas=1, mode=Mode.REPLICATED_JOB)

    shop = Shop(depends_on=(Dependency(service="migrate", condition=Condition.COMPLETED),))
    done = Report(task=0, state=TaskState.STOPPED, exit_code=0)
    shop.toy.behaviour = lambda task: (
        replace(done, task=task.id) if task.replica.service == "migrate" else shop.behaviour(task)
    )
    shop.apply(*jobs(2), api="api:2").apply(*jobs(3), api="bad")
    assert shop.running() == {"app:v1", "api:2", "worker:1", "long"}
    assert shop.toy.state.releases[SHOP][5].spec == shop.toy.state.releases[SHOP][3].spec


@pytest.mark.parametrize("seed", range(6))
def test_bad_releases_beside_a_canary_never_skip_a_version(seed):
    chance, shop = random.Random(seed), beside_a_canary()
    for number in range(3, 9):
        before, images = shop.running(), dict(shop.images)
        names = chance.sample(["api", "worker", "mail"], chance.randint(1, 3))
        change = {name: f"{name}:{number}" for name in names}
        kind = chance.choice(["good", "bad", "undone"])
        shop.apply(**change | ({names[0]: "bad"} if kind == "bad" else {}))
        if kind == "undone":
            shop.undo()
        if kind != "good":
            shop.images = images
            assert {*images.values()} <= shop.running()
            assert shop.running() - before <= {change.get("mail")}


@pytest.mark.parametrize("numbers", [(4,), (4, 5)])
def test_added_replicas_that_fail_take_only_their_scaling_back(numbers):
    shop, api = beside_a_canary(), ServiceKey(*SHOP, "api")
    had = shop.toy.state.services[api].spec.replicas
    shop.toy.behaviour = lambda task: (
        failed(task) if task.replica.owner == api and task.replica.number > had else None
    )
    for number in numbers:
        shop.toy.do(ScaleService(service=api, replicas=number))
    shop.toy.run(200, 2_000)
    assert (shop.running(), shop.toy.state.services[api].spec.replicas) == (BEFORE, had)
    shop.do(SteerRollout(app=SHOP, wish=Steering.FINISH))
    assert (shop.running(), shop.toy.release()[1]) == (BEFORE - {"app:v1"}, S.DONE)


def test_a_scaled_version_whose_former_replicas_fail_too_is_rolled_back():
    shop = beside_a_canary()
    shop.broken.add("api:2")
    shop.toy.do(ScaleService(service=ServiceKey(*SHOP, "api"), replicas=5))
    shop.toy.run(400, 2_000)
    assert (shop.running(), shop.toy.release()[1]) == (FIRST, S.DONE)


def test_two_services_whose_added_replicas_fail_keep_their_versions():
    shop, api = beside_a_canary(), ServiceKey(*SHOP, "api")
    had = shop.toy.state.services[api].spec.replicas
    shop.toy.behaviour = lambda task: (
        failed(task) if task.replica.service != "web" and task.replica.number > had else None
    )
    shop.toy.do(ScaleService(service=api, replicas=had + 1, others={"worker": had + 1}))
    shop.toy.run(300, 2_000)
    assert (shop.running(), shop.toy.release()[1]) == (BEFORE, S.ROLLING)


def test_a_version_that_is_scaled_before_it_has_served_is_rolled_back_at_once():
    shop = Shop().apply(web="app:v2", api="bad", seconds=1)
    shop.do(ScaleService(service=ServiceKey(*SHOP, "api"), replicas=5))
    assert (shop.running(), shop.toy.release()[:2]) == (FIRST, (5, S.DONE))


def test_a_failed_scaling_keeps_an_earlier_one_that_has_worked():
    shop, api = beside_a_canary(), ServiceKey(*SHOP, "api")
    shop.toy.behaviour = lambda task: failed(task) if task.replica.number > 6 else None
    for number in (6, 8):
        shop.do(ScaleService(service=api, replicas=number))
    assert (shop.running(), shop.toy.state.services[api].spec.replicas) == (BEFORE, 6)
