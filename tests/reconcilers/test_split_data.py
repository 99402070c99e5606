"""A running replica gets a new volume unless its successor would lack data, or never start."""

from controlplane.reconcilers.deadlines import why_it_stays
from orb.lifecycle import Availability, ReleaseStatus
from tests.factories import a_service_key
from tests.reconcilers.seeing import a_survey
from tests.reconcilers.settling import scaled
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
        cluster.apply_app(*map(scaled, specs, counts))
        cluster.run(seconds)
    assert cluster.release()[1] is ReleaseStatus.DONE
    assert cluster.where("d/3") == cluster.where("d/1")
