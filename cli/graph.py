"""`orbctl graph`: shows the history of a metric as a chart, JSON or CSV.

The chart is text as wide as the terminal. Missing measurements are empty and listed below it; zero
is visible.
"""

import datetime as dt
import os
import shutil
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

import click

from cli.completion import complete_name
from cli.formatting import local_time, memory, now, parse_moment
from cli.kinds import split_kind
from cli.naming import from_here
from cli.output import as_json, print_document, print_sheet, sheet_option, single
from cli.scope import Scope, with_scope
from cli.tables import NARROWEST
from orb.errors import InvalidInput
from orb.metric_history import METRICS, NODE, SERVICE, History
from orb.routes import BEYOND_MS, LATENCY_BOUNDS_MS

if TYPE_CHECKING:
    from cli.client import Client


KNOWN: Final = {kind: ", ".join(METRICS[kind]) for kind in (SERVICE, NODE)}

ROWS: Final = 10
EIGHTHS: Final = " ▁▂▃▄▅▆▇█"
PLAIN: Final = " ___====#"
"""Bars for a terminal without Unicode."""
TICKS_MS: Final = tuple(
    minutes * 60_000
    for minutes in (1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1_440, 2_880, 10_080)
)
DAY_MS: Final = 86_400_000
COLUMNS_PER_TICK: Final = 9
STEPS: Final = (1, 2, 3, 4, 5, 6, 8, 10)
"""The possible ends of a scale, times a power of ten."""
GAP_MS_MIN: Final = 40_000
"""A shorter gap is not reported: the newest moment may be that old."""
GAPS_MAX: Final = 3
"""Gaps that are listed one by one."""


def _complete_metric(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[click.shell_completion.CompletionItem]:
    """The metrics of services and nodes, each with an explanation."""
    del ctx, param
    known = {**METRICS[NODE], **METRICS[SERVICE]}
    return [
        click.shell_completion.CompletionItem(name, help=metric.about)
        for name, metric in known.items()
        if name.startswith(incomplete)
    ]


@click.command(epilog=f"Metrics of a service: {KNOWN[SERVICE]}. Metrics of a node: {KNOWN[NODE]}.")
@click.argument("what", shell_complete=complete_name)
@click.argument("metric", shell_complete=_complete_metric)
@click.option(
    "--since",
    metavar="TIME",
    default="1h",
    show_default=True,
    help="6h for six hours ago, or RFC 3339; history is kept for two weeks.",
)
@click.option("--until", metavar="TIME", help="Like --since; default: now.")
@click.option(
    "--stale", is_flag=True, help="Accept the answer of any server, also without a leader."
)
@sheet_option
@with_scope
def graph(
    scope: Scope,
    *,
    what: str,
    metric: str,
    since: str,
    until: str | None,
    stale: bool,
    output: str,
) -> None:
    """Draw a metric of a service or node over time.

    `graph web cpu --since 6h`, `graph n2 memory`. If a node and a service have the same name, write
    `node/db` or `service/db`. Removed nodes and services keep their history for two weeks.
    """
    at = now()
    begin, end = parse_moment(since, at), at if until is None else parse_moment(until, at)
    if begin >= end:
        raise InvalidInput("--since is not before --until", remedy="write --since 6h --until 5h")
    kind, given = split_kind(what, (NODE, SERVICE))

    async def work(client: Client) -> History:
        from orb.v1 import control_pb2 as pb
        from orb.wire import to_record

        name = given if stale or kind == NODE else await from_here(client, environment, given)
        request = pb.HistoryRequest(
            environment=environment,
            name=name,
            kind=kind,
            metric=metric,
            since=begin,
            until=end,
            stale=stale,
        )
        return to_record(await client.channels.call("History", request, pb.HistoryReply), History)

    environment = scope.environment
    found = scope.run(work)
    if output == "csv":
        items = [as_json(point) for point in found.points]
        headings = ("at", "length_ms", "value")
        print_sheet(headings, [item for item in items if isinstance(item, dict)])
    elif output != "table":
        print_document(single("history", found), output)
    else:
        for line in _drawn(found):
            click.echo(line)


def _drawn(history: History) -> Iterator[str]:
    about = METRICS.get(history.thing, {}).get(history.metric)
    unit = f", in {history.unit}" if history.unit else ""
    yield f"{history.name} {history.metric}: {about.about if about else 'measured'}{unit}"
    if not history.points:
        span = f"from {local_time(history.since)} to {local_time(history.until)}"
        yield f"Nothing was measured {span}."
        return
    columns = max(NARROWEST, shutil.get_terminal_size().columns)
    yield from chart(history, columns, unicode=has_unicode(os.environ))
    values = [point.value for point in history.points]
    words = {"last": values[-1], "lowest": min(values), "highest": max(values)}
    yield ", ".join(f"{word} {amount(value, history.unit)}" for word, value in words.items())
    if missing := gaps(history):
        yield f"Nothing was measured {', '.join(missing)}."


def chart(
    history: History, columns: int, *, unicode: bool, zone: dt.tzinfo | None = None
) -> list[str]:
    """The lines of the chart, at most *columns* wide. Times are in *zone*, or local time."""
    top = scale_end(max(one.value for one in history.points), history.unit)
    labels = {ROWS: amount(top, history.unit), ROWS // 2: amount(top / 2, history.unit), 0: "0"}
    margin = max(map(len, labels.values()))
    marks = {"line": "─", "tick": "┬", "corner": "└", "side": "│", "at": "┤"}
    if not unicode:
        marks = {"line": "-", "tick": "+", "corner": "+", "side": "|", "at": "+"}
    averages = in_columns(history, max(1, columns - margin - 2))
    blocks = EIGHTHS if unicode else PLAIN
    lines = []
    for row in range(ROWS, 0, -1):
        side = marks["at" if row in labels else "side"]
        cells = "".join(blocks[_eighths(value, top, row - 1)] for value in averages)
        lines.append(f"{labels.get(row, ''):>{margin}} {side}{cells}".rstrip())
    ticks = _ticks(history, len(averages), zone)
    axis = "".join(marks["tick" if at in ticks else "line"] for at in range(len(averages)))
    lines.append(f"{labels[0]:>{margin}} {marks['corner']}{axis}")
    lines.append(" " * (margin + 2) + _tick_labels(ticks, len(averages)))
    return lines


def in_columns(history: History, columns: int) -> list[float | None]:
    """The average of each of *columns* equal parts of the time; None without measurements."""
    length = (history.until - history.since) / columns
    sums = [0.0] * columns
    weights = [0.0] * columns
    for point in history.points:
        start = max(point.at, history.since) - history.since
        end = min(point.at + point.length_ms, history.until) - history.since
        for column in range(int(start / length), min(columns, int(end / length) + 1)):
            weight = min(end, (column + 1) * length) - max(start, column * length)
            if weight > 0:
                sums[column] += point.value * weight
                weights[column] += weight
    return [total / weight if weight else None for total, weight in zip(sums, weights, strict=True)]


def gaps(history: History, zone: dt.tzinfo | None = None) -> list[str]:
    """The periods without measurements, such as `from 12:10 to 12:25`."""
    found = []
    is_long = history.until - history.since > DAY_MS
    end: int = history.since
    spans = [(point.at, point.at + point.length_ms) for point in history.points]
    for start, next_end in (*spans, (history.until, history.until)):
        if start - end >= GAP_MS_MIN:
            first, last = _local(end, zone), _local(start, zone)
            style = "%b %d %H:%M" if is_long or first.date() != last.date() else "%H:%M"
            found.append(f"from {first:{style}} to {last:{style}}")
        end = max(end, next_end)
    more = len(found) - GAPS_MAX
    return [*found[:GAPS_MAX], f"and {more} more times"] if more > 0 else found


def amount(value: float, unit: str) -> str:
    """A number with its unit in a short form: `1.5G`, `250 ms`, `12%`, `0.25`."""
    match unit:
        case "bytes":
            return memory(round(value))
        case "bytes/s":
            return f"{memory(round(value))}/s"
        case "ms" if value == BEYOND_MS:
            return f">{LATENCY_BOUNDS_MS[-1] // 1000} s"
        case "ms":
            return f"{_short(value)} ms" if value < 1000 else f"{_short(value / 1000)} s"
        case "percent":
            return f"{_short(value)}%"
        case _:
            return _short(value)


def scale_end(most: float, unit: str) -> float:
    """A round number that is at least *most*."""
    size = 1.0
    if unit.startswith("bytes"):
        while most / size >= 1000:
            size *= 1024
    if most <= 0:
        return size
    while most / size > STEPS[-1]:
        size *= 10
    while most / size <= STEPS[-1] / 10:
        size /= 10
    return size * next(step for step in STEPS if step * size >= most)


def has_unicode(environ: Mapping[str, str]) -> bool:
    """Whether the locale of the terminal supports Unicode."""
    locale = environ.get("LC_ALL") or environ.get("LC_CTYPE") or environ.get("LANG") or ""
    return "utf" in locale.lower() and environ.get("TERM") != "dumb"


def _eighths(value: float | None, top: float, row: int) -> int:
    """How much of a row is filled, in eighths. A measured value always shows in the bottom row."""
    if value is None:
        return 0
    level = max(1, round(value / top * ROWS * 8))
    return min(8, max(0, level - row * 8))


def _ticks(history: History, columns: int, zone: dt.tzinfo | None) -> dict[int, str]:
    """The columns with a time label, at round times."""
    length = (history.until - history.since) / columns
    step = next((one for one in TICKS_MS if one / length >= COLUMNS_PER_TICK), TICKS_MS[-1])
    found: dict[int, str] = {}
    for column in range(1, columns):
        at = history.since + column * length
        shift = _local(at, zone).utcoffset() or dt.timedelta()
        local = at + shift.total_seconds() * 1000
        last = local // step * step
        if local - last < length:
            is_day = last % DAY_MS == 0 and history.until - history.since > DAY_MS
            found[column] = _local(at - (local - last), zone).strftime(
                "%b %d" if is_day else "%H:%M"
            )
    return found


def _tick_labels(ticks: Mapping[int, str], columns: int) -> str:
    """The labels below their ticks, where there is room."""
    line = ""
    for column, text in ticks.items():
        start = max(0, column - len(text) // 2)
        if start + len(text) <= columns and (not line or start > len(line)):
            line = line.ljust(start) + text
    return line


def _local(at: float, zone: dt.tzinfo | None) -> dt.datetime:
    return dt.datetime.fromtimestamp(at / 1000, dt.UTC).astimezone(zone)


def _short(value: float) -> str:
    return f"{value:.0f}" if value >= 100 else f"{value:.3g}"
