"""Addresses and contexts may lack the parts that are optional for `docker`."""

from hashlib import sha256

import pytest

from cli import engine
from cli.docker_contexts import TLS_SWITCHES, program_options


@pytest.mark.parametrize(
    ("said", "meant"),
    [
        ("docker:2400", "tcp://docker:2400"),
        ("tcp://:2400", "tcp://localhost:2400"),
        (" tcp://[::1] ", "tcp://[::1]:2375"),
        ("unix://", engine.DEFAULT_HOST),
        ("unix:/run/my.sock", "unix:/run/my.sock"),
        ("ssh://far", "ssh://far"),
    ],
)
def test_a_short_address_is_completed(said, meant, monkeypatch):
    for name in TLS_SWITCHES:
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("DOCKER_HOST", said)
    assert engine.host() == meant


def test_no_engine_answers_at_a_wrong_address():
    assert engine.find("tcp://[::1") == "no Docker Engine answers at tcp://[::1 (Invalid IPv6 URL)"


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.delenv("DOCKER_HOST", raising=False)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("DOCKER_CONTEXT", "far")
    folder = tmp_path / "contexts" / "tls" / sha256(b"far").hexdigest() / "docker"
    folder.mkdir(parents=True)
    return folder


def test_a_context_without_any_certificate_does_not_turn_tls_off(folder):
    assert program_options("tcp://far:2376") == (
        "--tlsverify",
        f"--tlscacert={folder}/ca.pem",
        f"--tlscert={folder}/cert.pem",
        f"--tlskey={folder}/key.pem",
        "--host",
        "tcp://far:2376",
    )


def test_a_context_may_lack_a_client_certificate(folder):
    (folder / "ca.pem").touch()
    files = (f"--tlscacert={folder}/ca.pem", "--tlscert=", "--tlskey=")
    assert program_options("tcp://far:2376") == ("--tlsverify", *files, "--host", "tcp://far:2376")
