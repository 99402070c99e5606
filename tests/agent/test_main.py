"""The program as it is run: what it says and does when it cannot start, and how it stops."""

import fcntl
import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from agent.folder_lock import is_locked, lock_folder
from agent.main import main
from orb.errors import Conflict
from orb.tls import Authority, Identity

pytestmark = pytest.mark.slow


def start(*arguments: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, "-m", "agent.main", *arguments],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        env={**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])},
    )


def run(*arguments: str) -> tuple[int, str]:
    process = start(*arguments)
    _, said = process.communicate(timeout=30)
    return process.returncode, said


@pytest.fixture
def certificates(tmp_path: Path) -> Path:
    Authority.create("test").issue(Identity("node", "n1"), tmp_path / "certs")
    return tmp_path / "certs"


def options(tmp_path: Path, certificates: Path) -> list[str]:
    return [
        *("--name", "n1", "--servers", "127.0.0.1:9", "--runtime", "fake"),
        *("--certs", str(certificates), "--data", str(tmp_path / "data")),
    ]


@pytest.mark.parametrize("redirection", ["", ">&- 2>&-"])
def test_it_starts_and_stops_with_a_full_or_closed_log(
    tmp_path: Path, certificates: Path, redirection: str
) -> None:
    reading, writing = os.pipe()
    os.write(writing, bytes(fcntl.fcntl(writing, fcntl.F_GETPIPE_SZ)))
    command = ["sh", "-c", f'exec "$0" -m agent.main "$@" {redirection}', sys.executable]
    manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    with manager, os.fdopen(reading), os.fdopen(writing, "w"):
        manager.bind("")
        manager.settimeout(30)
        process = subprocess.Popen(
            [*command, *options(tmp_path, certificates)],
            stderr=writing,
            cwd=Path(__file__).parents[2],
            env={**os.environ, "NOTIFY_SOCKET": f"@{manager.getsockname()[1:].decode()}"},
        )
        try:
            assert manager.recv(1000).splitlines()[0] == b"READY=1"
            process.terminate()
            assert process.wait(30) == 0
        finally:
            process.kill()
            process.wait()


def test_bad_options_end_it_with_2_and_the_way_out() -> None:
    code, said = run("--name", "n1", "--srvers", "a:1")

    assert code == 2
    assert said.splitlines() == [
        "orb-agent: unknown option '--srvers'; did you mean `--servers`?",
        "  `orb-agent --help` lists the options",
    ]


def test_an_empty_path_is_not_the_current_folder() -> None:
    code, said = run("--name", "n1", "--servers", "127.0.0.1:9", "--data", "")

    assert (code, said.splitlines()[0]) == (
        2,
        (
            "orb-agent: the option --data: is empty: write a path (`.` is the current folder), or "
            "leave the option out"
        ),
    )


def test_missing_certificates_are_named(tmp_path: Path) -> None:
    code, said = run(*options(tmp_path, tmp_path / "nowhere"))

    assert code == 1
    assert said.startswith(f"orb-agent: the certificate file {tmp_path}/nowhere/ca.pem does not")


def test_an_agent_waits_for_a_lock_that_is_about_to_be_released(tmp_path: Path) -> None:
    of_a_child = lock_folder(tmp_path)
    with lock_folder(tmp_path, sleep=lambda _: of_a_child.close()), pytest.raises(Conflict):
        lock_folder(tmp_path, sleep=lambda _: None)


def test_a_deleted_lock_file_admits_no_second_agent(tmp_path: Path) -> None:
    with lock_folder(tmp_path):
        (tmp_path / "lock").unlink()
        with pytest.raises(Conflict, match="another agent uses"):
            lock_folder(tmp_path, sleep=lambda _: None).close()
    lock_folder(tmp_path).close()


def test_either_lock_shows_that_an_agent_runs(tmp_path: Path) -> None:
    with lock_folder(tmp_path):
        (tmp_path / "lock").unlink()
        assert is_locked(tmp_path)
    with (tmp_path / "lock").open("wb") as older:
        fcntl.flock(older, fcntl.LOCK_EX)
        assert is_locked(tmp_path)
    assert (is_locked(tmp_path), is_locked(tmp_path / "gone")) == (False, False)


def test_an_older_agent_that_locks_only_the_file_never_runs_beside_this_one(tmp_path: Path) -> None:
    with (tmp_path / "lock").open("wb") as older:
        with lock_folder(tmp_path), pytest.raises(BlockingIOError):
            fcntl.flock(older, fcntl.LOCK_EX | fcntl.LOCK_NB)
        fcntl.flock(older, fcntl.LOCK_EX | fcntl.LOCK_NB)
        with pytest.raises(Conflict, match="another agent uses"):
            lock_folder(tmp_path, sleep=lambda _: None)


def test_it_stops_at_once_and_only_one_works_in_a_folder(
    tmp_path: Path, certificates: Path
) -> None:
    first = start(*options(tmp_path, certificates))
    assert first.stderr is not None
    assert "starts node=n1 runtime=fake" in first.stderr.readline()

    code, said = run(*options(tmp_path, certificates))
    assert code == 1
    assert said.startswith(f"orb-agent: another agent uses {tmp_path}/data\n")

    told = time.monotonic()
    first.send_signal(signal.SIGTERM)
    assert first.wait(timeout=10) == 0
    assert time.monotonic() - told < 2
    assert "stopped; its tasks keep running" in first.stderr.read()
    first.stderr.close()


def test_a_node_with_containers_refuses_the_certificates_of_another_ca(
    tmp_path: Path, certificates: Path
) -> None:
    data = tmp_path / "data"
    data.mkdir(mode=0o700)
    for name, line in {"cluster": "one", "runtime": "docker", "authority": "0" * 12}.items():
        (data / name).write_text(f"{line}\n")

    for verb in (["leave"], []):
        code, said = run(*verb, *options(tmp_path, certificates))
        assert code == 1
        assert said.startswith("orb-agent: the certificates of this node are signed by another CA")


def test_leave_says_that_the_data_folder_may_be_the_wrong_one(
    tmp_path: Path, certificates: Path
) -> None:
    command = [sys.executable, "-m", "agent.main", "leave", *options(tmp_path, certificates)]
    first, second = (subprocess.check_output(command, text=True) for _ in range(2))
    assert first.startswith(f"tasks ended: 0; {tmp_path / 'data'} did not exist. ")
    assert second == "tasks ended: 0; nothing of the cluster runs on this machine now\n"


@pytest.mark.parametrize(
    ("given", "first"), [("/opt:/usr/bin", ["/opt", "/usr/bin"]), ("", ["/usr/local/sbin"])]
)
def test_the_agent_finds_iptables_with_the_search_path_of_cron(monkeypatch, given, first):
    monkeypatch.setenv("PATH", given)
    monkeypatch.setattr("sys.argv", ["orb-agent", "--help"])
    with pytest.raises(SystemExit):
        main()
    folders = os.environ["PATH"].split(":")
    assert (folders[: len(first)], folders.count("/usr/sbin")) == (first, 1)


@pytest.mark.parametrize("closing", [">&-", "2>&-"])
def test_a_closed_output_does_not_change_the_exit_code(tmp_path, certificates, closing):
    def code(*arguments):
        command = ["sh", "-c", f'"$@" {closing}', "sh", sys.executable, "-m", "agent.main"]
        return subprocess.run([*command, *arguments], capture_output=True, check=False).returncode

    options = ["--name=n1", "--servers=127.0.0.1", f"--certs={certificates}", f"--data={tmp_path}"]
    assert (code("change-cluster", *options), code("--name=n1")) == (0, 2)
