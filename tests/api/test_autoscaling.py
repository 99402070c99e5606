"""What `status` and `describe` say about services that autoscale."""

from dataclasses import replace

from controlplane.api.describe import describe
from controlplane.api.look import Filter, Look
from controlplane.api.names import Asked
from controlplane.api.status import status
from orb.autoscale import Autoscale, Bounds
from tests.api.looks import a_look
from tests.factories import a_node, a_service, a_service_key, a_service_spec, a_state_with, a_task

USUAL = "autoscaling keeps 1 to 2 replicas, and has not had to change their number yet"


def scaled(*schedule: Bounds) -> Look:
    spec = replace(a_service_spec(replicas=1), autoscale=Autoscale(most=2, schedule=schedule))
    return a_look(a_state_with(a_service(spec=spec), a_task(1, node="n1"), a_node("n1")))


def why(look: Look) -> list[str]:
    told = describe(look, Asked("default", "web")).explanation
    return [line for line in told if "proxy" not in line.lower()]


def test_describe_names_the_limits_of_the_schedule_while_they_apply() -> None:
    day = Bounds(cron="0 8 * * *", least=3, most=4)

    assert why(scaled(day)) == [USUAL, "its `schedule` sets other limits now: 3 to 4 replicas"]
    assert why(scaled(day, Bounds(cron="0 20 * * *"))) == [USUAL]


def test_a_queue_that_cannot_be_measured_is_a_problem() -> None:
    look = replace(scaled(), unknown_lags={a_service_key(): "no answer"})

    assert status(look, Filter()).problems == ("shop.web: no answer",)
    assert why(look) == [USUAL, "no answer"]
