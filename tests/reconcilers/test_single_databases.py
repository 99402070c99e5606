"""A release that gives a database other files and more replicas starts none on the old files."""

from dataclasses import replace

import pytest

from orb.spec import Condition, Dependency, Mode
from tests.factories import a_service_spec
from tests.reconcilers.test_kept_databases import BIND, LOCAL, NFS, Cluster, a_database, listens


@pytest.mark.parametrize("mount", [NFS, BIND], ids=["nfs", "bind"])
@pytest.mark.parametrize("mode", [Mode.REPLICATED, Mode.GLOBAL])
def test_further_replicas_wait_for_the_new_version(mount, mode):
    cluster = Cluster(nodes=2, behaviour=listens)
    cluster.apply_app(a_database(mount))
    cluster.run(30, 2_000)
    cluster.behaviour = lambda task: replace(listens(task), ready=task.replica.service == "db")
    needs = (Dependency(service="etcd", condition=Condition.HEALTHY),)
    db = replace(a_database(replace(LOCAL, source="own"), replicas=2), depends_on=needs)
    cluster.apply_app(replace(db, mode=mode), a_service_spec("etcd", replicas=1))

    def revisions():
        cluster.run(60, 2_000)
        return [one.split()[1] for one in cluster.living() if "db" in one]

    assert revisions() == ["r1"]
    cluster.behaviour = listens
    assert revisions() == ["r2", "r2"]
