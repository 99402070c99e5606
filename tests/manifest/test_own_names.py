"""Warnings about names that do not lead to the container that uses them."""

import pytest

from tests.manifest.loading import loaded

CHECK = (
    "the health check calls 'db', which leads to the service: it may reach another container, "
    "or none after a crash"
)
HOOK = "calls 'db', which leads to the service: it reaches another container, or none"
LISTEN = "db seems to listen at 'db', which is the address of the service and not of its container"


def warnings(folder, **services):
    lines = "".join(f"  {name}: {{image: i, {text}}}\n" for name, text in services.items())
    text = f"name: shop\nservices:\n{lines}networks: {{a: , b: }}"
    return [one.message for one in loaded(folder, text).warnings]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("healthcheck: {test: 'curl -f http://db:8080/up'}", CHECK),
        ("healthcheck: {test: 'curl db:8080'}", CHECK),
        ("healthcheck: {test: [CMD, redis-cli, -h, db, ping]}", CHECK),
        ("healthcheck: {test: 'psql postgres://me:word@db/shop'}", CHECK),
        ("pre_stop: [{command: 'curl http://db:8000/drain'}]", f"`pre_stop` {HOOK}"),
        ("pre_stop: [{command: pg_dump, environment: {PGHOST: db}}]", f"`pre_stop` {HOOK}"),
        ("post_start: [{command: a}, {command: [redis-cli, -h, db]}]", f"`post_start` {HOOK}"),
        ("command: run --quiet --bind db", LISTEN),
        ("command: 'run --listen-peer-urls=http://db:2380'", LISTEN),
        ("environment: {KAFKA_LISTENERS: 'A://:1,B://db:9092'}", LISTEN),
    ],
)
def test_the_name_is_warned_of_unless_it_is_the_host_name(tmp_path, text, message):
    others = ("scale: 2", "scale: 1", "scale: 2, hostname: db")
    assert [warnings(tmp_path, db=f"{text}, {more}") for more in others] == [
        [message],
        [message],
        [],
    ]


@pytest.mark.parametrize(
    "text",
    [
        "healthcheck: {test: 'db check -U db http://db:word@localhost/db'}",
        "environment: {KAFKA_ADVERTISED_LISTENERS: 'A://db:1', KAFKA_LISTENERS: 'DB://:1'}",
        "environment: {LDAP_BIND_USER: db}",
        "command: run --join db",
        "post_start: [{command: 'chown -R db:1000 /data'}]",
        "pre_stop: [{command: 'pg_dump -h localhost db', environment: {PGUSER: db}}]",
        "command: run re--bind db",
        "environment: {LDAP_BIND: 'ldap://me:db@directory'}",
        "command: run --bind db, hostname: db.example.com",
        "command: 'gunicorn --bind unix:/run/db/http.sock'",
        "command: 'puma --bind unix:///db/puma.sock'",
        "healthcheck: {test: 'probe unix:///db/probe.sock'}",
        "healthcheck: {test: 'celery inspect ping -d celery@db'}",
        "healthcheck: {test: 'curl -u db:1234 localhost'}",
        "healthcheck: {test: [CMD, curl, -H, 'Host: db:80', localhost]}",
    ],
)
def test_other_uses_of_the_name_are_not(tmp_path, text):
    assert warnings(tmp_path, db=f"{text}, scale: 2") == []


def test_an_alias_counts_too(tmp_path):
    text = "healthcheck: {test: 'curl http://db'}, networks: {a: {aliases: [db]}}"
    assert warnings(tmp_path, x=text) == [CHECK]
