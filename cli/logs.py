"""`orbctl logs`: prints the log lines of tasks in order of time, each with its replica.

With `--grep`, the nodes search, and only matching lines are sent.
"""

import re
import zlib
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

import click

from cli.completion import complete_name
from cli.dev_logs import colour_of
from cli.formatting import local_time, now, parse_moment
from cli.namesakes import beside_namesake
from cli.naming import COUNT_MAX, find_app, from_here
from cli.older_servers import check_supported
from cli.output import as_json, print_compact
from cli.queries import LogQuery
from cli.safe_output import without_sequences
from cli.scope import Scope, with_scope
from cli.screen import note
from orb.cluster import LogLine
from orb.errors import InvalidInput

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from cli.client import Client


ORB: Final = "orb"
"""The stream name of Orb's own messages, which go to stderr."""
END: Final = "end"
"""The stream name of the marker between the output of a task and that of its successor."""
_POSIX_CLASS: Final = re.compile(r"(?<!\\)\[[^]]*?(?<!\\)(\[:[a-z]{4,6}:])")
"""As in `[[:digit:]]`. Python reads that as other characters, so a search would find nothing."""


class Lines(click.IntRange):
    """A number of lines; Docker writes `all` for every line."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """The number."""
        return COUNT_MAX if value == "all" else super().convert(value, param, ctx)


@click.command()
@click.argument("name", required=False, default="", shell_complete=complete_name)
@click.option("-f", "--follow", is_flag=True, help="Follow the output.")
@click.option(
    "-n",
    "--tail",
    type=Lines(min=0),
    metavar="LINES",
    help="Only the last lines of each task; with --grep, of all matches (default 1000).",
)
@click.option(
    "--grep",
    "pattern",
    metavar="PATTERN",
    help="Only lines that match this regular expression, also of ended tasks.",
)
@click.option("-i", "--ignore-case", is_flag=True, help="With --grep: ignore case.")
@click.option(
    "-p", "--previous", is_flag=True, help="Only each replica's last task that has ended."
)
@click.option("--since", metavar="TIME", help="10m for ten minutes ago, or RFC 3339.")
@click.option("-t", "--timestamps", is_flag=True, help="Show the time of each line.")
@click.option("--no-prefix", "--no-log-prefix", is_flag=True, help="Print only the lines.")
@click.option("--raw", is_flag=True, help="Keep control sequences, which can change your terminal.")
@click.option(
    "-o", "--output", type=click.Choice(("text", "json")), default="text", show_default=True
)
@with_scope
def logs(
    scope: Scope,
    name: str,
    *,
    follow: bool,
    tail: int | None,
    pattern: str | None,
    ignore_case: bool,
    previous: bool,
    since: str | None,
    timestamps: bool,
    no_prefix: bool,
    raw: bool,
    output: str,
) -> None:
    """Show the output of a service, a replica or an app: `logs -f web`, `logs web/2`.

    `logs --grep 'time.?out' --since 2d` searches all nodes; name a service or a node to search
    less. With -f it shows matching lines as they arrive. Patterns are Python's: `a|b` finds
    either. The codes of colours count as text, so write `ERROR.*timeout` for coloured output.

    Without a name it shows the app of the manifest in this folder, or the only app. --grep searches
    all apps, and all environments unless one is chosen. A service goes before an app of its name.

    Earlier tasks of a replica come first, each with a line at its end; with --tail only the newest.

    Colours stay on a terminal. Sequences that move the cursor or clear the screen are removed
    unless you pass --raw.
    """
    if not name and follow and pattern is not None:
        raise click.UsageError("name a service, a replica or an app to follow matching lines")
    if previous and (follow or pattern is not None):
        raise click.UsageError("--previous goes neither with --follow nor with --grep")
    query = LogQuery(
        environment=scope.environment if name or pattern is None else scope.filter_environment,
        name=name,
        tail=None if tail is None else min(tail, COUNT_MAX),
        since=parse_moment(since, now()) if since else None,
        follow=follow,
        previous=previous,
    )
    matching = None if pattern is None else LineFilter(pattern, ignore_case=ignore_case)
    known = query.environment if follow or pattern is None else ""  # a search may span several
    shown = LineFormatter(timestamps=timestamps, prefix=not no_prefix, usual=scope.environment)

    async def work(client: Client) -> None:
        asked = await _meant(client, query, everywhere=pattern is not None)
        async for line in _lines(client, asked, matching, chosen=scope.filter_environment):
            if line.stream == ORB:
                note(f"{line.replica}: {line.text}" if line.replica else line.text)
            elif output != "json":
                shown.show(line, raw=raw)
            elif line.stream != END:
                print_compact(as_json(replace(line, environment=line.environment or known)))

    scope.run(work)


async def _meant(client: Client, query: LogQuery, *, everywhere: bool) -> LogQuery:
    """The query with the full name. An empty one stands for the app of the manifest in this folder,
    or the only app; with *everywhere* it stays empty. Raises NotFound, InvalidInput."""
    environment, name = query.environment, query.name
    if name:
        meant = await from_here(client, environment, name)
        services = await beside_namesake(client, environment, name)
        if others := [one for one in services if one != name]:
            note(f"this shows only the service {name}; its app {name} also has {', '.join(others)}")
        return replace(query, name=meant)
    if everywhere:
        return query
    app = (await find_app(client, environment, "", strict=False)).app
    if of_app := len(services := await beside_namesake(client, environment, app)) > 1:
        what = f"the logs of the whole app {app}, which has a service of that name"
        check_supported(await client.status(), what, f"name a service: {', '.join(services)}")
    return replace(query, name=app, of_app=of_app)


class LineFilter:
    """Matches lines with a pattern."""

    def __init__(self, pattern: str, *, ignore_case: bool) -> None:
        """Raises InvalidInput for an invalid regular expression."""
        self._ignore_case = ignore_case
        if found := _POSIX_CLASS.search(pattern):
            raise InvalidInput(
                f"--grep does not support classes such as {found[1]}",
                remedy=r"write \d for a digit, \s for a space, or a range such as [a-z]",
            )
        try:
            self._pattern = re.compile(pattern, re.IGNORECASE if ignore_case else 0)
        except (re.error, ValueError, OverflowError, RecursionError) as error:
            raise InvalidInput(
                f"--grep {pattern!r} is not a valid regular expression: {error}",
                remedy="write a backslash before ( [ * and ? to match these characters",
            ) from None

    def matches(self, line: LogLine) -> bool:
        """Whether the line matches."""
        return self._pattern.search(line.text) is not None

    async def search(
        self, client: Client, query: LogQuery, chosen: str = ""
    ) -> AsyncIterator[LogLine]:
        """Search on all nodes; returns the newest matches, oldest first. A *chosen* environment
        also limits the search of a node. Raises OrbError."""
        from orb.cluster import LogLine
        from orb.v1 import control_pb2, types_pb2
        from orb.wire import to_record

        if query.tail == 0:  # for the servers, 0 means their default
            return
        request = control_pb2.SearchLogsRequest(
            environment=query.environment,
            name=query.name,
            pattern=self._pattern.pattern,
            ignore_case=self._ignore_case,
            since=query.since or 0,
            limit=query.tail or 0,
            only_environment=bool(chosen),
        )
        async for message in client.channels.stream("SearchLogs", request, types_pb2.LogLine):
            yield to_record(message, LogLine)


async def _lines(
    client: Client, query: LogQuery, matching: LineFilter | None, *, chosen: str
) -> AsyncIterator[LogLine]:
    """All lines or only matching ones. The nodes search, unless new lines are followed."""
    if query.previous:
        check_supported(await client.status(), "--previous")
    if matching is not None and not query.follow:
        async for line in matching.search(client, query, chosen):
            yield line
        return
    async for line in client.logs(query):
        if matching is None or line.stream == ORB or matching.matches(line):
            yield line


class LineFormatter:
    """Formats lines; the prefixes are as wide as the widest one so far."""

    def __init__(self, *, timestamps: bool, prefix: bool, usual: str = "") -> None:
        """Prefixes name each environment but the *usual* one."""
        self._usual = {"", usual}
        self._timestamps = timestamps
        self._prefix = prefix
        self._wide = 0

    def show(self, line: LogLine, *, raw: bool) -> None:
        """Print a line. With *raw*, Orb's own messages go to stderr."""
        from cli.terminal import write  # imports asyncio, which help does without

        if line.stream == END and not self._prefix:
            note(without_sequences(line.text))
        elif raw:
            click.echo(self.head(line), nl=False)  # without its colour in a pipe
            write("stdout", f"{line.text}\n".encode(errors="replace"))
        else:
            click.echo(self.head(line) + without_sequences(line.text))

    def head(self, line: LogLine) -> str:
        """The prefix of a line: replica and time."""
        words = []
        if self._prefix:
            name = line.replica
            name += "" if line.environment in self._usual else f" in {line.environment}"
            self._wide = max(self._wide, len(name))
            title = click.style(name.ljust(self._wide), fg=colour_of(zlib.crc32(name.encode())))
            words.append(f"{title} |")
        if self._timestamps:
            words.append(local_time(line.time, precise=True))
        return "".join(f"{word} " for word in words)
