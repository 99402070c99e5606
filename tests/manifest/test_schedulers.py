"""A scheduler that runs twice starts each job twice."""

from pathlib import Path

import pytest

from tests.manifest.loading import loaded

HARM = "seems to be a scheduler, and can start its jobs twice"
STOPS_FIRST = "deploy: {update_config: {order: stop-first}}"


def said(folder: Path, services: str) -> list[str]:
    found = loaded(folder, f"services: {{{services}}}\nvolumes: {{data: {{}}}}")
    return [one.message for one in found.warnings]


@pytest.mark.parametrize(
    ("name", "settings"),
    [
        ("celery_beat", "image: app"),
        ("cron", "image: app, restart: always"),
        ("jobs", "image: app, command: celery -A shop worker --beat"),
        ("jobs", "image: app, command: celery -A shop worker -B"),
        ("jobs", "image: app, command: [sh, -c, 'env > /etc/environment;/usr/sbin/crond -f']"),
        ("jobs", "image: app, entrypoint: php artisan schedule:work"),
        ("jobs", "image: 'mcuadros/ofelia:v3'"),
    ],
)
def test_one_that_starts_first_is_warned_of(tmp_path: Path, name: str, settings: str) -> None:
    assert said(tmp_path, f"{name}: {{{settings}}}") == [
        f"{name} {HARM}: in a release, its new task starts before the old one stops"
    ]


@pytest.mark.parametrize(
    "bounds", ["max: 2", "max: 1, schedule: [{cron: '0 8 * * *', max: 3}, {cron: '0 9 * * *'}]"]
)
def test_one_that_autoscales_is_warned_of(tmp_path: Path, bounds: str) -> None:
    beat = f"beat: {{image: app, {STOPS_FIRST}, x-orb: {{autoscale: {{{bounds}}}}}}}"
    assert said(tmp_path, beat) == [f"beat {HARM}: it autoscales"]


@pytest.mark.parametrize(
    "services",
    [
        f"beat: {{image: app, {STOPS_FIRST}}}",
        "beat: {image: app, volumes: ['data:/d'], deploy: {update_config: {order: start-first}}}",
        "cron: {image: app, deploy: {mode: replicated-job}}",
        "web: {image: app, expose: [80], command: [sh, -c, 'cron && nginx']}",
        "cron: {image: app, deploy: {replicas: 0}}",
        "filebeat: {image: filebeat}",
        "worker: {image: app, command: celery worker --without-heartbeat -Q cron-jobs}",
        "worker: {image: app, command: python -B -m celery -A shop worker}",
    ],
)
def test_others_are_not_warned_of(tmp_path: Path, services: str) -> None:
    assert said(tmp_path, services) == []
