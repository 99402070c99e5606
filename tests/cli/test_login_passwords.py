"""A registry's password is stored as it was meant, or refused."""

import os
import subprocess

import pytest

from orb.images import Login
from tests.cli.conftest import PATIENT_ORBCTL


@pytest.mark.parametrize("given", [b"a" * 20_000, ("a" * 9_000).encode("utf-16")], ids=["8", "16"])
def test_a_login_that_is_too_long_is_refused(orbctl, cluster, given):
    result = orbctl("registry", "login", "reg.example", "-u", "me", given=given)
    assert (result.exit_code, result.stderr.splitlines()[0], cluster.asked("SetSecret")) == (
        2,
        "error: the user name and the password are longer than 16 KiB",
        [],
    )


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_password_is_read_as_windows_saves_it(orbctl, cluster, encoding):
    orbctl("registry", "login", "reg.example", "-u", "me", given="hüsh\r\n".encode(encoding))
    assert [one.content for one in cluster.asked("SetSecret")] == [Login("me", "hüsh").content]


def test_a_password_in_an_unknown_encoding_is_refused(orbctl, cluster):
    result = orbctl("registry", "login", "reg.example", "-u", "me", given="hüsh".encode("latin-1"))
    assert (result.exit_code, result.stderr.splitlines()[0], cluster.asked("SetSecret")) == (
        2,
        "error: the password is not UTF-8 text: nothing was stored",
        [],
    )


@pytest.mark.usefixtures("orbctl")
def test_a_key_that_is_pasted_at_the_prompt_is_refused(cluster):
    outer, inner = os.openpty()
    command = [*PATIENT_ORBCTL, "registry", "login", "reg.example", "-u", "me"]
    with (
        os.fdopen(outer),
        os.fdopen(inner),
        subprocess.Popen(command, stdin=inner, stderr=subprocess.PIPE) as running,
    ):
        assert running.stderr.read(len("Password: ")) == b"Password: "
        os.write(outer, b'{\r  "key": "abc"\r}\r')
        said = running.stderr.read().decode().strip().splitlines()[0]
    why = "the password has several lines, or is too long for a terminal: nothing was stored"
    assert (running.returncode, said, cluster.asked("SetSecret")) == (2, f"error: {why}", [])
