"""How orb-server starts, and how it says that it cannot."""

import fcntl
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from orb.tls import Authority, Identity
from tests.cluster.harness import free_port

pytestmark = pytest.mark.slow


def orb_server(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", "from controlplane.main import main; main()", *arguments],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )


def test_help_is_made_from_the_table_of_options() -> None:
    found = orb_server("--help")
    assert found.returncode == 0
    assert "--servers NAME=HOST[:PORT[:PEER_PORT]],…" in found.stdout


def test_a_wrong_option_is_a_usage_error() -> None:
    found = orb_server("--nmae=s1")
    assert (found.returncode, found.stdout) == (2, "")
    assert found.stderr == (
        "orb-server: unknown option '--nmae'; did you mean `--name`?\n"
        "  `orb-server --help` lists the options\n"
    )


def test_without_certificates_it_says_where_to_get_them(tmp_path: Path) -> None:
    found = orb_server("--name=s1", f"--certs={tmp_path}", f"--data={tmp_path}")
    assert found.returncode == 2
    assert "ca.pem does not exist" in found.stderr
    assert "orbctl init" in found.stderr
    assert "Traceback" not in found.stderr


def test_an_address_that_is_not_of_this_machine_is_refused(tmp_path: Path) -> None:
    Authority.create("test").issue(Identity("server", "s1"), tmp_path / "certs")
    found = orb_server(
        "--name=s1", "--in-memory", f"--certs={tmp_path / 'certs'}", "--listen=192.0.2.1:7400"
    )
    assert found.returncode == 2
    assert "cannot listen for clients at 192.0.2.1:7400" in found.stderr
    assert "Traceback" not in found.stderr


def test_a_data_folder_that_cannot_be_made_is_named(tmp_path: Path) -> None:
    Authority.create("test").issue(Identity("server", "s1"), tmp_path / "certs")
    (tmp_path / "file").write_text("")
    found = orb_server(
        "--name=s1",
        f"--certs={tmp_path / 'certs'}",
        f"--data={tmp_path / 'file' / 'data'}",
        "--servers=s1=127.0.0.1:15999:15998",
    )
    assert found.returncode == 1
    assert str(tmp_path / "file") in found.stderr
    assert "Traceback" not in found.stderr


def test_systemd_shows_that_a_ready_server_still_waits(tmp_path: Path) -> None:
    Authority.create("test").issue(Identity("server", "s1"), tmp_path / "certs")
    command = [
        *(sys.executable, "-c", "from controlplane.main import main; main()"),
        *("--name=s1", "--join", f"--servers=s1=127.0.0.1:{free_port()}:{free_port()}"),
        *(f"--certs={tmp_path / 'certs'}", f"--data={tmp_path / 'data'}", "--metrics-listen=off"),
    ]
    address = f"orb-test-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{address}")
        systemd.settimeout(60)
        with subprocess.Popen(command, env={**os.environ, "NOTIFY_SOCKET": f"@{address}"}) as run:
            try:
                heard = {systemd.recv(1_000).decode() for _ in range(2)}
            finally:
                run.kill()
    assert heard == {"READY=1", "STATUS=waits to be added: `orbctl server add`"}


def test_a_server_starts_and_stops_while_nobody_reads_its_log(tmp_path: Path) -> None:
    Authority.create("test").issue(Identity("server", "s1"), tmp_path / "certs")
    command = [
        *(sys.executable, "-m", "controlplane.main"),
        *("--name=s1", f"--servers=s1=127.0.0.1:{free_port()}:{free_port()}"),
        *(f"--certs={tmp_path / 'certs'}", f"--data={tmp_path / 'data'}", "--metrics-listen=off"),
    ]
    address, (reading, writing) = f"orb-test-{os.getpid()}", os.pipe()
    os.write(writing, bytes(fcntl.fcntl(writing, fcntl.F_GETPIPE_SZ)))
    environ = {**os.environ, "NOTIFY_SOCKET": f"@{address}"}
    systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    with systemd, os.fdopen(reading), os.fdopen(writing, "w") as full:
        systemd.bind(f"\0{address}")
        systemd.settimeout(60)
        with subprocess.Popen(command, env=environ, stderr=full) as run:
            try:
                assert b"READY=1" in iter(lambda: systemd.recv(1_000), b"")
                run.terminate()
                assert run.wait(60) == 0
            finally:
                run.kill()
