"""A running replica gets a new volume unless its successor would lack data, or never start."""

from dataclasses import replace

from controlplane.reconcilers.delay_reasons import why_it_stays
from controlplane.state.commands import DeleteApp
from orb.ids import AppKey
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Placement, ServiceSpec
from tests.factories import a_service_key
from tests.reconcilers.seeing import a_survey
from tests.reconcilers.settling import scaled
from tests.reconcilers.test_data_of_other_apps import apply_all, using
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_volumes_given_away import has_volumes
from tests.reconcilers.test_volumes_taken_over import services


def test_a_task_is_not_stopped_for_one_that_the_scheduler_would_let_wait_for_its_data() -> None:
    cluster = Real(nodes=2)
    with_y, without = (scaled(services({"c": each})[0], 2) for each in ("xy", "x"))
    cluster.apply_app(with_y)
    cluster.run(10)
    for node in ("n1", "n2"):
        has_volumes(cluster, node, "xy")
    cluster.apply_app(without)
    cluster.run(60)
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.apply_app(without, *services({"d": "z"}))
    cluster.run(10)
    cluster.set_availability("n1", Availability.ACTIVE)
    for volumes in ("z", "zy"):
        cluster.apply_app(with_y, *services({"d": volumes}))
        cluster.run(60)
    assert cluster.living() == ["c/1@n1 r4 RUNNING", "c/2@n2 r4 RUNNING", "d/1@n2 r3 RUNNING"]
    survey = a_survey(cluster.state, cluster.now)
    (place,) = survey.kept[a_service_key("d")]
    assert "its volume y would be empty on n2: that data is on n1" in why_it_stays(survey, place)


def test_a_replica_without_other_data_shares_a_volume_with_another_one_of_its_service() -> None:
    cluster, counts = Real(), (2, 3, 3)
    for volumes, seconds in ((("x", "y", ""), 10), (("xy", "y", "y"), 0), (("x", "", "y"), 90)):
        specs = services(dict(zip("abd", volumes, strict=True)))
        cluster.apply_app(*map(scaled, specs, counts, strict=False))
        cluster.run(seconds)
    assert cluster.release()[1] is ReleaseStatus.DONE
    assert cluster.where("d/3") == cluster.where("d/1")


def test_a_replica_returns_to_its_volume_though_another_app_left_one_of_that_name() -> None:
    def db(node: str, *volumes: str) -> ServiceSpec:
        spec, placement = using("db", *volumes), Placement(constraints=(f"node.hostname=={node}",))
        return replace(spec, task=replace(spec.task, placement=placement))

    cluster = Real(nodes=2)
    apply_all(cluster, "shop", db("n1", "x"))
    apply_all(cluster, "blog", db("n2", "x"))
    cluster.run(10)
    has_volumes(cluster, "n1", "x")
    apply_all(cluster, "shop", db("n1"))
    cluster.run(40)
    cluster.do(DeleteApp(app=AppKey("default", "blog")))
    apply_all(cluster, "shop", db("n1", "x"))
    cluster.run(40)
    assert cluster.living() == ["db/1@n1 r3 RUNNING"]
