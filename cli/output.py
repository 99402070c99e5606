"""Prints results: `-o table|wide|json|yaml|name`, and `-w` to watch.

Scripts rely on the JSON. Its keys are field names, its times are RFC 3339.
"""

import datetime as dt
import json
import sys
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import fields, is_dataclass
from enum import IntEnum
from functools import cache
from typing import TYPE_CHECKING, Final, cast, get_args, get_origin, get_type_hints

import click

from cli.columns import name_of, view_table
from cli.formatting import now
from cli.queries import View
from cli.safe_output import escaped
from cli.screen import Screen
from orb.ids import Millis
from orb.passwords import discreet

if TYPE_CHECKING:
    from _typeshed import DataclassInstance


FORMATS: Final = ("table", "wide", "json", "yaml", "name")

output_option = click.option(
    "-o",
    "--output",
    "output",
    type=click.Choice(FORMATS),
    default="table",
    show_default=True,
    help="The output format; json is stable between versions.",
)
document_option = click.option(
    "-o",
    "--output",
    "output",
    type=click.Choice(("table", "json", "yaml")),
    default="table",
    show_default=True,
    help="The output format; json is stable between versions.",
)
sheet_option = click.option(
    "-o",
    "--output",
    "output",
    type=click.Choice(("table", "json", "yaml", "csv")),
    default="table",
    show_default=True,
    help="The output format; json is stable between versions.",
)
watch_option = click.option("-w", "--watch", is_flag=True, help="Print again at every change.")

JSON_VERSION: Final = 1
"""Changes only if a key is removed or changes its meaning; new keys may be added at any time."""

_SENTENCES: Final = ("changes", "message")
"""Fields with text for people, such as the changes of a release. Passwords in commands are hidden
in JSON too, because pipelines log it."""

Json = None | bool | int | float | str | list["Json"] | dict[str, "Json"]


def print_document(document: Mapping[str, Json], output: str) -> None:
    """One document as JSON or YAML."""
    if output == "yaml":
        from orb.manifest.emit import emit

        click.echo(emit(document), nl=False)
    else:
        click.echo(escaped(json.dumps(document, indent=2, ensure_ascii=False)))


def print_sheet(
    headings: Sequence[str], items: Iterable[Mapping[str, Json]], *, with_headings: bool = True
) -> None:
    """Print items as CSV with a row for each; the heading `used.cpus` means `cpus` in `used`."""
    import csv
    import io

    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    if with_headings:
        writer.writerow(headings)
    for item in items:
        writer.writerow([_cell(item, heading.split(".")) for heading in headings])
    click.echo(escaped(text.getvalue()), nl=False)


def _cell(value: object, path: Sequence[str]) -> object:
    """The value at the path, with lists and maps as JSON; None if there is none."""
    for key in path:
        value = value.get(key) if isinstance(value, Mapping) else None
    if isinstance(value, dict | list):
        return json.dumps(value, ensure_ascii=False) if value else None
    return value


def print_compact(document: Json) -> None:
    """Print one document on one line and flush it, for scripts that watch."""
    click.echo(escaped(json.dumps(document, ensure_ascii=False, separators=(",", ":"))))


def print_watched(document: Json, output: str) -> None:
    """Print one of several documents: JSON on one line, YAML behind a separator."""
    if output == "yaml" and isinstance(document, dict):
        click.echo("---")
        print_document(document, output)
    else:
        print_compact(document)


def print_views(kind: str, views: Sequence[View], output: str) -> None:
    """Print the objects of one kind for `get`."""
    if output in {"json", "yaml"}:
        print_document(listing(kind, views), output)
    elif output == "name":
        for view in views:
            click.echo(name_of(kind, view))
        if len(places := {getattr(view, "environment", "") for view in views} - {""}) > 1:
            listed = ", ".join(sorted(places))
            click.echo(f"warning: these names are of {listed}: choose one with -e", err=True)
    elif views:
        for line in view_table(kind, views, now(), wide=output == "wide"):
            click.echo(line)
    else:
        click.echo(f"There are no {kind}.", err=True)


async def watch_views(kind: str, looks: AsyncIterator[tuple[View, ...]], output: str) -> None:
    """Print every result: redrawn on a terminal; as JSON, one compact document per line."""
    screen = Screen()
    async for views in looks:
        if output in {"json", "yaml"}:
            print_watched(listing(kind, views), output)
        elif output in {"table", "wide"}:
            screen.draw(view_table(kind, views, now(), wide=output == "wide"))
        else:
            print_views(kind, views, output)
        sys.stdout.flush()


def as_json(value: object) -> Json:
    """Convert records, and structures of records, to JSON."""
    if isinstance(value, IntEnum):
        return value.name.lower()
    if value is None or isinstance(value, bool | int | float | str):
        return value
    if is_dataclass(value) and not isinstance(value, type):
        return _record(value)
    if isinstance(value, Mapping):
        return {str(key): as_json(value[key]) for key in sorted(value)}
    if isinstance(value, Sequence):
        return [as_json(item) for item in value]
    raise TypeError(f"{type(value).__name__} has no form in JSON")


def _record(value: DataclassInstance) -> dict[str, Json]:
    times = _times(type(value))
    body: dict[str, Json] = {}
    for field in fields(value):
        part = getattr(value, field.name)
        is_time = field.name in times and isinstance(part, int)
        if field.name in _SENTENCES:
            is_list = isinstance(part, tuple)
            part = tuple(discreet(str(line)) for line in part) if is_list else discreet(part)
        body[field.name] = rfc3339(part) if is_time else as_json(part)
    return body


def listing(kind: str, items: Sequence[object]) -> dict[str, Json]:
    """The document of `get KIND -o json`."""
    return {"version": JSON_VERSION, "kind": kind, "items": [as_json(item) for item in items]}


def single(kind: str, record: object) -> dict[str, Json]:
    """The document of a command that shows one object: its own keys, with version and kind."""
    body = as_json(record)
    whole: dict[str, Json] = {"version": JSON_VERSION, "kind": kind}
    return whole | body if isinstance(body, dict) else whole


def rfc3339(at: int) -> str:
    """Milliseconds since the epoch as RFC 3339 in UTC: `2024-05-01T12:00:00.250Z`."""
    moment = dt.datetime.fromtimestamp(at / 1000, dt.UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


@cache
def _times(record: type) -> frozenset[str]:
    """The fields that are points in time: of the type Millis, but not durations (`…_ms`)."""
    hints = get_type_hints(record)
    return frozenset(
        name
        for name, hint in hints.items()
        if hint in {Millis, Millis | None} and not name.endswith("_ms")
    )


def headings(record: type) -> tuple[str, ...]:
    """The keys of a record's JSON; `used.cpus` is a nested one."""
    found: list[str] = []
    for name, hint in get_type_hints(record).items():
        kinds = [kind for kind in (hint, *get_args(hint)) if is_dataclass(kind)]
        is_list = get_origin(hint) is tuple
        if kinds and not is_list:
            found += (f"{name}.{inner}" for inner in headings(cast("type", kinds[0])))
        else:
            found.append(name)
    return tuple(found)
