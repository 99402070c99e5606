"""Services that must be together get each volume on one node, and their releases end."""

from dataclasses import replace

import pytest

from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Healthcheck, Placement
from orb.work import Report
from tests.reconcilers.sidecar_histories import APP, History, Version, wrong_in
from tests.soak import blocks

WORLDS_PER_BLOCK = 20
PLAIN = Version()


@pytest.mark.parametrize("block", blocks(25, tested=1))
def test_no_volume_is_created_twice_and_the_app_runs_in_the_end(block: int) -> None:
    seeds = range(block * WORLDS_PER_BLOCK, (block + 1) * WORLDS_PER_BLOCK)
    assert {seed: wrong for seed in seeds if (wrong := wrong_in(seed))} == {}


def apart(db: Version = PLAIN, web: Version = PLAIN, *, replicas: int = 1) -> History:
    history = History(replicas)
    history.begin_apart(db, web)
    return history


def verdict(history: History, number: int) -> tuple[ReleaseStatus, str]:
    assert history.end() == []
    release = history.cluster.state.releases[APP][number]
    return release.status, release.message.removesuffix(": no progress within the deadline")


@pytest.mark.parametrize("starts_slowly", [False, True])
def test_the_end_of_a_chain_shares_a_new_volume_while_its_service_is_updated(
    *, starts_slowly: bool
) -> None:
    history = apart()
    history.starts_slowly = starts_slowly
    web, proxy = Version(image=2, after="db"), Version(joins="web")
    shared = {"db": Version("a"), "side": Version("a", "proxy"), "log": Version("a")}
    history.release(40, web=web, proxy=proxy, **shared)
    assert verdict(history, 3) == (ReleaseStatus.DONE, "")
    assert len(history.had["a", 1]) == 1


@pytest.mark.parametrize(
    ("joins", "tie"), [("db", "which it joins"), ("+db", "whose volumes it shares")]
)
def test_sidecars_of_services_on_two_nodes_do_not_each_create_their_volume(
    joins: str, tie: str
) -> None:
    history = apart()
    history.release(40, db=PLAIN, web=PLAIN, side=Version("a", joins), log=Version("a", "web"))
    assert history.had == {("a", 1): {"n2"}}
    why = (
        f"side/1 must run on n2, with its data, but db/1, {tie}, is on n1; a release that "
        "also changes db moves that, unless it has data there"
    )
    assert verdict(history, 3) == (ReleaseStatus.FAILED, why)


def test_an_updated_service_goes_to_the_first_data_of_its_sidecar() -> None:
    history = apart(Version("y"))
    history.release(40, db=Version("y", image=2), web=Version(image=2), side=Version("a", "web"))
    assert verdict(history, 3) == (ReleaseStatus.DONE, "")


def test_the_first_data_of_a_sidecar_goes_to_the_successor_that_is_not_ready_yet() -> None:
    history = apart()
    cluster, web = history.cluster, Version(joins="db")
    cluster.deaf.append("n1")
    history.release(2, db=PLAIN, web=web)
    history.release(2, db=PLAIN, web=web, side=Version("a", "web"))
    cluster.deaf.clear()
    history.wait(4)
    assert (verdict(history, 4), history.had) == ((ReleaseStatus.DONE, ""), {("a", 1): {"n1"}})


def test_a_sidecar_creates_no_data_away_from_that_of_its_group() -> None:
    history = apart(Version("y"))
    sidecars = {"side": Version("y", "web"), "log": Version("a", "web")}
    history.release(40, db=Version("y"), web=PLAIN, **sidecars)
    assert history.had == {("y", 1): {"n1"}}
    history.release(40, db=Version("y"), web=Version(image=2), **sidecars)
    assert verdict(history, 4) == (ReleaseStatus.DONE, "")
    assert history.had == {("y", 1): {"n1"}, ("a", 1): {"n1"}}


def with_data_beside_web(db: Version = PLAIN, *, replicas: int = 1) -> History:
    history = apart(db, replicas=replicas)
    history.release(80, db=db, web=PLAIN, side=Version("a", "web"))
    return history


def test_a_sidecar_keeps_running_if_it_is_to_join_a_service_away_from_its_data() -> None:
    history = with_data_beside_web()
    history.release(80, db=PLAIN, web=PLAIN, side=Version("a", "db"))
    assert history.cluster.living()[1] == "side/1@n2 r3 RUNNING"
    history.release(80, db=Version(image=2), web=PLAIN, side=Version("a", "db"))
    assert verdict(history, 5) == (ReleaseStatus.DONE, "")


def test_a_sidecar_does_not_stop_for_a_successor_away_from_its_data() -> None:
    history = with_data_beside_web(Version("y"))
    history.release(80, db=Version("y"), web=Version(joins="db"), side=Version("a", "web"))
    assert history.cluster.where("side/1") == ["n2"]
    assert verdict(history, 4) == (
        ReleaseStatus.FAILED,
        "side/1 has its data on n2, so it cannot follow the new web/1 to n1",
    )


@pytest.mark.parametrize("seed", [250, 956])
def test_a_release_is_not_done_while_a_replica_is_away_from_what_it_joins(seed: int) -> None:
    assert wrong_in(seed) == []


def test_a_release_ends_if_old_and_new_sidecars_of_a_chain_have_joined_crosswise() -> None:
    assert wrong_in(57) == []


def moved_with_first_data(seen: TaskState, volumes: str, start_period_ms: int = 0) -> History:
    """A release gives `side` a volume and moves `web` from n1 to n2, where it stays unready."""
    history = History()
    cluster, starts = history.cluster, history.cluster.behaviour
    history.release(80, web=PLAIN, side=Version(volumes, "web"))

    def behaviour(task: Task) -> Report | None:
        is_new = (task.replica.service, task.revision) == ("web", 2)
        return Report(task=task.id, state=seen) if is_new else starts(task)

    cluster.behaviour, cluster.stops_slowly = behaviour, True
    web, check = PLAIN.spec("web", 1), Healthcheck(test=("CMD", "true"))
    task = replace(
        web.task,
        placement=Placement(constraints=("node.name == n2",)),
        healthcheck=replace(check, start_period_ms=Millis(start_period_ms)),
    )
    cluster.apply_app(replace(web, task=task), Version("b", "web").spec("side", 1))
    history.wait(5)
    history.wait(80)
    return history


@pytest.mark.parametrize("volumes", ["", "a"])
@pytest.mark.parametrize("seen", [TaskState.PREPARING, TaskState.RUNNING])
def test_a_sidecar_with_a_new_volume_does_not_leave_for_a_version_that_is_never_ready(
    seen: TaskState, volumes: str
) -> None:
    history = moved_with_first_data(seen, volumes)
    assert history.cluster.living() == [
        "side/1@n1 r1 RUNNING",
        "web/1@n1 r1 RUNNING",
        f"web/1@n2 r2 {seen.name}",
    ]
    why = {
        TaskState.PREPARING: "web/1 has not started on n2: no progress within the deadline "
        "(only n2 has tried this version)",
        TaskState.RUNNING: "web/1 is not ready on n2",
    }
    assert verdict(history, 2) == (ReleaseStatus.FAILED, why[seen])


def test_a_sidecar_with_a_new_volume_waits_as_long_as_its_service_may_start() -> None:
    history = moved_with_first_data(TaskState.RUNNING, "", start_period_ms=1_200_000)
    history.wait(800)
    history.cluster.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=True
    )
    assert verdict(history, 2) == (ReleaseStatus.DONE, "")
    assert history.cluster.living() == ["side/1@n2 r2 RUNNING", "web/1@n2 r2 RUNNING"]


def test_an_exchange_that_would_split_data_fails_with_a_whole_sentence() -> None:
    history = apart(Version("yz"), Version("x"))
    history.release(80, db=Version("xz"), web=Version("y"))
    status, why = verdict(history, 3)
    assert (status, why.partition(",")[0]) == (
        ReleaseStatus.FAILED,
        "db waits for its data: db/1 must run on n1",
    )
