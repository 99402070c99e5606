"""The engine of this machine is the one that `docker` uses."""

import asyncio
import json
import shutil
import ssl
import sys
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path

import pytest

from cli import engine
from cli.docker_contexts import program_options
from orb.errors import InvalidInput
from orb.tls import Authority, Credentials, Identity
from tests.cli.fake_engine import FakeEngine, listening

SSH = """#!{python}
import os, socket, sys, threading
with open({notes!r}, "a") as notes:
    print(*sys.argv[1:], file=notes)
far = socket.create_connection(("127.0.0.1", {port}))
def send():
    while data := os.read(0, 65536):
        far.sendall(data)
threading.Thread(target=send, daemon=True).start()
while data := far.recv(65536):
    os.write(1, data)
"""
"""Passes everything on to the fake engine."""


def test_an_engine_behind_ssh_answers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    notes, program = tmp_path / "notes", tmp_path / "ssh"
    with listening(FakeEngine()) as far:
        identity = far.add("web:1", b"layers" * 100_000)
        port = far.host.rpartition(":")[2]
        program.write_text(SSH.format(python=sys.executable, notes=str(notes), port=port))
        program.chmod(0o755)
        monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
        at = "ssh://ann@far.example:2222/run/my.sock"

        async def archive() -> bytes:
            return b"".join([block async for block in engine.archive(at, identity)])

        assert engine.find(at) == engine.Engine(at, "1.0")
        assert asyncio.run(archive()) == b"layers" * 100_000
    words = "-l ann -p 2222 -- far.example docker --host unix:///run/my.sock system dial-stdio"
    assert notes.read_text().splitlines() == [words, words]


@pytest.fixture
def secured(tmp_path: Path) -> Iterator[tuple[str, Path]]:
    """The address of an engine that only speaks TLS, and the folder with a client's files."""
    authority = Authority.create("engine")
    own = authority.issue(Identity("server", "s1"), tmp_path / "server", ["127.0.0.1"])
    client = authority.issue(Identity("user", "ann"), tmp_path / "client")
    folder = tmp_path / "tls"
    folder.mkdir()
    files = {"ca.pem": client.ca, "cert.pem": client.certificate, "key.pem": client.key}
    for name, path in files.items():
        shutil.copy(path, folder / name)
    with listening(FakeEngine(), _demanding(own)) as engine:
        yield engine.host, folder


def test_an_engine_behind_tls_answers(
    secured: tuple[str, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    at, folder = secured
    monkeypatch.setenv("DOCKER_HOST", at)
    monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")
    monkeypatch.setenv("DOCKER_CERT_PATH", str(folder))
    assert engine.find(at) == engine.Engine(at, "1.0")
    monkeypatch.setenv("DOCKER_CERT_PATH", str(folder / "missing"))
    assert "certificate verify failed" in str(engine.find(at))


def test_a_context_brings_its_certificates(
    secured: tuple[str, Path], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    at, files = secured
    monkeypatch.delenv("DOCKER_HOST", raising=False)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("DOCKER_CONTEXT", "far")
    folder = tmp_path / "contexts" / "tls" / sha256(b"far").hexdigest() / "docker"
    folder.parent.mkdir(parents=True)
    files.rename(folder)
    assert engine.find(at) == engine.Engine(at, "1.0")
    assert program_options(at) == (
        "--tlsverify",
        f"--tlscacert={folder}/ca.pem",
        f"--tlscert={folder}/cert.pem",
        f"--tlskey={folder}/key.pem",
        "--host",
        at,
    )


def _select(at: str, settings: Path, monkeypatch: pytest.MonkeyPatch, *, skips: bool) -> Path:
    """Select a new context; returns the folder for its certificates."""
    monkeypatch.delenv("DOCKER_HOST", raising=False)
    monkeypatch.setenv("DOCKER_CONFIG", str(settings))
    monkeypatch.setenv("DOCKER_CONTEXT", "far")
    meta, tls = (settings / "contexts" / k / sha256(b"far").hexdigest() for k in ("meta", "tls"))
    for folder in (meta, tls):
        folder.mkdir(parents=True, exist_ok=True)
    endpoints = {"docker": {"Host": at, "SkipTLSVerify": skips}}
    (meta / "meta.json").write_text(json.dumps({"Endpoints": endpoints}))
    return tls / "docker"


def test_a_context_may_skip_the_verification_of_its_own_engine(
    secured: tuple[str, Path], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    at, files = secured
    (files / "ca.pem").unlink()
    folder = files.rename(_select(at, tmp_path, monkeypatch, skips=True))
    assert engine.find(at) == engine.Engine(at, "1.0")
    own = (f"--tlscert={folder}/cert.pem", f"--tlskey={folder}/key.pem")
    assert program_options(at) == ("--tlsverify=false", "--tlscacert=", *own, "--host", at)

    _select("tcp://other.invalid:2376", tmp_path, monkeypatch, skips=True)
    assert "certificate verify failed" in str(engine.find(at))
    _select(at, tmp_path, monkeypatch, skips=False)
    assert "certificate verify failed" in str(engine.find(at))
    _select(at, tmp_path, monkeypatch, skips=True)
    for name, value in {"HOST": at, "TLS_VERIFY": "1", "CERT_PATH": str(folder)}.items():
        monkeypatch.setenv(f"DOCKER_{name}", value)
    assert "certificate verify failed" in str(engine.find(at))


def test_a_context_that_skips_the_verification_needs_no_files_for_tls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tls = _demanding(Authority.create("engine").issue(Identity("server", "s1"), tmp_path / "s1"))
    tls.verify_mode = ssl.CERT_NONE
    with listening(FakeEngine(), tls) as far:
        _select(far.host, tmp_path, monkeypatch, skips=True)
        assert engine.find(far.host) == engine.Engine(far.host, "1.0")
    none = ("--tlscacert=", "--tlscert=", "--tlskey=")
    assert program_options(far.host) == ("--tlsverify=false", *none, "--host", far.host)
    _select("ssh://far", tmp_path, monkeypatch, skips=True)
    assert program_options("ssh://far") == ("--host", "ssh://far")


def _demanding(own: Credentials) -> ssl.SSLContext:
    """TLS that demands a certificate of the same authority from clients."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(own.ca))
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(own.certificate, own.key)
    return context


def test_without_ssh_the_reason_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "")
    assert engine.find("ssh://far") == (
        "no Docker Engine answers at ssh://far (the program `ssh` is not installed here)"
    )


def test_the_selected_context_names_the_engine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    assert engine.host() == engine.DEFAULT_HOST
    (tmp_path / "config.json").write_text('{"currentContext": "colima"}')
    with pytest.raises(InvalidInput, match="the Docker context 'colima' cannot be read"):
        engine.host()
    folder = tmp_path / "contexts" / "meta" / sha256(b"colima").hexdigest()
    folder.mkdir(parents=True)
    meta = {"Name": "colima", "Endpoints": {"docker": {"Host": "unix:///home/ann/colima.sock"}}}
    (folder / "meta.json").write_text(json.dumps(meta))
    assert engine.host() == "unix:///home/ann/colima.sock"
    monkeypatch.setenv("DOCKER_CONTEXT", "default")
    assert engine.host() == engine.DEFAULT_HOST
    monkeypatch.setenv("DOCKER_HOST", "tcp://10.0.0.1:2375")
    assert engine.host() == "tcp://10.0.0.1:2375"


class EngineWithTasks(FakeEngine):
    """It notes what becomes of its containers."""

    def __init__(self, containers: list[dict[str, object]]) -> None:
        super().__init__()
        self.containers = containers
        self.calls: list[str] = []

    def answer(self, path: str) -> tuple[int, bytes]:
        if path.startswith("/containers/json"):
            return 200, json.dumps(self.containers).encode()
        if path.startswith("/containers/"):
            self.calls.append(path)
            return 200, b""
        return 200, b"[]"


@pytest.mark.parametrize(("is_wiped", "hurried"), [(False, ["a", "b"]), (True, ["a", "b", "c"])])
def test_containers_with_data_have_the_time_of_their_manifest(
    hurried: list[str], *, is_wiped: bool
) -> None:
    """Else `orbctl dev stop` killed databases while they wrote what it keeps."""
    mounts = {
        "a": [{"Type": "tmpfs", "RW": True}],
        "b": [{"Type": "bind", "RW": False}],  # a config
        "c": [{"Type": "volume", "RW": True}],
        "d": [{"Type": "bind", "RW": True}],
    }
    tasks = EngineWithTasks([{"Id": name, "Mounts": each} for name, each in mounts.items()])
    with listening(tasks) as at:
        assert engine.remove_all(at.host, "orb.cluster=c", volumes=is_wiped) == 4
    stops = sorted(path for path in tasks.calls if "/stop" in path)
    assert stops == [f"/containers/{one}/stop" + "?t=2" * (one in hurried) for one in mounts]
