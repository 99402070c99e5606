"""A release ties a replica to another node than that of its data, and it fails meanwhile."""

from dataclasses import replace

import pytest

from orb.container import Networking
from orb.lifecycle import Availability
from orb.spec import ServiceSpec
from tests.reconcilers.test_data_of_other_apps import apply_all
from tests.reconcilers.test_joiners import breaks, newest
from tests.reconcilers.test_volume_given_back import Reporting, having


def two(spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, replicas=2)


def in_web(spec: ServiceSpec) -> ServiceSpec:
    container = replace(spec.task.container, networking=Networking(mode="service:web"))
    return replace(spec, task=replace(spec.task, container=container))


@pytest.mark.parametrize("tied", [having("db", "rows", "files"), in_web(having("db", "rows"))])
@pytest.mark.parametrize("loses_node", [False, True])
def test_it_returns_with_the_old_version(tied: ServiceSpec, *, loses_node: bool) -> None:
    toy = Reporting()
    database, web = two(having("db", "rows")), two(having("web", "files"))
    apply_all(toy, "shop", database)
    toy.run(20)
    toy.set_availability("n2", Availability.CORDONED)
    apply_all(toy, "shop", database, web)
    toy.run(20)
    toy.set_availability("n2", Availability.ACTIVE)
    apply_all(toy, "shop", two(tied), web)
    toy.run(30)
    expected = [
        "db/1@n1 r3 RUNNING",
        "db/2@n2 r1 RUNNING",
        "web/1@n1 r2 RUNNING",
        "web/2@n3 r2 RUNNING",
    ]
    assert toy.living() == expected

    if loses_node:
        toy.silent = ["n2"]
        toy.run(20)
        toy.silent = []
    else:
        toy.behaviour = breaks(newest(toy, "db/2").id)
    toy.run(30)
    assert toy.living() == expected
