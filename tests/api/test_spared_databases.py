"""A rollback that has spared a database says so."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.releases import releases
from controlplane.api.rollouts import under_way
from controlplane.api.spared_databases import spared_by
from controlplane.state.commands import UndoRelease
from controlplane.state.restored import target
from tests.api.looks import a_look
from tests.factories import a_service_spec
from tests.reconcilers.test_awaited_databases import recover, two_clients, with_failed_client
from tests.reconcilers.test_kept_databases import SHOP, a_database

RETURNED = "shop: release 4 returned to release 2 because release 3 failed"


def said(cluster) -> tuple[list[str], list[tuple[str, ...]]]:
    look, wanted = replace(a_look(cluster.state), now=cluster.now), Filter(app="shop")
    return [*under_way(look, wanted)], [view.spared for view in releases(look, wanted)]


@pytest.mark.parametrize("off", [[], [a_database(replicas=0)]], ids=["removed", "scaled"])
def test_status_and_the_release_name_it(off) -> None:
    cluster = with_failed_client(
        [*off, *two_clients("app:1")], [a_database(), *two_clients("app:2")]
    )
    recover(cluster)
    assert said(cluster) == (
        [f"{RETURNED}; the rollback keeps db, which release 2 did not run"],
        [("db",), (), (), ()],
    )
    assert target(cluster.state, UndoRelease(app=SHOP)) == cluster.state.releases[SHOP][2]


def test_a_database_that_ran_before_is_not_named() -> None:
    good, bad = ([a_database(), *two_clients(image)] for image in ("app:1.1", "app:2"))
    cluster = with_failed_client(good, bad)
    recover(cluster)
    assert said(cluster) == ([RETURNED.replace("release 2", "release 1")], [(), (), (), ()])


def test_only_databases_count_that_an_automatic_rollback_runs() -> None:
    cluster = with_failed_client(two_clients("app:1"), [a_database(), *two_clients("app:2")])
    recover(cluster)
    back = cluster.state.releases[SHOP][4]
    others = a_service_spec("cache"), a_database(name="off", replicas=0)
    back = replace(back, spec=replace(back.spec, services=(*back.spec.services, *others)))
    undo = replace(back, automatic=False)
    assert (spared_by(cluster.state, back), spared_by(cluster.state, undo)) == (("db",), ())
