"""The interface of runtimes, which run tasks. Docker, processes and a fake implement it."""

import errno
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from orb.container import Hook
from orb.fillers import Filler
from orb.ids import Millis, ReplicaKey, TaskId
from orb.images import Login
from orb.spec import Healthcheck
from orb.work import Assignment, BoundPort, NodeFacts

STOP_GRACE_MS: Final = Millis(10_000)
"""The grace period of a task whose manifest sets none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Running:
    """The state of a task's container, also after it has ended."""

    task: TaskId
    container_id: str
    started: bool
    """False: created, but never started."""
    running: bool
    exit_code: int | None = None
    oom_killed: bool = False
    stopped: bool | None = None
    """Whether someone, or the end of the engine, stopped it; None: unknown, or after another exit
    code than 0 probably not."""
    error: str = ""
    started_at: Millis | None = None
    finished_at: Millis | None = None
    image_id: str = ""
    ports: tuple[BoundPort, ...] = ()
    ports_unused: bool = False
    """It has *ports*, but is known to listen at none, and runs another program than its image."""
    remark: str = ""
    """What users should know about the way it runs."""
    hook_failure: str = ""
    """After its end: how its `pre_stop` has failed; empty: it has not."""
    image_healthcheck: Healthcheck | None = None
    """The healthcheck of the image; it applies if the spec has none and does not disable it."""
    image_port: int | None = None
    """The TCP port at which the program of the image listens, as far as the image tells."""
    keeps: tuple[str, ...] | None = None
    """Folders with data that only this node has: in anonymous volumes and those of some plugins.
    None: unknown."""
    pid: int = 0
    """The main process, as the runtime numbers it; 0: none."""
    pid_container: str = ""
    """The ID of the container whose processes it has joined; empty: none."""
    is_gone: bool = False
    """The main process has ended, but the runtime cannot say how: it still counts as running."""
    is_disconnected: bool = False
    """Someone has taken all its networks away: it is not ready."""
    fault: str = ""
    """Why it cannot work any more and must be ended; empty: it can."""
    has_network: bool = False
    """Whether it has its own network namespace, so that its traffic can be measured."""
    sources: tuple[str, ...] = ()
    """What it mounts from this machine: volumes and bound folders."""
    stop_grace_ms: Millis = STOP_GRACE_MS
    """The grace period with which it was created, for a stop without its assignment."""
    stop_signal: str = ""
    """The signal with which it was created, perhaps that of its image; empty: the default."""
    replica: ReplicaKey | None = None
    """The replica of its task; None: only its assignment tells. A container that cannot be
    inspected names it only if it has anonymous volumes."""


@dataclass(frozen=True, slots=True)
class OutputLine:
    """One line of a task's output."""

    at: Millis
    stream: str
    """`stdout` or `stderr`."""
    text: str


class LogFile(NamedTuple):
    """The file with the output of a task, for log_search.py."""

    task: TaskId
    path: str
    """The newest file; older ones have the suffixes `.1`, `.2`."""
    is_json: bool
    """Whether the format is that of Docker's driver json-file, else that of supervisor.py."""


class Unreached(str):
    """The answer of a TCP probe if a program listens at the port, but at an address to which no
    connection is sent."""

    __slots__ = ()


class AtOtherPort(str):
    """The answer of a TCP probe if the container listens only at other ports."""

    __slots__ = ()


class RuntimeFailure(Exception):
    """The runtime could not carry out a request; the message is one line for users."""

    no_room = False
    """The disk of this machine has no room for the image or files, or another program has a port
    that the task publishes on its node."""
    taken_port: int | None = None
    """The port of the node that was in use; 0: the runtime has not said which one."""
    ended: Running | None = None
    """The container, if it ran before its start failed: it is kept for its output."""

    def __init__(
        self,
        message: str,
        *,
        image_missing: bool = False,
        image_unknown: bool = False,
        path_missing: bool = False,
        temporary: bool = False,
        status: int = 0,
    ) -> None:
        super().__init__(message)
        self.image_missing = image_missing
        """The image is not available."""
        self.image_unknown = image_unknown
        """Its registry answers, and does not have it."""
        self.path_missing = path_missing
        """A bound path, external volume or external network does not exist on this machine, or it
        has `no_room`: another node may have it."""
        self.temporary = temporary
        """The engine did not answer, or with *image_missing* the registry: this says nothing about
        the task."""
        self.status = status
        """The HTTP status of the engine's refusal; 0 if there is none."""


class WrongEngine(RuntimeFailure):
    """An engine answers that Orb cannot use."""


def without_room(failure: RuntimeFailure) -> RuntimeFailure:
    """The failure, caused by a full disk or a taken port: another node may have room."""
    failure.path_missing = failure.no_room = True
    return failure


def not_written(what: str, error: OSError) -> RuntimeFailure:
    """The failure to create *what* on a disk of this machine, which may be full."""
    failure = RuntimeFailure(f"cannot make {what}: {error}")
    return without_room(failure) if error.errno in {errno.ENOSPC, errno.EDQUOT} else failure


def missing_path(path: str) -> RuntimeFailure:
    """The failure of a task whose bound *path* does not exist here, and may not be created."""
    return RuntimeFailure(
        f"{path} is not on this node: create it here to start without its data, or start the node "
        "that has it",
        path_missing=True,
    )


class Terminal(Protocol):
    """A command in a task, with its input and output."""

    async def write(self, data: bytes) -> None:
        """Send input; empty bytes close the input."""
        ...

    async def resize(self, rows: int, columns: int) -> None:
        """Set the size of the user's terminal."""
        ...

    def output(self) -> AsyncIterator[tuple[str, bytes]]:
        """Yield (stream, bytes) until the command ends; the stream is `stdout` or `stderr`."""
        ...

    async def wait(self) -> int:
        """The exit code, once the command has ended."""
        ...

    async def close(self) -> None:
        """Clean up; end the command if it still runs."""
        ...


class ImageStore(Protocol):
    """The images of this machine's engine. An image is given by its name, by its ID (`sha256:…`),
    or by its registry digest (`name@sha256:…`). Each method raises RuntimeFailure."""

    async def is_there(self, image: str, platform: str) -> bool:
        """Whether the image exists here for that platform (`os/arch`, or empty for any)."""
        ...

    async def identity(self, image: str) -> str:
        """The engine's ID of the image: `sha256:…`; empty if it does not exist."""
        ...

    async def find(self, image: str, platform: str) -> tuple[str, str]:
        """The digest of the image and its platform; both empty if it does not exist."""
        ...

    async def in_registry(self, image: str, login: Login | None) -> str:
        """The registry's current digest for that name, as `name@sha256:…`."""
        ...

    async def pull(self, image: str, platform: str, login: Login | None = None) -> None:
        """Pull the image from its registry."""
        ...

    async def size(self, identity: str) -> int:
        """The approximate size of its archive in bytes."""
        ...

    async def layers(self, identity: str) -> Sequence[str]:
        """The digests of its layers, the lowest first."""
        ...

    async def held_layers(self, layers: Sequence[str]) -> int:
        """How many of the lowest of these layers exist here, so that an archive can omit them."""
        ...

    def save(self, identity: str) -> AsyncGenerator[bytes]:
        """The archive of the image: the same bytes each time."""
        ...

    async def load(self, archive: AsyncIterator[bytes]) -> Sequence[str]:
        """Load an archive while it arrives; return the IDs of its images."""
        ...

    async def tag(self, identity: str, image: str) -> None:
        """Make the name refer to this image."""
        ...

    async def reserve(self, identity: str, image: str) -> None:
        """Keep the image for a release even if a build takes its name, *image*. Never fails."""
        ...

    async def remove(self, pin: str, *names: str) -> bool:
        """Remove the name that Orb has given an image, and its own tags. The image is deleted too
        unless it has other names; return whether it was."""
        ...

    async def folders(self) -> tuple[str, str]:
        """The folder of the images, and that of the engine's other data; often the same."""
        ...


class Runtime(Protocol):
    """Runs tasks on this machine. Each method can be repeated safely, and affects only this agent's
    tasks."""

    name: str
    """`docker`, `process` or `fake`."""

    @property
    def trouble(self) -> str:
        """A problem of this machine that does not prevent tasks from running; empty if there is
        none."""
        ...

    @property
    def images(self) -> ImageStore | None:
        """The images of its tasks; None if tasks have no images."""
        ...

    @property
    def outside_volumes(self) -> Sequence[str]:
        """The volumes with data that others have created, as of the last `facts`; the most
        important first."""
        ...

    async def facts(self) -> tuple[str, Sequence[str]]:
        """Its version, and the tracked volumes on this machine (`environment.app.volume`)."""
        ...

    async def prepare(self, assignment: Assignment) -> None:
        """Prepare the image, volumes and networks. Raises RuntimeFailure."""
        ...

    async def fillers(self, assignment: Assignment, /) -> Sequence[Filler]:
        """Those of its fillers whose images its start needs. Raises RuntimeFailure."""
        ...

    async def start(self, assignment: Assignment) -> Running:
        """Create and start the container, or take over the existing one. Raises RuntimeFailure."""
        ...

    async def stop(self, task: TaskId, signal: str, grace_ms: Millis) -> None:
        """Send a signal, wait up to the grace period, then kill. No error if the container is gone.

        An empty *signal* means the one of the image, else SIGTERM.
        """
        ...

    async def remove(self, task: TaskId) -> None:
        """Remove the container and everything that belongs only to it. No error if it is gone."""
        ...

    async def list(self) -> Sequence[Running]:
        """All containers of this agent, running or not. Raises RuntimeFailure(temporary=True)."""
        ...

    def changes(self) -> AsyncIterator[None]:
        """Yield whenever something may have changed. Only `list` gives the actual state."""
        ...

    def logs(
        self, task: TaskId, *, tail: int | None, since: Millis | None, follow: bool
    ) -> AsyncIterator[OutputLine]:
        """The output, oldest line first; with *follow* until the task ends."""
        ...

    async def log_files(self, tasks: Sequence[TaskId]) -> tuple[Sequence[LogFile], Sequence[str]]:
        """The output files of those tasks that have any here, including ended ones, and why others
        cannot be searched. Raises RuntimeFailure."""
        ...

    async def execute(
        self,
        task: TaskId,
        command: Sequence[str],
        *,
        tty: bool,
        stdin: bool,
        hook: Hook | None = None,
    ) -> Terminal:
        """Run a command inside the task, with the settings of *hook*. Raises RuntimeFailure."""
        ...

    async def first_process(self, task: TaskId) -> tuple[int, str]:
        """The first process of its container, and the container ID in the name of its control
        group; (0, "") if it uses the network of this machine. Raises RuntimeFailure."""
        ...

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        """Run a Compose health `test`: whether it succeeded, and its output."""
        ...

    async def close(self) -> None:
        """Close connections and threads; the tasks keep running."""
        ...


class Facts(Protocol):
    """The facts and current state of this machine."""

    async def read(self) -> NodeFacts:
        """Read the facts; cheap enough for every few seconds."""
        ...
