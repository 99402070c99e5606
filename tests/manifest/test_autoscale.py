"""`x-orb.autoscale`, from the manifest to the record and back."""

from pathlib import Path

import pytest

from controlplane.state.scaling import why_one_stays
from orb.autoscale import Autoscale, Bounds, Lag, brokers_in
from orb.ids import Millis
from orb.manifest.render import render
from tests.manifest.loading import loaded, refusal, service_of

WHOLE = """
expose: [8080]
x-orb:
  autoscale:
    min: 0
    max: 20
    cpu: 70%
    memory: 80%
    requests: 600/m
    latency: 300ms
    schedule: { cron: "0 8 * * 1-5", timezone: Europe/Oslo, min: 5 }
    down_after: 10m
"""


def test_every_key_is_understood_and_written_back(tmp_path: Path) -> None:
    service = service_of(tmp_path, WHOLE)

    assert service.autoscale == Autoscale(
        least=0,
        most=20,
        cpu=0.7,
        memory=0.8,
        requests=10.0,
        latency_ms=Millis(300),
        schedule=(Bounds(cron="0 8 * * 1-5", timezone="Europe/Oslo", least=5),),
        down_after_ms=Millis(600_000),
    )
    app = loaded(tmp_path, (tmp_path / "compose.yaml").read_text()).app
    assert loaded(tmp_path, render(app)).app == app


@pytest.mark.parametrize(
    ("cron", "count"),
    [
        ("0 0 30 2 *", 1),
        ("0 0 31 apr,jun */2", 1),
        ("0 0 29 2 *", 0),
        ("0 0 31 2,3 *", 0),
        ("0 0 31 2 mon", 0),
    ],
)
def test_a_time_that_never_occurs_is_warned_of(tmp_path: Path, cron: str, count: int) -> None:
    autoscale = f"{{max: 5, schedule: [{{cron: '{cron}', min: 2}}, {{cron: 0 9 * * *}}]}}"
    text = f"services: {{web: {{image: i, x-orb: {{autoscale: {autoscale}}}}}}}"
    said = [one.message for one in loaded(tmp_path, text).warnings]
    assert said == [f"{cron!r} never occurs, so this item of `schedule` has no effect"] * count


def test_a_schedule_without_an_end_is_warned_of(tmp_path: Path) -> None:
    autoscale = "{max: 5, schedule: {cron: '* * 24-26 12 *', max: 1}}"
    text = f"services: {{web: {{image: i, x-orb: {{autoscale: {autoscale}}}}}}}"
    said = [one.message for one in loaded(tmp_path, text).warnings]
    assert said == ["`schedule` has only one item, so its limits apply at all times"]


def test_a_service_that_autoscales_never_finishes(tmp_path: Path) -> None:
    """A worker that ends when its queue is empty was not started for the next messages."""
    assert service_of(tmp_path, "user: me").may_finish
    assert not service_of(tmp_path, "x-orb: {autoscale: {max: 5}}").may_finish


def test_cpu_decides_where_nothing_else_is_named(tmp_path: Path) -> None:
    found = service_of(tmp_path, "x-orb: {autoscale: {max: 5}}").autoscale

    assert found == Autoscale(least=1, most=5, cpu=0.75)


def test_a_command_says_how_much_waits(tmp_path: Path) -> None:
    body = "x-orb: {autoscale: {max: 5, lag: {command: redis-cli llen jobs, target: 100}}}"

    found = service_of(tmp_path, body).autoscale

    lag = Lag(target=100, command=("redis-cli", "llen", "jobs"))
    assert found == Autoscale(least=1, most=5, lag=lag)


def test_kafka_is_asked_at_its_brokers(tmp_path: Path) -> None:
    brokers = "kafka-1:9092, kafka-2, [fd00::1]:9093"
    lag = f'{{kafka: "{brokers}", topic: orders, group: enrich, target: 1000}}'

    found = service_of(tmp_path, f"x-orb: {{autoscale: {{max: 5, lag: {lag}}}}}").autoscale

    expected = Lag(target=1000, kafka=brokers, topic="orders", group="enrich")
    assert found == Autoscale(least=1, most=5, lag=expected)
    assert brokers_in(brokers) == (("kafka-1", 9092), ("kafka-2", 9092), ("fd00::1", 9093))


def test_the_port_of_an_ingress_is_enough_to_start_a_service_that_has_no_replica(
    tmp_path: Path,
) -> None:
    ingress = "ingress: {host: a.example.com, port: 8080}"

    found = service_of(tmp_path, f"x-orb: {{autoscale: {{min: 0, max: 5}}, {ingress}}}")

    assert found.autoscale == Autoscale(least=0, most=5, cpu=0.75)
    assert why_one_stays(found) == ""


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("x-orb: {autoscale: {cpu: 70%}}", Autoscale(most=10, cpu=0.7)),
        ("x-orb: {autoscale: {min: 20}}", Autoscale(least=20, most=20, cpu=0.75)),
        ("x-orb: {autoscale: {min: 0, max: 5}}", Autoscale(least=1, most=5, cpu=0.75)),
        ("deploy: {mode: global}\nx-orb: {autoscale: {max: 5}}", None),
    ],
)
def test_what_was_taken_while_autoscale_had_no_effect_is_still_taken(
    tmp_path: Path, body: str, expected: Autoscale | None
) -> None:
    assert service_of(tmp_path, body).autoscale == expected


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("x-orb: {autoscale: {max: 5, cpu: 0%}}", "cpu must be more than 0%"),
        ("x-orb: {autoscale: {max: 5, lag: {target: 1}}}", "one of `command`, `url` and `kafka`"),
        (
            "x-orb: {autoscale: {max: 5, lag: {kafka: 'kafka:0', topic: a, group: b, target: 1}}}",
            "'kafka:0' is not a Kafka broker",
        ),
        (
            "x-orb: {autoscale: {max: 5, lag: {kafka: 'a b', topic: a, group: b, target: 1}}}",
            "'a b' is not a Kafka broker",
        ),
        (
            "x-orb: {autoscale: {max: 5, lag: {kafka: kafka, target: 1}}}",
            "needs `topic` and `group`",
        ),
        (
            "x-orb: {autoscale: {max: 5, schedule: {cron: 0 25 * * *}}}",
            "'25' is not a valid hour: use 0 to 23",
        ),
    ],
)
def test_what_cannot_be_is_refused(tmp_path: Path, body: str, expected: str) -> None:
    lines = "".join(f"    {line}\n" for line in body.splitlines())

    found = refusal(tmp_path, f"services:\n  web:\n    image: web:1\n{lines}")

    assert expected in found
    assert found.startswith("compose.yaml:")


@pytest.mark.parametrize(
    ("replicas", "limits", "count"),
    [
        (1, "max: 4", 1),
        (1, "max: 1, schedule: {cron: '0 8 * * *', max: 2}", 1),
        (1, "min: 0, max: 1", 0),
        (2, "max: 1", 0),
    ],
)
def test_replicas_that_would_be_added_with_other_data_are_told_of(
    tmp_path: Path, replicas: int, limits: str, count: int
) -> None:
    text = (
        f"services: {{web: {{image: i, scale: {replicas}, expose: [80], volumes: ['data:/d'],\n"
        f"  x-orb: {{autoscale: {{{limits}}}}}}}}}\n"
        "volumes: {data: }\n"
    )
    notes = [note.message for note in loaded(tmp_path, text).notes]
    assert sum("do not share the data in data" in note for note in notes) == count


@pytest.mark.parametrize(
    ("most", "sidecar", "count"),
    [
        (3, "network_mode: 'service:web'", 0),
        (3, "pid: 'service:web', scale: 2", 0),
        (3, "pid: 'service:web', scale: 2, restart: 'no'", 1),
        (3, "network_mode: 'service:web', volumes: ['/srv/state:/state']", 1),
        (3, "network_mode: 'service:web', volumes: ['/srv/keys:/keys:ro', /cache]", 0),
        (3, "network_mode: 'service:web', volumes_from: [web]", 1),
        (3, "network_mode: 'service:web', x-orb: {autoscale: {max: 3}}", 1),
        (3, "network_mode: 'service:web', scale: 3, restart: 'no'", 0),
        (3, "network_mode: 'service:web', scale: 0", 0),
        (3, "volumes_from: [web]", 0),
        (1, "network_mode: 'service:web'", 0),
    ],
)
def test_replicas_that_would_be_added_without_their_sidecar_are_warned_of(
    tmp_path: Path, most: int, sidecar: str, count: int
) -> None:
    text = (
        f"services:\n  web: {{image: i, x-orb: {{autoscale: {{max: {most}}}}}}}\n"
        f"  side: {{image: i, {sidecar}}}\n"
    )
    said = "replicas that autoscaling adds to web may run without side"
    assert sum(said in one.message for one in loaded(tmp_path, text).warnings) == count


ON_N1 = "deploy: {placement: {constraints: [node.hostname == n1]}}"
READS = "volumes: ['certs:/certs:ro']"


@pytest.mark.parametrize(
    ("web", "sidecar", "other", "why"),
    [
        ("", ON_N1, "", "has the constraint `node.hostname == n1`"),
        ("", READS, "volumes: ['certs:/certs']", "shares the volume certs with other"),
        (ON_N1, ON_N1, "", ""),
        ("", READS, "", ""),
        (READS, READS, READS, ""),
    ],
)
def test_a_sidecar_that_limits_the_nodes_of_all_replicas_is_noted(
    tmp_path: Path, web: str, sidecar: str, other: str, why: str
) -> None:
    text = (
        f"services:\n  web: {{image: i, x-orb: {{autoscale: {{max: 4}}}}, {web}}}\n"
        f"  side: {{image: i, network_mode: 'service:web', {sidecar}}}\n"
        f"  other: {{image: i, {other}}}\nvolumes: {{certs: }}\n"
    )
    said = f"all replicas of web run only where its sidecar side can, which {why}"
    notes = [one.message for one in loaded(tmp_path, text).notes if "sidecar" in one.message]
    assert notes == ([said] if why else [])


@pytest.mark.parametrize(
    ("more", "is_warned"),
    [
        ("", True),
        ("mem_limit: 1g", True),
        ("mem_limit: 48m", False),
        ("mem_reservation: 64m", False),
        ("deploy: {resources: {reservations: {memory: 1g}}}", False),
    ],
)
def test_a_share_of_memory_that_nobody_has_reserved_is_warned_of(
    tmp_path: Path, more: str, *, is_warned: bool
) -> None:
    text = f"services: {{web: {{image: i, x-orb: {{autoscale: {{max: 4, memory: 50%}}}}, {more}}}}}"
    said = (
        "`memory` of `autoscale` is a share of the reservation, by default 64M: web grows to `max` "
        "if each replica uses more than 32M"
    )
    assert [one.message for one in loaded(tmp_path, text).warnings] == ([said] if is_warned else [])


@pytest.mark.parametrize(
    ("hostname", "keys", "is_warned"),
    [
        ("web", "requests: 5/s", True),
        ("api", "latency: 1s", True),
        ("{{.Service.Name}}", "min: 0", True),
        ("web", "cpu: 50%", False),
        ("web", "min: 0, lag: {command: count, target: 5}", False),
        ("web-{{.Task.Slot}}", "requests: 5/s", False),
    ],
)
def test_a_host_name_that_hides_requests_from_autoscaling_is_warned_of(
    tmp_path: Path, hostname: str, keys: str, *, is_warned: bool
) -> None:
    web = f"image: i, expose: [80], hostname: '{hostname}'"
    text = f"services: {{web: {{{web}, x-orb: {{autoscale: {{max: 4, {keys}}}}}}}}}"
    said = "`autoscale` does not count requests to the `hostname` of web from the node of a replica"
    assert [one.message for one in loaded(tmp_path, text).warnings] == ([said] if is_warned else [])


@pytest.mark.parametrize(
    ("port", "keys", "is_warned"),
    [
        ("app_protocol: tcp", "requests: 5/s", True),
        ("protocol: udp", "latency: 1s", True),
        ("app_protocol: tcp", "cpu: 50%", False),
        ("protocol: tcp", "requests: 5/s", False),
    ],
)
def test_autoscaling_by_requests_without_http_is_warned_of(tmp_path, port, keys, is_warned):
    web = f"image: i, ports: [{{target: 80, published: 80, {port}}}]"
    text = f"services: {{web: {{{web}, x-orb: {{autoscale: {{max: 4, {keys}}}}}}}}}"
    said = "`autoscale` sees no requests at the ports of web: Orb counts only HTTP and gRPC"
    assert [one.message for one in loaded(tmp_path, text).warnings] == ([said] if is_warned else [])


@pytest.mark.parametrize(("hostname", "stays"), [("api", True), ("api-{{.Task.ID}}", False)])
def test_a_service_that_is_reached_by_its_host_name_keeps_a_replica(
    tmp_path: Path, hostname: str, *, stays: bool
) -> None:
    found = service_of(tmp_path, f"hostname: {hostname}{WHOLE}")

    assert bool(why_one_stays(found)) is stays


@pytest.mark.parametrize(
    ("endpoint", "stays"),
    [("ipv4_address: 172.30.0.5", True), ("ipv6_address: 'fd00:1::5'", True), ("", False)],
)
def test_a_service_with_a_fixed_address_keeps_a_replica(tmp_path, endpoint, stays) -> None:
    web = f"image: i, expose: [80], networks: {{lan: {{{endpoint}}}}}"
    subnets = "[{subnet: 172.30.0.0/24}, {subnet: 'fd00:1::/64'}]"
    text = (
        f"services: {{web: {{{web}, x-orb: {{autoscale: {{min: 0, max: 1}}}}}}}}\n"
        f"networks: {{lan: {{enable_ipv6: true, ipam: {{config: {subnets}}}}}}}"
    )

    assert bool(why_one_stays(loaded(tmp_path, text).app.services[0])) is stays
