"""A failed release does not end the wait for a removed node with data."""

from dataclasses import replace

import pytest

from orb.spec import FailureAction
from tests.reconcilers.rejoin_histories import Fleet, service


def nodes(fleet):
    return {task.replica.name: task.node for task in fleet.toy.state.tasks.values() if task.wanted}


@pytest.mark.parametrize("bad", ["db:y!:1", "db:!:1", "pg:x!:1", "db:x!:g", "db:x!:0 web:!:1"])
def test_the_replica_waits_again_and_returns_to_its_data(bad):
    fleet = Fleet().play(["apply db:x:1", "forget", f"apply {bad}", "wait"])
    assert nodes(fleet) == {"db/1": None}
    assert nodes(fleet.play(["join"])) == {"db/1": "n1"}


def test_scaling_down_still_gives_the_data_up_for_good():
    failure = ["apply db:y!:1", "wait"]
    fleet = Fleet().play(["apply db:x:1", "forget", *failure, "scale 0", "scale 1"])
    assert nodes(fleet) == {"db/1": "n2"}
    assert nodes(fleet.play(failure)) == {"db/1": "n2"}


def test_a_rollback_that_waits_names_the_removed_node():
    fleet = Fleet().play(["apply db:x:1", "forget", "apply db:y:1 web:!:1", "wait"])
    assert fleet.toy.state.releases[fleet.app][3].message == (
        "going back has failed too: n1, where its data lies, has no place for the new db/1, so the "
        "old one stays: it is not in the cluster: no progress within the deadline"
    )


@pytest.mark.parametrize(
    ("steps", "found"),
    [
        ([], {"pg/1": None}),
        (["join"], {"pg/1": "n1"}),
        (["wait", "join"], {"db/1": "n1"}),
        (["undo", "join"], {"db/1": "n1"}),
        (["apply pg:x:0", "apply pg:x:1"], {"pg/1": "n2"}),
    ],
)
def test_a_renamed_service_goes_on_waiting(steps, found):
    assert nodes(Fleet().play(["apply db:x:1", "forget", "apply pg:x:1", *steps])) == found


@pytest.mark.parametrize(
    "steps",
    [
        "apply db:y!:1, wait, apply db:y!:1, wait",
        "apply pg:x:1, apply pg:y!:1, wait",
        "apply db:xy:1, apply db:y!:1, wait",
        "apply db:y!:1, wait, apply db:xy:1",
    ],
)
def test_the_wait_lasts_through_several_releases(steps):
    fleet = Fleet().play(["apply db:x:1", "forget", *steps.split(", ")])
    assert nodes(fleet) == {"db/1": None}
    assert nodes(fleet.play(["join"])) == {"db/1": "n1"}


def test_a_renamed_service_that_gets_another_volume_leaves_no_empty_copy_of_the_first():
    fleet = Fleet().play(["apply db:x:1", "forget", "apply pg:x:1", "apply pg:y:1"])
    assert fleet.copies == {("n1", "default.shop.x"), ("n2", "default.shop.y")}
    assert nodes(fleet.play(["join", "apply pg:x:1"])) == {"pg/1": "n1"}


@pytest.mark.parametrize("volumes", ["x", "xy", "y"])
def test_scaling_gives_the_data_up_while_a_release_is_paused(volumes):
    fleet, broken = Fleet().play(["apply db:x:3", "forget 3"]), service(f"db:{volumes}!:3")
    pauses = replace(broken.update, failure_action=FailureAction.PAUSE)
    fleet.toy.apply_app(replace(broken, update=pauses))
    assert nodes(fleet.play(["wait", "wait"]))["db/3"] is None
    assert nodes(fleet.play(["scale 2", "scale 3"])) == {"db/1": "n1", "db/2": "n2", "db/3": "n4"}
