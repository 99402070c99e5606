"""Plans, starts, monitors and stops a local cluster."""

import asyncio
import os
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import TYPE_CHECKING, Final

from cli import dev_wipe, devplan, engine
from cli.certificate_folder import authority_in, ensure, folder_of
from cli.contexts import Context, all_contexts, current_name, remove, save, use
from cli.dev_supervisor import END_WITHIN_S
from cli.devplan import LOOPBACK, DevNode, DevServer, Plan, Runtime
from cli.docker_contexts import uses_tls
from cli.formatting import count
from cli.halted_servers import halted
from cli.image_exclusions import check_links, exclude_clusters
from cli.processes import SUPERVISOR, Process, Running, end, running_in
from cli.queries import Failed
from cli.screen import note
from orb.cluster import StatusView
from orb.contents import memory_folders
from orb.errors import Conflict, InvalidInput, NotFound, OrbError, Unavailable
from orb.tls import Identity, cluster_mark

if TYPE_CHECKING:
    from cli.client import Client

SERVERS: Final = 3
NODES: Final = 3
ON_REQUEST: Final = "as requested"
HEALTHY_WITHIN_S: Final = 60.0
"""The timeout until a local cluster has a leader and all its nodes are ready, in seconds."""
LOOK_EVERY_S: Final = 0.3
RESTARTS_MAX: Final = 3
"""A process that ended this often while starting is reported as broken."""
LOG_LINES_OF_A_FAILURE: Final = 15
USER: Final = Identity("user", "admin")

Tell = Callable[[str], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Wish:
    """The requested options; None keeps the previous value or the default."""

    directory: Path
    servers: int | None = None
    nodes: int | None = None
    runtime: Runtime | None = None

    def unmet_by(self, plan: Plan) -> list[str]:
        """The given options that differ from the plan."""
        pairs = (
            ("--servers", self.servers, len(plan.servers)),
            ("--nodes", self.nodes, len(plan.nodes)),
            ("--runtime", self.runtime, plan.runtime),
        )
        return [f"{flag} {wanted}" for flag, wanted, has in pairs if wanted not in {None, has}]


def plan_for(wish: Wish) -> Plan:
    """The existing plan with the requested changes, or a new one. Raises InvalidInput, Conflict."""
    try:
        old = devplan.load(wish.directory)
    except NotFound:
        old = None
    runtime, reason = choose_runtime(wish.runtime or (old.runtime if old else None))
    if wish.runtime is None and old is not None:
        reason = old.reason
    return Plan(
        directory=wish.directory,
        context=old.context if old and not _is_name_taken(old) else _context_name(),
        runtime=runtime,
        reason=reason,
        docker_host=engine.host(),
        servers=_servers(old, wish),
        nodes=_nodes(old, wish),
    )


def check_original(plan: Plan) -> None:
    """Raises Conflict for a copied local cluster: its processes, containers and volumes belong to
    the original, which still needs them."""
    own = folder_of(plan.certificates, USER) / "ca.pem"
    known = _saved_context(plan)
    other = own if known is None else known.certificates / "ca.pem"
    if not (own.is_file() and other.is_file()) or other.samefile(own):
        return
    if cluster_mark(other) == cluster_mark(own):
        original = other.parents[3]
        copy = shlex.quote(str(plan.directory))  # unquoted, `shop copy/…` names the original
        raise Conflict(
            f"{plan.directory} is a copy of the local cluster in {original}: nothing was done",
            remedy=f"delete the copy with `rm -r {copy}`; `orbctl dev` starts a new one",
        )


def choose_runtime(wanted: Runtime | None) -> tuple[Runtime, str]:
    """The runtime and the reason for it. Raises Unavailable if the requested one is missing."""
    if wanted in {"process", "fake"}:
        return wanted, ON_REQUEST
    at = engine.host()
    is_elsewhere = at.startswith("ssh:") or (at.startswith("tcp:") and uses_tls())
    found = f"the Docker Engine at {at} is elsewhere" if is_elsewhere else engine.find(at)
    if isinstance(found, engine.Engine):
        return "docker", f"the Docker Engine {found.version} answers at {found.host}"
    if wanted == "docker":
        raise Unavailable(found, remedy="start it, or run processes with --runtime process")
    return "process", found


def prepare(plan: Plan) -> None:
    """Create certificates, folders, the plan's file and the context, unless they exist."""
    if current := running_in(plan.directory).alive:
        end(current, END_WITHIN_S)  # their supervisor was killed: stop them and start again
    devplan.check_folder(plan.directory)
    devplan.check_ports(plan.servers)
    is_new = not devplan.holds_local_cluster(plan.directory)
    devplan.make_folder(plan.directory, 0o700)
    _warn_of_other_owner(plan.directory.resolve())
    (plan.directory / ".gitignore").write_text(devplan.IGNORE_ALL, encoding="utf-8")
    authority, _ = authority_in(plan.certificates, plan.context)
    wanted = {Identity("server", server.name): [LOOPBACK] for server in plan.servers}
    ensure(plan.certificates, authority, wanted)
    others = dict.fromkeys((USER, *(Identity("node", node.name) for node in plan.nodes)), ())
    ensure(plan.certificates, authority, others, renew=True)  # some may have been forgotten
    devplan.save(plan)
    context = context_of(plan)
    known = _saved_context(plan)
    save(replace(context, environment=known.environment) if known and not is_new else context)
    if context.folder and (context.folder / "Dockerfile").is_file():
        try:
            exclude_clusters(context.folder)
            check_links(context.folder)
        except Failed as error:  # the cluster works; `apply --build` refuses
            note(f"warning: {error.message}: {error.remedy}")
    if not current_name():
        use(plan.context)


def _warn_of_other_owner(directory: Path) -> None:
    """Agents write no configs below a folder of another user, such as a project under `sudo`."""
    for folder in (*reversed(directory.parents), directory):
        if folder.stat().st_uid not in {0, os.geteuid()}:
            note(
                f"warning: services with configs will fail, because {folder} belongs to another "
                "user\n  → start the cluster as that user, or with a --dir outside of that folder"
            )
            return


def context_of(plan: Plan) -> Context:
    """The context of the cluster; it applies automatically in the folder of its start."""
    own = plan.directory.parts[-2:] == devplan.DEFAULT_DIRECTORY.parts
    return Context(
        name=plan.context,
        servers=plan.addresses,
        certificates=folder_of(plan.certificates, USER),
        folder=plan.directory.parents[1] if own else None,
    )


def launch(plan: Plan, *, with_terminal: bool) -> None:
    """Start the supervisor of all processes. Without *with_terminal*, it outlives orbctl."""
    plan.logs.mkdir(parents=True, exist_ok=True)
    command = [sys.executable, "-P", "-m", "cli.dev_supervisor", str(plan.directory)]
    with (plan.logs / f"{SUPERVISOR}.log").open("ab") as log:
        subprocess.Popen(  # noqa: S603 - our own module
            [*command, *(["--with-parent"] if with_terminal else [])],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            env={**os.environ, **devplan.python_path()},
        )


async def until_healthy(plan: Plan, tell: Tell) -> StatusView:
    """Wait for all servers and nodes; reports each change. Raises Unavailable with the reason."""
    from cli.client import Client

    client = Client(context_of(plan))
    deadline = time.monotonic() + HEALTHY_WITHIN_S
    told = ""
    try:
        while True:
            view = await _status_if_answered(client)
            state = _progress(plan, view)
            if state != told:
                tell(state)
                told = state
            if view is not None and _is_healthy(plan, view):
                return view
            check_not_halted(plan)
            broken = _failing_process(plan)
            if broken or time.monotonic() > deadline:
                raise _not_healthy(plan, broken)
            await asyncio.sleep(LOOK_EVERY_S)
    finally:
        await client.close()


def _is_healthy(plan: Plan, view: StatusView) -> bool:
    all_answer = all(server.healthy for server in view.servers)
    return bool(view.leader) and all_answer and _ready(view) >= len(plan.nodes)


def stop(plan: Plan, *, keep_tasks: bool, wipe: bool, tell: Tell) -> None:
    """Stop all processes, then the remaining tasks; with *wipe*, delete the cluster."""
    if wipe:
        dev_wipe.check_nothing_mounted(plan.directory)
    running = running_in(plan.directory)
    alive = running.alive
    if running.supervisor and running.supervisor.is_running:
        end([running.supervisor], END_WITHIN_S + 5)
    end([each for each in alive if each != running.supervisor], END_WITHIN_S)
    (plan.directory / "processes.json").unlink(missing_ok=True)
    tell(f"{len(alive)} processes ended")
    if not keep_tasks:
        removed = remove_tasks(plan, volumes=wipe)
        tell(f"{count(removed, 'task')} of the cluster removed from this machine")
    if wipe:
        is_taken = _is_name_taken(plan)
        dev_wipe.delete_files(plan.directory)
        if not is_taken:
            remove(plan.context)
        tell(f"deleted {plan.directory}" + ("" if is_taken else f" and the context {plan.context}"))


def remove_tasks(plan: Plan, *, volumes: bool) -> int:
    """Remove the tasks that the agents left running; returns their number. Raises Unavailable."""
    ca = plan.certificates / "ca" / "ca.pem"
    if not ca.is_file():
        return 0
    mark = cluster_mark(ca)
    _remove_secret_files(plan, mark)
    _remove_proxies(plan)
    if plan.runtime == "docker":
        return engine.remove_all(plan.docker_host, f"orb.cluster={mark}", volumes=volumes)
    return asyncio.run(_remove_processes(plan, mark)) if plan.runtime == "process" else 0


def _remove_secret_files(plan: Plan, mark: str) -> None:
    """Remove files that the agents keep in memory: the secrets of tasks."""
    for folder in memory_folders(os.geteuid()):
        for node in plan.nodes:
            shutil.rmtree(Path(folder) / f"{mark}-{node.name}", ignore_errors=True)


def _remove_proxies(plan: Plan) -> None:
    """Remove what outlives the agents: proxies, and the addresses of services."""
    from agent.network.setup import leave

    for node in plan.nodes:
        leave(plan.data(node.name))


async def _remove_processes(plan: Plan, mark: str) -> int:
    from agent.runtime.processes.runtime import ProcessRuntime

    removed = 0
    for node in plan.nodes:
        folder = plan.data(node.name) / "processes"
        if not folder.is_dir():
            continue
        chance = Random()  # noqa: S311 - it only chooses ports
        runtime = ProcessRuntime(folder, LOOPBACK, f"{mark}-{node.name}", chance)
        here = await runtime.list()
        await asyncio.gather(*(runtime.stop(one.task, "", one.stop_grace_ms) for one in here))
        for one in here:
            await runtime.remove(one.task)
        await runtime.close()
        removed += len(here)
    return removed


def tail(log: Path, lines: int) -> Iterator[str]:
    """The last lines of a log; empty if there is none."""
    if log.is_file():
        yield from log.read_text(encoding="utf-8", errors="replace").splitlines()[-lines:]


def supervisor_of(plan: Plan) -> Process | None:
    """The supervisor, if it runs."""
    supervisor = running_in(plan.directory).supervisor
    return supervisor if supervisor and supervisor.is_running else None


def _servers(old: Plan | None, wish: Wish) -> tuple[DevServer, ...]:
    if old is None:
        return devplan.new_servers(
            SERVERS if wish.servers is None else wish.servers, wish.directory
        )
    if wish.servers not in {None, len(old.servers)}:
        raise InvalidInput(
            f"this cluster has {count(len(old.servers), 'server')}; that cannot be changed",
            remedy="delete it with `orbctl dev stop --wipe`, or use another --dir",
        )
    return old.servers


def _nodes(old: Plan | None, wish: Wish) -> tuple[DevNode, ...]:
    if wish.nodes is not None:
        return devplan.new_nodes(wish.nodes)
    return old.nodes if old else devplan.new_nodes(NODES)


def _context_name() -> str:
    """`dev`, or the next free name."""
    taken = {context.name for context in all_contexts() if not _has_no_cluster(context)}
    names = ["dev", *(f"dev-{number}" for number in range(2, len(taken) + 3))]
    return next(name for name in names if name not in taken)


def _saved_context(plan: Plan) -> Context | None:
    return next((each for each in all_contexts() if each.name == plan.context), None)


def _is_name_taken(plan: Plan) -> bool:
    """Whether the name of the cluster's context now leads to another cluster."""
    known = _saved_context(plan)
    if known is None or _has_no_cluster(known):
        return False
    return not known.certificates.resolve().is_relative_to(plan.certificates.resolve())


def _has_no_cluster(context: Context) -> bool:
    """Whether the context is that of a local cluster whose folder was deleted."""
    is_local = all(server.startswith(f"{LOOPBACK}:") for server in context.servers)
    try:
        if is_local:
            context.certificates.stat()
    except OSError as error:
        return not isinstance(error, PermissionError)
    return False


async def _status_if_answered(client: Client) -> StatusView | None:
    try:
        return await client.status()
    except OrbError:
        return None


def _ready(view: StatusView) -> int:
    return view.nodes.get("ready", 0)


def _progress(plan: Plan, view: StatusView | None) -> str:
    if view is None or not view.leader:
        return f"{count(len(plan.servers), 'server')} started, no leader yet"
    return f"leader {view.leader}, {_ready(view)} of {count(len(plan.nodes), 'node')} ready"


def _failing_process(plan: Plan) -> str:
    """A process that ends repeatedly; empty if there is none."""
    running: Running = running_in(plan.directory)
    often = (name for name, n in running.restarts.items() if n >= RESTARTS_MAX)
    return next(often, "")


def check_not_halted(plan: Plan) -> None:
    """Raises Conflict if a server stays down. Its log ends with the cause and the remedy."""
    if told := [f"{name} stays down; {_end_of_log(plan, name, 3)}" for name in halted(plan)]:
        raise Conflict(
            "\n".join(told),
            remedy="fix the cause and run `orbctl dev` again, or delete the cluster with "
            "`orbctl dev stop --wipe`",
        )


def _end_of_log(plan: Plan, name: str, lines: int) -> str:
    return "\n  | ".join(["the last lines of its log:", *tail(plan.logs / f"{name}.log", lines)])


def _not_healthy(plan: Plan, broken: str) -> Conflict | Unavailable:
    if broken:
        return Conflict(
            f"{broken} fails repeatedly; {_end_of_log(plan, broken, LOG_LINES_OF_A_FAILURE)}",
            remedy="fix the cause, or delete the cluster with `orbctl dev stop --wipe`",
        )
    return Unavailable(
        f"the cluster was not ready after {HEALTHY_WITHIN_S:.0f} s",
        remedy=f"see `orbctl dev status` and the logs in {plan.logs}",
    )
