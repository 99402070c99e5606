"""Certificates that end are told of in time, and renewed ones are taken once they are whole."""

import asyncio
import contextlib
import logging
import os
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

import pytest

from controlplane.own_certificate import OwnCertificate, check_owner
from orb import tls
from orb.errors import InvalidInput
from orb.tls import Authority, Credentials, Identity, cluster_mark, common_name, peer_contexts
from orb.tls_renewal import LOOK_EVERY_S, Renewal, ends, ends_soon, warn_in_time
from tests.virtual_time import EPOCH_MS, LoopClock, run

DAY_MS = 86_400_000
NOBODY = 65_534


def issued(authority: Authority, folder: Path) -> Credentials:
    return authority.issue(Identity("server", "s1"), folder)


def test_new_files_count_once_key_and_certificate_belong_together(tmp_path: Path) -> None:
    authority = Authority.create("test")
    here, new = issued(authority, tmp_path / "here"), issued(authority, tmp_path / "new")
    renewal = Renewal(here)
    assert not renewal.has_come()
    here.certificate.write_bytes(new.certificate.read_bytes())
    assert not renewal.has_come(), "the key has not come yet"
    here.key.write_bytes(new.key.read_bytes())
    assert renewal.has_come()
    assert not renewal.has_come()


def test_the_certificate_of_another_server_is_not_taken(tmp_path: Path) -> None:
    authority = Authority.create("test")
    here = issued(authority, tmp_path)
    renewal = Renewal(here, "server:s1")
    authority.issue(Identity("server", "s2"), tmp_path)
    assert not renewal.has_come()
    issued(authority, tmp_path)
    assert renewal.has_come()


def test_the_files_of_another_ca_are_not_taken_but_those_of_the_renewed_one_are(
    tmp_path: Path,
) -> None:
    authority = Authority.create("test")
    renewal = Renewal(issued(authority, tmp_path), "server:s1")
    issued(Authority.create("test"), tmp_path)
    assert not renewal.has_come()
    issued(authority.renewed(), tmp_path)
    assert renewal.has_come()


def test_a_server_with_a_wrong_certificate_can_be_corrected(tmp_path: Path) -> None:
    authority = Authority.create("test")
    here = authority.issue(Identity("server", "s2"), tmp_path)
    renewal = Renewal(here, "server:s1")
    issued(authority, tmp_path)
    assert renewal.has_come()


@pytest.mark.parametrize(
    ("name", "value"), [("CLOCK_SLACK_MINUTES", -60), ("LEAF_DAYS", -0.001)], ids=["early", "old"]
)
def test_a_valid_certificate_stays_in_use_instead_of_one_that_nobody_accepts_now(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    name: str,
    value: float,
) -> None:
    """The clock of the machine with the CA is ahead, or an old copy was restored."""
    authority = Authority.create("test")
    here = issued(authority, tmp_path)
    renewal = Renewal(here)
    with monkeypatch.context() as patch:
        patch.setattr(tls, "VALID_WITH_CA", ())  # as in 0.1
        patch.setattr(tls, name, value)
        issued(authority, tmp_path)
    assert not renewal.has_come()
    assert not renewal.has_come()
    told = "the new certificate is not valid now: the one in use stays"
    assert [record.getMessage() for record in caplog.records] == [told]
    issued(authority, tmp_path)
    assert renewal.has_come()


def test_a_certificate_from_a_clock_that_is_ahead_is_taken_when_its_time_comes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority.create("test")
    here = issued(authority, tmp_path)

    class Later(LoopClock):
        """Shows the time that the test has set."""

        at = ends(here)["cert.pem"] - 800 * DAY_MS

        def now(self) -> int:  # type: ignore[override]
            return self.at

    clock = Later()
    renewal = Renewal(here, clock=clock)
    monkeypatch.setattr(tls, "VALID_WITH_CA", ())  # as in 0.1
    monkeypatch.setattr(tls, "CLOCK_SLACK_MINUTES", -60 * 24 * 100)
    issued(authority, tmp_path)
    assert not renewal.has_come()
    clock.at += 100 * DAY_MS
    assert renewal.has_come()


def test_a_server_does_not_start_with_the_certificate_of_a_person(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    authority = Authority.create("test")
    person = authority.issue(Identity("user", "ann"), tmp_path)
    with pytest.raises(InvalidInput, match="is the certificate of user:ann, not of a server"):
        check_owner(person, "s1")
    check_owner(issued(authority, tmp_path), "s1")
    assert not caplog.records
    check_owner(issued(authority, tmp_path), "s2")
    assert "it has the certificate of another server" in caplog.text


def test_a_server_shows_a_renewed_certificate_and_tells_of_it_once(tmp_path: Path) -> None:
    authority = Authority.create("test")
    credentials = issued(authority, tmp_path)
    own = OwnCertificate(credentials, peer_contexts(credentials))
    told: list[bytes] = []

    async def story() -> None:
        async with asyncio.TaskGroup() as group:
            running = group.create_task(own.run(LoopClock(), lambda: told.append(b"renewed")))
            await asyncio.sleep(LOOK_EVERY_S * 2.5)
            assert (told, own.fetch()) == ([], None)
            issued(authority, tmp_path)
            await asyncio.sleep(LOOK_EVERY_S)
            running.cancel()

    run(story())
    shown = own.fetch()
    assert told == [b"renewed"]
    assert shown is not None
    assert shown.certificate == credentials.certificate.read_bytes()
    assert own.fetch() is None


def test_files_that_change_while_a_server_reads_them_are_read_again(tmp_path: Path) -> None:
    authority = Authority.create("test")
    credentials, next_one = issued(authority, tmp_path / "a"), issued(authority, tmp_path / "b")
    own = OwnCertificate(credentials, (Disturbed(credentials, next_one), Disturbed()))
    told: list[bytes] = []

    async def story() -> None:
        async with asyncio.TaskGroup() as group:
            running = group.create_task(own.run(LoopClock(), lambda: told.append(b"renewed")))
            issued(authority, tmp_path / "a")
            await asyncio.sleep(LOOK_EVERY_S * 1.5)
            assert told == []
            credentials.key.write_bytes(next_one.key.read_bytes())
            await asyncio.sleep(LOOK_EVERY_S)
            running.cancel()

    run(story())
    assert told == [b"renewed"]
    assert own.shown.certificate == next_one.certificate.read_bytes()


class Disturbed(ssl.SSLContext):
    """While it is loaded, the certificate of *newer* takes the place of that of *current*."""

    def __new__(cls, *_: Credentials) -> Self:
        return super().__new__(cls, ssl.PROTOCOL_TLS_SERVER)

    def __init__(self, *files: Credentials) -> None:
        self._files = files

    def load_verify_locations(self, *files: Any, **more: Any) -> None:
        super().load_verify_locations(*files, **more)
        if self._files:
            current, newer = self._files
            current.certificate.write_bytes(newer.certificate.read_bytes())


def test_the_log_warns_30_days_before_the_end_and_every_day(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    credentials = issued(Authority.create("test"), tmp_path)
    end = ends(credentials)["cert.pem"]
    assert not ends_soon(end, end - 31 * DAY_MS)
    assert ends_soon(end, end - 30 * DAY_MS)

    class Later(LoopClock):
        def now(self) -> int:  # type: ignore[override]  # the loop's time, moved to the end
            return super().now() - EPOCH_MS + end - 31 * DAY_MS

    async def story() -> None:
        async with asyncio.TaskGroup() as group:
            running = group.create_task(warn_in_time(credentials, Later()))
            await asyncio.sleep(3.5 * DAY_MS / 1000)
            running.cancel()

    with caplog.at_level(logging.WARNING, "orb"):
        run(story())
    assert [record.getMessage() for record in caplog.records] == ["a certificate expires soon"] * 3


def greet(server: Credentials, client: Credentials) -> tuple[str, str]:
    """Whom each side of a connection sees at the other end."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    listening = peer_contexts(server)[0].wrap_bio(to_server, to_client, server_side=True)
    dialling = peer_contexts(client)[1].wrap_bio(to_client, to_server)
    for side in (dialling, listening, dialling, listening):
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return common_name(listening), common_name(dialling)


def test_machines_with_the_old_and_the_renewed_ca_trust_each_other(tmp_path: Path) -> None:
    authority = Authority.create("test")
    again = authority.renewed().renewed()
    old = authority.issue(Identity("server", "old"), tmp_path / "old")
    new = again.issue(Identity("server", "new"), tmp_path / "new")
    assert old.ca.read_bytes() != new.ca.read_bytes()
    assert greet(old, new) == ("server:new", "server:old")
    assert greet(new, old) == ("server:old", "server:new")
    assert cluster_mark(new.ca) == cluster_mark(old.ca), "tasks and volumes bear the mark"


@contextlib.contextmanager
def key_of_another_owner(credentials: Credentials) -> Iterator[None]:
    """This process cannot read the key. Root reads every file, so it acts as another user."""
    user = os.geteuid()
    credentials.certificate.parent.chmod(0o755)
    credentials.key.chmod(0)
    os.seteuid(user or NOBODY)
    try:
        yield
    finally:
        os.seteuid(user)
        credentials.key.chmod(0o600)


def test_new_files_are_taken_once_their_owner_is_corrected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.chdir(tmp_path)  # the folders above are closed to other users
    authority = Authority.create("test")
    here = issued(authority, Path())
    renewal = Renewal(here)
    issued(authority, Path())
    with key_of_another_owner(here):
        assert [renewal.has_come(), renewal.has_come()] == [False, False]
    assert [renewal.has_come(), renewal.has_come()] == [True, False]
    told = "the changed certificate files cannot be used yet"
    assert [record.getMessage() for record in caplog.records] == [told]
