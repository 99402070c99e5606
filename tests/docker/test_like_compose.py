"""The same Compose projects run under `docker compose` and under Orb, and behave the same: what
programs see of their containers, exit codes, published pages, the order and signals of the end."""

import asyncio
import shutil
import subprocess
import urllib.error
import urllib.request
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import docker
import pytest

from agent.runtime.containers.body import LABEL_CLUSTER, LABEL_REPLICA
from orb.tls import cluster_mark
from tests.cluster.harness import a_cluster, patiently
from tests.docker.test_cluster import removed  # noqa: F401 - a fixture

pytestmark = [pytest.mark.long, pytest.mark.docker]

PROJECTS: Final = Path(__file__).parent / "like_compose"
COMPOSE_PROJECT: Final = "com.docker.compose.project"
COMPOSE_SERVICE: Final = "com.docker.compose.service"
COMPOSE_NUMBER: Final = "com.docker.compose.container-number"
RUNS_S: Final = 240
LOOK_EVERY_S: Final = 0.5
"""Each look asks the engine for the output of all containers."""


class Project(NamedTuple):
    """A folder of `like_compose`, and what it consists of."""

    folder: str
    replicas: frozenset[str]
    port: int = 0
    """Published, with a web page."""


ALL: Final = (
    Project("program", frozenset({"plain/1", "words/1", "account/1", "files/1"})),
    Project("order", frozenset({"db/1", "migrate/1", "web/1", "once/1"}), 18230),
    Project("files", frozenset({"web/1", "api/1", "api/2", "hidden/1"}), 18231),
    Project("endings", frozenset({"seed/1", "seed/2", "web/1"}), 18232),
)
LASTING_NAMES: Final = {"files/1": "files-1-e01a88d2"}
"""The host names of replicas with volumes. Compose gives them the ID of the container, which would
change with each task."""


def with_lasting_name(line: str) -> str:
    """A line that a program wrote under Compose, as it must be under Orb."""
    name = LASTING_NAMES.get(line.partition(":")[0])
    return line.replace("(container)", name) if name else line


def the_program() -> list[str]:
    """`docker compose`, as a plugin or a program. Skips the test without version 2 or newer."""
    for words in (["docker", "compose"], ["docker-compose"]):
        if shutil.which(words[0]) is None:
            continue
        command = [*words, "version", "--short"]
        asked = subprocess.run(command, capture_output=True, text=True, check=False)
        if asked.returncode == 0 and not asked.stdout.startswith("1."):
            return words
    pytest.skip("Docker Compose 2 or newer is not installed")


def containers_of(engine: docker.DockerClient, project: Project, label: str) -> dict[str, str]:
    """The project's containers by their replicas, whoever has made them."""
    found, app = {}, f"like-{project.folder}"
    for one in engine.api.containers(all=True, filters={"label": label}):
        labels = one["Labels"]
        if COMPOSE_PROJECT in labels:
            place = (labels[COMPOSE_PROJECT], labels[COMPOSE_SERVICE], labels[COMPOSE_NUMBER])
        else:
            place = tuple(labels[LABEL_REPLICA].split("/")[1:])
        if place[0] == app:
            found["/".join(place[1:])] = one["Id"]
    return found


def page(port: int) -> str:
    """What a published port answers; empty if it does not yet."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=5) as answer:
            return str(answer.read().decode())
    except OSError, urllib.error.URLError:
        return ""


async def seen(
    engine: docker.DockerClient,
    project: Project,
    folder: Path,
    label: str,
    stop: Callable[[], Awaitable[None]],
) -> list[str]:
    """What a user sees of a project that was started: what each program writes, how it ends, the
    page, and in which order the programs are stopped."""

    async def told() -> dict[str, list[str]]:
        ids = containers_of(engine, project, label)
        output = {name: engine.api.logs(each).decode().splitlines() for name, each in ids.items()}
        has_told = {name for name, lines in output.items() if "told" in lines}
        return output if has_told == project.replicas else {}

    output = await patiently(told, RUNS_S, LOOK_EVERY_S)

    async def answers() -> str:
        return await asyncio.to_thread(page, project.port)

    answer = await patiently(answers) if project.port else ""
    ids = containers_of(engine, project, label)
    states = {name: engine.api.inspect_container(each)["State"] for name, each in ids.items()}
    lines = [f"{name}: {line}" for name in sorted(output) for line in output[name]]
    for name, state in sorted(states.items()):
        lines.append(f"{name}: {'runs' if state['Running'] else state['ExitCode']}")
    await stop()
    order = folder / "stops" / "order"
    stops = order.read_text().splitlines() if order.exists() else []
    return [*lines, f"page: {answer}", *stops]


class Compose:
    """Projects under `docker compose`."""

    def __init__(self, program: list[str], folder: Path) -> None:
        self._program = program
        self._folder = folder

    async def run(self, project: Project, *words: str) -> None:
        process = await asyncio.create_subprocess_exec(
            *self._program,
            *words,
            cwd=self._folder / project.folder,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        written, _ = await process.communicate()
        assert process.returncode == 0, written.decode()

    async def seen(self, engine: docker.DockerClient, project: Project) -> list[str]:
        label = f"{COMPOSE_PROJECT}=like-{project.folder}"
        folder = self._folder / project.folder
        try:
            await self.run(project, "up", "--detach")
            return await seen(engine, project, folder, label, lambda: self.run(project, "down"))
        finally:
            await self.run(project, "down", "--volumes", "--timeout", "0")


async def test_projects_behave_as_under_docker_compose(
    tmp_path: Path,
    engine: docker.DockerClient,
    removed: list[str],  # noqa: F811 - the fixture
) -> None:
    """All at once, as the parts of one cluster."""
    compose = Compose(the_program(), tmp_path / "compose")
    for side in ("compose", "orb"):
        shutil.copytree(PROJECTS, tmp_path / side)
    expected = await asyncio.gather(*(compose.seen(engine, project) for project in ALL))

    with a_cluster(tmp_path / "cluster", ("s1",)) as cluster:
        mark = cluster_mark(tmp_path / "cluster" / "certs" / "admin" / "ca.pem")
        removed.append(mark)
        cluster.start_agent("n1", "--runtime=docker")
        await cluster.leader()

        async def run(*words: str) -> None:
            code, output = await cluster.orbctl(*words, f"--timeout={RUNS_S}s")
            assert code == 0, output

        async def under_orb(project: Project) -> list[str]:
            folder = tmp_path / "orb" / project.folder
            await run("apply", "-f", str(folder))
            stop = partial(run, "delete", f"like-{project.folder}", "-y")
            return await seen(engine, project, folder, f"{LABEL_CLUSTER}={mark}", stop)

        found = await asyncio.gather(*map(under_orb, ALL))
    for project, ours, theirs in zip(ALL, found, expected, strict=True):
        assert ours == [*map(with_lasting_name, theirs)], project.folder
