"""`status` says when a replica runs without the files that it has written to a bound folder."""

from dataclasses import replace

import pytest

from controlplane.api import left_files
from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state import indexes
from orb.ids import Millis
from orb.lifecycle import Availability
from orb.spec import UpdateConfig
from tests.api.looks import a_look
from tests.reconcilers.test_database_folders import FILES, db, prepared
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import on
from tests.reconcilers.test_several_folders import release

BLOG = db(1, "blog:1", replace(FILES, source="/srv/blog", target="/var/www"))
LEFT = (
    "shop.db: db/1 runs on n2 without the files that it has written on n1 to /srv/blog; if it "
    "misses them, merge them with its new files, or name their node in `placement`"
)


def told(toy: Real, later_ms: int = 0) -> list[str]:
    look = replace(a_look(toy.state), now=Millis(toy.now + later_ms))
    return [line for line in status(look, Filter()).problems if line.startswith("shop.db")]


def leave_n1(toy: Real, how: str) -> None:
    if how == "silent":
        toy.silent.append("n1")
    else:
        toy.set_availability("n1", Availability.DRAINING)
    toy.run(120, step_ms=1_000)
    toy.silent.clear()
    toy.set_availability("n1", Availability.ACTIVE)
    toy.run(30, step_ms=1_000)
    assert toy.where("db/1") == ["n2"]


@pytest.mark.parametrize("how", ["silent", "drained"])
def test_a_start_on_an_empty_folder_is_a_problem_for_a_day(how: str) -> None:
    toy, _ = prepared()
    release(toy, BLOG)
    assert told(toy) == []
    leave_n1(toy, how)
    assert (told(toy), told(toy, left_files.SHOWN_MS)) == ([LEFT], [])


def test_the_next_release_ends_it() -> None:
    toy, _ = prepared()
    release(toy, BLOG)
    leave_n1(toy, "silent")
    release(toy, on("n1", BLOG))
    assert (toy.where("db/1"), told(toy)) == (["n1"], [])


def test_a_folder_on_a_file_server_is_not_left() -> None:
    toy, _ = prepared(is_shared=True)
    release(toy, BLOG)
    leave_n1(toy, "silent")
    assert told(toy) == []


def test_a_second_move_still_names_the_first_node() -> None:
    toy, _ = prepared()
    release(toy, BLOG)
    for node in ("n1", "n2"):
        toy.set_availability(node, Availability.DRAINING)
        toy.run(60, step_ms=1_000)
    assert [line.partition("; if")[0] for line in told(toy)] == [
        (
            "shop.db: db/1 runs on n3 without the files that it has written on n2 to /srv/blog; "
            "it has left older files on n1"
        )
    ]
    look = replace(a_look(toy.state), now=toy.now)
    assert status(look, Filter(environment="prod")).problems == ()


def test_beside_another_replica_it_is_not_certain_and_placement_is_no_remedy() -> None:
    toy, _ = prepared(is_shared=True)
    release(toy, BLOG)
    release(toy, replace(BLOG, replicas=3))
    leave_n1(toy, "drained")
    assert told(toy) == [
        (
            "shop.db: db/1 runs on n2 without the files that it has written on n1 to /srv/blog, "
            "unless a file server or a copy provides them; if it misses them, compare before you "
            "copy: another replica may use the same folder"
        )
    ]


def test_a_stand_in_that_has_stopped_leaves_the_replica_its_own_copy() -> None:
    toy, _ = prepared()
    release(toy, BLOG)
    three = replace(BLOG, replicas=3, update=UpdateConfig())
    release(toy, three)
    toy.silent.append("n1")
    toy.run(8, step_ms=1_000)
    assert sorted(toy.where("db/1")) == ["n1", "n2"]
    toy.silent.clear()
    toy.run(60, step_ms=1_000)
    assert told(toy) == []
    release(toy, replace(three, task=db(3, "blog:2", BLOG.task.container.mounts[0]).task))
    assert toy.where("db/1") == ["n1"]


def test_a_stand_in_that_has_stopped_does_not_hide_an_earlier_move() -> None:
    toy, _ = prepared()
    release(toy, BLOG)
    release(toy, replace(BLOG, replicas=2, update=UpdateConfig()))
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(60, step_ms=1_000)
    (line,) = told(toy)
    toy.silent.append("n3")
    toy.run(8, step_ms=1_000)
    assert sorted(toy.where("db/1")) == ["n2", "n3"]
    toy.silent.clear()
    toy.run(60, step_ms=1_000)
    assert told(toy) == [line]


def test_a_release_ends_it_also_if_the_replica_stays() -> None:
    toy, _ = prepared()
    release(toy, BLOG)
    leave_n1(toy, "silent")
    release(toy, on("n2", BLOG))
    assert (toy.where("db/1"), told(toy)) == (["n2"], [])


def test_a_cache_beside_the_data_is_not_named() -> None:
    toy, _ = prepared()
    cache = replace(FILES, source="/srv/cache", target="/var/cache/blog")
    container = replace(BLOG.task.container, mounts=(*BLOG.task.container.mounts, cache))
    release(toy, replace(BLOG, task=replace(BLOG.task, container=container)))
    (replica,) = toy.state.replicas.values()
    separate = (*replica.local_paths, cache.source)  # as when another node has lacked it
    indexes.put_replica(toy.state, replace(replica, local_paths=separate))
    leave_n1(toy, "silent")
    assert told(toy) == [LEFT]
