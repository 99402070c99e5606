"""Homes: which data ties a replica to its node, and who remembers where it lies."""

from dataclasses import replace
from random import Random

import pytest

from controlplane.state import homes, indexes, invariants
from controlplane.state.apply import apply
from controlplane.state.commands import (
    ApplyApp,
    AssignTasks,
    CreateTasks,
    DeleteApp,
    Entry,
    OpenService,
    RegisterNode,
    RemoveNode,
    ReportTasks,
    SetNodeStatus,
    Single,
    StopTasks,
)
from controlplane.state.former_folders import with_former_folders
from controlplane.state.tables import State
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, TaskId
from orb.lifecycle import NodeStatus, TaskState
from orb.spec import Mode, Mount, MountKind, ServiceSpec, TaskSpec, VolumeSpec
from tests.factories import (
    NOW,
    a_node,
    a_replica,
    a_replica_key,
    a_report,
    a_service,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    a_volume,
    an_app_spec,
    joining,
    some_facts,
)

DB = a_replica_key("db/1")
SHARED = VolumeSpec(name="data", driver_opts={"type": "nfs", "device": ":/data"})
DISK = VolumeSpec(name="data", driver_opts={"type": "btrfs", "device": "/dev/sda2"})


def do(state: State, command: Single) -> None:
    apply(state, Entry(command=command, now=Millis(NOW + 1_000)), state.index + 1)
    assert invariants.check(state) == []


def a_database(*mounts: Mount, **more: int | Mode) -> ServiceSpec:
    return a_service_spec("db", mounts=mounts, replicas=1, **more)  # type: ignore[arg-type]


def a_running(spec: ServiceSpec) -> State:
    """Two nodes; db/1 runs on n2, which is its home."""
    return a_state_with(
        a_node("n1"),
        a_node("n2"),
        a_service("db", spec=spec),
        a_replica("db/1", home="n2"),
        a_task(1, "db/1", node="n2"),
    )


@pytest.mark.parametrize(
    ("mounts", "home"),
    [
        ((a_volume(),), "n2"),
        ((replace(a_volume(), volume=DISK),), "n2"),
        ((), None),
        ((replace(a_volume(), volume=SHARED),), None),
    ],
    ids=["in a folder", "on a disk", "no volume any more", "on a file server"],
)
def test_only_data_that_lies_on_one_node_ties_a_replica(
    mounts: tuple[Mount, ...], home: str | None
) -> None:
    state = a_running(a_database(*mounts))
    task = state.tasks[TaskId(1)]
    assert (homes.home_of(state, task), homes.data_home(state, DB)) == (home, home)


def test_under_the_rules_of_the_first_release_every_volume_ties_a_replica() -> None:
    state = a_running(a_database(replace(a_volume(), volume=SHARED)))
    state.rules = 1
    assert homes.home_of(state, state.tasks[TaskId(1)]) == "n2"


def test_a_disk_ties_a_replica_since_the_third_rules() -> None:
    state = a_running(a_database(replace(a_volume(), volume=DISK)))
    state.rules = 2
    assert homes.home_of(state, state.tasks[TaskId(1)]) is None


def test_a_task_of_an_older_revision_gives_its_replica_a_home_by_the_first_rules_only() -> None:
    for rules, home in ((1, "n2"), (2, None)):
        state = a_running(a_database(a_volume()))
        task = state.tasks[TaskId(1)]
        indexes.put_task(
            state,
            replace(
                task, state=TaskState.ASSIGNED, ready=False, ready_since=None, served_since=None
            ),
        )
        indexes.put_replica(state, replace(state.replicas[DB], home=None))
        state.rules = rules
        do(state, ApplyApp(environment="default", spec=an_app_spec(a_database())))
        do(state, ReportTasks(node=NodeName("n2"), reports=(a_report(1),)))
        assert state.replicas[DB].home == home


def test_a_database_that_is_global_no_more_stays_with_its_data() -> None:
    state = a_running(a_database(a_volume(), mode=Mode.GLOBAL))
    do(state, ApplyApp(environment="default", spec=an_app_spec(a_database(a_volume()))))
    assert state.replicas[DB].home == "n2"


def again(state: State, spec: ServiceSpec, number: int = 1) -> NodeName | None:
    """Delete the app and apply it anew: the home of a replica."""
    do(state, DeleteApp(app=AppKey("default", "shop")))
    do(state, ApplyApp(environment="default", spec=an_app_spec(spec)))
    service = next(iter(state.services.values()))
    revision = service.revision
    state.services[service.key] = replace(service, opened=revision)
    do(state, CreateTasks(service=service.key, revision=revision, numbers=(number,), reason="new"))
    return state.replicas[ReplicaKey(*service.key, number)].home


def test_who_comes_back_gets_the_data_that_it_used_last_not_older_data_of_another() -> None:
    state = a_running(a_database(a_volume()))
    for name in ("n1", "n2"):
        node = state.nodes[NodeName(name)]
        facts = replace(node.facts, volumes=("default.shop.data",))
        indexes.put_node(state, replace(node, facts=facts))
    assert again(state, a_database(a_volume())) == "n2"
    assert again(state, replace(a_database(a_volume()), name="postgres")) == "n2"


def test_each_of_many_replicas_gets_its_own_data_again() -> None:
    """Those beyond the first 50 got the data of one another."""
    spec = replace(a_database(a_volume()), replicas=60)
    replicas = (a_replica(f"db/{number}", home=f"n{number}") for number in range(1, 61))
    nodes = [a_node(f"n{number}") for number in range(1, 61)]
    state = a_state_with(*nodes, a_service("db", spec=spec), *replicas)
    assert again(state, spec, 60) == "n60"
    state.rules = 2
    assert again(state, spec, 60) is None


def test_data_without_a_name_ties_a_replica_until_its_node_is_removed() -> None:
    state = a_running(a_database())
    report = replace(a_report(1), keeps=("/var/lib/db",))
    do(state, ReportTasks(node=NodeName("n2"), reports=(report,)))
    service = state.services[a_service_key("db")]
    assert (service.keeps, service.is_stateful) == (("/var/lib/db",), True)
    assert homes.data_home(state, DB) == "n2"
    assert again(state, a_database()) == "n2"
    assert state.services[service.key].keeps == ("/var/lib/db",)
    del state.nodes[NodeName("n2")]
    assert homes.data_home(state, DB) is None


def test_data_without_a_name_that_began_anew_has_its_new_node_also_when_the_old_one_is_back() -> (
    None
):
    state = a_running(a_database())
    n1, n2 = NodeName("n1"), NodeName("n2")
    kept = replace(a_report(1), keeps=("/var/lib/db",))
    do(state, ReportTasks(node=n2, reports=(kept,)))
    do(state, SetNodeStatus(node=n2, old=NodeStatus.READY, new=NodeStatus.DOWN))
    do(state, RemoveNode(node=n2))
    service = state.services[a_service_key("db")]
    do(state, CreateTasks(service=service.key, revision=1, numbers=(1,), reason="lost"))
    task = max(state.tasks)
    do(state, AssignTasks(tasks=(task,), nodes=(n1,)))
    do(state, ReportTasks(node=n1, reports=(replace(kept, task=task),)))
    assert homes.data_home(state, DB) == "n1"
    do(state, RegisterNode(facts=some_facts("n2")))
    assert homes.data_home(state, DB) == "n1"


def test_an_agent_that_cannot_tell_changes_nothing_and_a_new_version_may_keep_nothing() -> None:
    state = a_running(a_database())
    seen = [replace(a_report(1), keeps=keeps, message=str(keeps)) for keeps in (("/a",), None, ())]
    found = []
    for report in seen:
        do(state, ReportTasks(node=NodeName("n2"), reports=(report,)))
        found.append(state.services[a_service_key("db")].keeps)
    assert found == [("/a",), ("/a",), ()]


def exchange(state: State, task: TaskSpec, *keeps: str) -> NodeName:
    """The database gets another version, which runs at n1 if it may, and keeps that there; the node
    where it runs."""
    do(state, ApplyApp(environment="default", spec=an_app_spec(replace(a_database(), task=task))))
    service, old = state.services[a_service_key("db")], max(state.tasks)
    node = NodeName(str(state.tasks[old].node))
    do(state, StopTasks(tasks=(old,), reason="update"))
    do(state, ReportTasks(node=node, reports=(a_report(old, TaskState.STOPPED),)))
    do(state, OpenService(service=service.key, revision=service.revision))
    do(state, CreateTasks(service=service.key, revision=service.revision, numbers=(1,), reason="x"))
    new = max(state.tasks)
    node = homes.home_of(state, state.tasks[new]) or NodeName("n1")
    do(state, AssignTasks(tasks=(new,), nodes=(node,)))
    do(state, ReportTasks(node=node, reports=(replace(a_report(new), keeps=keeps),)))
    assert state.tasks[new].state is TaskState.RUNNING
    return node


DATA = "/var/lib/db"
NAMED, NAMELESS = a_task_spec(mounts=(a_volume(target=DATA),)), a_task_spec()


@pytest.mark.parametrize("is_deleted", [False, True], ids=["applied", "deleted and applied"])
@pytest.mark.parametrize("wrong", [a_task_spec(image="nginx"), NAMED], ids=["image", "volume"])
def test_a_database_finds_its_data_again_after_a_version_that_has_other_data_or_none(
    wrong: TaskSpec, *, is_deleted: bool
) -> None:
    state = a_running(a_database())
    do(state, ReportTasks(node=NodeName("n2"), reports=(replace(a_report(1), keeps=(DATA,)),)))
    exchange(state, wrong)
    assert state.services[a_service_key("db")].keeps == ()
    if is_deleted:
        assert again(state, a_database()) == "n2"
    else:
        assert exchange(state, NAMELESS, DATA) == "n2"


@pytest.mark.parametrize("rules", [2, 3])
def test_a_new_version_stays_with_its_data_in_an_unnamed_volume_of_the_manifest(rules: int) -> None:
    unnamed = Mount(kind=MountKind.ANONYMOUS, target=DATA)
    state = a_running(a_database(unnamed))
    state.rules = rules
    do(state, ReportTasks(node=NodeName("n2"), reports=(replace(a_report(1), keeps=(DATA,)),)))
    newer = a_task_spec(image="db:v2", mounts=(unnamed,))
    assert exchange(state, newer, DATA) == ("n1" if rules == 2 else "n2")


@pytest.mark.parametrize(
    "next_one",
    [
        a_task_spec(image="db:v2"),
        a_task_spec(mounts=(Mount(kind=MountKind.ANONYMOUS, target=DATA),)),
    ],
    ids=["a newer image", "the same image"],
)
def test_an_unnamed_volume_is_found_again_when_no_other_one_covers_it(next_one: TaskSpec) -> None:
    state = a_running(a_database())
    do(state, ReportTasks(node=NodeName("n2"), reports=(replace(a_report(1), keeps=(DATA,)),)))
    assert exchange(state, NAMED) == "n1"
    assert exchange(state, next_one, DATA) == "n2"


def test_an_unnamed_volume_that_the_manifest_left_out_is_found_again() -> None:
    mounted = a_task_spec(mounts=(Mount(kind=MountKind.ANONYMOUS, target=DATA),))
    state = a_running(replace(a_database(), task=mounted))
    do(state, ReportTasks(node=NodeName("n2"), reports=(replace(a_report(1), keeps=(DATA,)),)))
    exchange(state, a_task_spec())
    assert state.services[a_service_key("db")].keeps == ()
    assert exchange(state, a_task_spec()) == "n1"
    assert exchange(state, mounted, DATA) == "n2"


OVER_TIME = {
    "unnamed": [a_task_spec(), a_task_spec(mounts=(Mount(kind=MountKind.ANONYMOUS, target=DATA),))],
    "data": [NAMED],
    "other": [a_task_spec(mounts=(a_volume(source="other", target=DATA),))],
    "memory": [a_task_spec(mounts=(Mount(kind=MountKind.TMPFS, target=DATA),))],
}


@pytest.mark.parametrize("seed", range(30))
def test_each_version_of_a_database_runs_where_it_used_its_volume_last(seed: int) -> None:
    rng, state = Random(seed), a_running(a_database())
    do(state, ReportTasks(node=NodeName("n2"), reports=(replace(a_report(1), keeps=(DATA,)),)))
    where = {"unnamed": "n2"}
    for _ in range(5):
        if rng.random() < 0.2:
            do(state, DeleteApp(app=AppKey("default", "shop")))
        volume = rng.choice(["unnamed", "unnamed", *OVER_TIME])
        task = rng.choice(OVER_TIME[volume])
        container = replace(task.container, image=f"db:v{rng.randint(1, 5)}")
        keeps = (DATA,) if volume == "unnamed" else ()
        node = exchange(state, replace(task, container=container), *keeps)
        assert volume == "memory" or where.setdefault(volume, node) == node


def of_plugin(image: str = "db", name: str = "", plugin: str = "local-persist") -> TaskSpec:
    """A database with a volume of a plugin at DATA."""
    volume = VolumeSpec(name="data", driver=plugin, outside_name=name)
    return a_task_spec(image=image, mounts=(replace(a_volume(target=DATA), volume=volume),))


def test_data_of_a_plugin_that_other_nodes_do_not_reach_ties_a_replica() -> None:
    """A database began on another node with an empty volume."""
    state = a_running(replace(a_database(), task=of_plugin()))
    assert homes.data_home(state, DB) is None
    do(state, ReportTasks(node=NodeName("n2"), reports=(replace(a_report(1), keeps=(DATA,)),)))
    assert exchange(state, of_plugin("db:v2"), DATA) == "n2"
    assert exchange(state, NAMELESS) == "n1"
    assert exchange(state, of_plugin("db:v3"), DATA) == "n2"
    renamed = replace(a_database(), name="postgres", task=of_plugin("db:v3"))
    assert again(state, renamed) == "n2"
    assert homes.data_home(state, a_replica_key("postgres/1")) == "n2"


@pytest.mark.parametrize("change", [{"name": "pgdata"}, {"plugin": "cloud"}])
def test_another_volume_of_a_plugin_may_be_anywhere(change: dict[str, str]) -> None:
    """So a replica leaves a lost node after its volume got a name that all nodes know."""
    state = a_running(replace(a_database(), task=of_plugin()))
    do(state, ReportTasks(node=NodeName("n2"), reports=(replace(a_report(1), keeps=(DATA,)),)))
    assert exchange(state, of_plugin(**change)) == "n1"
    assert exchange(state, of_plugin("db:v2", **change)) == "n1"
    assert homes.data_home(state, DB) is None


def test_former_servers_do_not_distinguish_volumes_of_plugins() -> None:
    """They must get the same state during an upgrade, though newer agents report such folders."""
    service = replace(a_service("db", spec=replace(a_database(), task=of_plugin())), keeps=(DATA,))
    without = a_database()
    kept = [with_former_folders(service, without, rules).keeps for rules in (1, 2, 3)]
    assert kept == [(DATA,), (DATA,), ()]


def test_a_volume_that_was_left_out_by_mistake_is_found_again() -> None:
    state = a_running(replace(a_database(), task=NAMED))
    assert exchange(state, NAMELESS, DATA) == "n1"
    assert homes.data_home(state, DB) == "n1"
    assert exchange(state, NAMED) == "n2"


def test_a_job_begins_anew_each_time() -> None:
    state = a_running(a_database(mode=Mode.REPLICATED_JOB))
    report = replace(a_report(1, TaskState.RUNNING), keeps=("/a",))
    do(state, ReportTasks(node=NodeName("n2"), reports=(report,)))
    assert state.services[a_service_key("db")].keeps == ()


def test_an_app_that_goes_changes_only_nodes_that_have_its_data() -> None:
    state = a_running(a_database(a_volume()))
    for name, left in {"n1": "default.blog.data/1", "n2": "default.blog.data/2"}.items():
        indexes.put_node(state, replace(state.nodes[NodeName(name)], left=(left,)))
    n1 = state.nodes[NodeName("n1")]
    do(state, DeleteApp(app=AppKey("default", "shop")))
    assert state.nodes[n1.name] is n1
    assert state.nodes[NodeName("n2")].left == ("default.blog.data/2", "default.shop.data/1")
    assert state.left_on == {
        "default.blog.data/1": {"n1": None},
        "default.blog.data/2": {"n2": None},
        "default.shop.data/1": {"n2": None},
    }


def test_a_service_that_gets_the_volume_of_another_one_goes_there_and_finds_its_own_again() -> None:
    other = a_volume(source="other")
    web = a_service_spec("web", mounts=(other,), replicas=1)
    state = a_state_with(
        a_node("n1"),
        a_node("n2"),
        a_service("db", spec=a_database(a_volume())),
        a_service("web", spec=web),
        a_replica("db/1", home="n2"),
        a_replica("web/1", home="n1"),
        a_task(1, "db/1", node="n2"),
    )
    task = state.tasks[TaskId(1)]

    do(state, ApplyApp(environment="default", spec=an_app_spec(a_database(other), web)))
    assert homes.data_home(state, DB) == "n1"
    assert homes.home_of(state, task) == "n2"

    do(state, ApplyApp(environment="default", spec=an_app_spec(a_database(a_volume()), web)))
    assert homes.data_home(state, DB) == "n2"


@pytest.mark.parametrize("first", [3, 4])
def test_of_two_new_copies_of_a_sidecar_the_one_beside_the_data_of_its_group_counts(first) -> None:
    sidecar = joining("side", "web", replicas=2)
    unnamed = Mount(kind=MountKind.ANONYMOUS, source="", target="/data")
    container = replace(sidecar.task.container, mounts=(unnamed,))
    sidecar = replace(sidecar, task=replace(sidecar.task, container=container))
    state = a_state_with(
        a_node("n1"),
        a_node("n2"),
        a_service("web", replicas=1),
        replace(a_service("side"), spec=sidecar, keeps=("/data",)),
        a_replica("side/1", home="n2"),
        a_task(1, "web/1", node="n1"),
        a_task(2, "web/1", node="n2"),
        a_task(3, "side/2", node="n1", state=TaskState.PREPARING),
        a_task(4, "side/2", node="n2", state=TaskState.PREPARING),
    )
    for task in (first, 7 - first):
        report = replace(a_report(task), keeps=("/data",))
        do(state, ReportTasks(node=state.tasks[TaskId(task)].node, reports=(report,)))
    assert state.replicas[a_replica_key("side/2")].home == "n2"
