"""A drain names the replicas that cannot leave: for lack of another node, or because of data."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.nodes import nodes
from controlplane.api.status import status
from controlplane.state.tables import Task
from orb.autoscale import Autoscale
from orb.ids import NodeName
from orb.lifecycle import Availability, Desired, TaskState
from orb.spec import RestartCondition, RestartPolicy, ServiceSpec
from tests.api.looks import a_look
from tests.factories import (
    a_node,
    a_replica,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    a_volume,
)
from tests.reconcilers.test_taken_room import STEP_MS, STOP_FIRST, running, sized


@pytest.mark.parametrize(("drained", "other"), [("n1", "n2"), ("n2", "n1")])
def test_status_names_a_task_that_stops_first_and_fits_nowhere(drained: str, other: str) -> None:
    cluster = running(sized("db", 40, on=other), nodes=2)
    cluster.apply_app(sized("db", 40, on=other), sized("web", 40, update=STOP_FIRST))
    cluster.run(40, STEP_MS)

    cluster.set_availability(drained, Availability.DRAINING)
    cluster.run(10, STEP_MS)

    assert cluster.where("web/1") == [drained]
    why = f"no other node takes web/1: {other} has too little room left"
    problems = status(a_look(cluster.state), Filter()).problems
    assert problems == (f"{drained} cannot be drained: {why}",)


def test_but_none_that_is_about_to_move() -> None:
    cluster = running(sized("web", 40, update=STOP_FIRST), nodes=2)
    cluster.set_availability("n1", Availability.DRAINING)
    assert status(a_look(cluster.state), Filter()).problems == ()


DB = a_service_spec("db", replicas=1, mounts=(a_volume(),))
ASLEEP = replace(DB, replicas=0, autoscale=Autoscale(least=0, most=1))
STOPPED = a_task(1, "db/1", node="n1", state=TaskState.STOPPED)
CRASHED = a_task(1, "db/1", node="n1", state=TaskState.FAILED, exit_code=1)
COMPLETED = replace(STOPPED, desired=Desired.RUN, exit_code=0)
ONCE = replace(DB, restart=RestartPolicy(condition=RestartCondition.NONE))


@pytest.mark.parametrize(
    ("spec", "task", "is_named"),
    [
        pytest.param(ASLEEP, STOPPED, True, id="waits for a request"),
        pytest.param(DB, CRASHED, True, id="waits for its restart"),
        pytest.param(DB, a_task(1, "db/1"), True, id="waits for room"),
        pytest.param(replace(DB, replicas=0), STOPPED, False, id="turned off"),
        pytest.param(ONCE, COMPLETED, False, id="completed"),
        pytest.param(replace(ASLEEP, task=a_task_spec()), STOPPED, False, id="without data"),
    ],
)
def test_a_drain_names_a_replica_that_will_start_again_with_its_data_there(
    spec: ServiceSpec, task: Task, *, is_named: bool
) -> None:
    state = a_state_with(
        a_service("db", spec=spec),
        a_replica("db/1", home="n1"),
        task,
        *(a_node(name, availability=Availability.DRAINING) for name in ("n1", "n2")),
    )

    told = [[why.split(". ")[0] for why in one.obstacles] for one in nodes(a_look(state), Filter())]

    assert told == [["the volumes of db/1 lie there"] if is_named else [], []]


@pytest.mark.parametrize(("most", "is_named"), [(2, True), (1, False)])
def test_a_drain_names_a_further_replica_that_autoscaling_may_add_again(
    most: int, *, is_named: bool
) -> None:
    state = a_state_with(
        a_service("db", spec=replace(DB, autoscale=Autoscale(least=1, most=most))),
        a_replica("db/2", home="n1"),
        a_task(1, "db/2", node="n1", state=TaskState.STOPPED),
        a_node("n1", availability=Availability.DRAINING),
    )

    told = status(a_look(state), Filter()).problems

    expected = (
        "n1 cannot be drained: the volumes of db/2 lie there. Autoscaling has removed these "
        "replicas, and starts them there again under load unless you lower its `max`; with named "
        "volumes they wait for the node also after `orbctl forget`"
    )
    assert [one for one in told if one.startswith("n1")] == ([expected] if is_named else [])


def test_a_drain_tells_replicas_of_the_same_name_apart() -> None:
    service, replica = a_service("db", spec=ASLEEP), a_replica("db/1", home="n1")
    state = a_state_with(
        service,
        replica,
        replace(service, key=service.key._replace(app="wiki")),
        replace(replica, key=replica.key._replace(app="wiki")),
        a_node("n1", availability=Availability.DRAINING),
    )

    (node,) = nodes(a_look(state), Filter())

    assert node.obstacles[0].startswith("the volumes of shop.db/1, wiki.db/1 lie there")


BUILT = "sha256:" + "ab" * 32


@pytest.mark.parametrize(
    ("pin", "ran_on", "holders", "is_named"),
    [
        pytest.param(BUILT, "n1", (), True, id="ran there"),
        pytest.param(BUILT, "n3", ("n1",), True, id="only on drained nodes"),
        pytest.param(BUILT, "n3", (), True, id="a new leader knows no copy"),
        pytest.param(BUILT, "n1", ("n2",), False, id="has a copy"),
        pytest.param(BUILT, "n2", ("n1",), False, id="ran elsewhere"),
        pytest.param(BUILT, "n3", ("n3",), False, id="another node's matter"),
        pytest.param(f"app@{BUILT}", "n1", (), False, id="in a registry"),
    ],
)
def test_a_drain_names_an_idle_service_whose_image_would_leave_with_the_node(
    pin: str, ran_on: str, holders: tuple[NodeName, ...], *, is_named: bool
) -> None:
    task = a_task_spec()
    task = replace(task, container=replace(task.container, image_digest=pin))
    state = a_state_with(
        a_service("db", spec=replace(ASLEEP, task=task)),
        a_replica("db/1"),
        replace(a_task(1, "db/1", node=ran_on, state=TaskState.STOPPED), container_id="c1"),
        a_node("n2"),
        *(a_node(name, availability=Availability.DRAINING) for name in ("n1", "n3")),
    )
    look = replace(a_look(state), image_holders={pin: holders})

    (view,) = nodes(look, Filter(name="n1"))

    expected = (
        "no registry, and no other node as far as is known, has the image of shop.db, which has "
        "no replica now: `orbctl scale shop.db=1` copies it"
    )
    assert view.obstacles == ((expected,) if is_named else ())


@pytest.mark.parametrize(
    ("availability", "holders", "named"),
    [
        (Availability.DRAINING, ("n1",), ("shop.db",)),
        (Availability.DRAINING, ("n1", "n2"), ()),
        (Availability.ACTIVE, (), ()),
    ],
)
def test_the_last_image_of_a_service_scaled_to_zero_is_named_but_is_no_obstacle(
    availability: Availability, holders: tuple[NodeName, ...], named: tuple[str, ...]
) -> None:
    task = a_task_spec()
    task = replace(task, container=replace(task.container, image_digest=BUILT))
    state = a_state_with(
        a_service("db", spec=replace(DB, replicas=0, task=task)),
        a_node("n1", availability=availability),
        a_node("n2"),
    )

    (view,) = nodes(replace(a_look(state), image_holders={BUILT: holders}), Filter(name="n1"))

    assert (view.last_images, view.obstacles) == (named, ())


def test_replicas_that_stay_for_different_reasons_each_get_theirs() -> None:
    large = sized("web", 40, update=STOP_FIRST)
    bound = sized("tool", 1, on="n1", update=STOP_FIRST)
    cluster = running(sized("db", 40, on="n2"), nodes=2)
    cluster.apply_app(sized("db", 40, on="n2"), large, bound)
    cluster.run(40, STEP_MS)

    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(10, STEP_MS)

    stays = "n1 cannot be drained: no other node takes"
    assert status(a_look(cluster.state), Filter()).problems == (
        f"{stays} tool/1: n2 does not satisfy its constraints or platform",
        f"{stays} web/1: n2 has too little room left",
    )
