"""Each bound path counts by itself, and each replica keeps its own copy of a folder."""

from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from controlplane.state.commands import Applied, ApplyApp, RegisterNode
from orb.ids import NodeName
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Mode, Mount, Placement, Port, PublishMode, ServiceSpec, UpdateConfig
from tests.factories import a_service_spec, a_task_spec, an_app_spec, some_facts, some_resources
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_shared_folders import DATA, MORE, NEVER, STOP_FIRST, without_paths
from tests.reconcilers.test_taken_room import sized


def web(replicas: int, *mounts: Mount, image: str = "web:1") -> ServiceSpec:
    """A service of which one task fits on a node."""
    ports = (Port(target=80, published=80, mode=PublishMode.HOST),)
    task = a_task_spec(image=image, mounts=mounts, ports=ports)
    return a_service_spec(replicas=replicas, task=task, update=STOP_FIRST)


def release(toy: Real, *services: ServiceSpec) -> ReleaseStatus:
    toy.apply_app(*services)
    toy.run(20, step_ms=1_000)
    toy.run(180, step_ms=6_000)
    return toy.release()[1]


@pytest.mark.parametrize(("nodes", "replicas"), [(3, 2), (5, 3)])
def test_each_replica_gets_a_new_folder_beside_an_existing_one(nodes: int, replicas: int) -> None:
    toy = Real(nodes=nodes)
    without_paths(toy).update((name, DATA.source) for name in toy.state.nodes)
    assert release(toy, web(replicas, DATA, MORE)) is ReleaseStatus.DONE


@pytest.mark.parametrize("there", ["n1", "n2", "n4"])
def test_a_new_folder_is_created_where_the_existing_one_is(there: str) -> None:
    toy = Real(nodes=4)
    having = without_paths(toy)
    having.add((there, DATA.source))
    assert release(toy, replace(web(1, DATA, MORE), restart=NEVER)) is ReleaseStatus.DONE
    assert having == {(there, DATA.source), (there, MORE.source)}


def test_folders_with_content_on_two_nodes_are_not_created_empty() -> None:
    toy, before = Real(nodes=3), {("n1", DATA.source), ("n2", MORE.source)}
    having = without_paths(toy)
    having.update(before)
    assert (release(toy, web(1, DATA, MORE)), having) == (ReleaseStatus.FAILED, before)


def test_agents_of_the_first_release_create_a_folder_once_five_nodes_lack_it() -> None:
    toy = Real(nodes=8)
    for node in list(toy.state.nodes.values()):
        toy.do(RegisterNode(facts=replace(node.facts, agent_version="0.1.0")))
    without_paths(toy)
    release(toy, web(1, DATA))
    release(toy, web(1, DATA, image="web:2"))
    assert release(toy, web(2, DATA, image="web:2")) is ReleaseStatus.DONE
    assert len(toy.where("web/2")) == 1


def test_a_replica_that_waits_names_the_folder_and_starts_once_it_is_there() -> None:
    toy, alone = Real(nodes=3), Placement(max_replicas_per_node=1)
    having = without_paths(toy)
    having.update([("n1", DATA.source), *((name, MORE.source) for name in toy.state.nodes)])
    release(toy, a_service_spec(replicas=2, mounts=(DATA, MORE), placement=alone))
    while not toy.state.unplaced:
        toy.run(1)
    (message,) = schedule(toy.state, toy.now).pending.values()
    assert message == (
        "n2 lacks /srv/data, which n1 has: 2 of 3 nodes: avoided, because the replica failed there"
        " or was not taken; 1: already 1 of web, the most allowed on a node."
        " To place it: copy /srv/data to n2, or create it there."
    )
    having.add(("n2", DATA.source))
    toy.run(120, step_ms=4_000)
    assert toy.living() == ["web/1@n1 r1 RUNNING", "web/2@n2 r1 RUNNING"]


@pytest.mark.parametrize("is_by_hand", [True, False])
def test_a_replica_keeps_its_copy_of_a_folder_when_another_becomes_free(
    *, is_by_hand: bool
) -> None:
    toy = Real(nodes=3)
    having = without_paths(toy)
    having.update([("n3", DATA.source)] if is_by_hand else [])
    release(toy, web(1, DATA))
    release(toy, web(2, DATA, image="web:2"))
    if is_by_hand:
        having.add(("n1", DATA.source))
        release(toy, web(2, DATA, image="web:3"))
    second = toy.where("web/2")
    assert (toy.where("web/1"), len(second)) == (["n3"], 1)
    assert release(toy, web(1, DATA, image="web:4")) is ReleaseStatus.DONE
    assert toy.where("web/1") == ["n3"]
    toy.set_availability(NodeName("n3"), Availability.DRAINING)
    toy.run(60, step_ms=2_000)
    assert toy.where("web/1") == second


def test_a_replica_may_move_if_all_nodes_share_its_folder() -> None:
    """As with a file server: the old task serves while the new one starts on another node."""
    toy = Real(nodes=3)
    without_paths(toy).update((name, DATA.source) for name in toy.state.nodes)
    release(toy, web(2, DATA))
    before = toy.where("web/1")
    newer = replace(web(2, DATA, image="web:2"), update=UpdateConfig())
    assert release(toy, newer) is ReleaseStatus.DONE
    assert toy.where("web/1") != before


def test_a_release_that_could_only_start_first_with_another_copy_says_what_helps() -> None:
    toy = Real(nodes=3)
    without_paths(toy)
    release(toy, web(1, DATA))
    release(toy, web(2, DATA))
    toy.apply_app(replace(web(1, DATA, image="web:2"), update=UpdateConfig()))
    toy.run(30, step_ms=3_000)
    assert toy.where("web/1") == ["-", "n3"]
    (message,) = schedule(toy.state, toy.now).pending.values()
    assert message == (
        "its bound folder is on n3: n3, its only possible node: host port 80 in use. To place it:"
        " publish no host port, which only one replica on n3 can have, or let the old task stop"
        " first (`order: stop-first` in `update_config`)."
    )


def test_a_replica_keeps_running_if_its_next_version_has_no_room_beside_its_copy() -> None:
    toy = Real(nodes=3)
    without_paths(toy)
    release(toy, web(1, DATA))
    only_there = Placement(constraints=("node.name == n3",))
    other = a_service_spec("other", replicas=1, needs=some_resources(cpus=50), placement=only_there)
    old = web(2, DATA)
    release(toy, old, other)
    before = toy.living()
    larger = replace(old.task, reservations=some_resources(cpus=20))
    toy.apply_app(replace(old, task=larger), other)
    toy.run(30, step_ms=3_000)
    assert toy.where("web/1") == ["n3"]
    assert toy.living()[:2] == before[:2]


def test_the_old_version_returns_if_the_new_one_has_only_looked_for_the_folder() -> None:
    """Only the look at n1 shows that each replica has a copy, beside which there is no room."""
    toy = Real(nodes=4)
    without_paths(toy).update((name, DATA.source) for name in ("n2", "n3", "n4"))
    old = web(2, DATA)
    release(toy, old)
    own = toy.where("web/1")
    only_there = Placement(constraints=(f"node.name == {own[0]}",))
    other = a_service_spec("other", replicas=1, needs=some_resources(cpus=50), placement=only_there)
    release(toy, old, other)
    larger = replace(old.task, reservations=some_resources(cpus=20))
    toy.apply_app(replace(old, task=larger), other)
    toy.run(30, step_ms=3_000)
    assert [one for one in toy.living() if "web/1" in one] == [f"web/1@{own[0]} r1 RUNNING"]


def test_a_socket_that_one_node_lacks_ties_no_replica_to_its_node() -> None:
    toy, socket = Real(nodes=4), replace(DATA, source="/var/run/docker.sock")
    without_paths(toy).update((name, socket.source) for name in ("n1", "n3", "n4"))
    release(toy, web(2, socket))
    assert toy.where("web/1") == ["n1"]
    newer = replace(web(2, socket, image="web:2"), update=UpdateConfig())
    toy.apply_app(newer)
    toy.run(30, step_ms=3_000)
    assert toy.where("web/1") == ["n4"]


@pytest.mark.parametrize(("full", "small"), [("web/1", "web/2"), ("web/2", "web/1")])
def test_the_old_version_returns_beside_its_copy_if_another_replica_has_no_room_at_all(
    full: str, small: str
) -> None:
    toy = Real(nodes=2, stops_slowly=True)
    without_paths(toy)
    others = [sized(f"at-{name}", 30, on=name) for name in toy.state.nodes]
    old = replace(web(2, DATA), update=replace(STOP_FIRST, parallelism=2))
    release(toy, replace(old, replicas=1), *others)
    release(toy, old, *others)
    (own,) = toy.where(small)
    left = {toy.where(full)[0]: 30, own: 40}
    larger = replace(old.task, reservations=some_resources(cpus=20))
    toy.apply_app(replace(old, task=larger), *others)
    while toy.where(small):
        toy.run(1)
    for name, cpus in left.items():
        toy.do(RegisterNode(facts=some_facts(name, cpus=cpus, memory_gib=64)))
    toy.run(30, step_ms=3_000)
    assert [one for one in toy.living() if small in one] == [f"{small}@{own} r1 RUNNING"]


READ_ONLY = replace(DATA, read_only=True)


def with_a_former_copy(mount: Mount = DATA) -> Real:
    """web/1 has its folder on n3, and a former replica has left one on n2."""
    toy = Real(nodes=3)
    without_paths(toy)
    for replicas in (1, 2, 1):
        release(toy, web(replicas, mount))
    assert toy.where("web/1") == ["n3"]
    return toy


def test_a_replica_keeps_the_copy_that_it_wrote_when_the_bind_becomes_read_only() -> None:
    toy = with_a_former_copy()
    for number in range(2, 10):  # until no task that wrote is left
        status = release(toy, web(1, READ_ONLY, image=f"web:{number}"))
        assert (status, toy.where("web/1")) == (ReleaseStatus.DONE, ["n3"])
    toy.set_availability(NodeName("n3"), Availability.DRAINING)
    toy.run(60, step_ms=2_000)
    assert toy.where("web/1") == ["n2"]
    toy.set_availability(NodeName("n3"), Availability.ACTIVE)
    newer = replace(web(1, READ_ONLY), update=UpdateConfig())
    assert (release(toy, newer), toy.where("web/1")) == (ReleaseStatus.DONE, ["n3"])


def test_a_replica_that_has_only_read_its_folder_may_move() -> None:
    toy = with_a_former_copy(READ_ONLY)
    newer = replace(web(1, READ_ONLY, image="web:2"), update=UpdateConfig())
    assert (release(toy, newer), toy.where("web/1")) == (ReleaseStatus.DONE, ["n2"])


ANOTHER_COPY = (
    "warning: store may start with another copy of /srv/data than web had (web/1 on n3): name the"
    " node in `placement`"
)


@pytest.mark.parametrize(
    ("before", "after", "on", "expected"),
    [
        (DATA, DATA, "", [ANOTHER_COPY]),
        (DATA, READ_ONLY, "", [ANOTHER_COPY]),
        (DATA, DATA, "n2", [ANOTHER_COPY]),
        (DATA, DATA, "n3", []),
        (DATA, MORE, "", []),
        (READ_ONLY, READ_ONLY, "", []),
    ],
)
def test_a_rename_warns_if_nodes_have_separate_copies(
    before: Mount, after: Mount, on: str, expected: list[str]
) -> None:
    placement = Placement(constraints=(f"node.name == {on}",) if on else ())
    store = a_service_spec("store", replicas=1, mounts=(after,), placement=placement)
    answer = with_a_former_copy(before).do(ApplyApp(environment="default", spec=an_app_spec(store)))
    assert isinstance(answer, Applied)
    assert [line for line in answer.details if line.startswith("warning")] == expected


def created(toy: Real) -> list[str]:
    return [one.message for one in toy.state.events if one.kind == "folder.created"]


def test_an_event_names_each_folder_that_is_created_empty_and_its_node() -> None:
    toy = Real(nodes=3)
    having = without_paths(toy)
    having.update([("n2", DATA.source), ("n1", MORE.source)])
    release(toy, web(1, DATA))
    assert created(toy) == []
    release(toy, web(1, DATA, MORE))
    release(toy, web(1, DATA, MORE, image="web:2"))
    assert created(toy) == ["created empty on n2 for web/1: /srv/more"]


def test_an_event_names_the_node_that_creates_a_folder_in_a_large_cluster() -> None:
    toy = Real(nodes=22)
    without_paths(toy).add(("n9", DATA.source))
    release(toy, web(1, DATA))
    assert created(toy) == [f"created empty on {toy.where('web/1')[0]} for web/1: /srv/data"]


@pytest.mark.parametrize(
    ("mode", "is_first"), [(Mode.GLOBAL, True), (Mode.GLOBAL, False), (Mode.REPLICATED, True)]
)
def test_a_replica_keeps_its_copy_if_another_service_creates_the_folder_elsewhere(
    mode: Mode, *, is_first: bool
) -> None:
    toy = Real(nodes=3)
    without_paths(toy)
    apart = Placement(constraints=("node.name == n1",) * (mode is Mode.REPLICATED))
    reader = replace(
        a_service_spec("backup", replicas=1, mounts=(READ_ONLY,), placement=apart), mode=mode
    )
    if is_first:
        release(toy, web(1, DATA))
    release(toy, web(1, DATA), reader)
    before = toy.where("web/1")
    assert release(toy, web(1, DATA, image="web:2"), reader) is ReleaseStatus.DONE
    assert toy.where("web/1") == before
