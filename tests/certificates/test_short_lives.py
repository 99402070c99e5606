"""Delays after failures leave time to renew a certificate that lasts a day."""

import asyncio

import pytest

from controlplane.state.own_commands import FailCertificate
from tests.certificates.fake_acme import Bad
from tests.certificates.scene import HOST
from tests.certificates.test_keeper import Scene, play


@pytest.mark.parametrize(
    ("bad", "until_hour"),
    [(Bad(down=True), 22), (Bad(wrong_host="other.example.com"), 13)],
    ids=["the directory is down", "an issued certificate cannot be used"],
)
def test_it_is_renewed_in_time_after_the_trouble_has_ended(bad: Bad, until_hour: int) -> None:
    scene = Scene(directory_is_set=True, days=1)

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(10)
        for quarter in range(25 * 4):
            scene.acme.bad = bad if quarter < until_hour * 4 else Bad()
            scene.clock.left_out_ms += 15 * 60_000
            await asyncio.sleep(5)
            assert scene.clock.now() < scene.of().span.not_after

    play(scene, story)


@pytest.mark.parametrize(
    ("days", "rules", "asked_ms", "minutes"),
    [
        (90, 3, 0, [360, 16]),
        (1, 3, 0, [30, 16]),
        (0.1, 3, 0, [16, 16]),
        (1, 3, 7_200_000, [120, 120]),
        (1, 1, 0, [360, 360]),
    ],
)
def test_the_longest_delay_before_and_after_an_apply(
    days: float, rules: int, asked_ms: int, minutes: list[int]
) -> None:
    scene = Scene(directory_is_set=True, days=days)
    scene.state.rules = rules

    async def story() -> None:
        await scene.declare(HOST)
        await asyncio.sleep(10)
        for _ in range(12):
            failure = FailCertificate(host=HOST, message="no", after_ms=asked_ms)
            await scene.propose(failure, author="leader")
        before = scene.of()
        await scene.declare(HOST)
        now = scene.clock.now()
        assert [(one.retry_at - now) // 60_000 for one in (before, scene.of())] == minutes

    play(scene, story)
