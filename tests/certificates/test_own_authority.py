"""Machines that trust the cluster's own authority keep accepting its certificates."""

import asyncio
import datetime as dt
from dataclasses import replace

import pytest
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store

from controlplane.api.certificates import problems
from controlplane.exposition.server_tables import certificate_table
from orb.certificates import DAY_MS
from tests.api.looks import a_look
from tests.certificates.scene import HOST
from tests.certificates.test_keeper import Scene, after, play

YEAR_DAYS = 365


def authority(scene: Scene) -> x509.Certificate:
    """What `orbctl certificate authority` prints."""
    assert scene.state.authority is not None
    return x509.load_pem_x509_certificate(scene.state.blobs[scene.state.authority.digest])


def verify(scene: Scene, trusted: x509.Certificate) -> None:
    """Check the host's certificate as a client does. Raises VerificationError."""
    now = dt.datetime.fromtimestamp(scene.clock.now() // 1000, dt.UTC)
    policy = PolicyBuilder().store(Store([trusted])).time(now)
    shown = x509.load_pem_x509_certificate(scene.state.blobs[scene.of().digest])
    policy.build_server_verifier(x509.DNSName(HOST)).verify(shown, [])


@pytest.mark.parametrize("length", [64, 65])
def test_strict_clients_accept_the_certificate_of_a_long_name(length: int) -> None:
    host = ".example.com".rjust(length, "a")
    scene = after(Scene(), 5, host)
    now = dt.datetime.fromtimestamp(scene.of(host).span.renew_at // 1000, dt.UTC)
    shown = x509.load_pem_x509_certificate(scene.state.blobs[scene.of(host).digest])
    policy = PolicyBuilder().store(Store([authority(scene)])).time(now)
    assert policy.build_server_verifier(x509.DNSName(host)).verify(shown, [])[0] == shown


def test_machines_need_no_new_file_when_the_authority_is_renewed() -> None:
    scene = Scene()

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(5)
        first = authority(scene)
        await scene.days_later(7 * YEAR_DAYS)
        assert authority(scene).not_valid_after_utc > first.not_valid_after_utc
        verify(scene, first)
        verify(scene, authority(scene))

    play(scene, story)


@pytest.mark.parametrize("years", [2, 8, 70])
def test_certificates_are_valid_after_a_clock_was_years_ahead(years: int) -> None:
    scene = Scene()

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(5)
        first, before = authority(scene), scene.of().digest
        scene.clock.ahead_ms = years * YEAR_DAYS * DAY_MS
        await asyncio.sleep(5)
        assert scene.of().digest != before
        scene.clock.ahead_ms = 0
        await asyncio.sleep(60)
        verify(scene, first)
        verify(scene, authority(scene))

    play(scene, story)


@pytest.mark.parametrize("days", [366, 731])
def test_the_first_certificates_are_valid_after_a_clock_was_two_years_ahead(days: int) -> None:
    scene = Scene()

    async def story() -> None:
        scene.clock.ahead_ms = days * DAY_MS
        await scene.declare(HOST)
        await asyncio.sleep(5)
        scene.clock.ahead_ms = 0
        verify(scene, authority(scene))

    play(scene, story)


def test_regular_renewals_do_not_make_certificates_longer() -> None:
    """Some clients refuse certificates of more than 825 days."""
    scene = Scene()

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(5)
        for _ in range(8):
            await scene.days_later(61)
        span = scene.chain().span
        assert (span.not_after - span.not_before) // DAY_MS == 822

    play(scene, story)


def warnings(scene: Scene) -> tuple[list[str], list[list[str]]]:
    """The problems in `status`, and the labels of the alerts."""
    look = replace(a_look(scene.state), now=scene.clock.now())
    due = [list(labels) for labels, (_, is_due) in certificate_table(look).rows if is_due]
    return list(problems(look)), due


def test_the_end_of_each_file_that_machines_trust_is_announced_for_30_days() -> None:
    scene = Scene()

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(5)
        for _ in range(2):
            end = authority(scene).not_valid_after_utc
            await scene.days_later((int(end.timestamp()) * 1000 - scene.clock.now()) // DAY_MS - 31)
            assert warnings(scene) == ([], [])
            await scene.days_later(2)
            told = (
                f"a certificate of the cluster's own authority ends on {end:%Y-%m-%d}, and "
                "machines that have only that one then refuse HTTPS: if you have not done so, "
                "give them the renewed one from `orbctl certificate authority > orb.pem`"
            )
            assert warnings(scene) == ([told], [["authority", "orb.pem"]])
            await scene.days_later(31)
            assert warnings(scene) == ([], [])

    play(scene, story)
