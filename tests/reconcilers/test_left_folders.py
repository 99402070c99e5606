"""A replica returns to its own copy of a bound folder after `down` and `apply`."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Applied, ApplyApp, DeleteApp
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus
from orb.spec import Dependency, Placement, ServiceSpec
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_several_folders import READ_ONLY, release, web
from tests.reconcilers.test_shared_folders import DATA, MORE, without_paths

DONE = ReleaseStatus.DONE


def down(toy: Real) -> None:
    toy.do(DeleteApp(app=AppKey("default", "shop")))
    toy.run(10)


def deleted(*counts: int) -> tuple[Real, set[tuple[str | None, str]]]:
    """The first replica had its folder on n3, and a second one on n2."""
    toy = Real(nodes=3)
    having = without_paths(toy)
    for count in counts or (1, 2, 1):
        release(toy, web(count, DATA))
    assert (toy.where("web/1"), having) == (["n3"], {("n3", DATA.source), ("n2", DATA.source)})
    down(toy)
    return toy, having


def on(node: str, spec: ServiceSpec) -> ServiceSpec:
    placement = Placement(constraints=(f"node.name == {node}",))
    return replace(spec, task=replace(spec.task, placement=placement))


@pytest.mark.parametrize("before", [(1, 2), (1, 2, 1)])
@pytest.mark.parametrize("count", [1, 2])
def test_each_replica_returns_to_its_copy(before: tuple[int, ...], count: int) -> None:
    toy, _ = deleted(*before)
    assert release(toy, web(count, DATA)) is DONE
    assert [toy.where("web/1"), toy.where("web/2")] == [["n3"], ["n2"] * (count - 1)]


@pytest.mark.parametrize("is_read_only", [False, True])
def test_it_stays_there_in_later_releases_and_after_another_down(*, is_read_only: bool) -> None:
    toy, _ = deleted()
    for image in ("web:2", "web:3", "", "web:4"):
        if image:
            status = release(toy, web(1, READ_ONLY if is_read_only else DATA, image=image))
            assert (status, toy.where("web/1")) == (DONE, ["n3"])
        else:
            down(toy)


def test_a_down_before_it_has_started_again_does_not_lose_its_node() -> None:
    toy, _ = deleted()
    toy.deaf.append("n3")
    toy.apply_app(web(1, DATA))
    toy.run(2)
    toy.deaf.clear()
    down(toy)
    assert (release(toy, web(1, DATA)), toy.where("web/1")) == (DONE, ["n3"])


def test_it_returns_there_with_a_new_folder() -> None:
    toy, _ = deleted()
    assert (release(toy, web(1, DATA, MORE)), toy.where("web/1")) == (DONE, ["n3"])


def test_a_copy_that_a_person_has_removed_is_not_created_again() -> None:
    toy, having = deleted()
    having.remove(("n3", DATA.source))
    assert (release(toy, web(1, DATA)), having) == (DONE, {("n2", DATA.source)})


def test_a_constraint_takes_it_to_a_node_without_the_folder() -> None:
    toy, _ = deleted()
    assert (release(toy, on("n1", web(1, DATA))), toy.where("web/1")) == (DONE, ["n1"])


@pytest.mark.parametrize("is_deleted_again", [False, True])
def test_its_copy_no_longer_counts_once_the_app_has_run_without_it(
    *, is_deleted_again: bool
) -> None:
    toy, _ = deleted()
    release(toy, on("n2", replace(web(1, DATA), name="site")))
    if is_deleted_again:
        down(toy)
    assert (release(toy, web(1, DATA)), toy.where("web/1")) == (DONE, ["n2"])


def warnings_of(toy: Real, *services: ServiceSpec) -> list[str]:
    answer = toy.do(ApplyApp(environment="default", spec=an_app_spec(*services)))
    assert isinstance(answer, Applied)
    return [line for line in answer.details if line.startswith("warning: ")]


@pytest.mark.parametrize("nodes", [7, 23])
def test_each_replica_creates_a_new_folder_beside_its_copy(nodes: int) -> None:
    toy = Real(nodes=nodes)
    having = without_paths(toy)
    for count in (1, 3):
        release(toy, web(count, DATA))
    before = [toy.where(f"web/{number}") for number in (1, 2, 3)]
    down(toy)
    having.add((before[2][0], MORE.source))
    assert release(toy, web(3, DATA, MORE)) is DONE
    assert [toy.where(f"web/{number}") for number in (1, 2, 3)] == before


def test_apply_warns_that_only_the_new_folder_may_be_empty() -> None:
    toy, having = deleted()
    warning = (
        f"warning: web may start with an empty {MORE.source}: the node where it has run creates a "
        "missing folder without asking the others. If another node has the data, name that node "
        "in `placement`, or copy the data"
    )
    assert warnings_of(toy, web(1, DATA, MORE)) == [warning]
    toy.run(20)
    assert {node for node, path in having if path == MORE.source} == {"n3"}


def test_a_former_folder_that_all_nodes_have_is_not_new() -> None:
    toy = Real(nodes=3)
    without_paths(toy).update((name, MORE.source) for name in toy.state.nodes)
    for count in (1, 2):
        release(toy, web(count, DATA, MORE))
    down(toy)
    assert warnings_of(toy, web(2, DATA, MORE)) == []


def test_apply_warns_of_a_new_name() -> None:
    toy, _ = deleted(1, 2)
    warning = (
        "warning: site may start with another copy of /srv/data than web had (web/1 on n3, web/2 "
        "on n2): name the node in `placement`"
    )
    assert warnings_of(toy, replace(web(2, DATA), name="site")) == [warning]


@pytest.mark.parametrize("spec", [on("n3", web(1, DATA)), web(1, MORE)])
def test_a_new_name_on_the_same_node_or_with_another_folder_is_clear(spec: ServiceSpec) -> None:
    toy, _ = deleted()
    assert warnings_of(toy, replace(spec, name="site")) == []


def test_replicas_leave_a_removed_copy_while_their_former_tasks_are_still_known() -> None:
    toy, backup = Real(nodes=3), a_service_spec("backup", mounts=(DATA,))
    having = without_paths(toy)
    for count in (1, 2):
        release(toy, web(count, DATA), backup)
    toy.stops_slowly = True
    toy.do(DeleteApp(app=AppKey("default", "shop")))
    having.remove(("n3", DATA.source))
    toy.apply_app(web(1, DATA), backup)
    toy.run(15, step_ms=1_000)
    assert toy.where("backup/1") == ["n2"]


def test_it_keeps_its_copy_if_the_app_is_deleted_again_before_it_has_started() -> None:
    toy, _ = deleted()
    waiting = replace(web(1, DATA), depends_on=(Dependency(service="db"),))
    toy.apply_app(waiting, on("n9", a_service_spec("db", replicas=1)))
    toy.run(20)
    down(toy)
    assert (release(toy, web(1, DATA)), toy.where("web/1")) == (DONE, ["n3"])


def test_it_does_not_return_to_a_former_copy_after_it_was_off_and_has_waited() -> None:
    toy, having = deleted()
    having.add(("n1", DATA.source))
    release(toy, on("n1", web(1, DATA)))
    down(toy)
    for spec in (web(1, DATA), on("n3", web(1, DATA)), web(0, DATA)):
        release(toy, spec)
    waiting = replace(web(1, DATA, image="web:2"), depends_on=(Dependency(service="db"),))
    toy.apply_app(waiting, on("n9", a_service_spec("db", replicas=1)))
    toy.run(20)
    down(toy)
    assert (release(toy, web(1, DATA)), toy.where("web/1")) == (DONE, ["n3"])
