"""A release that leaves a global service no node does not stop the replicas that serve."""

from dataclasses import replace

import pytest

from controlplane.api.rollouts import rollouts
from controlplane.api.successors import check_successors
from controlplane.state.commands import RemoveNode, SetLabels, UndoRelease
from controlplane.state.former_revisions import outgoing
from orb.errors import Conflict
from orb.ids import NodeName
from orb.lifecycle import Availability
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
from tests.api.looks import a_look
from tests.api.test_rollouts import ALL
from tests.factories import an_app_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_steps import CANARY, SHOP, S, a_toy, versions, web

AGENT = web(rollout=None, mode=Mode.GLOBAL)
WHY = (
    "no node that takes tasks meets `node.labels.role==egde`, so web keeps its old version "
    "(compare with `orbctl get nodes`; to stop web on purpose, remove it from the manifest)"
)


def on(role: str, spec: ServiceSpec = AGENT) -> ServiceSpec:
    placement = Placement(constraints=(f"node.labels.role=={role}",))
    return replace(spec, task=replace(spec.task, placement=placement))


def label(toy: Toy, node: str, role: str) -> None:
    toy.do(SetLabels(node=NodeName(node), labels={"role": role}))


def serving(toy: Toy) -> list[str]:
    return [one for one in toy.living() if one.endswith("RUNNING")]


@pytest.mark.parametrize("order", UpdateOrder)
@pytest.mark.parametrize("has_steps", [False, True])
def test_it_waits_says_why_and_is_rolled_back(*, order: UpdateOrder, has_steps: bool) -> None:
    spec = replace(AGENT, update=UpdateConfig(order=order), rollout=CANARY if has_steps else None)
    toy = a_toy(spec)
    before = [task.id for task in toy.state.tasks.values()]
    toy.apply_app(on("egde", spec))
    toy.run(60, 5_000)
    views = rollouts(replace(a_look(toy.state), now=toy.now), ALL)
    assert [(view.status, view.message) for view in views] == [("rolling", WHY)]
    toy.run(600, 10_000)
    assert toy.release() == (3, S.DONE, "")
    assert toy.state.releases[SHOP][2].message == f"{WHY}: no progress within the deadline"
    assert [task.id for task in toy.state.tasks.values() if task.wanted] == before


@pytest.mark.parametrize("mode", [Mode.GLOBAL, Mode.REPLICATED])
@pytest.mark.parametrize("order", UpdateOrder)
@pytest.mark.parametrize(
    ("action", "status"), [(FailureAction.PAUSE, S.PAUSED), (FailureAction.CONTINUE, S.FAILED)]
)
def test_old_replicas_are_restarted_if_it_is_not_rolled_back(
    mode: Mode, order: UpdateOrder, action: FailureAction, status: S
) -> None:
    update = UpdateConfig(order=order, failure_action=action)
    spec = replace(AGENT, update=update, mode=mode, replicas=3)
    toy = a_toy(spec)
    toy.apply_app(on("egde", spec))
    toy.run(660, 10_000)
    crashing = [task.id for task in toy.state.tasks.values() if task.node]
    toy.behaviour = lambda task: failed(task) if task.id in crashing else None
    toy.run(60, 2_000)
    assert (toy.release()[1], len(serving(toy))) == (status, 3)


def test_it_is_not_done_because_the_nodes_are_silent() -> None:
    toy = a_toy(AGENT)
    toy.silent[:] = toy.state.nodes
    toy.run(5)
    toy.apply_app(on("egde"))
    toy.run(300, 10_000)
    toy.silent.clear()
    toy.run(700, 10_000)
    assert (toy.release(), versions(toy)) == ((3, S.DONE, ""), {1: 3})


def test_services_that_depend_on_it_keep_their_version() -> None:
    needs = (Dependency(service="web", condition=Condition.HEALTHY),)
    old, new = (
        replace(web(image, rollout=None, replicas=1), name="api", depends_on=needs)
        for image in ("api:v1", "api:v2")
    )
    toy = Toy()
    toy.apply_app(old, AGENT)
    toy.run(10)
    toy.apply_app(new, on("egde"))
    toy.run(60, 5_000)
    assert {task.revision for task in toy.state.tasks.values() if task.node} == {1}
    toy.run(600, 10_000)
    assert toy.release() == (3, S.DONE, "")
    assert toy.state.releases[SHOP][2].message == f"{WHY}: no progress within the deadline"


def test_it_goes_on_when_a_node_gets_the_label() -> None:
    toy = a_toy(AGENT)
    toy.apply_app(on("edge"))
    toy.run(60, 5_000)
    label(toy, "n2", "edge")
    toy.run(60, 2_000)
    assert (toy.release(), toy.living()) == ((2, S.DONE, ""), ["web/2@n2 r2 RUNNING"])


@pytest.mark.parametrize("availability", [Availability.CORDONED, Availability.DRAINING, None])
def test_it_moves_only_when_its_new_node_takes_tasks(availability: Availability | None) -> None:
    toy = Toy()
    label(toy, "n1", "old")
    label(toy, "n2", "edge")
    toy.apply_app(on("old"))
    toy.silent[:] = [] if availability else ["n2"]
    toy.set_availability("n2", availability or Availability.ACTIVE)
    toy.run(30, 2_000)
    toy.apply_app(on("edge"))
    toy.run(300, 10_000)
    assert (toy.release(), serving(toy)) == ((2, S.ROLLING, ""), ["web/1@n1 r1 RUNNING"])
    toy.silent.clear()
    toy.set_availability("n2", Availability.ACTIVE)
    toy.run(60, 2_000)
    assert (toy.release(), toy.living()) == ((2, S.DONE, ""), ["web/2@n2 r2 RUNNING"])


def test_a_cordoned_node_with_a_replica_counts_as_its_node() -> None:
    toy = a_toy(AGENT)
    label(toy, "n2", "edge")
    toy.set_availability("n2", Availability.CORDONED)
    toy.apply_app(on("edge"))
    toy.run(60, 2_000)
    assert (toy.release(), toy.living()) == ((2, S.DONE, ""), ["web/2@n2 r2 RUNNING"])


def test_a_drain_or_a_removed_label_still_stops_an_old_replica() -> None:
    toy = Toy()
    for node in toy.state.nodes:
        label(toy, node, "edge")
    toy.apply_app(on("edge"))
    toy.run(5)
    toy.apply_app(on("egde"))
    toy.set_availability("n1", Availability.DRAINING)
    label(toy, "n2", "other")
    toy.run(10)
    assert (toy.release(), serving(toy)) == ((2, S.ROLLING, ""), ["web/3@n3 r1 RUNNING"])
    label(toy, "n3", "other")
    toy.run(10)
    assert (toy.release(), toy.living()) == ((2, S.DONE, ""), [])


def test_a_service_that_runs_nowhere_does_not_hold_up_its_releases() -> None:
    toy = a_toy(on("edge"))
    toy.apply_app(on("egde"))
    toy.run(5)
    assert (toy.release(), toy.living()) == ((2, S.DONE, ""), [])


def test_an_old_replica_returns_with_the_node_of_its_data_in_a_pause() -> None:
    spec = web(rollout=None, replicas=1, update=UpdateConfig(failure_action=FailureAction.PAUSE))
    mount = Mount(kind=MountKind.VOLUME, source="data", target="/data")
    container = replace(spec.task.container, mounts=(mount,))
    toy = a_toy(replace(spec, task=replace(spec.task, container=container)))
    toy.apply_app(on("egde", spec))
    toy.run(660, 20_000)
    toy.silent[:] = ["n1"]
    toy.run(200, 5_000)
    toy.silent.clear()
    toy.run(60, 5_000)
    assert (toy.release()[1], serving(toy)) == (S.PAUSED, ["web/1@n1 r1 RUNNING"])


def with_data(spec: ServiceSpec, target: str = "/data") -> ServiceSpec:
    mount = Mount(kind=MountKind.VOLUME, source="data", target=target)
    container = replace(spec.task.container, mounts=(mount,))
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    return replace(spec, task=replace(spec.task, container=container), update=update)


@pytest.mark.parametrize("was_declared", [False, True])
def test_it_makes_way_for_a_service_that_takes_turns_on_its_data(*, was_declared: bool) -> None:
    toy, blue = Toy(), with_data(AGENT)
    green = replace(blue, name="green")
    label(toy, "n1", "edge")
    toy.apply_app(*[on("off", green)] * was_declared, on("edge", blue))
    toy.run(20)
    toy.apply_app(on("edge", green), on("off", blue))
    toy.run(60, 2_000)
    assert (toy.release(), toy.living()) == ((2, S.DONE, ""), ["green/1@n1 r2 RUNNING"])


@pytest.mark.parametrize(("had", "has"), [(True, True), (True, False), (False, True)])
def test_a_service_with_data_stops(*, had: bool, has: bool) -> None:
    toy = a_toy(with_data(AGENT) if had else AGENT)
    toy.apply_app(on("egde", with_data(AGENT) if has else AGENT))
    toy.run(60, 2_000)
    assert (toy.release(), toy.living()) == ((2, S.DONE, ""), [])


@pytest.mark.parametrize("spec", [AGENT, with_data(AGENT)], ids=["plain", "with data"])
@pytest.mark.parametrize("is_released_again", [False, True])
def test_old_replicas_do_not_return_once_it_has_moved(
    spec: ServiceSpec, *, is_released_again: bool
) -> None:
    update = UpdateConfig(failure_action=FailureAction.CONTINUE)
    good, bad = (
        replace(web(image, rollout=None, replicas=1, update=update), name="api")
        for image in ("api:v1", "api:bad")
    )
    toy = Toy()
    label(toy, "n2", "edge")
    toy.apply_app(good, spec)
    toy.run(20)
    toy.behaviour = lambda task: failed(task) if task.replica.service == "api" else None
    toy.apply_app(bad, on("edge", spec))
    toy.run(120, 2_000)
    assert (toy.release()[1], serving(toy)[-1:]) == (S.FAILED, ["web/2@n2 r2 RUNNING"])
    if is_released_again:
        toy.set_availability("n2", Availability.DRAINING)
        container = replace(spec.task.container, image="app:v2")
        toy.apply_app(bad, on("edge", replace(spec, task=replace(spec.task, container=container))))
    else:
        label(toy, "n2", "other")
    toy.run(60, 2_000)
    assert [one for one in toy.living() if one.startswith("web")] == []


@pytest.mark.parametrize("was_declared", [False, True])
@pytest.mark.parametrize("seconds", [10, 60])
def test_services_that_take_turns_never_run_together(seconds: int, *, was_declared: bool) -> None:
    toy, blue = Toy(stops_slowly=True), with_data(AGENT)
    green = replace(blue, name="green")
    label(toy, "n1", "edge")
    toy.apply_app(*[on("off", green)] * was_declared, on("edge", blue))
    toy.run(20)
    toy.apply_app(on("edge", green), on("off", blue))
    toy.run(1)
    assert serving(toy) == ["web/1@n1 r1 STOP RUNNING"]
    toy.run(seconds, 1_000)
    assert toy.living() == ["green/1@n1 r2 RUNNING"]
    toy.apply_app(on("off", green), on("edge", blue))
    toy.run(1)
    assert serving(toy) == ["green/1@n1 r2 STOP RUNNING"]
    toy.run(40, 1_000)
    assert (toy.release(), toy.living()) == ((3, S.DONE, ""), ["web/1@n1 r3 RUNNING"])


def test_outdated_data_is_not_used_when_a_node_is_forgotten() -> None:
    update = UpdateConfig(failure_action=FailureAction.PAUSE)
    good, bad = (
        replace(web(image, rollout=None, replicas=1, update=update), name="api")
        for image in ("api:v1", "api:bad")
    )
    toy = Toy()
    label(toy, "n1", "old")
    label(toy, "n2", "edge")
    toy.apply_app(good, on("old", with_data(AGENT)))
    toy.run(20)
    toy.behaviour = lambda task: failed(task) if task.replica.service == "api" else None
    toy.apply_app(bad, on("edge", with_data(AGENT)))
    toy.run(120, 2_000)
    toy.silent[:] = ["n2"]
    toy.run(60, 5_000)
    toy.do(RemoveNode(node=NodeName("n2")))
    toy.run(20, 2_000)
    crashing = [task.id for task in toy.state.tasks.values()]
    toy.behaviour = lambda task: failed(task) if task.id in crashing else None
    toy.run(60, 2_000)
    living = [one for one in toy.living() if one.startswith("web")]
    assert (toy.release()[1], living) == (S.PAUSED, [])


@pytest.mark.parametrize("way", ["apply", "undo", "rollback"])
def test_a_removed_service_stops_before_its_twin_is_switched_on_again(way: str) -> None:
    toy, blue = Toy(stops_slowly=True), with_data(AGENT)
    label(toy, "n1", "edge")
    label(toy, "n2", "edge")
    toy.apply_app(on("edge", blue))
    toy.run(20)
    if way == "rollback":
        toy.behaviour = lambda task: failed(task) if task.replica.name == "green/2" else None
    toy.apply_app(on("edge", replace(blue, name="green")), on("off", blue))
    most = 0
    for second in range(200):
        if (second, way) == (60, "apply"):
            toy.apply_app(on("edge", blue))
        if (second, way) == (60, "undo"):
            toy.do(UndoRelease(app=SHOP))
        toy.run(1, 1_000)
        most = max(most, sum(not task.ended for task in toy.state.tasks_at(NodeName("n1"))))
    back = ["web/1@n1 r3 RUNNING", "web/2@n2 r3 RUNNING"]
    assert (most, toy.release(), toy.living()) == (1, (3, S.DONE, ""), back)


def test_a_removed_service_stays_beside_one_that_ran_with_it_and_only_moves() -> None:
    toy, blue = Toy(), with_data(AGENT)
    label(toy, "n1", "edge")
    toy.apply_app(on("edge", replace(blue, name="green")), on("edge", blue))
    toy.run(20)
    spec = an_app_spec(blue)
    assert list(outgoing(toy.state, SHOP, 2, spec)) == ["green"]


@pytest.mark.parametrize("is_global", [False, True])
def test_a_removal_is_refused_if_the_twin_that_is_switched_on_fits_nowhere(
    *, is_global: bool
) -> None:
    toy, single = Toy(), with_data(web(rollout=None, replicas=1))
    twin = on("edge", with_data(AGENT) if is_global else single)
    label(toy, "n1", "edge")
    off = on("egde", twin) if is_global else replace(twin, replicas=0)
    toy.apply_app(on("edge", replace(single, name="old")), off)
    toy.run(20)
    check_successors(toy.state, SHOP, an_app_spec(twin))
    huge = replace(twin.task, reservations=replace(twin.task.reservations, memory_bytes=1 << 50))
    with pytest.raises(Conflict, match=r"old would stop, .* it reserves more than n1 has"):
        check_successors(toy.state, SHOP, an_app_spec(replace(twin, task=huge)))


def test_a_twin_may_return_to_another_node_than_that_of_the_removed_service() -> None:
    toy, blue = Toy(), with_data(AGENT)
    label(toy, "n1", "edge")
    label(toy, "n2", "new")
    toy.apply_app(on("edge", blue))
    toy.run(20)
    toy.apply_app(on("new", replace(blue, name="green")), on("off", blue))
    toy.run(60)
    check_successors(toy.state, SHOP, an_app_spec(on("edge", blue)))
    toy.do(UndoRelease(app=SHOP))
    toy.run(60)
    assert serving(toy) == ["web/1@n1 r3 RUNNING"]
