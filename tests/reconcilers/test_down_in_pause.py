"""`status` and `rollout status` name the remedy for a service that a pause keeps down."""

import pytest
import yaml

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.api.status import status
from controlplane.state.commands import ApplyApp, Steering, SteerRollout
from orb.ids import AppKey
from tests.api.looks import a_look
from tests.manifest.loading import loaded
from tests.reconcilers.unnamed_volumes import WithVolumes, service

SHOP = AppKey("default", "shop")
RESUME = "`orbctl rollout resume shop`"
MIGRATED = {"data": {"condition": "service_completed_successfully"}}


def renamed_and_paused(folder, needs, others):
    """Release 2 renames `web`, which shares a volume, to `site`. It is paused at once."""
    cluster = WithVolumes(folder)
    for version, name in ((1, "web"), (2, "site")):
        services = {name: service(volumes=["files:/files"], depends_on=needs), **others(version)}
        services["backup"] = service(volumes=["files:/files"])
        text = yaml.safe_dump({"name": "shop", "services": services, "volumes": {"files": {}}})
        cluster.wait()
        cluster.do(ApplyApp(environment="default", spec=loaded(folder, text).app))
    cluster.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    return cluster


def said(cluster):
    look = a_look(cluster.state)
    views = rollouts(look, Filter(name="site"))
    return status(look, Filter()).problems, [view.message for view in views]


def migration(version):
    return {"data": service(f"plain:{version}", restart="no")}


def changed_server(version):
    return {"db": service(f"plain:{version}")}


@pytest.mark.parametrize(
    ("needs", "others", "held"),
    [(MIGRATED, migration, "data"), (["db"], changed_server, "db")],
)
def test_a_renamed_service_is_down_until_the_release_is_resumed(tmp_path, needs, others, held):
    cluster = renamed_and_paused(tmp_path, needs, others)
    cluster.wait()
    why = f"it is down until {RESUME}: it waits for {held}, which the pause holds"
    assert said(cluster) == ((f"shop.site: {why}",), [f"by test; {why}"])

    cluster.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    cluster.wait()
    assert (said(cluster), len(cluster.where("site/1"))) == (((), [""]), 1)


def test_a_service_that_starts_in_spite_of_the_pause_is_not_told_to_wait_for_it(tmp_path):
    cluster = renamed_and_paused(tmp_path, ["db"], lambda _: changed_server(1))
    assert said(cluster) == (("shop.site: it waits for its data, which is in use",), ["by test"])
    cluster.wait()
    assert said(cluster) == ((), ["by test"])
