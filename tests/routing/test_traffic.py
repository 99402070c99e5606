"""What proxies have counted, in a sliding window."""

from dataclasses import replace

from controlplane.routing.traffic import (
    REPORT_MS,
    SLICE_MS,
    SLICES_MAX,
    Window,
    by_service,
    percentile,
    together,
)
from controlplane.state.view import Measured
from orb.ids import Millis
from orb.routes import BEYOND_MS, LATENCY_BOUNDS_MS, Traffic
from tests.factories import NOW, a_service_key

WEB = a_service_key("web")
START = Millis(NOW // SLICE_MS * SLICE_MS)


def counts(**by_bucket: int) -> tuple[int, ...]:
    bounds = [f"b{bound}" for bound in LATENCY_BOUNDS_MS]
    return tuple(by_bucket.get(name, 0) for name in [*bounds, "more"])


def seen(requests: int, errors: int = 0, revision: int = 1, **latency: int) -> Traffic:
    return Traffic(
        service=WEB,
        revision=revision,
        requests=requests,
        errors=errors,
        latency_ms=counts(**latency) if latency else (),
    )


def test_counts_of_all_nodes_are_summed_by_revision() -> None:
    window = Window()
    window.add([seen(10, 1, b5=10)], START)
    window.add([seen(5, b10=5), seen(1, revision=2)], START)
    assert window.sums(START) == {
        (WEB, 1): Measured(requests=15, errors=1, latency_ms=counts(b5=10, b10=5)),
        (WEB, 2): Measured(requests=1, latency_ms=counts()),
    }


def test_what_is_older_than_the_window_is_forgotten() -> None:
    window = Window()
    window.add([seen(10, b5=10)], START)
    window.add([seen(1, b1=1)], Millis(START + SLICE_MS))
    late = Millis(START + SLICES_MAX * SLICE_MS)
    assert window.length_ms(Millis(late - 1)) == SLICES_MAX * SLICE_MS - 1
    assert window.sums(late) == {(WEB, 1): Measured(requests=1, latency_ms=counts(b1=1))}
    assert window.sums(Millis(late + SLICE_MS)) == {}


def test_the_first_counts_of_a_new_leader_are_of_as_much_time_as_one_report() -> None:
    window = Window()
    window.add([seen(100)], START)
    assert window.length_ms(Millis(START + 10)) == REPORT_MS


def test_what_was_counted_before_the_clock_was_set_back_is_forgotten() -> None:
    window = Window()
    window.add([seen(10, 10)], Millis(START + 3_600_000))
    window.add([seen(1)], START)

    assert window.sums(START) == {(WEB, 1): Measured(requests=1, latency_ms=counts())}


def test_it_is_known_in_how_many_slices_there_were_errors_and_slow_answers() -> None:
    window = Window()
    for part, errors in enumerate((1, 0, 2)):
        for _ in range(2):
            window.add([seen(10, errors, b5=10)], Millis(START + part * SLICE_MS))
    [measured] = window.sums(START).values()
    assert (measured.spread[0], measured.spread[1 + LATENCY_BOUNDS_MS.index(5)]) == (2, 3)
    [measured] = window.sums(Millis(START + SLICES_MAX * SLICE_MS)).values()
    assert (measured.spread[0], sum(measured.spread)) == (1, 3)


def test_a_connection_that_is_only_open_leaves_the_counts_of_others_right() -> None:
    """Its proxy tells of it without a request; the sum went before the slices that refer to it."""
    window = Window()
    idle = Traffic(service=a_service_key("db"), revision=1, requests=0, sessions=1)
    window.add([idle, seen(9, b5=9)], START)
    assert window.sums(START) == {(WEB, 1): Measured(requests=9, latency_ms=counts(b5=9))}
    window.add([idle, seen(1, b5=1)], Millis(START + SLICE_MS))
    late = Millis(START + SLICES_MAX * SLICE_MS)
    assert window.sums(late) == {(WEB, 1): Measured(requests=1, latency_ms=counts(b5=1))}
    assert window.sums(Millis(late + SLICE_MS)) == {}


def test_a_service_is_all_of_its_revisions() -> None:
    window = Window()
    window.add([seen(10, 2, b5=10), seen(1, revision=2, b5=1)], START)
    window.add([Traffic(service=a_service_key("db"), revision=1, requests=99)], START)
    expected = Measured(requests=11, errors=2, latency_ms=counts(b5=11))
    assert together(window.sums(START), WEB, (1, 2, 3)) == expected


def test_a_percentile_is_the_bound_that_holds_it() -> None:
    assert percentile(counts(b1=98, b500=2), 0.5) == 1
    assert percentile(counts(b1=98, b500=2), 0.99) == 500
    assert percentile(counts(b1=1, more=9), 0.99) == BEYOND_MS
    assert percentile(counts(), 0.5) is None


def test_retried_requests_count_for_people_but_not_for_gates() -> None:
    window, late = Window(), Millis(START + SLICES_MAX * SLICE_MS)
    report = replace(seen(3, b5=1), retried_ms=counts(b2000=2))
    window.add([report, report], START)
    sums = window.sums(START)
    assert sums[WEB, 1].latency_ms == counts(b5=2)
    assert together(sums, WEB, [1]).latency_ms == counts(b5=2, b2000=4)

    window.add([seen(1, b1=1)], Millis(START + SLICE_MS))
    assert window.sums(late) == {(WEB, 1): Measured(requests=1, latency_ms=counts(b1=1))}


def test_the_sums_of_a_service_have_the_times_of_retried_requests() -> None:
    window = Window()
    window.add([replace(seen(5, b5=3), retried_ms=counts(b500=2))], START)
    slices = window.slices_before(Millis(START + SLICE_MS), 1)

    assert by_service(slices) == {WEB: Measured(requests=5, latency_ms=counts(b5=3, b500=2))}
