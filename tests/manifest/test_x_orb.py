"""`x-orb`: ingress and rollout as records, and what is refused where."""

from pathlib import Path

import pytest

from orb.ids import Millis
from orb.manifest import load
from orb.traffic import Gate, Ingress, RolloutSpec
from tests.manifest.loading import loaded, refusal, service_of, warnings_of


def x_orb(folder: Path, body: str) -> tuple[tuple[Ingress, ...], RolloutSpec | None]:
    service = service_of(folder, f"expose: [8080]\nx-orb: {body}")
    return service.ingress, service.rollout


def test_one_host_may_stand_without_a_list(tmp_path: Path) -> None:
    assert x_orb(tmp_path, "{ingress: {host: Shop.Example.com}}") == (
        (Ingress(host="shop.example.com"),),
        None,
    )


def test_hosts_have_paths_ports_and_certificates(tmp_path: Path) -> None:
    path = tmp_path / "compose.yaml"
    path.write_text(
        "services:\n"
        "  web:\n"
        "    image: i\n"
        "    x-orb:\n"
        "      ingress:\n"
        "        - {host: a.b, path: /api, port: 80, tls: false}\n"
        "        - {host: '*.a.b', port: 81, tls: pair}\n"
        "        - {host: a.b, port: 80, tls: true}\n"
        "secrets: {pair: {external: true}}\n"
    )
    app = load([path], environment={}).app
    assert app.services[0].ingress == (
        Ingress(host="a.b", path="/api", port=80, tls="off"),
        Ingress(host="*.a.b", port=81, tls="pair"),
        Ingress(host="a.b", port=80),
    )
    assert [secret.name for secret in app.secrets] == ["pair"]


def test_a_rollout_has_steps_and_a_gate(tmp_path: Path) -> None:
    body = (
        "{rollout: {steps: [10%, 50%, 100%], bake: 2m, gate: {errors: 1%, p99: 400ms, "
        "min_requests: 7}, approve: true, deadline: 1h}}"
    )
    assert x_orb(tmp_path, body)[1] == RolloutSpec(
        steps=(10, 50, 100),
        bake_ms=Millis(120_000),
        gate=Gate(errors=0.01, p99_ms=Millis(400), min_requests=7),
        approve=True,
        deadline_ms=Millis(3_600_000),
    )


def test_a_rollout_ends_with_the_new_version_alone(tmp_path: Path) -> None:
    assert x_orb(tmp_path, "{rollout: {}}")[1] == RolloutSpec()
    assert x_orb(tmp_path, "{rollout: {steps: []}}")[1] == RolloutSpec()
    assert x_orb(tmp_path, "{rollout: {steps: [5%]}}")[1] == RolloutSpec(steps=(5, 100))
    assert x_orb(tmp_path, "{rollout: false}")[1] is None


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("{ingress: [{port: 80}]}", "4:23: an item of `ingress` needs `host`"),
        ("{ingress: {host: a, path: b}}", "4:38: `path` of `ingress` must be like /api"),
        ("{ingress: {host: a, tls: x}}", "4:37: the secret 'x' is not declared"),
        ("{ingress: [{host: a}, {host: A}]}", "4:34: a/ is listed twice"),
        (
            "{ingress: [{host: a, path: /x}, {host: a, path: /x/}]}",
            "4:44: a/x is listed twice",
        ),
        ("{ingress: {host: a..b}}", "'a..b' is not a host name"),
        ("{rollout: {steps: [50%, 10%]}}", "a step of 10% after one of 50%: steps grow"),
        ("{rollout: {steps: [0.5%]}}", "a step is a whole percentage from 1% to 100%"),
        ("{rollout: {gate: {errors: 2}}}", "4:38: `errors` of `gate` of `rollout` must be"),
        ("{rollout: {gat: {}}}", "Did you mean `gate`?"),
        ("{rollout: {approve: maybe}}", "must be true or false"),
    ],
)
def test_what_is_wrong_is_said_where_it_stands(tmp_path: Path, body: str, expected: str) -> None:
    text = f"services:\n  web:\n    image: i\n    x-orb: {body}\n    expose: [80]\n"
    assert expected in refusal(tmp_path, text)


def test_two_services_cannot_have_one_path_of_one_host(tmp_path: Path) -> None:
    one = "    image: i\n    expose: [80]\n    x-orb: {ingress: {host: a.b}}\n"
    found = refusal(tmp_path, f"services:\n  web:\n{one}  api:\n{one}")
    assert "a.b/ leads to both api and web" in found


def test_a_host_needs_a_port_to_lead_to(tmp_path: Path) -> None:
    text = "services:\n  web:\n    image: i\n    x-orb: {ingress: {host: a.b}}\n"
    assert "a.b has no port: the service declares none" in refusal(tmp_path, text)


def test_a_deadline_before_a_slow_start_is_over_is_a_contradiction(tmp_path: Path) -> None:
    def said(start: str, deadline: str) -> list[str]:
        text = (
            "services:\n  web:\n    image: i\n"
            f"    healthcheck: {{test: 'true', start_period: {start}}}\n"
            f"    x-orb: {{rollout: {{deadline: {deadline}}}}}\n"
        )
        return [each.message for each in loaded(tmp_path, text).remarks]

    [remark] = said("5m", "1m")
    assert remark == (
        "a task may take 300 s to start (`start_period`), and `deadline` of `x-orb.rollout` is"
        " 60 s: the longer time applies"
    )
    assert said("1m", "5m") == []


def test_an_ingress_of_a_service_without_a_network_gets_a_warning(tmp_path: Path) -> None:
    ingress = "x-orb: {ingress: {host: a.example, port: 80}}"
    found = loaded(tmp_path, f"services: {{web: {{image: i, network_mode: none, {ingress}}}}}")
    assert [each.message for each in found.warnings] == [
        "requests do not reach web: it has an `ingress`, but no network"
    ]


@pytest.mark.parametrize(
    ("ports", "port", "count"),
    [("53/udp", "", 1), ("53/udp, 80", "", 0), ("53/udp", "port: 80", 0)],
)
def test_an_ingress_that_finds_only_udp_ports_gets_a_warning(
    tmp_path: Path, ports: str, port: str, count: int
) -> None:
    ingress = f"x-orb: {{ingress: {{host: a.example, {port}}}}}"
    found = loaded(tmp_path, f"services: {{dns: {{image: i, expose: [{ports}], {ingress}}}}}")
    message = "requests do not reach dns: its `ingress` has no `port`, and all its ports are UDP"
    assert [each.message for each in found.warnings] == [message] * count


@pytest.mark.parametrize(("p99", "count"), [("10s", 0), ("10001ms", 1)])
def test_a_gate_beyond_the_measured_times_gets_a_warning(
    tmp_path: Path, p99: str, count: int
) -> None:
    rollout = "{rollout: {steps: [10%], gate: {p99: " + p99 + "}}}"
    found = loaded(tmp_path, "services: {web: {image: i, expose: [80], x-orb: " + rollout + "}}")
    assert [each.message for each in found.warnings] == count * [
        "a `p99` above 10s never fails a release: the measured times end there"
    ]


@pytest.mark.parametrize(
    ("protocol", "gate", "count"),
    [("grpc", "errors: 1%", 1), ("grpc", "p99: 1s", 0), ("http", "errors: 1%", 0)],
)
def test_a_gate_says_which_failed_calls_it_cannot_see(
    tmp_path: Path, protocol: str, gate: str, count: int
) -> None:
    ports = f"ports: [{{target: 50051, app_protocol: {protocol}}}]"
    rollout = f"x-orb: {{rollout: {{gate: {{{gate}}}}}}}"
    found = loaded(tmp_path, f"services: {{web: {{image: i, {ports}, {rollout}}}}}")
    assert [each.message for each in found.notes if each not in found.defaults] == count * [
        (
            "the gate does not see gRPC calls that fail after their response headers, such as "
            "streams that break off"
        )
    ]


SIDECAR = "the gate of side sees none of the requests for web, whose network it uses"
NO_HTTP = "the gate of side sees no requests at its ports: Orb counts only HTTP and gRPC"


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("network_mode: 'service:web'", [SIDECAR]),
        ("ports: [{target: 443, app_protocol: https}, 53/udp]", [NO_HTTP]),
        ("ports: [{target: 443, app_protocol: https}, 80]", []),
        ("ports: [{target: 443, app_protocol: https}], expose: [80]", []),
        ("pid: 'service:web', expose: [80]", []),
        ("init: true", []),
    ],
)
@pytest.mark.parametrize("gate", ["errors: 1%", "p99: 1s", "min_requests: 5"])
def test_a_gate_that_sees_no_requests_gets_a_warning(
    tmp_path: Path, gate: str, keys: str, expected: list[str]
) -> None:
    side = f"image: i, {keys}, x-orb: {{rollout: {{gate: {{{gate}}}}}}}"
    found = loaded(tmp_path, f"services: {{web: {{image: i}}, side: {{{side}}}}}")
    assert [each.message for each in found.warnings] == ([] if "min" in gate else expected)


@pytest.mark.parametrize(
    ("body", "said"),
    [
        ("x-obr: {ingress: []}", "compose.yaml:4:5: warning: 'x-obr' of the service 'web'"),
        ("x-Orb: {ingress: []}", "compose.yaml:4:5: warning: 'x-Orb' of the service 'web'"),
        ("deploy: {x-orb: {ingress: []}}", "compose.yaml:4:14: warning: 'x-orb' of `deploy`"),
        ("x-org: {team: shop}", ""),
        ("x-org: {owner: shop}", ""),
        ("x-orb-defaults: {ingress: []}", ""),
    ],
)
def test_a_mistyped_or_misplaced_key_gets_a_warning(tmp_path: Path, body: str, said: str) -> None:
    found = warnings_of(tmp_path, f"services:\n  web:\n    image: web:1\n    {body}\n")
    why = "has no effect\n  Orb reads these settings from `x-orb` directly below a service."
    assert found == ([f"{said} {why}"] if said else [])


@pytest.mark.parametrize("key", ["x-orb2", "x-job"])
def test_an_anchor_at_the_top_is_no_mistyped_key(tmp_path: Path, key: str) -> None:
    services = "services: {web: {image: i, x-orb: *low}}"
    assert warnings_of(tmp_path, f"{key}: &low {{priority: low}}\n{services}") == []


@pytest.mark.parametrize(("path", "count"), [("/api/*", 1), ("/*", 1), ("/a*b", 0)])
def test_a_path_that_looks_like_a_pattern_gets_a_warning(tmp_path, path, count) -> None:
    ingress = f"x-orb: {{ingress: {{host: a.example, path: '{path}'}}}}"
    found = loaded(tmp_path, f"services: {{web: {{image: i, expose: [80], {ingress}}}}}")
    assert [each.message for each in found.warnings] == ["`*` in a `path` is no wildcard"] * count
