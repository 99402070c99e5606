"""A service that autoscales keeps the number that was chosen, whatever people declare."""

from dataclasses import replace

import pytest

from controlplane.state.choices import IDLE, Choice, ChooseReplicas
from controlplane.state.commands import Applied, Refused, ScaleService, UndoRelease
from controlplane.state.scaling import explained, that_stay, why
from controlplane.state.tables import State
from orb.autoscale import Autoscale, Bounds, Lag
from orb.ids import Millis
from orb.spec import AppSpec, Mode, ServiceSpec
from tests.factories import NOW, a_service_spec, an_app_spec
from tests.state.test_rollouts import SHOP, WEB, current, declare, do, web

AUTOSCALE = Autoscale(least=2, most=20, requests=50.0)
CHOSEN = ChooseReplicas(service=WEB, old=3, new=8, metric="requests", amount=412, target=50)


def scaling(image: str = "app:v1", replicas: int = 3, autoscale: Autoscale = AUTOSCALE) -> AppSpec:
    service: ServiceSpec = a_service_spec(image=image, replicas=replicas)
    return an_app_spec(replace(service, autoscale=autoscale))


def count(state: State) -> int:
    return state.services[WEB].spec.replicas


def test_a_chosen_number_is_no_release_and_says_why() -> None:
    state = State()
    declare(state, scaling())

    assert do(state, CHOSEN) == Applied(number=8)

    assert (count(state), current(state).number, current(state).spec) == (8, 1, scaling())
    assert state.services[WEB].choice == Choice(
        at=Millis(NOW + 1_000), old=3, metric="requests", amount=412, target=50
    )
    event = state.events[-1]
    assert (event.kind, event.service, event.message) == (
        "autoscale.replicas",
        "web",
        "web: 3 → 8 replicas: 412 requests/s, target 50/s per replica",
    )


def test_releases_and_undos_keep_the_chosen_number_and_say_so() -> None:
    state = State()
    declare(state, scaling())
    do(state, CHOSEN)
    keeps = "web: keeps the 8 replicas that autoscaling has chosen"

    declare(state, scaling("app:v2"))
    assert count(state) == 8
    assert do(state, UndoRelease(app=SHOP)) == Applied(
        number=3, details=("web: image app:v2 -> app:v1", keeps)
    )
    assert count(state) == 8


def test_a_release_that_removes_replicas_does_not_claim_to_keep_them() -> None:
    state = State()
    declare(state, scaling())
    do(state, CHOSEN)
    declare(state, scaling(autoscale=replace(AUTOSCALE, most=5)))
    assert list(that_stay(state, current(state))) == ["web: autoscaling goes on from 5 replicas"]


def test_a_release_starts_one_replica_of_a_new_version_of_a_service_that_has_none() -> None:
    state = State()
    sleeps = replace(AUTOSCALE, least=0)
    declare(state, scaling(autoscale=sleeps))
    do(state, ChooseReplicas(service=WEB, old=3, new=0, metric=IDLE))

    declare(state, scaling(autoscale=replace(sleeps, most=10)))
    assert count(state) == 0

    declare(state, scaling("app:v2", autoscale=sleeps))
    assert count(state) == 1
    assert "".join(explained(state.services[WEB])).endswith("it went from 0 to 1: by a release")


def test_new_bounds_count_at_once_and_a_service_that_stops_to_autoscale_has_what_it_says() -> None:
    state = State()
    declare(state, scaling())
    do(state, CHOSEN)

    declare(state, scaling(autoscale=replace(AUTOSCALE, most=5)))
    assert count(state) == 5
    declare(state, web("app:v1", 4))
    assert count(state) == 4
    declare(state, scaling(replicas=10))
    assert count(state) == 4


LAG = Lag(target=10, kafka="kafka", topic="orders", group="enrich")


def test_fewer_replicas_than_min_run_where_more_would_find_nothing_to_do() -> None:
    state = State()
    by_lag = Autoscale(least=12, most=20, lag=LAG)
    declare(state, scaling(replicas=12, autoscale=by_lag))

    useful = ChooseReplicas(service=WEB, old=12, new=8, useful=8)
    assert isinstance(do(state, replace(useful, useful=None)), Refused)
    assert do(state, useful) == Applied(number=8)

    assert state.events[-1].message == "web: 12 → 8 replicas: more would find nothing to do"
    assert "".join(explained(state.services[WEB])) == (
        "autoscaling keeps 12 to 20 replicas, but fewer now; "
        "last it went from 12 to 8: more would find nothing to do"
    )
    declare(state, scaling("app:v2", replicas=12, autoscale=by_lag))
    assert "".join(that_stay(state, current(state))) == (
        "web: keeps the 8 replicas that autoscaling has chosen: "
        "`min` asks for 12, but more would find nothing to do"
    )
    assert count(state) == 8
    declare(state, scaling(autoscale=replace(by_lag, lag=replace(LAG, topic="returns"))))
    assert count(state) == 12


@pytest.mark.parametrize(
    ("command", "why"),
    [
        (replace(CHOSEN, old=4), "web has 3 replicas, not 4"),
        (
            replace(CHOSEN, new=21),
            "web autoscales with 2 to 20 replicas, not 21: change `x-orb.autoscale`",
        ),
    ],
)
def test_a_number_that_is_late_or_out_of_bounds_is_refused(
    command: ChooseReplicas, why: str
) -> None:
    state = State()
    declare(state, scaling())

    assert do(state, command) == Refused(why)


def test_bounds_of_some_times_allow_what_they_name() -> None:
    state = State()
    at_night = Bounds(cron="0 22 * * *", least=1)
    declare(state, scaling(autoscale=replace(AUTOSCALE, schedule=(at_night,))))

    assert do(state, replace(CHOSEN, new=1)) == Applied(number=1)


def test_scaling_by_hand_sets_the_number_from_which_autoscaling_goes_on() -> None:
    state = State()
    declare(state, an_app_spec(*scaling().services, a_service_spec("db", replicas=1)))

    answer = do(state, ScaleService(service=WEB, replicas=10))

    assert answer == Applied(
        number=1,
        changed=False,
        details=("web: replicas 3 -> 10, and autoscaling goes on from there",),
    )
    assert state.services[WEB].choice == Choice(at=Millis(NOW + 1_000), old=3, author="ann")
    assert do(state, ScaleService(service=WEB, replicas=30)) == Refused(
        "web autoscales with 2 to 20 replicas, not 30: change `x-orb.autoscale`"
    )
    both = ScaleService(service=WEB, replicas=5, others={"db": 2})
    assert do(state, both) == Applied(
        number=2,
        details=(
            "db: replicas 1 -> 2",
            "web: keeps the 5 replicas that autoscaling has chosen",
            "web: replicas 10 -> 5, and autoscaling goes on from there",
        ),
    )


def test_a_scale_to_0_says_that_autoscaling_starts_the_service_again() -> None:
    state, (web,) = State(), scaling().services
    declare(state, an_app_spec(replace(web, autoscale=replace(web.autoscale, least=0))))

    for _ in ("while it runs", "while it sleeps"):
        assert do(state, ScaleService(service=WEB, replicas=0)).details[-1] == (
            "warning: a request or other load starts web again, unless you apply it with "
            "`replicas: 0` and without `x-orb.autoscale`"
        )


@pytest.mark.parametrize(
    ("amount", "seen"), [(0, "no answer was measured"), (20, "answers took 20 ms")]
)
def test_the_reason_names_only_a_latency_that_was_measured(amount, seen):
    choice = Choice(at=NOW, old=4, metric="latency", amount=amount, target=300)
    assert why(choice) == f"{seen}, target 300 ms"


@pytest.mark.parametrize(
    "newer",
    [
        {"replicas": 1, "autoscale": AUTOSCALE},
        {"replicas": 0, "autoscale": replace(AUTOSCALE, least=0)},
        {"replicas": 1, "mode": Mode.GLOBAL},
    ],
)
@pytest.mark.parametrize("to", [None, 1])
def test_the_undo_of_one_service_restores_a_number_that_its_newer_version_lacks(newer, to):
    state, service = State(), a_service_spec(replicas=4)
    declare(state, an_app_spec(service))
    declare(state, an_app_spec(replace(service, **newer)))
    do(state, UndoRelease(app=SHOP, services=("web",), to=to))
    assert state.services[WEB].spec == service
