"""`status` says when a replica runs without the files that it has written to a bound folder."""

from dataclasses import replace

import pytest

from controlplane.api import left_files
from controlplane.api.look import Filter
from controlplane.api.status import status
from orb.ids import Millis
from orb.lifecycle import Availability
from tests.api.looks import a_look
from tests.reconcilers.test_database_folders import FILES, db, prepared
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import on
from tests.reconcilers.test_several_folders import release

BLOG = db(1, "blog:1", replace(FILES, source="/srv/blog", target="/var/www"))
LEFT = (
    "shop.db: db/1 runs on n2 without the files that it has written on n1 to /srv/blog; if it "
    "needs them, copy them or name their node in `placement`"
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
