"""The supervisor of a local cluster, when the disk is full or the cluster's folder is deleted."""

import json
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from cli import devplan
from cli.deleted_cluster import Traces
from cli.dev_supervisor import LOG_BYTES_MAX
from cli.devplan import Plan, new_nodes, new_servers
from tests.cluster.harness import PATIENCE_SECONDS


def _command(directory: Path) -> list[str]:
    """Run a cluster whose processes end at once, because they lack certificates."""
    plan = Plan(
        directory=directory,
        context="dev",
        runtime="fake",
        reason="as asked for",
        docker_host="unix:///none",
        servers=new_servers(1, directory),
        nodes=new_nodes(1),
    )
    devplan.save(plan)
    return [sys.executable, "-P", "-m", "cli.dev_supervisor", str(directory)]


def test_a_cluster_ends_with_its_tasks_if_its_folder_is_deleted(tmp_path: Path) -> None:
    directory = tmp_path / "dev"
    task = directory / "data/n1/task"
    task.mkdir(parents=True)
    command = _command(directory)
    deadline = time.monotonic() + PATIENCE_SECONDS
    with (
        subprocess.Popen(["sleep", "100"], cwd=task) as sleeping,
        subprocess.Popen(["sleep", "100"], cwd=tmp_path) as other,
        subprocess.Popen(command, stdout=subprocess.DEVNULL) as running,
    ):
        while not (directory / "processes.json").is_file():
            assert time.monotonic() < deadline
            time.sleep(0.01)
        while (directory / "lock").exists():  # the supervisor may write at the same time
            shutil.rmtree(directory, ignore_errors=True)
        assert running.wait(PATIENCE_SECONDS) == 0
        assert sleeping.wait(PATIENCE_SECONDS) == -signal.SIGTERM
        assert other.poll() is None
        other.terminate()


@pytest.mark.parametrize(
    ("other", "left"),
    [
        ("data/n2/proxy/cfg", []),
        ("data/n1/mesh/nodes.pb", []),
        ("data/n1/volumes.json", []),
        ("data/n1.bak/rows", ["data", "dev", "n1.bak", "rows"]),
        ("data/s1/log", ["data", "dev", "log", "s1"]),
        ("data/n1/processes/rows", ["data", "dev", "n1", "processes", "rows"]),
        ("data/n1/volumes/rows", ["data", "dev", "n1", "rows", "volumes"]),
        ("cluster.json", ["cfg", "cluster.json", "data", "dev", "n1", "proxy"]),
    ],
)
def test_only_the_files_of_a_deleted_clusters_agents_are_removed(tmp_path, other, left):
    project = tmp_path / "deleted"
    for name in ("data/n1/proxy/cfg", other):
        path = project / "dev" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
    Traces(project / "dev", 0, "", "").remove_files_of_agents()
    assert sorted(path.name for path in project.rglob("*")) == left


@pytest.mark.parametrize("link", ["data", "data/n1"])
def test_no_files_are_removed_behind_a_link(tmp_path: Path, link: str) -> None:
    directory, disk = tmp_path / "dev", tmp_path / "disk"
    (disk / "data/n1").mkdir(parents=True)
    (disk / "data/n1/rows").touch()
    (directory / link).parent.mkdir(parents=True)
    (directory / link).symlink_to(disk / link)
    Traces(directory, 0, "", "").remove_files_of_agents()
    assert (disk / "data/n1/rows").exists()


def test_a_deleted_cluster_removes_the_files_of_its_agents(tmp_path: Path) -> None:
    left = tmp_path / "data/n1/proxy"
    left.mkdir(parents=True)
    with subprocess.Popen(_command(tmp_path), stdout=subprocess.PIPE) as running:
        running.stdout.readline()  # it has its lock
        (tmp_path / "cluster.json").unlink()
        (tmp_path / "lock").unlink()
        running.communicate(timeout=PATIENCE_SECONDS)
    assert (running.returncode, left.exists()) == (0, False)


def test_a_full_disk_does_not_end_the_cluster(tmp_path: Path) -> None:
    """Its log is full from the start."""
    command = _command(tmp_path)
    known = tmp_path / "processes.json"
    deadline = time.monotonic() + PATIENCE_SECONDS
    with Path("/dev/full").open("w") as full, subprocess.Popen(command, stdout=full) as running:
        while not known.is_file() or not any(json.loads(known.read_text())["restarts"].values()):
            assert running.poll() is None, "it has ended"
            assert time.monotonic() < deadline
        running.terminate()
    assert not known.exists()


def test_the_supervisor_limits_its_own_log_too(tmp_path: Path) -> None:
    command, log = _command(tmp_path), tmp_path / "logs/supervisor.log"
    log.parent.mkdir(exist_ok=True)
    log.write_bytes(b"x" * LOG_BYTES_MAX)
    deadline = time.monotonic() + PATIENCE_SECONDS
    with log.open("ab") as file, subprocess.Popen(command, stdout=file) as running:
        while log.stat().st_size >= LOG_BYTES_MAX and time.monotonic() < deadline:
            with suppress(subprocess.TimeoutExpired):
                running.wait(0.1)
        running.terminate()
    assert log.stat().st_size < LOG_BYTES_MAX < log.with_name("supervisor.log.1").stat().st_size
