"""Which problems `status` shows if they are too many."""

from collections import Counter
from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.tables import Service
from orb.ids import Millis
from tests.api.looks import a_look
from tests.factories import NOW, a_node, a_service, a_state_with

DATABASE = a_service("db", environment="prod")


def problems_with(*services: Service) -> tuple[str, ...]:
    """None of the services runs, and the certificate of the node ends tomorrow."""
    look = a_look(a_state_with(a_node("n1"), *services))
    return status(replace(look, ends={"node n1": Millis(NOW + 86_400_000)}), Filter()).problems


@pytest.mark.parametrize(
    "many",
    [
        [a_service(f"s{number}", app="batch", environment="prod") for number in range(60)],
        [a_service(app=f"branch{number}", environment="preview") for number in range(60)],
    ],
    ids=["one app", "one environment"],
)
def test_many_failing_services_hide_no_other_problem(many: list[Service]) -> None:
    database, certificate = problems_with(DATABASE)

    assert problems_with(*many, DATABASE) == (
        *problems_with(*many)[:48],
        database,
        certificate,
        "and 12 more problems",
    )


def test_apps_get_equal_shares() -> None:
    many = (a_service(f"s{number}", app=app) for app in "ab" for number in range(60))

    shown = problems_with(*many)[:-2]

    assert Counter(line.partition(".")[0] for line in shown) == {"a": 25, "b": 24}
