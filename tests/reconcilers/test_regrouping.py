"""A service only stops for a sidecar without room if it would start on another node."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode
from orb.resources import Resources
from tests.factories import a_service_spec, joining, some_facts
from tests.reconcilers.test_kept_databases import BIND, Cluster, a_database, listens


@pytest.mark.parametrize("owner", ["db", "side"])
def test_it_stays_with_a_bound_folder(owner):
    cluster = Cluster(nodes=1, behaviour=listens)
    db, side = a_database(BIND), joining("side", "db", replicas=1)
    if owner == "side":
        container = replace(side.task.container, mounts=(BIND,))
        db = a_service_spec("db", replicas=1)
        side = replace(side, task=replace(side.task, container=container))
    cluster.apply_app(db, side)
    cluster.run(30, 2_000)
    before = cluster.state.tasks_at("n1")
    cluster.do(RegisterNode(facts=some_facts("n2", cpus=128, memory_gib=64)))
    large = joining("large", "db", replicas=1, needs=Resources(milli_cpus=64_000))
    cluster.apply_app(db, side, large)
    cluster.run(120, 2_000)
    assert cluster.state.tasks_at("n1") == before
