"""`orbctl dev`: starts, shows and stops a local cluster of processes."""

import os
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

import click

from cli.context import telling_switch
from cli.formatting import coloured, count
from cli.manifest_options import ManifestPath
from cli.output import JSON_VERSION, document_option, print_document
from cli.scope import Scope, confirm, yes_option
from cli.screen import note
from cli.suggestions import in_scope, suggest_directory
from cli.tables import table
from orb.errors import InvalidInput, NotFound
from orb.extras import check_extra

if TYPE_CHECKING:
    from cli.devplan import Plan, Runtime
    from cli.output import Json

RUNTIMES: Final = ("docker", "process", "fake")

directory_option = click.option(
    "--dir",
    "directory",
    type=ManifestPath(path_type=Path, file_okay=False),
    help="The folder of the cluster; default: .orb/dev here or in a folder above.",
)


@click.group(invoke_without_command=True)
@click.option("--servers", type=int, help="1, 3 or 5 servers; 3 if not given.")
@click.option("--nodes", type=int, help="How many nodes; 3 if not given.")
@click.option(
    "--runtime",
    type=click.Choice(RUNTIMES),
    help="What runs the tasks; default: the Docker Engine if it answers, else processes.",
)
@directory_option
@click.option("-d", "--detach", is_flag=True, help="Return once the cluster is ready.")
@click.pass_context
def dev(
    context: click.Context,
    *,
    servers: int | None,
    nodes: int | None,
    runtime: str | None,
    directory: Path | None,
    detach: bool,
) -> None:
    """Start a cluster on this machine, with real servers and agents.

    In the foreground it shows all logs, and Ctrl-C stops the cluster. Its state stays on disk, and
    the next `orbctl dev` continues with it.
    """
    context.obj = directory
    suggest_directory(directory)
    if context.invoked_subcommand is not None:
        return
    from cli.devcluster import Wish, check_original, plan_for, prepare, supervisor_of
    from cli.devplan import directory_of, holds_local_cluster, load

    place = directory_of(directory, Path.cwd())
    if holds_local_cluster(place):
        check_original(load(place))
    wish = Wish(
        directory=place, servers=servers, nodes=nodes, runtime=cast("Runtime | None", runtime)
    )
    if _is_running(place):
        plan = load(place)
        note(f"The local cluster in {plan.directory} is already running.")
        if unmet := " ".join(wish.unmet_by(plan)):
            first = f"orbctl dev stop{_dir_option(plan)}"
            note(f"warning: {unmet} has no effect while the cluster runs: run `{first}` first")
        _start(plan, detach=detach, is_running=supervisor_of(plan) is not None)
        return
    plan = plan_for(wish)
    prepare(plan)
    _start(plan, detach=detach, is_running=False)


@dev.command()
@directory_option
@click.option("--keep-tasks", is_flag=True, help="Leave containers and processes running.")
@click.option("--wipe", is_flag=True, help="Delete the cluster's folder and volumes.")
@yes_option
@click.pass_obj
def stop(
    outer: Path | None, *, directory: Path | None, keep_tasks: bool, wipe: bool, yes: bool
) -> None:
    """Stop the local cluster and all its tasks. Its state stays on disk without --wipe."""
    from cli import devcluster

    suggest_directory(directory)
    plan = _plan(directory or outer)
    scope = click.get_current_context().find_object(Scope)
    if scope is not None and scope.context_name not in {None, plan.context}:
        raise InvalidInput(
            f"the local cluster in {plan.directory} is {plan.context}, not {scope.context_name!r}",
            remedy="`orbctl dev stop` selects a cluster by its folder: pass --dir, not --context",
        )
    if wipe:
        confirm(f"This deletes {plan.directory} with all state and volumes.", yes=yes)
    with telling_switch():
        devcluster.stop(plan, keep_tasks=keep_tasks, wipe=wipe, tell=click.echo)
    if not wipe:
        click.echo(
            in_scope(f"Its state stays in {plan.directory}; start it again with `orbctl dev`.")
        )


@dev.command()
@directory_option
@document_option
@click.pass_obj
def status(outer: Path | None, *, directory: Path | None, output: str) -> None:
    """Show the processes of the local cluster. Exits with 1 if one is missing."""
    suggest_directory(directory)
    plan = _plan(directory or outer)
    document = describe(plan)
    if output == "table":
        _print_status(plan, document)
    else:
        print_document(document, output)
    if not document["running"]:
        from cli.devcluster import check_not_halted

        check_not_halted(plan)
        sys.exit(1)


def describe(plan: Plan) -> dict[str, Json]:
    """The local cluster as JSON."""
    from cli.processes import running_in

    running = running_in(plan.directory)

    def part(name: str, address: str) -> dict[str, Json]:
        child = running.children.get(name)
        alive = child is not None and child.is_running
        return {
            "name": name,
            "address": address,
            "running": alive,
            "pid": child.pid if child and alive else None,
            "restarts": running.restarts.get(name, 0),
            "log": str(plan.logs / f"{name}.log"),
        }

    servers = [part(server.name, server.address) for server in plan.servers]
    nodes = [part(node.name, "") | {"zone": node.zone} for node in plan.nodes]
    return {
        "version": JSON_VERSION,
        "kind": "dev",
        "running": all(each["running"] for each in (*servers, *nodes)),
        "directory": str(plan.directory),
        "context": plan.context,
        "runtime": plan.runtime,
        "reason": plan.reason,
        "servers": cast("list[Json]", servers),
        "nodes": cast("list[Json]", nodes),
    }


def _start(plan: Plan, *, detach: bool, is_running: bool) -> None:
    import asyncio

    from cli import devcluster
    from cli.dev_logs import follow_logs
    from cli.halted_servers import try_again

    check_extra("server", "a cluster on this machine")
    if plan.runtime == "docker":
        check_extra("agent", "a node with the runtime docker")
    note(f"runtime {plan.runtime}: {plan.reason}")
    try_again(plan)
    try:
        if not is_running:
            devcluster.launch(plan, with_terminal=not detach)
        asyncio.run(devcluster.until_healthy(plan, note))
        note(_how_to_reach(plan))
        if detach or is_running:
            return
        note("Ctrl-C stops the cluster and all its tasks.")
        follow_logs(plan)
    except KeyboardInterrupt:
        if detach or is_running:
            raise
        note("")
        devcluster.stop(plan, keep_tasks=False, wipe=False, tell=note)
        note(f"Its state stays in {plan.directory}; start it again with `orbctl dev`.")
    else:
        note("The cluster was stopped by another command.")


def _how_to_reach(plan: Plan) -> str:
    from cli.contexts import resolve

    size = f"{count(len(plan.servers), 'server')} and {count(len(plan.nodes), 'node')}"
    try:
        here = resolve(None, os.environ, Path.cwd()).name == plan.context
    except NotFound:
        here = False
    how = "orbctl" if here else f"orbctl --context {plan.context}"
    stop = f"orbctl dev stop{_dir_option(plan)}"
    return f"The cluster is ready: {size}. Check it with `{how} status`; stop it with `{stop}`."


def _dir_option(plan: Plan) -> str:
    """The option with which other `dev` commands find the cluster from this folder."""
    from cli.devplan import directory_of

    is_here = directory_of(None, Path.cwd()) == plan.directory
    return "" if is_here else f" --dir {shlex.quote(str(plan.directory))}"


def _is_running(directory: Path) -> bool:
    from cli.processes import running_in

    supervisor = running_in(directory).supervisor
    return supervisor is not None and supervisor.is_running


def _plan(directory: Path | None) -> Plan:
    from cli.devcluster import check_original
    from cli.devplan import directory_of, load

    plan = load(directory_of(directory, Path.cwd()))
    check_original(plan)
    return plan


def _print_status(plan: Plan, document: dict[str, Json]) -> None:
    click.echo(f"directory  {plan.directory}")
    click.echo(f"context    {plan.context}")
    click.echo(f"runtime    {plan.runtime}: {plan.reason}\n")
    parts = cast("list[dict[str, Json]]", document["servers"])
    parts += cast("list[dict[str, Json]]", document["nodes"])
    rows = [
        [
            str(part["name"]),
            coloured("running" if part["running"] else "down"),
            str(part["pid"] or "-"),
            str(part["restarts"]),
            str(part["address"] or "-"),
            str(part["log"]),
        ]
        for part in parts
    ]
    for line in table(["NAME", "STATE", "PID", "RESTARTS", "ADDRESS", "LOG"], rows):
        click.echo(line)
