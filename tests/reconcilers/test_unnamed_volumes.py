"""Data in anonymous volumes has one writer, and is found again after any change."""

import pytest

from controlplane.scheduler import schedule
from controlplane.state.commands import DeleteApp, RemoveNode, RestartServices
from orb.ids import AppKey
from orb.lifecycle import Availability, TaskState
from orb.work import Report
from tests.reconcilers.settling import failed
from tests.reconcilers.unnamed_volumes import WithVolumes, service

SHOP = AppKey("default", "shop")


@pytest.fixture
def cluster(tmp_path):
    cluster = WithVolumes(tmp_path)
    yield cluster
    assert cluster.harm == []


def data(image="plain:1", replicas=1, **keys):
    return service(image, replicas, restart="no", **keys)


def drain(cluster, node, availability=Availability.DRAINING):
    cluster.set_availability(node, availability)
    cluster.wait()


def reasons(cluster):
    return list(schedule(cluster.state, cluster.now).pending.values())


def test_the_node_of_a_former_volume_does_not_count_for_the_next(cluster):
    cluster.deploy(db=service(volumes=["/e"]))
    cluster.deploy(db=service())
    cluster.wait()  # until the release is done
    drain(cluster, "n1")
    cluster.deploy(db=service("volume:1"))
    drain(cluster, "n1", Availability.ACTIVE)
    cluster.deploy(db=service("volume:2"))
    assert cluster.living() == ["db/1@n2 r4 RUNNING"]


def test_a_release_during_the_first_pull_replaces_the_first_task(cluster):
    cluster.pulling = True
    cluster.deploy(db=service("volume:1"))
    cluster.deploy(db=service("volume:1", environment={"A": "1"}))
    cluster.pulling = False
    cluster.wait()
    assert cluster.living() == ["db/1@n1 r2 RUNNING"]


def test_data_counts_if_its_task_first_runs_after_the_next_release(cluster):
    cluster.pulling = True
    cluster.deploy(db=service("volume:1"))
    waits = {"data": {"condition": "service_completed_successfully"}}
    cluster.deploy(db=service("volume:2", depends_on=waits), data=data())
    cluster.pulling = False
    cluster.wait()
    assert cluster.living() == ["db/1@n1 r2 RUNNING"]


@pytest.mark.parametrize("last", [{}, {"volumes_from": ["php"]}])
def test_its_own_data_returns_when_the_volume_of_another_no_longer_covers_it(cluster, last):
    php = service(volumes=["/d"])
    cluster.deploy(db=service("volume:1"), php=service())
    cluster.deploy(db=service("volume:1", volumes_from=["php"]), php=php)
    cluster.deploy(db=service("volume:2", volumes_from=["php"]), php=php)
    drain(cluster, "n1")
    cluster.deploy(db=service("volume:2", **last), php=service() if last else php)
    assert cluster.where("db/1") == ["n1"]


def test_a_user_that_waits_stops_first_when_its_owner_gets_a_volume(cluster):
    db = service(volumes_from=["data"])
    cluster.deploy(db=db, data=data())
    drain(cluster, "n1")
    cluster.deploy(db=db, data=data(volumes=["/d"]))
    assert cluster.living() == ["db/1@n2 r2 RUNNING"]


def not_ready_db(task):
    is_new = task.replica.service == "db" and task.revision == 2
    return Report(task=task.id, state=TaskState.RUNNING, container_id="c") if is_new else None


def test_an_old_replica_stops_first_although_the_new_version_borrows_nothing(cluster):
    owner = service(replicas=2, volumes=["/d"])
    cluster.deploy(db=service(replicas=2, volumes_from=["php"]), php=owner)
    cluster.pulling = True
    cluster.deploy(db=service(replicas=2), php=owner)
    cluster.pulling, cluster.behaviour = False, not_ready_db
    cluster.deploy(db=service(replicas=2), php={**owner, "image": "plain:2"})
    assert [line for line in cluster.living() if "db/2" in line] == ["db/2@n2 r1 RUNNING"]


def test_an_owner_that_completes_at_once_keeps_its_node(cluster):
    cluster.deploy(data=data("volume:1"))
    drain(cluster, "n1")
    cluster.deploy(data=data("volume:2"), db=service(volumes_from=["data"]))
    assert "n2" not in {task.node for task in cluster.state.tasks.values()}


def test_the_user_of_a_completed_owner_goes_to_another_owner(cluster):
    on_n2 = {"placement": {"constraints": ["node.hostname==n2"]}}
    owners = {"data": data("volume:1"), "php": service("volume:1", deploy=on_n2)}
    cluster.deploy(db=service(volumes_from=["data"]), **owners)
    cluster.deploy(db=service(volumes_from=["php"]), **owners)
    assert cluster.living() == ["db/1@n2 r2 RUNNING", "php/1@n2 r1 RUNNING"]


def test_the_user_of_a_completed_owner_on_a_removed_node_names_the_remedy(cluster):
    cluster.deploy(db=service(volumes_from=["data"]), data=data("volume:1"))
    cluster.silent.append("n1")
    cluster.wait()
    cluster.do(RemoveNode(node="n1"))
    cluster.wait()
    waits = "waits until shop.data/1 runs, whose container it joins: its node is gone"
    assert reasons(cluster) == [f"{waits}; `orbctl restart shop.data -e default` runs it again"]
    cluster.do(RestartServices(app=SHOP, services=("data",)))
    cluster.wait()
    assert cluster.living() == ["db/1@n2 r1 RUNNING"]


def test_an_app_that_returns_waits_for_the_node_with_the_data_of_a_sidecar(cluster):
    app = {"web": service(), "side": service(volumes=["/s"], network_mode="service:web")}
    cluster.deploy(**app)
    cluster.do(DeleteApp(app=SHOP))
    drain(cluster, "n1")
    cluster.deploy(**app)
    drain(cluster, "n1", Availability.ACTIVE)
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def pausing(image, **keys):
    return service(image, deploy={"update_config": {"failure_action": "pause"}}, **keys)


@pytest.mark.parametrize("keys", [{}, {"tmpfs": ["/d"]}, {"volumes": ["/srv/db:/d"]}])
def test_a_drain_leaves_the_old_version_with_data_that_the_paused_one_lacks(cluster, keys):
    cluster.deploy(db=pausing("volume:1"))
    cluster.deploy(db=pausing("crash:1", **keys))
    drain(cluster, "n1")
    assert cluster.living() == ["db/1@n1 r1 RUNNING"]


def test_the_release_after_a_wrong_image_finds_the_data(cluster):
    cluster.deploy(db=pausing("volume:1"))
    cluster.deploy(db=pausing("crash:1"))
    drain(cluster, "n1")
    cluster.deploy(db=pausing("volume:2"))
    assert cluster.living() == ["db/1@n1 r3 RUNNING"]


def test_a_good_release_without_the_volume_frees_the_next_one_too(cluster):
    for image in ("volume:1", "plain:1"):
        cluster.deploy(db=service(image))
    drain(cluster, "n1")
    cluster.deploy(db=service("plain:2"))
    assert cluster.living() == ["db/1@n2 r3 RUNNING"]


def test_a_canary_during_the_first_pull_replaces_the_first_task(cluster):
    steps = {"x-orb": {"rollout": {"steps": ["50%"], "bake": "20s"}}}
    cluster.pulling = True
    cluster.deploy(db=service("volume:1", **steps))
    cluster.deploy(db=service("volume:2", **steps))
    cluster.pulling = False
    cluster.wait()
    assert cluster.living() == ["db/1@n1 r2 RUNNING"]


def test_a_sidecar_that_returns_with_another_image_leads_its_app_to_its_data(cluster):
    drain(cluster, "n1")
    cluster.deploy(web=service(), side=service("volume:1", network_mode="service:web"))
    cluster.do(DeleteApp(app=SHOP))
    drain(cluster, "n1", Availability.ACTIVE)
    cluster.deploy(web=service(), side=service("volume:2", network_mode="service:web"))
    assert cluster.living() == ["side/1@n2 r1 RUNNING", "web/1@n2 r1 RUNNING"]


def test_an_unfinished_release_of_a_setting_does_not_bind_a_freed_replica_again(cluster):
    for image in ("volume:1", "plain:1"):
        cluster.deploy(db=service(image))
    cluster.wait()
    cluster.silent.append("n1")
    cluster.wait()
    cluster.deploy(db=service(environment={"A": "1"}), broken=pausing("crash:1"))
    cluster.deploy(db=service("plain:2"))
    assert cluster.living() == ["db/1@n2 r4 RUNNING"]


def test_an_image_that_was_good_before_the_data_does_not_free_the_replica(cluster):
    for image in ("plain:1", "volume:1"):
        cluster.deploy(db=pausing(image))
    cluster.wait()
    cluster.behaviour = lambda task: failed(task) if task.revision == 3 and task.ready else None
    cluster.deploy(db=pausing("plain:1"))
    drain(cluster, "n1")
    cluster.deploy(db=pausing("volume:2"))
    assert cluster.living() == ["db/1@n1 r4 RUNNING"]
