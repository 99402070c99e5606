"""Volumes move between the services of an app: none is written by two services that do not share
it, and none starts empty while its data lies on another node."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import combinations
from random import Random

import pytest

from controlplane.reconcilers.delay_reasons import why_it_stays
from controlplane.scheduler.place import schedule
from controlplane.state.commands import DeleteApp, RegisterNode
from controlplane.state.tables import RELEASES_PER_APP_MAX, RULES, Task
from orb.ids import AppKey, NodeName
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, ServiceSpec
from orb.work import Report
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.seeing import a_survey
from tests.reconcilers.settling import scaled
from tests.reconcilers.test_joiners import Real, breaks, newest
from tests.reconcilers.test_volumes_taken_over import Release, services

SHOP = AppKey("default", "shop")
AT_WORK = frozenset({TaskState.STARTING, TaskState.RUNNING, TaskState.STOPPING})
SECONDS = (1, 3, 5, 60, 60)
"""The possible times between two releases: some come in the middle of the one before."""


class Volumes:
    """Remembers who declared each volume together, and where its data is."""

    def __init__(self) -> None:
        self._shared: dict[tuple[str, str, str], None] = {}
        self._nodes: dict[str, dict[str | None, None]] = {}
        self._seen: dict[int, None] = {}

    def declare(self, release: Release) -> None:
        for volume in "xyz":
            users = sorted(name for name, volumes in release.items() if volume in volumes)
            self._shared.update(dict.fromkeys((volume, *pair) for pair in combinations(users, 2)))

    def check(self, cluster: Real) -> None:
        tasks = [t for t in cluster.state.tasks.values() if t.node and t.state in AT_WORK]
        for task in tasks:
            if task.id not in self._seen:
                self._seen[task.id] = None
                for volume in volumes_of(cluster, task):
                    nodes = self._nodes.setdefault(volume, {task.node: None})
                    assert task.node in nodes, f"{task.replica.name} starts with an empty {volume}"
        for one, other in combinations(tasks, 2):
            first, second = sorted((one.replica.service, other.replica.service))
            for volume in volumes_of(cluster, one) & volumes_of(cluster, other):
                is_allowed = first == second or (volume, first, second) in self._shared
                assert is_allowed, f"{first} and {second} both write to {volume}"


def volumes_of(cluster: Real, task: Task) -> set[str]:
    return {mount.source for mount in cluster.state.spec_of(task).container.mounts}


def has_volumes(cluster: Real, node: str, volumes: str) -> None:
    """Let the node report that it has these volumes."""
    facts = cluster.state.nodes[NodeName(node)].facts
    names = tuple(f"default.shop.{volume}" for volume in volumes)
    cluster.do(RegisterNode(facts=replace(facts, volumes=names)))


def live(cluster: Real, volumes: Volumes, release: Release, seconds: int) -> None:
    """Apply a release, or delete the app if it is empty, and check everything that happens."""
    volumes.declare(release)
    if release:
        cluster.apply_app(*services(release))
    elif SHOP in cluster.state.apps:
        cluster.do(DeleteApp(app=SHOP))
    for _ in range(seconds * 2):
        cluster.run(0.5)
        volumes.check(cluster)


def comes_to_an_end(cluster: Real) -> bool:
    """Whether the release is done, or explains that the data of a replica is on two nodes."""
    if SHOP not in cluster.state.apps or cluster.release()[1] is ReleaseStatus.DONE:
        return True
    survey = a_survey(cluster.state, cluster.now)
    places = (place for kept in survey.kept.values() for place in kept)
    return any("so the old one stays" in why_it_stays(survey, place) for place in places)


@pytest.mark.parametrize(
    "releases",
    [
        [{"a": "xy", "b": "x"}, {"a": "", "b": "xy"}],
        [{"a": "xy", "b": "x"}, {"a": "x", "b": "xy"}],
        [{"a": "y-", "b": "", "c": "y-"}, {"b": "x", "c": "xy"}, {"a": "y", "b": "x", "c": "x"}],
        [{"a": "xy-", "b": "x-", "c": "y"}, {"a": "xy", "b": "y"}],
    ],
    ids=lambda releases: ", ".join(" ".join(map("=".join, each.items())) for each in releases),
)
def test_of_two_services_that_share_one_volume_only_one_writes_to_the_other(
    releases: list[Release],
) -> None:
    cluster, volumes = Real(), Volumes()
    cluster.stops_slowly = True
    for release in releases:
        live(cluster, volumes, release, 2)
    cluster.run(60)
    assert cluster.release()[1] is ReleaseStatus.DONE


def test_a_replica_follows_the_volume_that_it_keeps_if_its_data_was_on_two_nodes() -> None:
    cluster, volumes = Real(), Volumes()
    live(cluster, volumes, {"a": "x"}, 10)
    first = cluster.where("a/1")[0]
    cluster.set_availability(first, Availability.CORDONED)
    live(cluster, volumes, {"a": "x", "b": "y"}, 10)
    cluster.set_availability(first, Availability.ACTIVE)
    there = cluster.where("b/1")
    live(cluster, volumes, {"a": "", "b": ""}, 10)
    live(cluster, volumes, {"a": "xy"}, 10)
    assert cluster.release()[1] is ReleaseStatus.ROLLING
    live(cluster, volumes, {"a": "y"}, 60)
    assert cluster.release()[1] is ReleaseStatus.DONE
    assert cluster.where("a/1") == there != [first]


def test_a_volume_that_another_replica_has_just_created_does_not_count_as_data() -> None:
    cluster, volumes = Real(), Volumes()
    live(cluster, volumes, {"a": "x"}, 10)
    first = cluster.where("a/1")[0]
    live(cluster, volumes, {"a": ""}, 10)
    cluster.set_availability(first, Availability.CORDONED)
    live(cluster, volumes, {"a": "", "b": "y"}, 10)
    cluster.set_availability(first, Availability.ACTIVE)
    (second,) = cluster.where("b/1")
    several = scaled(services({"c": "x"})[0], 3)
    cluster.apply_app(*services({"a": "", "b": "y"}), several)
    cluster.run(10)
    assert cluster.where("c/1") == [first]
    has_volumes(cluster, second, "xy")
    cluster.apply_app(*services({"a": "", "b": "xy"}))
    cluster.run(60)
    assert cluster.release()[1] is ReleaseStatus.ROLLING
    assert [line for line in cluster.living() if "b/1" in line] == [f"b/1@{second} r3 RUNNING"]


def apart(cluster: Real, volumes: Volumes) -> tuple[list[str], list[str]]:
    """Run `a` with volume x and `b` with volume y on different nodes; return these."""
    live(cluster, volumes, {"a": "x"}, 10)
    first = cluster.where("a/1")
    cluster.set_availability(first[0], Availability.CORDONED)
    live(cluster, volumes, {"a": "x", "b": "y"}, 10)
    cluster.set_availability(first[0], Availability.ACTIVE)
    return first, cluster.where("b/1")


def test_a_service_that_does_not_run_waits_if_one_of_its_volumes_would_be_empty() -> None:
    cluster, volumes = Real(), Volumes()
    first, second = apart(cluster, volumes)
    live(cluster, volumes, {}, 30)
    for node, volume in zip(first + second, "xy", strict=True):
        has_volumes(cluster, node, volume)
    live(cluster, volumes, {"a": "xy"}, 30)
    assert cluster.living() == ["a/1@None r1 NEW"]
    (why,) = schedule(cluster.state, cluster.now).pending.values()
    assert f"its volume y would be empty on {first[0]}: that data is on {second[0]}" in why
    live(cluster, volumes, {"a": "xz"}, 30)
    assert cluster.where("a/1") == first


def test_a_service_with_one_volume_does_not_start_empty_beside_one_that_waits() -> None:
    cluster, volumes = Real(), Volumes()
    first, second = apart(cluster, volumes)
    live(cluster, volumes, {}, 30)
    for node, volume in zip(first + second, "xy", strict=True):
        has_volumes(cluster, node, volume)
    for mine in ("xy", "y"):
        live(cluster, volumes, {"c": "xy", "e": mine}, 30)
    assert cluster.living() == ["c/1@None r1 NEW", "e/1@None r2 NEW"]


def test_it_still_waits_after_it_was_removed_and_added_again() -> None:
    cluster, volumes = Real(), Volumes()
    first, second = apart(cluster, volumes)
    for node, volume in zip(first + second, "xy", strict=True):
        has_volumes(cluster, node, volume)
    for _ in range(2):
        live(cluster, volumes, {}, 30)
        live(cluster, volumes, {"a": "xy"}, 30)
        assert cluster.living() == ["a/1@None r1 NEW"]


def test_services_on_different_nodes_do_not_begin_to_share_a_volume() -> None:
    cluster, volumes = Real(), Volumes()
    apart(cluster, volumes)
    before = cluster.living()
    live(cluster, volumes, {"a": "xz", "b": "yz"}, 60)
    assert cluster.living() == before
    survey = a_survey(cluster.state, cluster.now)
    (place,) = survey.kept[a_service_key("a")]
    assert "b/1, which shares its volume z, must run on" in why_it_stays(survey, place)


def test_a_replica_shares_the_volume_of_another_number_though_one_was_left_elsewhere() -> None:
    cluster = Real()
    cluster.apply_app(scaled(services({"a": "y"})[0], 2))
    cluster.run(10)
    (first,), (second,) = cluster.where("a/1"), cluster.where("a/2")
    has_volumes(cluster, first, "y")
    has_volumes(cluster, second, "y")
    cluster.do(DeleteApp(app=SHOP))
    cluster.run(10)
    cluster.apply_app(*services({"a": "y"}), scaled(services({"b": "yz"})[0], 2))
    cluster.run(10)
    assert cluster.living() == [f"{name}@{first} r1 RUNNING" for name in ("a/1", "b/1", "b/2")]


def test_replicas_that_must_be_on_one_node_share_a_volume_that_a_service_left_on_several() -> None:
    cluster = Real()
    cluster.apply_app(scaled(services({"b": "y"})[0], 2))
    cluster.run(10)
    (first,), (second,) = cluster.where("b/1"), cluster.where("b/2")
    has_volumes(cluster, first, "y")
    has_volumes(cluster, second, "y")
    a, b, c = services({"a": "yz", "b": "z", "c": "z"})
    cluster.apply_app(scaled(a, 2), scaled(b, 2), c)
    cluster.run(60)
    assert cluster.where("a/1") == cluster.where("a/2") == [first] != [second]


def test_what_a_scaled_down_replica_left_elsewhere_keeps_no_service_from_sharing_a_volume() -> None:
    cluster = Real()
    cluster.apply_app(scaled(services({"c": "xz"})[0], 2))
    cluster.run(10)
    (first,), (second,) = cluster.where("c/1"), cluster.where("c/2")
    has_volumes(cluster, first, "xz")
    has_volumes(cluster, second, "xz")
    b, d = (scaled(each, 2) for each in services({"b": "xz", "d": "xz"}))
    cluster.apply_app(*services({"c": "x"}), d)
    cluster.run(60)
    cluster.apply_app(b, *services({"c": "z"}), d)
    cluster.run(60)
    assert cluster.where("b/1") == cluster.where("b/2") == [first] != [second]


def with_two_copies(cluster: Real) -> str:
    """Run `a` with x and y on the returned node. The former rules let it start there with an empty
    y, and a node still has the older one."""
    cluster.state.rules = 2
    first, second = apart(cluster, Volumes())
    for volumes in ("x", "", "xy"):
        cluster.apply_app(*services({"a": volumes}))
        cluster.run(30)
    has_volumes(cluster, first[0], "xy")
    has_volumes(cluster, second[0], "y")
    cluster.state.rules = RULES
    assert cluster.where("a/1") == first != second
    return first[0]


def test_an_older_copy_on_another_node_does_not_keep_a_service_from_sharing_a_volume() -> None:
    cluster = Real()
    home = with_two_copies(cluster)
    cluster.apply_app(*services({"a": "xy", "backup": "yz"}))
    cluster.run(10)
    assert cluster.where("backup/1") == [home]


def test_a_replica_returns_to_its_volumes_after_several_releases_without_its_node() -> None:
    cluster = Real()
    home = with_two_copies(cluster)
    cluster.silent = [home]
    for version in range(6):
        cluster.apply_app(*with_image(services({"a": "xy"}), f"v{version}"))
        cluster.run(20)
    cluster.silent = []
    cluster.run(30)
    assert cluster.where("a/1") == [home]


def with_image(specs: list[ServiceSpec], image: str) -> Iterator[ServiceSpec]:
    for spec in specs:
        container = replace(spec.task.container, image=image)
        yield replace(spec, task=replace(spec.task, container=container))


def test_a_service_without_replicas_does_not_share_its_volume_with_the_one_that_has_it() -> None:
    cluster = Real()
    cluster.stops_slowly = True
    for release in ({"a": "y"}, {"a": "y-", "b": "y"}, {"a": "y", "b": ""}):
        cluster.apply_app(*services(release))
        cluster.run(2 if release == {"a": "y", "b": ""} else 30)
    assert [line for line in cluster.living() if "a/1" in line] == []
    cluster.run(30)
    assert cluster.where("a/1") != []


@pytest.mark.parametrize("case", ["shared later", "shared long ago", "had no replicas"])
def test_a_service_does_not_wait_for_one_with_which_it_shares_the_volume(case: str) -> None:
    """`b` gives up the volume once `a` is healthy, so each would wait for the other."""
    cluster, (a, b) = Real(), services({"a": "y", "b": "xy"})
    first = {"shared later": [b], "had no replicas": [scaled(a, 0), b]}.get(case, [a, b])
    cluster.apply_app(*first)
    cluster.run(10)
    if case != "had no replicas":
        for version in range(RELEASES_PER_APP_MAX + 1 if case == "shared long ago" else 1):
            cluster.apply_app(a, b, a_service_spec("c", replicas=1, image=f"v{version}"))
        cluster.run(60)
        cluster.behaviour = breaks(newest(cluster, "a/1").id)
        cluster.run(0.5)
    assert cluster.where("a/1") == []
    healthy = Dependency(service="a", condition=Condition.HEALTHY)
    cluster.apply_app(a, replace(services({"b": "x"})[0], depends_on=(healthy,)))
    cluster.run(60)
    assert cluster.release()[1] is ReleaseStatus.DONE


def test_a_service_may_begin_to_share_a_volume_with_replicas_on_several_nodes() -> None:
    cluster = Real()
    cluster.apply_app(scaled(services({"a": "x"})[0], 3), *services({"b": ""}))
    cluster.run(10)
    cluster.apply_app(scaled(services({"a": "xz"})[0], 3), *services({"b": "z"}))
    cluster.run(60)
    assert cluster.release()[1] is ReleaseStatus.DONE
    assert cluster.where("b/1") == cluster.where("a/1")


@pytest.mark.parametrize("seed", range(20))
def test_any_exchange_of_volumes_keeps_data_with_one_user(seed: int) -> None:
    rng = Random(seed)
    cluster, volumes = Real(), Volumes()
    cluster.stops_slowly = rng.random() < 0.7
    for _ in range(4):
        release = {
            name: "".join(volume for volume in "xyz" if rng.random() < 0.4)
            + ("-" if rng.random() < 0.1 else "")
            for name in "abcd"
            if rng.random() < 0.8
        }
        live(cluster, volumes, release, rng.choice(SECONDS))
    cluster.run(120)
    assert comes_to_an_end(cluster)


def test_the_last_good_version_does_not_start_while_another_service_gets_its_volume() -> None:
    cluster = Real()
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING, container_id="c")
        if task.replica.service == "slow"
        else None
    )
    cluster.apply_app(*services({"a": "x", "b": ""}))
    cluster.run(20)
    cluster.apply_app(*services({"a": "", "b": "", "slow": ""}))
    cluster.run(20)
    needs = (Dependency(service="slow", condition=Condition.HEALTHY),)
    waiting = a_service_spec("a", replicas=2, image="app:v2", depends_on=needs)
    cluster.apply_app(waiting, *services({"b": "x", "slow": ""}))
    cluster.run(20)
    living = (task for task in cluster.state.tasks.values() if not task.ended)
    found = {task.replica.name: volumes_of(cluster, task) for task in living}
    assert found == {"a/1": set(), "a/2": set(), "b/1": {"x"}, "slow/1": set()}
