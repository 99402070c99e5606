"""`orbctl graph`, and the chart that it draws."""

import datetime as dt
from collections.abc import Callable, Sequence

import pytest

from cli.graph import amount, chart, gaps, has_unicode, scale_end
from orb.ids import Millis
from orb.metric_history import History, HistoryPoint
from orb.v1 import control_pb2 as pb
from tests.cli.conftest import Orbctl
from tests.cli.fake_control import FakeCluster, Refusal, a_node_view, a_service_view
from tests.cli.test_completion import offered

Golden = Callable[[str, str], None]
HOUR = 3_600_000
NOON = int(dt.datetime(2024, 5, 1, 12, tzinfo=dt.UTC).timestamp() * 1000)


def a_history(values: Sequence[float | None], length_ms: int = HOUR // 60) -> History:
    """An hour of CPU, or longer, from noon on; None is missing."""
    return History(
        thing="service",
        name="shop.web",
        metric="cpu",
        unit="cores",
        since=Millis(NOON),
        until=Millis(NOON + len(values) * length_ms),
        points=tuple(
            HistoryPoint(
                at=Millis(NOON + number * length_ms), length_ms=Millis(length_ms), value=value
            )
            for number, value in enumerate(values)
            if value is not None
        ),
    )


RISING: Sequence[float | None] = [
    None if 30 <= minute < 40 else minute / 30 for minute in range(60)
]


@pytest.mark.parametrize("unicode", [True, False])
def test_a_chart_shows_heights_times_and_gaps(golden: Golden, *, unicode: bool) -> None:
    lines = chart(a_history(RISING), 60, unicode=unicode, zone=dt.UTC)

    assert unicode or all(line.isascii() for line in lines)
    golden(f"cli/graph-{'unicode' if unicode else 'ascii'}.txt", "\n".join(lines) + "\n")


@pytest.mark.parametrize("columns", [10, 40, 80, 200])
@pytest.mark.parametrize("hours", [0.01, 1, 50, 336])
def test_a_chart_fits_its_width(columns: int, hours: float) -> None:
    lines = chart(a_history(RISING, int(hours * HOUR / 60)), columns, unicode=True, zone=dt.UTC)

    assert max(map(len, lines)) <= columns


def test_nothing_measured_is_not_the_same_as_zero() -> None:
    lines = chart(a_history([0.0, None, 1.0, 1.0]), 13, unicode=True, zone=dt.UTC)

    assert lines[9] == "    │▁▁  ████"


def test_gaps_are_told_in_words() -> None:
    assert gaps(a_history(RISING), dt.UTC) == ["from 12:30 to 12:40"]
    assert gaps(a_history([1.0, None] * 10, HOUR), dt.UTC) == [
        "from 13:00 to 14:00",
        "from 15:00 to 16:00",
        "from 17:00 to 18:00",
        "and 7 more times",
    ]


def test_a_scale_ends_at_a_round_number() -> None:
    ends = [scale_end(most, "cores") for most in (0, 0.013, 1, 7.1, 99, 4_200)]
    assert ends == [1, 0.02, 1, 8, 100, 5_000]
    assert scale_end(3.3 * 2**30, "bytes") == 4 * 2**30


def test_amounts_have_their_units() -> None:
    found = [
        amount(value, unit)
        for value, unit in [
            (1.5 * 2**30, "bytes"),
            (2_048, "bytes/s"),
            (250, "ms"),
            (10_001, "ms"),
            (12.34, "percent"),
            (0.25, "cores"),
            (412, "requests/s"),
        ]
    ]
    assert found == ["1.5G", "2K/s", "250 ms", ">10 s", "12.3%", "0.25", "412"]


def test_the_locale_says_what_a_terminal_can_show() -> None:
    assert has_unicode({"LANG": "en_US.UTF-8"})
    assert not has_unicode({"LANG": "en_US.UTF-8", "LC_ALL": "C"})
    assert not has_unicode({"LANG": "en_US.UTF-8", "TERM": "dumb"})
    assert not has_unicode({})


# --- the command ----------------------------------------------------------------------------------


def answer(history: History) -> pb.HistoryReply:
    return pb.HistoryReply(
        thing=history.thing,
        name=history.name,
        metric=history.metric,
        unit=history.unit,
        since=history.since,
        until=history.until,
        points=[
            pb.HistoryPoint(at=one.at, length_ms=one.length_ms, value=one.value)
            for one in history.points
        ],
    )


def test_a_graph_asks_for_the_span_and_draws_it(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.history = answer(a_history([1.0, 2.0, 3.0]))

    result = orbctl(
        *("graph", "web", "cpu"),
        *("--since", "2024-05-01T12:00:00Z", "--until", "2024-05-01T13:00:00Z"),
    )

    lines = result.stdout.splitlines()
    assert lines[0] == "shop.web cpu: CPU used by all replicas, in cores"
    assert lines[-1] == "last 3, lowest 1, highest 3"
    [request] = cluster.asked("History")
    assert request == pb.HistoryRequest(
        environment="default", name="web", metric="cpu", since=NOON, until=NOON + HOUR
    )


def test_a_history_can_be_read_by_programs(
    orbctl: Orbctl, cluster: FakeCluster, golden: Golden
) -> None:
    cluster.history = answer(a_history([1.0, None, 2.5]))

    golden("cli/graph.json", orbctl("graph", "web", "cpu", "-o", "json").stdout)
    assert orbctl("graph", "web", "cpu", "-o", "csv").stdout.splitlines() == [
        "at,length_ms,value",
        "2024-05-01T12:00:00.000Z,60000,1.0",
        "2024-05-01T12:02:00.000Z,60000,2.5",
    ]


def test_a_wrong_metric_is_answered_with_those_that_exist(
    orbctl: Orbctl, cluster: FakeCluster
) -> None:
    cluster.refusals.append(
        Refusal(
            method="History",
            error="InvalidInput",
            details="there is no metric 'cpus' of a service",
            remedy="shop.web has replicas, cpu",
        )
    )

    result = orbctl("graph", "web", "cpus")

    assert result.exit_code == 2
    assert "there is no metric 'cpus'" in result.stderr
    assert "shop.web has replicas, cpu" in result.stderr


def test_a_span_that_ends_before_it_begins_is_refused(orbctl: Orbctl) -> None:
    result = orbctl("graph", "web", "cpu", "--since", "1h", "--until", "2h")

    assert (result.exit_code, "--since is not before --until" in result.stderr) == (2, True)


def test_names_and_metrics_are_completed(orbctl: Orbctl, cluster: FakeCluster) -> None:
    del orbctl
    cluster.services, cluster.nodes = [a_service_view()], [a_node_view("n1")]

    assert offered("graph", "") == ["web", "n1"]
    assert offered("graph", "web", "cpu") == ["cpu", "cpu-pressure"]


def test_a_gap_over_midnight_has_its_dates() -> None:
    (gap,) = gaps(a_history([*[None] * 23, 1.0], HOUR), dt.UTC)
    assert gap == "from May 01 12:00 to May 02 11:00"


@pytest.mark.parametrize("kind", ["node", "service"])
def test_a_kind_selects_one_meaning_of_a_name(orbctl: Orbctl, cluster: FakeCluster, kind) -> None:
    cluster.history = answer(a_history([1.0]))

    orbctl("graph", f"{kind}/db", "cpu")

    assert [(one.kind, one.name) for one in cluster.asked("History")] == [(kind, "db")]
