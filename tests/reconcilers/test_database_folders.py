"""A database stays with its bound folder although other nodes have an empty one at that path, as
after a script has prepared all machines alike."""

from dataclasses import replace
from pathlib import Path

import pytest

from controlplane.dispatcher.assignments import assignment
from controlplane.state.commands import Applied, ApplyApp, RemoveNode
from controlplane.state.own_commands import SetRules
from controlplane.state.tables import RULES, Task
from orb.autoscale import Autoscale
from orb.ids import NodeName
from orb.lifecycle import Availability, Desired, TaskState
from orb.spec import Mode, Mount, MountKind, Placement, ServiceSpec, UpdateConfig
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec
from tests.manifest import loading
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import DONE, down, on, warnings_of
from tests.reconcilers.test_several_folders import release
from tests.reconcilers.test_shared_folders import DATA, MORE, STOP_FIRST, without_paths
from tests.reconcilers.test_taken_room import sized

FILES = Mount(
    kind=MountKind.BIND, source="/srv/pg", target="/var/lib/postgresql/data", create_host_path=True
)


def db(replicas: int = 1, image: str = "postgres:16", mount: Mount = FILES) -> ServiceSpec:
    task = a_task_spec(image=image, mounts=(mount,))
    return a_service_spec("db", replicas=replicas, task=task, update=STOP_FIRST)


def prepared(*, is_shared: bool = False) -> tuple[Real, set[str]]:
    """Three nodes with an empty folder, and those on which a task has written to it."""
    toy, written = Real(nodes=3), set[str]()

    def behaviour(task: Task) -> Report | None:
        if not task.wanted or task.state >= TaskState.RUNNING or task.replica.service != "db":
            return None
        has_files = bool(written) if is_shared else task.node in written
        if assignment(toy.state, task.id, Desired.RUN).database_on and not has_files:
            return Report(task=task.id, state=TaskState.FAILED, path_missing=True)
        written.add(str(task.node))
        return Report(task=task.id, state=TaskState.RUNNING, ready=True, starts_empty=not has_files)

    toy.behaviour = behaviour
    return toy, written


@pytest.mark.parametrize("between", ["release", "zero", "down", "upgrade"])
@pytest.mark.parametrize(("image", "target"), [("postgres", FILES.target), ("blog", "/var/www")])
def test_it_returns_to_its_files_on_a_loaded_node(between: str, image: str, target: str) -> None:
    """So does the only replica of another program."""
    mount = replace(FILES, target=target)
    for loaded in ("n1", "n2", "n3"):
        toy, written = prepared()
        toy.state.rules = 1 if between == "upgrade" else RULES
        release(toy, db(1, f"{image}:1", mount))
        toy.do(SetRules(rules=RULES))
        (own,), load = toy.where("db/1"), sized("load", 30, on=loaded)
        if between == "down":
            down(toy)
        else:
            release(toy, db(int(between != "zero"), f"{image}:1", mount), load)
        assert release(toy, db(1, f"{image}:2", mount), load) is DONE
        assert (toy.where("db/1"), written) == ([own], {own})


@pytest.mark.parametrize("how", ["silent", "drained"])
def test_it_waits_for_its_node(how: str) -> None:
    toy, written = prepared()
    release(toy, db())
    (own,) = toy.where("db/1")
    if how == "silent":
        toy.silent.append(own)
    else:
        toy.set_availability(own, Availability.DRAINING)
    toy.run(600, step_ms=2_000)
    toy.silent.clear()
    toy.set_availability(own, Availability.ACTIVE)
    toy.run(300, step_ms=2_000)
    assert (toy.living(), written) == ([f"db/1@{own} r1 RUNNING"], {own})


def test_it_moves_if_a_file_server_has_the_folder() -> None:
    toy, _ = prepared(is_shared=True)
    release(toy, db())
    (own,) = toy.where("db/1")
    toy.silent.append(own)
    toy.run(60, step_ms=1_000)
    assert toy.where("db/1") not in ([], [own])


def test_members_of_a_cluster_keep_their_nodes() -> None:
    toy, _ = prepared()
    release(toy, db(2))
    before = [toy.where("db/1"), toy.where("db/2")]
    load = sized("load", 30, on=before[0][0])
    release(toy, db(2), load)
    assert release(toy, db(2, "postgres:16.1"), load) is DONE
    assert [toy.where("db/1"), toy.where("db/2")] == before


@pytest.mark.parametrize("how", ["constraint", "forget"])
def test_a_person_can_let_it_start_empty(how: str) -> None:
    toy, written = prepared()
    release(toy, on("n1", db()) if how == "constraint" else db())
    (own,) = toy.where("db/1")
    toy.silent.append(NodeName(own))
    toy.run(60, step_ms=1_000)
    if how == "constraint":
        release(toy, on("n2", db()))
    else:
        toy.do(RemoveNode(node=NodeName(own)))
        toy.run(120, step_ms=1_000)
    assert [f"db/1@{node}" for node in written - {own}] == [one.split()[0] for one in toy.living()]
    assert len(written) == 2


@pytest.mark.parametrize(("image", "target"), [("postgres", FILES.target), ("blog", "/var/www")])
def test_no_second_writer_starts_while_its_agent_restarts(image: str, target: str) -> None:
    toy, written = prepared(is_shared=True)
    release(toy, db(1, image, replace(FILES, target=target)))
    (own,) = toy.where("db/1")
    toy.silent.append(NodeName(own))
    toy.run(12)
    assert (toy.living(), written) == ([f"db/1@{own} r1 RUNNING"], {own})


@pytest.mark.parametrize("is_copied", [False, True])
def test_a_rollback_takes_it_back_from_an_empty_folder(*, is_copied: bool) -> None:
    """If a person has copied its files, the newest ones are on the other node."""
    toy, written = prepared()
    release(toy, db())
    assert toy.where("db/1") == ["n1"]
    written.update(["n2"] * is_copied)
    toy.apply_app(on("n2", db()), sized("huge", 500))
    toy.run(30)
    assert toy.where("db/1") == ["n2"]
    toy.run(900, step_ms=30_000)
    assert (toy.release()[:2], toy.where("db/1")) == ((3, DONE), ["n2" if is_copied else "n1"])


def writer(name: str, *mounts: Mount, replicas: int = 1) -> ServiceSpec:
    return a_service_spec(name, replicas=replicas, mounts=mounts, update=STOP_FIRST)


@pytest.mark.parametrize("goal", ["n1", "n2", "n3"])
def test_it_follows_a_folder_that_was_moved_while_it_was_scaled_to_0(goal: str) -> None:
    toy = Real(nodes=3)
    having = without_paths(toy)
    release(toy, db(), writer("backup", FILES))
    release(toy, db(0), writer("backup", FILES, replicas=0))
    having.clear()
    having.add((goal, FILES.source))
    assert release(toy, db(), writer("backup", FILES)) is DONE
    assert (toy.where("db/1"), toy.where("backup/1"), len(having)) == ([goal], [goal], 1)


def test_after_it_was_scaled_to_0_it_still_takes_no_empty_folder_of_another_node() -> None:
    """Its own node may only lack a disk, for which it then waits there."""
    toy = Real(nodes=3)
    having, looks = without_paths(toy), toy.behaviour
    release(toy, db())
    (own,) = toy.where("db/1")
    release(toy, db(0))
    having.symmetric_difference_update((name, FILES.source) for name in toy.state.nodes)

    def behaviour(task: Task) -> Report | None:
        if assignment(toy.state, task.id, Desired.RUN).database_on:
            return Report(task=task.id, state=TaskState.FAILED, path_missing=True)
        return looks(task)

    toy.behaviour = behaviour
    assert (release(toy, db()), toy.where("db/1")) == (DONE, [own])


def test_a_folder_that_was_deleted_after_down_is_created_beside_the_others() -> None:
    toy, services = Real(nodes=3), (writer("a", DATA), writer("b", DATA, MORE))
    having = without_paths(toy)
    release(toy, *services)
    before, (own,) = {*having}, toy.where("b/1")
    down(toy)
    having.remove((own, DATA.source))
    assert release(toy, *services) is DONE
    assert (toy.where("a/1"), toy.where("b/1"), having) == ([own], [own], before)


def test_apply_warns_once_if_replicas_may_meet_on_one_folder() -> None:
    toy, own = Real(nodes=1), replace(FILES, source="/srv/pg/{{.Task.Slot}}")
    apart = replace(db(2), task=replace(db().task, placement=Placement(max_replicas_per_node=1)))
    warning = (
        "warning: replicas of db on one node would both write to /srv/pg, which destroys a "
        "database: set `max_replicas_per_node: 1` in `placement`, or put {{.Task.Slot}} into the "
        "path"
    )
    specs = (db(1), db(2), db(3), apart, db(2, mount=own))
    assert [warnings_of(toy, spec) for spec in specs] == [[], [warning], [], [], []]


@pytest.mark.parametrize(
    "spec",
    [
        replace(db(1), autoscale=Autoscale(most=3, cpu=0.5)),
        db(2, mount=replace(FILES, source="/srv/{{.Node.Hostname}}")),
    ],
)
def test_it_also_warns_of_autoscaling_and_of_one_folder_for_each_node(spec: ServiceSpec) -> None:
    told = warnings_of(Real(nodes=1), spec)
    assert [line.partition(" on one node")[0] for line in told] == ["warning: replicas of db"]


APART = "replicas: 2, placement: {max_replicas_per_node: 1}"
NFS = "driver_opts: {type: nfs, o: addr=nas, device: ':/pg'}"


@pytest.mark.parametrize(
    ("image", "deploy", "volume", "count"),
    [
        ("redis", "replicas: 2", "", 1),
        ("redis", APART, NFS, 1),
        ("redis", "mode: global", NFS, 1),
        ("redis", "mode: global", NFS.replace("/pg", "/{{.Node.Hostname}}"), 0),
        ("redis", "replicas: 1", NFS, 0),
        ("redis", APART, "", 0),
        ("redis", "replicas: 2", "name: 'db-{{.Task.Slot}}'", 0),
        ("shop", "replicas: 2", "", 0),
    ],
)
def test_apply_warns_once_if_replicas_may_meet_on_one_volume(
    tmp_path: Path, image: str, deploy: str, volume: str, count: int
) -> None:
    toy, told = Real(nodes=1), list[str]()
    for tag in (1, 2):
        service = f"{{image: '{image}:{tag}', volumes: ['data:/data'], deploy: {{{deploy}}}}}"
        text = f"name: shop\nservices: {{db: {service}}}\nvolumes: {{data: {{{volume}}}}}"
        answer = toy.do(ApplyApp(environment="default", spec=loading.loaded(tmp_path, text).app))
        assert isinstance(answer, Applied)
        told += [line for line in answer.details if line.startswith("warning: ")]
    warning = (
        "warning: replicas of db can write to the volume data at the same time, which destroys a "
        "database: run a single replica, or give each one a service and a volume of its own"
    )
    assert told == [warning] * count


def own_folders(toy: Real) -> set[str]:
    return {path for replica in toy.state.replicas.values() for path in replica.local_paths}


def test_an_upgrade_marks_the_folder_of_a_database_that_runs_already() -> None:
    toy, _ = prepared()
    toy.state.rules = 1
    toy.apply_app(db())
    toy.run(5)
    before = toy.living(), own_folders(toy)
    toy.do(SetRules(rules=RULES))
    assert (before, own_folders(toy)) == ((["db/1@n1 r1 RUNNING"], set()), {FILES.source})


@pytest.mark.parametrize(
    "spec",
    [
        replace(db(1, "blog", replace(FILES, target="/var/www")), update=UpdateConfig()),
        db(1, "blog", replace(FILES, target="/var/log/blog")),
        replace(db(), mode=Mode.GLOBAL),
        replace(db(), mode=Mode.REPLICATED_JOB),
    ],
    ids=["starts first", "logs", "global", "job"],
)
def test_other_services_have_no_folder_of_their_own(spec: ServiceSpec) -> None:
    toy, written = prepared()
    toy.apply_app(spec)
    toy.run(5)
    assert (bool(written), own_folders(toy)) == (True, set())
