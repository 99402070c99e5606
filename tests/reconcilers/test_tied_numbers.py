"""Tied global services get the same numbers, so they stay together if they become replicated."""

from dataclasses import replace

import pytest

from orb.container import Networking
from tests.reconcilers.rejoin_histories import Fleet, service


def joins(leader, words):
    spec = service(words)
    container = replace(spec.task.container, networking=Networking(mode=f"service:{leader}"))
    return replace(spec, task=replace(spec.task, container=container))


def release(fleet, *services):
    """Returns the replicas that run afterwards."""
    fleet.toy.apply_app(*services)
    fleet.toy.run(30, step_ms=5_000)
    return [one.split()[0] for one in fleet.toy.living() if "RUNNING" in one]


@pytest.mark.parametrize("before", [[], ["down"], ["scale 0"], ["down", "apply db:x:g"]])
def test_a_new_sidecar_with_data_stays_beside_the_first_replica(before):
    fleet = Fleet().play(["apply db:x:1:n3", *before])
    release(fleet, service("db:x:g"), joins("db", "side:y:g"))
    assert release(fleet, service("db:x:1"), joins("db", "side:y:1")) == ["db/1@n3", "side/1@n3"]


@pytest.mark.parametrize("data", "xb")
def test_a_service_without_data_gets_the_numbers_of_its_sidecar(data):
    fleet = Fleet().play([f"apply db:{data}:1:n3", "down"])
    for count in "g2":
        running = release(fleet, service(f"web::{count}"), joins("web", f"db:{data}:{count}"))
    assert running == ["db/1@n3", "db/2@n1", "web/1@n3", "web/2@n1"]


def test_the_other_numbers_match_if_a_replica_at_zero_still_has_the_first():
    fleet = Fleet().play([])
    for count in "10g2":
        running = release(fleet, service(f"web::{count}"), joins("web", f"db:x:{count}"))
    assert running == ["db/1@n1", "db/2@n2", "web/1@n1", "web/2@n2"]


def test_users_of_volumes_stay_with_one_copy_also_through_others():
    fleet = Fleet().play(["apply db:@:1:n3", "down", "apply db:@x:g api:xy:g web:y:g"])
    running = release(fleet, *map(service, ["db:@x:1", "api:xy:1", "web:y:1"]))
    assert running == ["api/1@n3", "db/1@n3", "web/1@n3"]


@pytest.mark.parametrize(("other", "node"), [("api:y:g", "n1"), ("api:x:g:n2", "n2")])
def test_a_service_without_a_tie_or_on_fewer_nodes_has_its_own_numbers(other, node):
    fleet = Fleet().play(["apply db:x:1:n3", "apply db:x:g", f"apply db:x:g {other}"])
    assert fleet.toy.where("api/1") == [node]
