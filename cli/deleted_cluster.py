"""Ends the tasks of a local cluster whose folder was deleted while it ran, as `git clean` does: no
command would find them any more."""

import contextlib
import os
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cli.devplan import Plan, holds_local_cluster
from cli.processes import Process, end, process
from orb.errors import OrbError
from orb.tls import cluster_mark

END_WITHIN_S: Final = 5.0
"""How long tasks that are processes have to end, in seconds; then they are killed."""
_WITH_DATA: Final = ("processes", "volumes")
"""The folders of an agent that may have data of tasks."""
_DELETED: Final = " (deleted)"
"""How the kernel marks the working directory of a process if it was deleted."""


@dataclass(frozen=True, slots=True)
class Traces:
    """What finds the tasks without the files of the cluster."""

    directory: Path
    lock: int
    """The open lock file of the cluster's supervisor."""
    docker_host: str
    mark: str
    """The mark of the cluster's containers; empty if its tasks are processes."""

    @property
    def folder_was_deleted(self) -> bool:
        """Whether the folder was deleted."""
        return os.fstat(self.lock).st_nlink == 0

    def end_tasks(self) -> None:
        """End all tasks. Volumes stay."""
        if self.mark:
            from cli import engine

            with contextlib.suppress(OrbError):
                engine.remove_all(self.docker_host, f"orb.cluster={self.mark}", volumes=False)
        end(list(self._processes()), END_WITHIN_S)

    def remove_files_of_agents(self) -> None:
        """Agents have created them again meanwhile, and a new cluster needs an empty folder."""
        data = self.directory / "data"
        if holds_local_cluster(self.directory) or data.is_symlink():
            return
        for path in data.glob("n[0-9]*/*"):
            is_of_agent = path.parent.name[1:].isdecimal() and not path.parent.is_symlink()
            if is_of_agent and path.name not in _WITH_DATA:
                shutil.rmtree(path, ignore_errors=True)
                with contextlib.suppress(OSError):  # it was a folder
                    path.unlink()
        for folder in (*data.glob("*"), data, self.directory):
            with contextlib.suppress(OSError):  # anything else stays: it may be data
                folder.rmdir()

    def _processes(self) -> Iterator[Process]:
        """The processes that run in a folder of the cluster, but not those of a new cluster at the
        same place."""
        is_alone = not (self.directory / "lock").exists()
        for entry in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                where = os.readlink(entry / "cwd")  # noqa: PTH115 - not a path if it was deleted
                if where.startswith(f"{self.directory}/data/") and (
                    is_alone or where.endswith(_DELETED)
                ):
                    yield process(int(entry.name))


def traces_of(plan: Plan, lock: int) -> Traces:
    """The traces of a running cluster."""
    ca = plan.certificates / "ca" / "ca.pem"
    has_containers = plan.runtime == "docker" and ca.is_file()
    return Traces(
        plan.directory.resolve(), lock, plan.docker_host, cluster_mark(ca) if has_containers else ""
    )
