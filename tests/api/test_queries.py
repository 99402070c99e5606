"""What people see of the state."""

from dataclasses import replace

import pytest

from controlplane.api.describe import describe
from controlplane.api.look import Filter
from controlplane.api.names import Asked
from controlplane.api.nodes import nodes
from controlplane.api.releases import events, releases
from controlplane.api.replicas import main_task, replicas, state_reason
from controlplane.api.services import services
from controlplane.api.status import PROBLEMS_MAX, status
from controlplane.dispatcher.callers import Claim
from controlplane.dispatcher.cloned_machines import Twins
from controlplane.raft.log import Role, Software
from controlplane.state.tables import Event, State, Task
from orb.autoscale import Autoscale
from orb.cluster import Amounts, NodeView, ReplicaView, ServiceView
from orb.ids import AppKey, Millis, NodeName, TaskId
from orb.lifecycle import Availability, Desired, NodeStatus, ReleaseStatus, TaskState
from orb.spec import Dependency, Mode, RestartCondition, RestartPolicy
from orb.work import Usage
from tests.api.looks import a_look, a_member, an_agreement
from tests.factories import (
    GIB,
    MIB,
    NOW,
    a_node,
    a_replica,
    a_replica_key,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_volume,
    some_facts,
    some_resources,
)

ALL = Filter()
SHOP = AppKey("default", "shop")
SINCE = "2023-11-14T22:13:20Z"


def test_a_node_is_shown_with_what_its_tasks_reserve() -> None:
    state = a_state_with(
        a_service(), a_task(1, node="n1"), a_node("n1", zone="a", status=NodeStatus.SUSPECT)
    )
    look = replace(
        a_look(state),
        usage={NodeName("n1"): Usage(milli_cpus=1_500, memory_bytes=7)},
        heard={NodeName("n1"): Millis(5)},
    )
    assert tuple(nodes(look, ALL)) == (
        NodeView(
            name="n1",
            state="suspect",
            state_since=NOW,
            availability="active",
            address="n1.example.org",
            zone="a",
            labels={"zone": "a"},
            resources=Amounts(cpus=4.0, memory_bytes=8 * GIB),
            reserved=Amounts(cpus=0.1, memory_bytes=64 * MIB),
            used=Amounts(cpus=1.5, memory_bytes=7),
            tasks=1,
            os="linux",
            arch="amd64",
            runtime="docker",
            joined_at=NOW,
            heard_at=Millis(5),
        ),
    )


def test_nodes_are_sorted_as_people_count() -> None:
    state = a_state_with(a_node("n10"), a_node("n2"), a_node("db1"))
    assert [view.name for view in nodes(a_look(state), ALL)] == ["db1", "n2", "n10"]
    assert [view.name for view in nodes(a_look(state), Filter(name="n2"))] == ["n2"]


def test_a_service_counts_replicas_not_tasks() -> None:
    state = a_state_with(
        a_service(replicas=3, revision=2, release=2),
        a_task(1, "web/1", node="n1", revision=1),
        a_task(2, "web/1", node="n2", revision=2, state=TaskState.STARTING),
        a_task(3, "web/2", node="n1", revision=2),
        a_task(4, "web/3", revision=2),
    )
    look = a_look(state, pending={4: "no node has 4 CPUs free"})
    assert tuple(services(look, ALL)) == (
        ServiceView(
            environment="default",
            app="shop",
            name="web",
            mode="replicated",
            desired=3,
            running=2,
            ready=2,
            release=2,
            updated=1,
            image="app:v1",
            message="1 of 3 not ready: no node has 4 CPUs free",
        ),
    )


def test_a_service_whose_replicas_are_all_ready_has_nothing_to_say() -> None:
    state = a_state_with(a_service(replicas=1), a_task(1, node="n1"))
    (view,) = services(a_look(state), ALL)
    assert (view.ready, view.message) == (1, "")


def test_a_service_on_its_way_out_says_so_and_is_nobodys_problem() -> None:
    state = a_state_with(a_service(), a_node("n1"))
    state.apps[SHOP] = replace(state.apps[SHOP], outgoing=("web",))
    (view,) = services(a_look(state), ALL)
    assert (view.message, view.ready) == ("will be removed when release 1 is done", 0)
    assert (status(a_look(state), ALL).problems, status(a_look(state), ALL).services["total"]) == (
        (),
        0,
    )


def test_a_service_that_is_about_to_begin_waits_for_nothing() -> None:
    state = a_state_with(a_service(replicas=1, opened=0), a_replica("web/1"))
    (view,) = services(a_look(state), ALL)
    assert view.message == "1 of 1 not ready"


def test_a_service_that_waits_for_others_says_so() -> None:
    needs = (Dependency(service="db"),)
    spec = a_service_spec(replicas=1, depends_on=needs)
    state = a_state_with(a_service(spec=spec, opened=0), a_replica("web/1"))
    (view,) = services(a_look(state), ALL)
    assert view.message == "it waits for the services it depends on"
    (replica,) = replicas(a_look(state), ALL)
    assert (replica.state, replica.message) == (
        "pending",
        "waits for db, which does not exist",
    )


def test_nobody_misses_a_global_replica_whose_node_is_drained_and_has_its_data() -> None:
    spec = a_service_spec(mode=Mode.GLOBAL, replicas=1, mounts=(a_volume(),))
    state = a_state_with(
        a_service(spec=spec),
        a_node("n1"),
        a_node("n2", availability=Availability.DRAINING),
        a_replica("web/1", home="n1"),
        a_replica("web/2", home="n2"),
        a_task(1, "web/1", node="n1", ready=True),
    )
    (view,) = services(a_look(state), ALL)
    assert (view.desired, view.ready, view.message) == (1, 1, "")


def test_a_global_service_wants_as_many_as_it_has_places() -> None:
    state = a_state_with(
        a_service(mode=Mode.GLOBAL, replicas=1),
        a_task(1, "web/1", node="n1"),
        a_task(2, "web/2", node="n2"),
    )
    (view,) = services(a_look(state), ALL)
    assert (view.mode, view.desired, view.ready) == ("global", 2, 2)


def test_a_job_is_as_wanted_once_it_has_completed() -> None:
    done = a_task(1, "web/1", node="n1", state=TaskState.STOPPED, desired=Desired.RUN, exit_code=0)
    state = a_state_with(a_service(mode=Mode.REPLICATED_JOB, replicas=1), done)
    (view,) = services(a_look(state), ALL)
    assert (view.mode, view.message) == ("replicated-job", "")


def test_a_job_has_completed_though_a_task_of_an_older_version_was_made_later() -> None:
    done = a_task(1, "web/1", node="n1", revision=2, state=TaskState.STOPPED, desired=Desired.RUN)
    old = a_task(2, "web/1", node="n1", revision=1, state=TaskState.STOPPED, desired=Desired.STOP)
    once = a_service_spec(replicas=1, restart=RestartPolicy(condition=RestartCondition.ON_FAILURE))
    look = a_look(a_state_with(a_service(spec=once, revision=2), done, old))
    (view,), (replica,) = services(look, ALL), replicas(look, ALL)
    assert (view.ready, view.completed, view.message, replica.release) == (1, 1, "", 2)


def test_work_is_done_in_the_version_to_which_a_service_has_returned() -> None:
    abandoned = a_task(1, "web/1", revision=3, state=TaskState.STOPPED, desired=Desired.STOP)
    done = a_task(2, "web/1", revision=2, state=TaskState.STOPPED, desired=Desired.RUN)
    once = a_service_spec(replicas=1, restart=RestartPolicy(condition=RestartCondition.NONE))
    service = a_service(spec=once, revision=2, release=4)
    (view,) = services(a_look(a_state_with(service, abandoned, done)), ALL)
    assert (view.ready, view.updated, view.message) == (1, 1, "")


def test_what_was_to_run_once_counts_as_ready_when_it_has_ended_well() -> None:
    def view(condition: RestartCondition, state: TaskState) -> ServiceView:
        restart = RestartPolicy(condition=condition)
        ended = a_task(1, "web/1", node="n1", state=state, desired=Desired.RUN)
        spec = a_service_spec(replicas=1, restart=restart)
        (found,) = services(a_look(a_state_with(a_service(spec=spec), ended)), ALL)
        return found

    once = view(RestartCondition.NONE, TaskState.STOPPED)
    assert (once.ready, once.updated, once.completed, once.message) == (1, 1, 1, "")
    failed = view(RestartCondition.NONE, TaskState.FAILED)
    assert (failed.ready, failed.completed, failed.message) == (0, 0, "1 of 1 not ready")
    always = view(RestartCondition.ANY, TaskState.STOPPED)
    assert (always.ready, always.completed) == (0, 0)


@pytest.mark.parametrize(
    ("tasks", "main"),
    [
        ([], None),
        ([a_task(1, node="n1", since=NOW), a_task(2, node="n2", since=Millis(NOW - 5))], 2),
        ([a_task(1, node="n1"), a_task(2, node="n2", state=TaskState.STARTING)], 1),
        ([a_task(1, node="n1", state=TaskState.FAILED), a_task(2)], 2),
        ([a_task(1, node="n1", state=TaskState.FAILED)], 1),
        (
            [
                a_task(1, node="n1", state=TaskState.STARTING),
                a_task(2, node="n1", state=TaskState.STOPPING),
            ],
            1,
        ),
    ],
)
def test_the_main_task_is_the_one_ready_longest_else_the_newest_wanted(
    tasks: list[Task], main: int | None
) -> None:
    state = a_state_with(a_service(), a_node("n1"), a_node("n2"))
    found = main_task(state, tasks)
    assert (None if found is None else found.id) == main


def test_a_stand_in_that_is_ready_stands_for_its_replica_while_the_node_is_silent() -> None:
    on_the_silent = a_task(1, node="n1", since=Millis(NOW - 5))
    stand_in = a_task(2, node="n2")
    state = a_state_with(
        a_service(), a_node("n1", status=NodeStatus.SUSPECT), a_node("n2"), on_the_silent, stand_in
    )
    assert main_task(state, [on_the_silent, stand_in]) == stand_in
    assert main_task(state, [on_the_silent]) == on_the_silent


def test_a_task_that_is_told_to_stop_is_stopping_although_its_agent_has_not_said_so() -> None:
    told = a_task(1, "web/1", node="n1", desired=Desired.STOP, stop_reason="scaled to 0")
    state = a_state_with(a_service(), a_node("n1"), told)
    (view,) = replicas(a_look(state), ALL)
    assert (view.state, view.ready, view.message) == ("stopping", False, "scaled to 0")


def test_a_replica_is_shown_by_its_main_task() -> None:
    task = a_task(
        7, "web/2", node="n1", state=TaskState.FAILED, message="exited with 1", exit_code=1
    )
    state = a_state_with(a_service(), task, a_replica("web/2", restarts=4))
    assert tuple(replicas(a_look(state), ALL)) == (
        ReplicaView(
            environment="default",
            app="shop",
            service="web",
            replica=2,
            name="web/2",
            state="failed",
            ready=False,
            node="n1",
            task="7",
            container_id="",
            restarts=4,
            release=1,
            message="exited with 1",
            cause="exited with 1",
            image="app:v1",
            exit_code=1,
        ),
    )


def test_replicas_can_be_asked_for_by_name_number_and_node() -> None:
    state = a_state_with(
        a_service(),
        a_service("db"),
        a_task(1, "web/1", node="n1"),
        a_task(2, "web/2", node="n2"),
        a_task(3, "db/1", node="n2"),
    )
    look = a_look(state)

    def names(wanted: Filter) -> list[str]:
        return [view.name for view in replicas(look, wanted)]

    assert names(ALL) == ["db/1", "web/1", "web/2"]
    assert names(Filter(service="web")) == ["web/1", "web/2"]
    assert names(Filter(service="web", name="2")) == ["web/2"]
    assert names(Filter(name="web/1", service="web")) == ["web/1"]
    assert names(Filter(node="n2")) == ["db/1", "web/2"]
    assert names(Filter(environment="prod")) == []


def test_what_a_deleted_service_still_runs_is_shown_until_it_has_stopped() -> None:
    service = a_service()
    state = a_state_with(
        service,
        a_task(1, "web/1", node="n1", state=TaskState.STOPPING, stop_reason="the app was deleted"),
        a_task(2, "web/2", node="n1", state=TaskState.STOPPED),
    )
    del state.services[service.key]
    state.replicas.clear()
    state.replicas_of_service.clear()
    (view,) = replicas(a_look(state), ALL)
    assert (view.name, view.state, view.message) == ("web/1", "stopping", "the app was deleted")


@pytest.mark.parametrize(
    ("state", "message", "shown"),
    [
        (TaskState.STOPPING, "no answer", "it is updated; no answer"),
        (TaskState.STOPPING, "", "it is updated"),
        (TaskState.RUNNING, "200 OK", "it is updated"),
    ],
)
def test_a_task_that_is_told_to_stop_says_why_its_node_cannot_end_it(
    state: TaskState, message: str, shown: str
) -> None:
    task = a_task(1, "web/1", node="n1", state=state, message=message)
    task = replace(task, desired=Desired.STOP, stop_reason="it is updated")
    assert state_reason(a_look(a_state_with(a_service(), task)), task).message == shown


def test_releases_are_shown_newest_first_with_the_current_one_marked() -> None:
    state = a_state_with(a_service(release=3))
    (view,) = releases(a_look(state), ALL)
    assert (view.app, view.number, view.current, view.status) == ("shop", 3, True, "rolling")
    assert not list(releases(a_look(state), Filter(name="2")))
    assert not list(releases(a_look(state), Filter(app="blog")))


def test_a_limit_is_that_of_the_newest_releases_of_all_apps() -> None:
    state = a_state_with(a_service(release=1))
    last = state.releases[SHOP][1]
    for name, numbers in (("blog", (1, 4)), ("shop", (2, 3, 5))):
        key = AppKey("default", name)
        made = (replace(last, app=key, number=n, at=Millis(NOW + n)) for n in numbers)
        state.apps[key] = replace(state.apps[SHOP], key=key)
        state.releases[key] = {one.number: one for one in made}
    shown = releases(a_look(state), Filter(limit=3))
    assert [(view.app, view.number) for view in shown] == [("blog", 4), ("shop", 5), ("shop", 3)]


def test_events_are_the_newest_ones_oldest_first() -> None:
    state = a_state_with()
    state.events.extend(
        Event(sequence=number, at=NOW, kind="node.ready", message=f"m{number}", node=f"n{number}")
        for number in range(1, 6)
    )
    look = a_look(state)
    assert [view.sequence for view in events(look, ALL)] == [1, 2, 3, 4, 5]
    assert [view.sequence for view in events(look, Filter(limit=2))] == [4, 5]
    assert [view.sequence for view in events(look, Filter(after=3))] == [4, 5]
    assert [view.sequence for view in events(look, Filter(node="n2"))] == [2]
    assert [view.sequence for view in events(look, Filter(service="n2"))] == [2]
    assert [view.sequence for view in events(look, Filter(app="shop"))] == []


def test_a_healthy_cluster_has_no_problems() -> None:
    state = a_state_with(a_service(replicas=1), a_task(1, node="n1"))
    view = status(a_look(state), ALL)
    assert view.problems == ()
    assert view.leader == "s1"
    assert [(one.name, one.address, one.role) for one in view.servers] == [
        ("s1", "10.0.0.1:7400", "leader")
    ]
    assert view.nodes == {
        "total": 1,
        "ready": 1,
        "suspect": 0,
        "down": 0,
        "cordoned": 0,
        "draining": 0,
    }
    assert view.services == {
        "total": 1,
        "healthy": 1,
        "degraded": 0,
        "desired": 1,
        "running": 1,
        "ready": 1,
    }
    assert view.reserved == Amounts(cpus=0.1, memory_bytes=64 * MIB)


def test_every_kind_of_problem_is_told_worst_first() -> None:
    state = a_state_with(
        a_service("db", spec=a_service_spec("db", replicas=1, mounts=(a_volume(),))),
        a_service("web", replicas=2),
        a_task(1, "db/1", node="n1"),
        a_task(2, "web/1", node="n2", state=TaskState.STARTING, message="pulling app:v1"),
        a_node("n1", availability=Availability.DRAINING),
        a_node("n2"),
        a_node("n3", status=NodeStatus.DOWN),
        a_node("n4", status=NodeStatus.SUSPECT),
        a_node("n5", status=NodeStatus.SUSPECT),
        replace(a_node("n7", status=NodeStatus.DOWN), status_since=NOW + 60_000),
        replace(a_node("n6"), squeezed=True),
    )
    state.brake_since = NOW
    agreement = an_agreement(
        [
            a_member("s1", Role.LEADER),
            a_member("s2", healthy=False),
            a_member("s3", Role.LEARNER),
        ]
    )
    assert status(a_look(state, agreement=agreement), ALL).problems == (
        "server s2 does not answer",
        "server s3 is new and has no vote yet",
        "evictions are paused until half of the nodes have answered for 15 s",
        f"nodes n3, n7 are down since {SINCE} (the last since 2023-11-14T22:14:20Z)",
        f"nodes n4, n5 are suspect since {SINCE}",
        "node n6 has less capacity than its tasks reserve",
        "shop.web: 2 of 2 not ready: pulling app:v1",
        f"n1 cannot be drained: {OF_DB}",
    )


def test_the_brake_calls_nodes_unreachable_only_while_they_are() -> None:
    state = a_state_with(a_node("n1", status=NodeStatus.SUSPECT))
    state.brake_since = NOW
    assert status(a_look(state), ALL).problems == (
        "more than half of the nodes are unreachable: evictions are paused",
        f"node n1 is suspect since {SINCE}",
    )
    state = a_state_with(a_node("n1"))
    state.brake_since = NOW
    assert status(a_look(state), ALL).problems == (
        "evictions are paused until half of the nodes have answered for 15 s",
    )


OF_DB = (
    "the volumes of db/1 lie there. `orbctl scale shop.db=0` stops them for the time of the repair;"
    " afterwards `orbctl uncordon n1` and `orbctl scale shop.db=1` start them with their data"
)


def test_a_drain_names_the_environment_of_services_that_must_be_stopped() -> None:
    database = a_service_spec("db", replicas=1, mounts=(a_volume(),))
    state = a_state_with(
        a_service("db", spec=database, environment="prod"),
        a_service("agent", spec=replace(database, name="agent", mode=Mode.GLOBAL)),
        replace(
            a_task(1, "db/1", node="n1"),
            replica=a_replica_key("db/1")._replace(environment="prod"),
        ),
        a_task(2, "agent/1", node="n1"),
        a_node("n1", availability=Availability.DRAINING),
    )
    (node,) = nodes(a_look(state), ALL)
    assert node.tied_tasks == 1, "the task of a global service is stopped"
    assert node.obstacles == (OF_DB.replace("orbctl scale", "orbctl scale -e prod"),)


@pytest.mark.parametrize("autoscale", [None, Autoscale(most=3)])
def test_a_drain_does_not_advise_to_stop_replicas_on_other_nodes(
    autoscale: Autoscale | None,
) -> None:
    database = a_service_spec("db", replicas=2, mounts=(a_volume(),))
    state = a_state_with(
        a_service("db", spec=replace(database, autoscale=autoscale)),
        a_service("mail", spec=replace(database, name="mail", replicas=1)),
        a_task(1, "db/1", node="n1"),
        a_task(2, "db/2", node="n2"),
        a_task(3, "mail/1", node="n1"),
        a_node("n1", availability=Availability.DRAINING),
        a_node("n2"),
    )
    assert next(nodes(a_look(state), ALL)).obstacles == (
        (
            "the volumes of db/1, mail/1 lie there. Scaling shop.db to 0 would also stop replicas"
            " on other nodes. For a repair, do not scale: replicas restart with the node."
            " Afterwards run `orbctl uncordon n1`. `orbctl scale shop.mail=0` stops the other"
            " services for the time of the repair; afterwards `orbctl uncordon n1` and `orbctl"
            " scale shop.mail=1` start them with their data"
        ),
    )


def test_a_drain_advises_the_apply_first_because_it_would_undo_a_scale() -> None:
    web = a_service_spec("web", replicas=1, mounts=(a_volume("files"),))
    state = a_state_with(
        a_service("db", spec=a_service_spec("db", replicas=1, mounts=(a_volume(),))),
        a_service("web", spec=replace(web, autoscale=Autoscale(most=3))),
        a_task(1, "db/1", node="n1"),
        a_task(2, "web/1", node="n1"),
        a_node("n1", availability=Availability.DRAINING),
    )
    ((said,),) = (node.obstacles for node in nodes(a_look(state), ALL))
    assert said.partition("and apply it as it was. ")[2] == (
        "After the first apply, `orbctl scale shop.db=0` stops the other services for the time of"
        " the repair; afterwards `orbctl uncordon n1` and `orbctl scale shop.db=1` start them with"
        " their data"
    )


def test_a_drain_does_not_advise_scale_for_a_service_that_autoscales() -> None:
    database = a_service_spec("db", replicas=1, mounts=(a_volume(),))
    state = a_state_with(
        a_service("db", spec=replace(database, autoscale=Autoscale(most=3))),
        a_task(1, "db/1", node="n1"),
        a_node("n1", availability=Availability.DRAINING),
    )
    (node,) = nodes(a_look(state), ALL)
    assert node.obstacles == (
        (
            "the volumes of db/1 lie there. Autoscaling keeps shop.db running: for the time of the"
            " repair, apply the manifest with `replicas: 0` and without `x-orb.autoscale`;"
            " afterwards `orbctl uncordon n1`, and apply it as it was"
        ),
    )


def test_what_dies_again_and_again_is_a_problem_also_while_it_runs() -> None:
    dead = a_task(1, node="n1", state=TaskState.FAILED, message="exited with 7", since=NOW)
    records = (a_service(replicas=1), dead, a_task(2, node="n1"))
    for ages_s, told in (((100, 50, 0), True), ((1_000, 50, 0), False)):
        failures = tuple(Millis(NOW + 60_000 - age * 1_000) for age in ages_s)
        again = a_replica(failures=failures, failed_on=("n1",) * 3)
        why = "shop.web: web/1 failed 3 times in the last 5 minutes: exited with 7"
        state = a_state_with(*records, again)
        app = AppKey("default", "shop")
        state.releases[app][1] = replace(state.releases[app][1], status=ReleaseStatus.DONE)
        assert status(a_look(state), ALL).problems == ((why,) if told else ())


def test_what_died_before_its_service_was_scaled_to_0_is_no_problem() -> None:
    again = a_replica(failures=(NOW,) * 3, failed_on=("n1",) * 3)
    dead = a_task(1, node="n1", state=TaskState.FAILED, message="exited with 7", since=NOW)
    state = a_state_with(a_service(replicas=0), dead, again)
    app = AppKey("default", "shop")
    state.releases[app][1] = replace(state.releases[app][1], status=ReleaseStatus.DONE)
    assert status(a_look(state), ALL).problems == ()


def test_status_says_how_many_more_nodes_the_waiting_replicas_need() -> None:
    needs = some_resources(cpus=1.5)
    nodes = [replace(a_node(name), facts=some_facts(name, cpus=4)) for name in ("n1", "n2")]
    running = [a_task(n, f"web/{n}", node=f"n{(n + 1) // 2}") for n in range(1, 5)]
    waiting = [a_task(n, f"web/{n}") for n in range(5, 10)]
    service = a_service(spec=a_service_spec(needs=needs, replicas=9))
    state = a_state_with(service, *nodes, *running, *waiting)
    look = a_look(state, pending=dict.fromkeys(range(5, 10), "no node has 1.5 CPUs free"))

    assert status(look, ALL).problems[0] == (
        "no node has room for 5 of shop.web: 3 more nodes like n1 would do"
    )


def test_a_drain_that_has_nowhere_to_go_is_a_problem() -> None:
    old, new = a_task(1, "web/1", node="n1"), a_task(2, "web/1")
    draining = a_node("n1", availability=Availability.DRAINING)
    state = a_state_with(a_service(replicas=1), old, new, draining, a_node("n2"))
    look = a_look(state, pending={2: "no node has 4 CPUs free"})
    assert status(look, ALL).problems == (
        "n1 cannot be drained: no other node takes web/1: no node has 4 CPUs free",
    )
    alone = a_state_with(a_service(replicas=1), old, draining)
    assert status(a_look(alone), ALL).problems == ("n1 cannot be drained: no node takes web/1",)


def test_a_server_alone_says_so_first() -> None:
    look = a_look(a_state_with(), agreement=an_agreement(leader=None, quorum=False))
    assert status(look, ALL).problems[0] == (
        "this server reaches no majority of the servers: nothing can be changed now"
    )


def test_a_node_whose_engine_does_not_answer_is_a_problem() -> None:
    trouble = Usage(trouble="the Docker Engine does not answer: Connection refused")
    look = replace(a_look(a_state_with(a_node("n1"))), usage={NodeName("n1"): trouble})
    assert status(look, ALL).problems == (
        "node n1: the Docker Engine does not answer: Connection refused",
    )


def test_a_read_only_disk_is_not_called_full() -> None:
    node = a_node("n1")
    broken = replace(node, facts=replace(node.facts, disk_full=True, disk_read_only=True))
    assert status(a_look(a_state_with(broken)), ALL).problems == (
        (
            "node n1: the disk of its containers or agent is read-only; `dmesg` may say why: "
            "repair it, and mount it writable"
        ),
    )


@pytest.mark.parametrize("is_only_one", [False, True])
def test_a_full_tmp_does_not_blame_the_disk_of_containers(*, is_only_one: bool) -> None:
    node = a_node("n1")
    facts = replace(node.facts, disk_full=True, only_other_disk_full=is_only_one)
    look = a_look(a_state_with(replace(node, facts=facts)))
    (generic,) = status(look, ALL).problems  # the leader has no measurement yet
    look = replace(look, usage={node.name: Usage(trouble="`/tmp` is full")})
    precise = "node n1: `/tmp` is full"
    assert status(look, ALL).problems == ((precise,) if is_only_one else (precise, generic))


def test_a_full_disk_of_containers_is_a_problem() -> None:
    node = a_node("n1")
    full = replace(node, facts=replace(node.facts, disk_full=True))
    assert status(a_look(a_state_with(full)), ALL).problems == (
        (
            "node n1: the disk of its containers or agent is full; free some space, "
            "or inodes (`df -i`)"
        ),
    )


def test_a_full_disk_is_a_problem() -> None:
    look = a_look(a_state_with(), agreement=replace(an_agreement(), disk_full=True))
    assert status(look, ALL).problems == (
        "the disk under the leader is full: nothing can be written until there is room",
    )


def test_problems_have_a_bound() -> None:
    state = a_state_with(*(a_service(f"s{number}") for number in range(PROBLEMS_MAX + 10)))
    problems = status(a_look(state), ALL).problems
    assert len(problems) == PROBLEMS_MAX + 1
    assert problems[-1] == "and 10 more problems"


def test_a_waiting_replica_is_explained() -> None:
    state = a_state_with(a_service(replicas=1), a_task(1, "web/1"), a_node("n1", cpus=0.05))
    look = a_look(state, pending={1: "1 of 1 node: 0.05 CPUs short"})
    found = describe(look, Asked("default", "web/1"))
    assert found.kind == "replica"
    assert [task.task for task in found.tasks] == ["1"]
    assert found.explanation == ("web/1 is pending: 1 of 1 node: 0.05 CPUs short",)


def test_a_service_is_described_with_the_releases_that_changed_it() -> None:
    state = a_state_with(a_service(release=3), a_service("db", release=3))
    app = AppKey("default", "shop")
    last = state.releases[app][3]
    for number, change in ((1, "web: added"), (2, "db: replicas 1 -> 2"), (3, "db: restarted")):
        state.releases[app][number] = replace(last, number=number, changes=(change,))
    found = describe(a_look(state), Asked("default", "web")).releases
    assert [view.number for view in found] == [3, 1]


def test_each_kind_of_thing_can_be_described() -> None:
    state = a_state_with(a_service(replicas=1), a_task(1, "web/1", node="n1"))
    look = a_look(state)
    service = describe(look, Asked("default", "web"))
    assert (service.kind, len(service.services), len(service.replicas)) == ("service", 1, 1)
    assert service.spec is not None
    app = describe(look, Asked("default", "shop"))
    assert (app.kind, len(app.releases), app.explanation) == ("app", 1, ())
    node = describe(look, Asked("default", "n1"))
    assert (node.kind, [view.name for view in node.replicas]) == ("node", ["web/1"])
    assert TaskId(1) in state.tasks


def test_what_a_silent_node_said_last_is_told_as_old() -> None:
    state = a_state_with(
        a_node("n1"),
        a_node("n2", status=NodeStatus.SUSPECT),
        a_service(),
        a_task(1, node="n2", message="runs"),
        a_task(2, "web/2", node="n1"),
    )
    look = replace(a_look(state), heard={NodeName("n2"): Millis(NOW + 53_000)})
    hint = "runs; as last heard 7 s ago, node n2 is suspect"

    assert [view.message for view in replicas(look, ALL)] == [hint, ""]
    described = describe(look, Asked("", "web/1"))
    assert [view.message for view in (*described.replicas, *described.tasks)] == [hint, hint]
    without = a_look(state)
    assert next(iter(replicas(without, ALL))).message.startswith("runs; as last heard 60 s ago")


@pytest.mark.parametrize(
    ("version", "what"),
    [
        ("0.2.0", "get stand-ins on other nodes"),
        ("0.1.0", "are replaced only once it is down, because its agent is of Orb 0.1"),
    ],
)
def test_a_suspect_node_says_what_becomes_of_its_replicas(version: str, what: str) -> None:
    node = a_node("n1", status=NodeStatus.SUSPECT)
    state = a_state_with(replace(node, facts=replace(node.facts, agent_version=version)))

    told = describe(a_look(state), Asked("default", "n1")).explanation

    assert told[0] == f"it has missed its heartbeats: it gets no new tasks, and its replicas {what}"


def test_a_record_that_cannot_be_shown_hides_no_other_one() -> None:
    state = a_state_with(
        a_service("db", replicas=1),
        a_service("web", replicas=1),
        a_task(1, "db/1"),
        a_task(2, "web/1", node="n1"),
        a_node("n1"),
    )
    del state.tasks[TaskId(1)]
    look = a_look(state)
    told = "it cannot be shown (KeyError: 1): please report it"
    assert [(view.name, view.message) for view in services(look, ALL)] == [
        ("db", told),
        ("web", ""),
    ]
    assert [(view.name, view.state) for view in replicas(look, ALL)] == [
        ("db/1", "unknown"),
        ("web/1", "running"),
    ]
    assert f"shop.db: {told}" in status(look, ALL).problems


def test_certificates_that_end_within_30_days_are_a_problem() -> None:
    look = a_look(a_state_with(a_node("n1")))
    day = 86_400_000
    member = replace(a_member("s2"), certificate_ends=Millis(look.now + 20 * day))
    ends = {
        "node n1": Millis(look.now + 9 * day),
        "user ann": Millis(look.now + 31 * day),
        "the cluster's CA": Millis(look.now + 3000 * day),
    }
    found = status(replace(look, ends=ends, agreement=an_agreement([member])), Filter()).problems
    (problem,) = [each for each in found if "certificate" in each]
    assert problem.startswith("the certificates of node n1, server s2 end, the first on 2023-11-23")


def test_the_certificate_of_a_node_that_was_removed_is_nobodys_problem() -> None:
    look = a_look(a_state_with(a_node("n1")))
    look = replace(look, ends={"node n1": look.now, "node n2": look.now})
    (problem,) = [one for one in status(look, Filter()).problems if "certificate" in one]
    assert problem.startswith("the certificate of node n1 expired on")


RENEW = "run `orbctl init --renew` and copy the new files to their machines"


@pytest.mark.parametrize(
    ("who", "days", "told"),
    [
        ("node n1", 1, f"ends on 2023-11-15: {RENEW} before that; then no restart is needed"),
        ("node n1", -1, f"expired on 2023-11-13, so new connections are refused: {RENEW}"),
        ("server s2", 1, f"ends on 2023-11-15: {RENEW}, then restart s2 (Orb 0.1.0)"),
        (
            "server s1",
            -1,
            (
                f"expired on 2023-11-13, so new connections are refused: {RENEW}; if the "
                "certificates of all servers have expired, stop the servers before you copy and "
                "start them afterwards, or nodes lose their tasks"
            ),
        ),
    ],
)
def test_the_remedy_for_a_certificate_says_when_a_restart_is_needed(
    who: str, days: int, told: str
) -> None:
    look = a_look(a_state_with(a_node("n1")))
    agreement = an_agreement([replace(a_member("s2"), software=Software())])
    look = replace(look, ends={who: Millis(look.now + days * 86_400_000)}, agreement=agreement)
    problems = [one for one in status(look, Filter()).problems if "certificate" in one]
    assert problems == [f"the certificate of {who} {told}"]


@pytest.mark.parametrize(
    ("days", "told"),
    [(1, "ends on 2023-11-15"), (-1, "expired on 2023-11-13, so new connections are refused")],
)
def test_an_agent_of_the_first_release_needs_a_restart_for_a_new_certificate(
    days: int, told: str
) -> None:
    node = a_node("n1")
    look = a_look(a_state_with(replace(node, facts=replace(node.facts, agent_version="0.1.0"))))
    look = replace(look, ends={"node n1": Millis(look.now + days * 86_400_000)})
    problems = [one for one in status(look, Filter()).problems if "certificate" in one]
    assert problems == [
        f"the certificate of node n1 {told}: {RENEW}, then restart the agent of n1 (Orb 0.1.0)"
    ]


def test_two_machines_with_one_certificate_are_both_named() -> None:
    twins = Twins(NodeName("n1"), Claim("a-1", "10.0.0.5"), Claim("b-1", "10.0.0.7"), 0.0)
    (problem,) = status(replace(a_look(State()), twins=[twins]), Filter()).problems
    assert problem == (
        "two machines use the certificate of n1: 10.0.0.5 (machine a-1) keeps the name, "
        "and 10.0.0.7 (machine b-1) is refused; stop the agent of the one without the node's "
        "data, run `orb-agent leave` there, and give it its own name and certificate with "
        "`orbctl init --node NAME`"
    )


def test_a_machine_that_waits_for_the_name_of_a_silent_one_is_named() -> None:
    first, other = Claim("a-1", "10.0.0.5"), Claim("b-1", "10.0.0.7")
    twins = Twins(NodeName("n1"), first, other, 0.0, waits=True)
    assert status(replace(a_look(State()), twins=[twins]), Filter()).problems == (
        (
            "two machines use the certificate of n1: 10.0.0.7 (machine b-1) gets the name once "
            "10.0.0.5 (machine a-1) has been silent for 10 minutes; if the one that waits has the "
            "node's data, reboot it to end the wait, else stop its agent"
        ),
    )
