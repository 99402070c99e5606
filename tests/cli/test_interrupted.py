"""Ctrl-C at any moment: the person learns what goes on without them."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.conftest import PATIENT_ORBCTL, Orbctl
from tests.cli.fake_control import FakeCluster, a_node_view, a_service_view
from tests.cli.fake_engine import FakeEngine, listening


@pytest.mark.parametrize(
    ("call", "words"),
    [
        ("Scale", "scale web=5"),
        ("Undo", "undo shop"),
        ("Delete", "delete shop -y"),
        ("SetAvailability", "drain n1 -y"),
    ],
)
def test_a_change_that_was_sent_and_not_answered_may_have_happened(
    orbctl: Orbctl, cluster: FakeCluster, call: str, words: str
) -> None:
    cluster.services = [a_service_view()]
    cluster.nodes = [a_node_view("n1", tasks=4), a_node_view("n2")]
    cluster.interrupted_at = call
    result = orbctl(*words.split())
    assert result.exit_code == 130
    assert (
        "The servers had not answered yet: the change may or may not have been made."
        in result.stderr
    )


def test_a_drain_that_is_no_longer_watched_goes_on(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.nodes = [a_node_view("n1", tasks=4), a_node_view("n2")]
    cluster.interrupted_at = "Watch"
    result = orbctl("drain", "n1", "-y")
    assert result.exit_code == 130
    assert "Stopped watching; the drain continues. `orbctl uncordon n1` ends it." in result.stderr


INTERRUPTED_AT_START = """
import os, signal, sys

class CtrlC:
    def find_spec(self, name, path=None, target=None):
        if name == "cli.main":
            os.kill(os.getpid(), signal.SIGINT)

signal.signal(signal.SIGINT, signal.default_int_handler)
from cli import start
sys.meta_path.insert(0, CtrlC())
start.main()
"""


def test_a_command_that_is_still_loading_ends_without_a_traceback() -> None:
    result = subprocess.run(
        [sys.executable, "-c", INTERRUPTED_AT_START], capture_output=True, check=False, timeout=60
    )
    assert (result.returncode, result.stdout, result.stderr) == (-signal.SIGINT, b"", b"")


def test_who_only_looks_is_told_nothing(orbctl: Orbctl, cluster: FakeCluster) -> None:
    cluster.interrupted_at = "Get"
    result = orbctl("get", "nodes")
    assert (result.exit_code, result.output.strip()) == (130, "")


def test_nothing_is_pushed_after_an_interrupted_build(
    orbctl: Orbctl, cluster: FakeCluster, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Who cancels a pipeline interrupts `orbctl` alone: Docker's program does not notice."""
    calls = home / "calls"
    docker = home / "bin/docker"
    docker.parent.mkdir()
    docker.write_text(
        f'#!/bin/sh\ncase "$*" in *" build "*) echo build >>{calls}; kill -INT {os.getpid()};'
        f' exec sleep 20;; *" push "*) echo push >>{calls};; esac\n'
    )
    docker.chmod(0o755)
    monkeypatch.setenv("PATH", f"{docker.parent}:{os.environ['PATH']}")
    (home / "project/compose.yaml").write_text("services: {web: {build: ., image: r.example/a}}\n")
    with listening(FakeEngine()) as engine:
        engine.add("r.example/a:latest", b"an image")
        monkeypatch.setenv("DOCKER_HOST", engine.host)
        result = orbctl("apply", "--build", "--push")
    assert (result.exit_code, calls.read_text()) == (130, "build\n")
    assert cluster.asked("Apply") == []


@pytest.mark.usefixtures("orbctl")
def test_sigterm_ends_the_builder_too(home: Path) -> None:
    """It would finish later, and take the name of the image from a newer build."""
    docker = home / "bin/docker"
    docker.parent.mkdir()
    docker.write_text('#!/bin/sh\ncase "$*" in *" build "*) echo $$; exec sleep 20;; esac\n')
    docker.chmod(0o755)
    (home / "project/compose.yaml").write_text("services: {web: {build: .}}\n")
    with listening(FakeEngine()) as engine:
        variables = {"PATH": f"{docker.parent}:{os.environ['PATH']}", "DOCKER_HOST": engine.host}
        with subprocess.Popen(
            [*PATIENT_ORBCTL, "apply", "--build"],
            stderr=subprocess.PIPE,
            env={**os.environ, **variables},
        ) as running:
            assert running.stderr is not None
            builder = next(int(line) for line in running.stderr if line.strip().isdigit())
            running.terminate()
    assert (running.returncode, Path(f"/proc/{builder}").exists()) == (-signal.SIGTERM, False)
