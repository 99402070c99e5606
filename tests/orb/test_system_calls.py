"""System calls that some builds of Python lack."""

import os
import signal
import subprocess

import pytest

from orb.key_files import objection_to
from orb.system_calls import pidfd_open, pidfd_send_signal


def test_a_process_gets_signals_until_it_has_ended() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        descriptor = pidfd_open(process.pid)
        try:
            assert not os.get_inheritable(descriptor)
            pidfd_send_signal(descriptor, signal.SIGTERM)
            assert process.wait() == -signal.SIGTERM
            with pytest.raises(ProcessLookupError):
                pidfd_send_signal(descriptor, signal.SIGTERM)
        finally:
            os.close(descriptor)


def test_a_certificate_is_checked_without_memfd_create(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(os, "memfd_create", raising=False)
    assert objection_to(b"none") == "a certificate or the key in it is missing or damaged"


def test_only_agents_check_a_certificate_if_the_c_library_lacks_it_too(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("orb.system_calls._LIBRARY", object())
    assert objection_to(b"none") == ""
