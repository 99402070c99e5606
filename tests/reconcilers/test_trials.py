"""A version of a global service that is done untried is judged when its nodes return."""

from dataclasses import replace

import pytest

from controlplane.api.rollouts import under_way
from controlplane.state.commands import ApplyApp, RegisterNode, SetLabels, UndoRelease
from controlplane.state.tables import RELEASES_PER_APP_MAX, State, Task
from orb.contents import FileKind
from orb.ids import Millis, NodeName
from orb.lifecycle import Availability, TaskState
from orb.spec import (
    Condition,
    Dependency,
    FailureAction,
    Mode,
    Mount,
    MountKind,
    Placement,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.work import Report
from tests.api.looks import a_look
from tests.api.test_rollouts import ALL
from tests.factories import a_grant, an_app_with_files, some_facts, with_files
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_failed_moves import PORTS, THREE_TIMES, exits
from tests.reconcilers.test_new_secrets import set_secret
from tests.reconcilers.test_steps import SHOP, WEB, S, a_toy, web

GOOD = ["web app:v1"] * 3


def agent(image: str = "app:v1", update: UpdateConfig | None = None) -> ServiceSpec:
    return web(image, rollout=None, mode=Mode.GLOBAL, update=update)


def api(image: str) -> ServiceSpec:
    return replace(web(image, rollout=None, replicas=0), name="api")


def set_all(toy: Toy, availability: Availability) -> None:
    for node in list(toy.state.nodes):
        toy.set_availability(node, availability)


def drained(*specs: ServiceSpec) -> Toy:
    toy = Toy()
    toy.apply_app(*specs or [agent()])
    toy.run(10)
    set_all(toy, Availability.DRAINING)
    toy.run(5)
    toy.behaviour = lambda task: failed(task) if "bad" in image_of(toy, task) else None
    return toy


def release(toy: Toy, *specs: ServiceSpec) -> None:
    toy.apply_app(*specs)
    toy.run(1)
    assert toy.release()[1] is S.DONE


def come_back(toy: Toy, seconds: int = 150) -> None:
    toy.silent.clear()
    set_all(toy, Availability.ACTIVE)
    toy.run(seconds, 2_000)


def image_of(toy: Toy, task: Task) -> str:
    return toy.state.spec_of(task).container.image


def serving(toy: Toy) -> list[str]:
    ready = (task for task in toy.state.tasks.values() if task.wanted and task.ready)
    return sorted(f"{task.replica.service} {image_of(toy, task)}" for task in ready)


@pytest.mark.parametrize("order", UpdateOrder)
@pytest.mark.parametrize("is_drained", [False, True])
def test_a_broken_version_is_rolled_back(*, order: UpdateOrder, is_drained: bool) -> None:
    update = UpdateConfig(order=order)
    toy = drained(agent(update=update)) if is_drained else a_toy(agent(update=update))
    toy.silent[:] = () if is_drained else toy.state.nodes
    toy.run(5)
    toy.apply_app(agent("app:bad", update))
    toy.run(3_600, 60_000)
    assert toy.release() == (2, S.DONE, "")
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    come_back(toy)
    assert (toy.release(), serving(toy)) == ((3, S.DONE, ""), GOOD)
    why = "its untried version has failed: web/1 failed 6 times, last on n1: exit code 1"
    said = list(under_way(a_look(toy.state), ALL))
    assert said == [f"shop: release 3: web rolled back to 1: {why}"]


def server(image: str) -> ServiceSpec:
    spec = agent(image)
    return replace(spec, restart=THREE_TIMES, task=replace(spec.task, ports=PORTS))


@pytest.mark.parametrize("is_drained", [False, True])
def test_a_server_that_ends_with_exit_code_0_is_rolled_back(*, is_drained: bool) -> None:
    toy = drained(server("app:v1")) if is_drained else a_toy(server("app:v1"))
    toy.silent[:] = () if is_drained else toy.state.nodes
    toy.run(5)
    toy.apply_app(server("app:v2"))
    toy.run(600, 60_000)
    assert toy.release() == (2, S.DONE, "")
    toy.behaviour = lambda task: exits(task) if task.revision == 2 else None
    come_back(toy, 60)
    assert (toy.release(), serving(toy)) == ((3, S.DONE, ""), GOOD)


@pytest.mark.parametrize("first", ["n1", "new"])
def test_it_stays_if_the_version_before_has_completed_too(first: str) -> None:
    toy = Toy(behaviour=exits)
    toy.apply_app(server("app:v1"))
    toy.run(60, 5_000)
    set_all(toy, Availability.DRAINING)
    toy.run(5)
    release(toy, server("app:v2"))
    toy.run(600, 60_000)
    toy.do(RegisterNode(facts=some_facts(first)))
    toy.set_availability(first, Availability.ACTIVE)
    toy.run(10)
    come_back(toy)
    assert (toy.release(), toy.state.services[WEB].untried_after) == ((2, S.DONE, ""), 0)


def test_a_drain_during_the_trial_proves_nothing() -> None:
    toy = drained(server("app:v1"))
    release(toy, server("app:v2"))
    toy.behaviour = lambda task: exits(task) if task.revision == 2 else None
    toy.set_availability("n1", Availability.ACTIVE)
    toy.run(10)
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(10)
    come_back(toy)
    assert (toy.release(), serving(toy)) == ((3, S.DONE, ""), GOOD)


def test_a_version_that_never_becomes_ready_is_rolled_back() -> None:
    toy = drained()
    release(toy, agent("app:v2"))
    hangs = Report(task=0, state=TaskState.RUNNING, container_id="c")
    toy.behaviour = lambda task: replace(hangs, task=task.id) if task.revision == 2 else None
    come_back(toy, 2)
    toy.run(700, 10_000)
    assert (toy.release(), serving(toy)) == ((3, S.DONE, ""), GOOD)


def test_a_version_that_has_served_stays() -> None:
    toy = drained()
    release(toy, agent("app:v2"))
    toy.behaviour = failed  # while its database starts
    come_back(toy, 30)
    toy.behaviour = lambda _: None
    toy.run(90, 2_000)
    toy.behaviour = failed
    toy.run(200, 5_000)
    assert (toy.release(), toy.state.services[WEB].untried_after) == ((2, S.DONE, ""), 0)


def test_other_services_keep_their_changes_however_many_releases_follow() -> None:
    toy = drained(api("api:0"), agent())
    for number in range(1, RELEASES_PER_APP_MAX + 3):
        release(toy, api(f"api:{number}"), agent(f"app:bad{number // 20}"))
    come_back(toy)
    spec = toy.state.releases[SHOP][toy.release()[0]].spec
    assert (spec.services, serving(toy)) == ((api(f"api:{number}"), agent()), GOOD)


def test_untried_services_of_one_release_return_together() -> None:
    toy = drained(replace(agent("log:v1"), name="log"), agent())
    release(toy, replace(agent("log:bad"), name="log"), agent("app:bad"))
    come_back(toy)
    assert (toy.release(), serving(toy)) == ((3, S.DONE, ""), ["log log:v1"] * 3 + GOOD)


def test_a_rollback_to_the_untried_version_goes_further() -> None:
    toy = drained()
    release(toy, agent("app:bad"))
    come_back(toy, 2)
    toy.apply_app(agent("app:bad2"))
    toy.run(240, 2_000)
    assert (toy.release(), serving(toy)) == ((5, S.DONE, ""), GOOD)


def test_versions_do_not_take_turns_if_both_fail() -> None:
    toy = drained()
    release(toy, agent("app:v2"))
    toy.behaviour = failed
    come_back(toy, 2)
    toy.run(1_200, 5_000)
    assert toy.release()[:2] == (4, S.PAUSED)


def test_it_is_not_blamed_while_a_dependency_is_down() -> None:
    needs = (Dependency(service="db", condition=Condition.HEALTHY),)
    db = replace(agent("db:v1"), name="db")
    toy = drained(db, replace(agent(), depends_on=needs))
    release(toy, db, replace(agent("app:v2"), depends_on=needs))
    toy.behaviour = failed
    come_back(toy)
    assert toy.release() == (2, S.DONE, "")


@pytest.mark.parametrize("action", [FailureAction.PAUSE, FailureAction.CONTINUE])
def test_it_stays_if_the_manifest_wants_no_rollback(action: FailureAction) -> None:
    toy = drained()
    release(toy, agent("app:bad", UpdateConfig(failure_action=action)))
    come_back(toy)
    assert toy.release() == (2, S.DONE, "")


def test_an_undo_ends_the_trial() -> None:
    toy = drained()
    release(toy, agent("app:v2"))
    toy.do(UndoRelease(app=SHOP))
    toy.run(1)
    assert (toy.release(), toy.state.services[WEB].untried_after) == ((3, S.DONE, ""), 0)


def starts(task: Task, *, ready: bool) -> Report | None:
    is_so = task.state is TaskState.RUNNING and task.ready == ready
    report = Report(task=task.id, state=TaskState.RUNNING, ready=ready, container_id="c")
    return None if is_so else report


@pytest.mark.parametrize("condition", [Condition.HEALTHY, Condition.STARTED])
@pytest.mark.parametrize("crashes", [False, True])
@pytest.mark.parametrize("image", ["app:v2", "app:bad"])
def test_it_gets_another_chance_when_a_slow_dependency_is_up(
    *, condition: Condition, crashes: bool, image: str
) -> None:
    needs = (Dependency(service="db", condition=condition),)
    db = replace(agent("db:v1"), name="db")
    toy = drained(db, replace(agent(), depends_on=needs))
    release(toy, db, replace(agent(image), depends_on=needs))
    up_at = toy.now + 800_000

    def behaviour(task: Task) -> Report | None:
        if task.revision == 2 and (image == "app:bad" or toy.now < up_at + 20_000):
            return failed(task) if crashes else starts(task, ready=False)
        return starts(task, ready=toy.now >= up_at)

    toy.behaviour = behaviour
    come_back(toy, 2)
    toy.run(1_600, 10_000)
    assert serving(toy)[3:] == (GOOD if image == "app:bad" else ["web app:v2"] * 3)


@pytest.mark.parametrize(
    ("kind", "source"), [(MountKind.VOLUME, "data"), (MountKind.BIND, "/srv/data")]
)
def test_a_service_with_data_stays_also_if_others_return(kind: MountKind, source: str) -> None:
    def db(image: str) -> ServiceSpec:
        spec, mount = agent(image), Mount(kind=kind, source=source, target="/data")
        container = replace(spec.task.container, mounts=(mount,))
        return replace(spec, name="db", task=replace(spec.task, container=container))

    toy = drained(db("db:v1"), agent())
    release(toy, db("db:bad"), agent("app:bad"))
    come_back(toy)
    assert toy.state.releases[SHOP][toy.release()[0]].spec.services == (db("db:bad"), agent())


def test_a_removed_service_does_not_return() -> None:
    needs = (Dependency(service="seed", condition=Condition.STARTED),)
    toy = drained(replace(agent("seed:v1"), name="seed"), replace(agent(), depends_on=needs))
    release(toy, agent("app:bad"))
    come_back(toy)
    assert toy.release() == (2, S.DONE, "")


def test_it_does_not_return_to_a_version_that_never_had_a_node() -> None:
    placement = Placement(constraints=("node.labels.role==gpu",))
    old, new = (
        replace(one, task=replace(one.task, placement=placement))
        for one in (agent(), agent("app:bad"))
    )
    toy = drained(old)
    release(toy, new)
    toy.do(SetLabels(node=NodeName("n1"), labels={"role": "gpu"}))
    come_back(toy)
    assert toy.release() == (2, S.DONE, "")


@pytest.mark.parametrize("is_restored", [False, True])
def test_secrets_stay_as_the_app_has_them(*, is_restored: bool) -> None:
    def apply_with(image: str) -> None:
        grant = a_grant("pass", b"", kind=FileKind.SECRET, target="/run/secrets/pass")
        specs = (with_files(one, grant) for one in (api("api:1"), agent(image)))
        toy.do(ApplyApp(environment="default", spec=an_app_with_files(*specs, external=("pass",))))
        toy.run(1)

    toy = Toy()
    toy.behaviour = lambda task: failed(task) if "bad" in image_of(toy, task) else None
    set_secret(toy, b"first")
    apply_with("app:v1")
    toy.run(10)
    set_all(toy, Availability.DRAINING)
    toy.run(5)
    apply_with("app:bad")
    set_secret(toy, b"second")
    toy.run(1)
    if is_restored:
        toy.do(UndoRelease(app=SHOP, to=2, with_secrets=True))
        toy.run(1)
    before = toy.state.releases[SHOP][toy.release()[0]].spec
    come_back(toy)
    after = toy.state.releases[SHOP][toy.release()[0]].spec
    assert (after.secrets, after.services[0], serving(toy)) == (
        before.secrets,
        before.services[0],
        GOOD,
    )


@pytest.mark.parametrize("restored", ["api", "web"])
def test_it_keeps_its_own_content_of_a_secret_that_another_service_has_too(restored: str) -> None:
    def apply_with(image: str) -> None:
        grant = a_grant("pass", b"", kind=FileKind.SECRET, target="/run/secrets/pass")
        specs = (with_files(one, grant) for one in (api("api:1"), agent(image)))
        toy.do(ApplyApp(environment="default", spec=an_app_with_files(*specs, external=("pass",))))
        toy.run(10)

    def digests() -> list[list[str]]:
        services = toy.state.releases[SHOP][toy.release()[0]].spec.services
        return [[grant.digest for grant in one.task.container.files] for one in services]

    toy = Toy()
    toy.behaviour = lambda task: failed(task) if "bad" in image_of(toy, task) else None
    for content in (b"first", b"second"):
        set_secret(toy, content)
        apply_with("app:v1")
    set_all(toy, Availability.DRAINING)
    toy.run(5)
    apply_with("app:bad")
    if restored == "web":
        set_secret(toy, b"third")
        toy.run(10)
    to = 1 if restored == "api" else 3
    toy.do(UndoRelease(app=SHOP, to=to, services=(restored,), with_secrets=True))
    toy.run(10)
    before = digests()
    come_back(toy)
    assert (digests(), serving(toy)) == (before, GOOD)


def test_a_new_leader_waits_for_reports_before_it_calls_a_replica_late() -> None:
    toy = drained()
    release(toy, agent("app:v2"))
    toy.behaviour = lambda task: starts(task, ready=False) if task.revision == 2 else None
    come_back(toy, 10)
    toy.leading_since = toy.now = Millis(toy.now + 3_600_000)
    toy.beat()
    toy.run(60, 5_000)
    assert toy.release() == (2, S.DONE, "")
    toy.run(120, 5_000)
    assert (toy.release(), serving(toy)) == ((3, S.DONE, ""), GOOD)


@pytest.mark.parametrize(("rules", "way_back"), [(1, 0), (2, 0), (3, 1)])
def test_no_trial_starts_while_older_servers_may_apply_the_log(rules: int, way_back: int) -> None:
    toy = Toy(state=State(rules=rules))
    toy.apply_app(agent())
    toy.run(10)
    set_all(toy, Availability.DRAINING)
    toy.run(5)
    release(toy, agent("app:v2"))
    assert toy.state.services[WEB].untried_after == way_back
