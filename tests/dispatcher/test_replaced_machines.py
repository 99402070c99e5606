"""A machine that replaces another one under its name has neither its tasks nor its data."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.callers import Claim
from controlplane.dispatcher.messages import Encoder
from controlplane.dispatcher.replaced_machines import (
    REPLACED,
    ended_tasks,
    lost_volumes,
    paths_in_doubt,
)
from controlplane.state import indexes
from controlplane.state.records import UnusedFolder, Use
from controlplane.state.tables import Node, State
from orb.lifecycle import NodeStatus, TaskState
from orb.spec import Mode, Mount, MountKind
from orb.volumes import nameless
from orb.work import Report
from tests.dispatcher.test_dispatcher import N1, Scene
from tests.dispatcher.traffic_scene import fall_silent
from tests.factories import (
    a_node,
    a_replica,
    a_report,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    some_facts,
)
from tests.virtual_time import run

FIRST = "aaaa-1111"
DATA = Mount(kind=MountKind.VOLUME, source="data", target="/data")


def a_node_of(machine: str, *volumes: str) -> Node:
    node = a_node("n1", volumes=volumes)
    return replace(node, facts=replace(node.facts, machine=machine))


def a_database(*, on: str | None = "n1") -> State:
    """One whose data is on n1, and a node that has had it."""
    service = a_service("db", spec=a_service_spec("db", task=a_task_spec(mounts=(DATA,))))
    replica = a_replica("db/1", home="n1")
    volumes = ("default.shop.data", "default.shop.logs")
    return a_state_with(a_node_of(FIRST, *volumes), service, replica, a_task(1, "db/1", node=on))


@pytest.mark.parametrize(
    ("now", "is_lost"),
    [("bbbb-2222", True), ("aaaa-2222", False), ("bbbb-1111", False), ("", False)],
    ids=["another machine", "a new folder", "started again", "older agent"],
)
def test_what_ran_on_the_former_machine_has_ended(now: str, *, is_lost: bool) -> None:
    state = a_database()
    end = Report(task=a_task(1).id, state=TaskState.FAILED, message=REPLACED, unseen=True)
    assert ended_tasks(state, N1, Claim(now, ""), []) == [end] * is_lost
    assert ended_tasks(state, N1, Claim(now, ""), [a_report(1)]) == []


@pytest.mark.parametrize("on", ["n1", None], ids=["was silent for a moment", "was down"])
def test_its_volumes_are_lost_also_if_a_second_machine_follows(on: str | None) -> None:
    state = a_database(on=on)
    facts = some_facts("n1", volumes=("default.shop.logs",))
    assert lost_volumes(state, facts, Claim("bbbb-2222", "")) == ("default.shop.data",)

    indexes.put_node(state, a_node_of("bbbb-2222", "default.shop.logs"))
    assert lost_volumes(state, facts, Claim("cccc-3333", "")) == ("default.shop.data",)
    here = some_facts("n1", volumes=("default.shop.data", "default.shop.logs"))
    assert lost_volumes(state, here, Claim("cccc-3333", "")) == ()


def test_a_second_machine_also_lacks_what_stopped_replicas_have_last_used() -> None:
    keys = ("data/1", "pg/2 name:pgdata", "db/1 /var/lib/db", "db/1 image", "web/1 global")
    used = tuple(Use(key=f"default.shop.{key}") for key in keys)
    state = a_state_with(replace(a_node_of("bbbb-2222"), used=used))
    names = ("data", nameless(a_replica("db/1").key, "/var/lib/db"), "pg")
    lost = lost_volumes(state, some_facts("n1"), Claim("cccc-3333", ""))
    assert lost == tuple(f"default.shop.{name}" for name in names)
    assert lost_volumes(state, some_facts("n1"), Claim("cccc-2222", "")) == ()


@pytest.mark.parametrize("has_run", [True, False])
def test_and_the_volumes_of_a_global_task_that_has_run_there(*, has_run: bool) -> None:
    spec = a_service_spec("db", mode=Mode.GLOBAL, task=a_task_spec(mounts=(DATA,)))
    service, replica = replace(a_service("db", spec=spec), keeps=("/db",)), a_replica("db/1")
    used = (Use(key="default.shop.db/1 global"),) * has_run
    state = a_state_with(replace(a_node_of("bbbb-2222"), used=used), service, replica)
    names = ("default.shop.data", f"default.shop.{nameless(replica.key, '/db')}")
    assert lost_volumes(state, some_facts("n1"), Claim("cccc-3333", "")) == names * has_run


@pytest.mark.parametrize("now", [FIRST, "bbbb-1111"], ids=["with its memory", "and has booted"])
def test_a_machine_that_returns_to_a_snapshot_has_lost_its_newer_volumes(now: str) -> None:
    facts = some_facts("n1", volumes=("default.shop.logs",))
    assert lost_volumes(a_database(), facts, Claim(now, "")) == ("default.shop.data",)


def test_a_volume_that_a_replica_gets_while_its_agent_is_away_is_new() -> None:
    state = a_database()
    indexes.put_node(state, a_node_of(FIRST, "default.shop.logs"))
    facts = some_facts("n1", volumes=("default.shop.logs",))
    assert lost_volumes(state, facts, Claim("bbbb-1111", "")) == ()


def test_bound_folders_are_in_doubt_with_another_folder_or_without_a_volume() -> None:
    bind = Mount(kind=MountKind.BIND, source="/srv/db", target="/db", create_host_path=True)
    others = (replace(bind, source="/srv/pages", read_only=True), replace(bind, source="/run/db"))
    spec = a_service_spec("db", task=a_task_spec(mounts=(bind, *others)))
    replica = replace(a_replica("db/1"), bound=N1)
    state = a_state_with(a_node_of(FIRST, "default.shop.logs"), a_service("db", spec=spec), replica)
    whole, bare = some_facts("n1", volumes=("default.shop.logs",)), some_facts("n1")
    assert paths_in_doubt(state, whole, Claim("bbbb-1111", "")) == ()
    assert paths_in_doubt(state, whole, Claim("bbbb-2222", "")) == ("/srv/db", "/srv/pages")
    assert paths_in_doubt(state, bare, Claim("bbbb-1111", "")) == ("/srv/db", "/srv/pages")

    indexes.put_replica(state, replace(replica, bound=None))
    assert paths_in_doubt(state, bare, Claim("bbbb-2222", "")) == ()


def test_the_folder_of_a_database_that_is_down_is_in_doubt_too() -> None:
    left = UnusedFolder(environment="default", app="shop", path="/srv/db")
    state = a_state_with(replace(a_node_of(FIRST), unused_folders=(left,)))
    assert paths_in_doubt(state, some_facts("n1"), Claim(FIRST, "")) == ()
    assert paths_in_doubt(state, some_facts("n1"), Claim("bbbb-2222", "")) == ("/srv/db",)


def a_service_that_binds(source: str, target: str, *, creates: bool = True) -> State:
    """One that runs on n1."""
    bind = Mount(kind=MountKind.BIND, source=source, target=target, create_host_path=creates)
    service = a_service("db", spec=a_service_spec("db", task=a_task_spec(mounts=(bind,))))
    replica = replace(a_replica("db/1"), bound=N1)
    return a_state_with(a_node_of(FIRST), service, replica, a_task(1, "db/1", node="n1"))


@pytest.mark.parametrize(
    ("source", "target", "has_data"),
    [
        ("/srv/logs", "/var/log/nginx", False),
        ("/srv/pages", "/app/cache", False),
        ("/tmp/scratch", "/work", False),  # noqa: S108 - only a name
        ("/tmp/shop/db", "/var/lib/mysql", True),  # noqa: S108 - only a name
        ("/srv/uploads", "/app/uploads", True),
    ],
)
def test_no_replica_waits_for_a_folder_of_temporary_files(
    source: str, target: str, *, has_data: bool
) -> None:
    state = a_service_that_binds(source, target)
    doubted = paths_in_doubt(state, some_facts("n1"), Claim("bbbb-2222", ""))
    assert doubted == ((source,) if has_data else ())


@pytest.mark.parametrize(("target", "doubted"), [("/var/lib/mysql", ("/mnt/a",)), ("/pages", ())])
def test_the_folder_of_a_database_is_in_doubt_although_no_node_may_create_it(
    target: str, doubted: tuple[str, ...]
) -> None:
    state = a_service_that_binds("/mnt/a", target, creates=False)
    assert paths_in_doubt(state, some_facts("n1"), Claim("bbbb-2222", "")) == doubted


def test_a_task_of_a_deleted_service_keeps_no_machine_away() -> None:
    state = a_database()
    state.services.clear()
    had = ("default.shop.data", "default.shop.logs")
    assert lost_volumes(state, some_facts("n1"), Claim("bbbb-2222", "")) == had


def test_the_agent_hears_of_them_before_its_tasks() -> None:
    async def story() -> None:
        state = a_database()
        bind = Mount(kind=MountKind.BIND, source="/srv/a", target="/a", create_host_path=True)
        files = a_service("files", spec=a_service_spec("files", task=a_task_spec(mounts=(bind,))))
        state.services[files.key] = files
        indexes.put_replica(state, replace(a_replica("files/1"), bound=N1))
        fall_silent(state, "n1", NodeStatus.DOWN)
        scene = Scene(state)
        facts = replace(some_facts("n1"), machine="bbbb-2222")
        session = await scene.dispatcher.enter(facts, [], "")
        first = next(iter(session.messages(scene.dispatcher.state, Encoder())))
        assert first.welcome.lost_volumes == ["default.shop.data", "default.shop.logs", "/srv/a"]

        session.welcome.servers = ("s4:7400",)  # the folder may have turned up meanwhile
        again = next(iter(session.messages(scene.dispatcher.state, Encoder())))
        assert (again.welcome.servers, again.welcome.lost_volumes) == (["s4:7400"], [])

    run(story())
