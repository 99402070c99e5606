"""Rare notations that Compose runs. The reader writes them in the usual way, so that servers and
agents of every release accept them."""

from pathlib import Path

import pytest

from orb.images import full_name, host_of, login_name, with_tag
from orb.validate.contents import check_secret
from tests.manifest.loading import refusal, service_of, warnings_of


def manifest(line: str) -> str:
    return f"services:\n  web:\n    image: web:1\n    {line}\n"


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("ports: [{target: 80, protocol: TCP}]", "ports: [{target: 80}]"),
        ("ports: [{target: 53, protocol: Udp}]", "ports: [{target: 53, protocol: udp}]"),
        ("ports: [{target: 80, protocol: ''}]", "ports: [{target: 80}]"),
        ("expose: [80/]", "expose: [80]"),
        ("mem_limit: 1e9", "mem_limit: 1000000000"),
        ("mem_limit: '1.5E+9'", "mem_limit: 1500000000"),
        ("mem_limit: 1e3m", "mem_limit: 1000m"),
        ("shm_size: +5e-1g", "shm_size: 512m"),
        ("mem_swappiness: -1", ""),
        ("hostname: db.example.com.", "hostname: db.example.com"),
        ("hostname: 'db{{.Task.Slot}}.'", "hostname: 'db{{.Task.Slot}}'"),
        ("healthcheck: {test: [NONE, x]}", "healthcheck: {disable: true}"),
        ("stop_grace_period: +5s", "stop_grace_period: 5s"),
        ("stop_grace_period: '+0'", "stop_grace_period: 0s"),
        ("stop_grace_period: 2000\u03bcs", "stop_grace_period: 2ms"),
        ("extra_hosts: ['db db.lan:10.0.0.1']", "extra_hosts: ['db:10.0.0.1', 'db.lan:10.0.0.1']"),
        ("extra_hosts: {a b: 10.0.0.1}", "extra_hosts: {a: 10.0.0.1, b: 10.0.0.1}"),
        ("restart: any", "restart: always"),
        ("restart: none", "restart: 'no'"),
        ("restart: 'on-failure:'", "restart: on-failure"),
    ],
)
def test_it_means_the_same_as_the_usual_one(tmp_path: Path, written: str, meant: str) -> None:
    assert service_of(tmp_path, written) == service_of(tmp_path, meant)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("mem_limit: 1e999999999", "`mem_limit` must be an amount like 64M"),
        ("mem_limit: '1e999999999'", "`mem_limit` must be an amount like 64M"),
        ("mem_limit: 1e19", "`mem_limit` must be from 0 to"),
        ("mem_limit: -1e9", "`mem_limit` must be an amount like 64M"),
        ("hostname: .", "'.' is not a hostname"),
        ("hostname: db..", "'db..' is not a hostname"),
        ("extra_hosts: {' ': 10.0.0.1}", "'' is not a host name"),
        ("stop_grace_period: +", "must be a time like 1m30s"),
        ("restart: 'always:'", "`restart` must be no, always"),
        ("ports: [{target: 80, protocol: SCTP}]", "must be one of tcp, udp, not 'SCTP'"),
    ],
)
def test_similar_values_are_refused(tmp_path: Path, line: str, message: str) -> None:
    assert message in refusal(tmp_path, manifest(line))


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (
            "mem_limit: 1e9",
            "`mem_limit` is 1000000000 bytes here; Compose does not apply 1e9 without quotes",
        ),
        ("mem_limit: '1e9'", None),
        ("mem_limit: 0.0", None),
        ("hostname: db.", "the container gets the host name 'db', without the final dot"),
    ],
)
def test_a_difference_from_compose_is_said(tmp_path: Path, line: str, expected: str | None) -> None:
    said = [one.splitlines()[0] for one in warnings_of(tmp_path, manifest(line))]
    assert [one.partition("warning: ")[2] for one in said] == ([expected] if expected else [])


def test_ports_of_two_files_are_the_same_in_any_case(tmp_path: Path) -> None:
    port = "ports: [{target: 80, published: 80, protocol: %s, name: %s}]"
    (tmp_path / "base.yaml").write_text(manifest(port % ("TCP", "old")))
    own = port % ("tcp", "new")
    merged = service_of(tmp_path, f"extends: {{file: base.yaml, service: web}}\n{own}")
    assert merged == service_of(tmp_path, own)


def test_a_health_check_may_have_very_many_retries(tmp_path: Path) -> None:
    check = service_of(tmp_path, "healthcheck: {test: x, retries: 999999}").task.healthcheck
    assert check is not None
    assert check.retries == 999_999


@pytest.mark.parametrize("host", ["[2001:db8::1]:5000", "[::1]"])
def test_a_registry_may_have_an_ipv6_address(tmp_path: Path, host: str) -> None:
    image = service_of(tmp_path, f"image: '{host}/team/web'").task.container.image
    assert (host_of(image), full_name(image), with_tag(image)) == (host, image, f"{image}:latest")
    check_secret(login_name(host), b'{"username": "a", "password": "b"}')


@pytest.mark.parametrize("image", ["[::1]", "[::1]:5000", "[]/web", "[::1%eth0]/web", "a/[::1]/b"])
def test_brackets_belong_only_around_that_address(tmp_path: Path, image: str) -> None:
    text = f"services: {{web: {{image: '{image}'}}}}"
    assert "is not an image name" in refusal(tmp_path, text)
