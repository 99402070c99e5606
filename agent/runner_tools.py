"""The parts of an agent that all runners share."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from agent.files import Files
from agent.hidden_containers import HiddenContainers
from agent.images import Images
from agent.pid_sidecars import PidSidecars
from agent.reporter import Reporter
from agent.runtime.base import Runtime
from agent.store import Store
from agent.task_reports import Lacks
from agent.unreached_tasks import UnreachedTasks
from orb.clock import Clock
from orb.ids import TaskId
from orb.work import Assignment


@dataclass(frozen=True, slots=True)
class Tools:
    """What every runner works with."""

    runtime: Runtime
    clock: Clock
    reporter: Reporter
    store: Store
    files: Files
    images: Images
    lacks: Lacks
    hidden: HiddenContainers
    sidecars: PidSidecars
    unreached: UnreachedTasks
    request_listing: Callable[[], None]
    """Requests a listing of the containers soon; the result is passed to `Runner.observe`."""
    are_volumes_free: Callable[[Assignment], Awaitable[bool]]
    """Whether no older task of the same replica may still use this task's volumes."""
    missing_joined_service: Callable[[Assignment], str]
    """The service whose container this task joins and that does not run yet; empty if all run."""
    has_sidecars: Callable[[TaskId], bool]
    """Whether other tasks join the container of this one."""
