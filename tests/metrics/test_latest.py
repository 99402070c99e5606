"""The newest metrics, as decisions and people see them."""

from controlplane.metrics.latest import FRESH_MS, Latest, Reported, Total, Totals
from orb.ids import Millis, NodeName, TaskId
from orb.metrics import MetricsReport, NodeMetrics, TaskMetrics
from orb.routes import LATENCY_BOUNDS_MS, NO_REVISION, Traffic
from tests.factories import a_service, a_service_key, a_state_with

N1, N2 = NodeName("n1"), NodeName("n2")


def a_report(*tasks: int, cpu: int = 100) -> MetricsReport:
    rows = tuple(TaskMetrics(task=TaskId(task), cpu_millis=cpu) for task in tasks)
    return MetricsReport(node=NodeMetrics(cpu_millis=cpu), tasks=rows)


def test_a_report_replaces_all_that_its_node_said_before() -> None:
    latest = Latest()
    latest.put(N1, a_report(1, 2), Millis(1_000))
    latest.put(N2, a_report(3), Millis(1_000))
    latest.put(N1, a_report(2, cpu=200), Millis(2_000))

    assert latest.nodes == {
        N1: Reported(at=Millis(2_000), metrics=NodeMetrics(cpu_millis=200)),
        N2: Reported(at=Millis(1_000), metrics=NodeMetrics(cpu_millis=100)),
    }
    assert latest.tasks == {
        2: TaskMetrics(task=TaskId(2), at=Millis(2_000), cpu_millis=200),
        3: TaskMetrics(task=TaskId(3), at=Millis(1_000), cpu_millis=100),
    }


def test_what_is_old_is_forgotten_with_its_tasks() -> None:
    latest = Latest()
    latest.put(N1, a_report(1), Millis(0))
    latest.put(N2, a_report(2), Millis(5))

    latest.forget_old(Millis(FRESH_MS + 1))

    assert (list(latest.nodes), list(latest.tasks)) == ([N2], [2])


def test_requests_that_reached_no_task_are_kept_while_their_service_exists() -> None:
    web, removed = a_service_key(), a_service_key("removed")
    totals = Totals(a_state_with(a_service()))
    totals.add(
        Traffic(service=key, revision=NO_REVISION, requests=3, errors=3) for key in (web, removed)
    )

    assert totals.known() == {(web, NO_REVISION): Total(requests=3, errors=3)}


def test_the_counters_have_the_times_of_retried_requests() -> None:
    web, none = a_service_key(), [0] * (len(LATENCY_BOUNDS_MS) - 1)
    seen = Traffic(
        service=web,
        revision=NO_REVISION,
        requests=5,
        latency_ms=(3, 0, *none),
        retried_ms=(0, 2, *none),
    )
    totals = Totals(a_state_with(a_service()))
    totals.add([seen])

    assert totals.known() == {(web, NO_REVISION): Total(requests=5, latency=[3, 2, *none])}


def test_open_requests_are_those_of_the_last_fresh_report_of_each_proxy() -> None:
    service = a_service()
    totals = Totals(a_state_with(service))
    for node, sessions, at in (
        ("n1", 9, 0),
        ("n2", 3, 0),
        ("n1", 4, 5),
        ("n3", 8, 5),
        ("n3", 0, 6),
    ):
        traffic = [Traffic(service=service.key, revision=NO_REVISION, sessions=sessions)]
        totals.add(traffic)
        totals.note_open(NodeName(node), traffic, Millis(at))
    found = []
    for now in (10, FRESH_MS + 1, FRESH_MS + 6):
        totals.count_open(Millis(now))
        found += [one.open for one in totals.known().values()]
    assert found == [7, 4, 0]
